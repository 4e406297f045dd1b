//! Requests in the forms that Microsoft Entra ID and Okta document, and bad input.

use serde_json::{Value, json};

use tollbook_kit::browser::encoded;
use tollbook_kit::issuer::word;

use super::ScimFixture;

const ENTERPRISE: &str = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User";

impl ScimFixture {
    fn search(&self, endpoint: &str, filter: &str) -> Value {
        let query = json!({ "filter": filter, "excludedAttributes": "members" });
        self.get(&format!("{endpoint}?{}", encoded(&query)))
    }

    fn members(&self, group: &str) -> Vec<String> {
        let all = self.get(group)["members"].as_array().unwrap().clone();
        all.iter().map(|it| word(&it["value"]).to_owned()).collect()
    }

    fn user(&self, name: &str) -> (String, String) {
        self.create("/Users", &json!({ "userName": name, "active": true }))
    }
}

#[test]
fn requests_of_entra_id_are_accepted() {
    let scim = ScimFixture::start(1);
    let new = json!({
        "userName": "ann@example.com", "externalId": "ann", "active": "True", "roles": [],
        "meta": { "resourceType": "User" }, "title": null, ENTERPRISE: { "department": "Sales" },
    });
    let (user, id) = scim.create("/Users", &new);
    let operations = json!([
        { "op": "Replace", "path": "emails[type eq \"work\"].value", "value": "a@example.com" },
        { "op": "Add", "path": "name.familyName", "value": "Lee" },
        { "op": "Add", "path": "addresses[type eq \"work\"].country", "value": "NZ" },
        { "op": "Add", "path": format!("{ENTERPRISE}:manager"), "value": id },
        { "op": "Add", "path": "manager", "value": [{ "value": id }] },
        { "op": "replace", "value": {
            "name.givenName": "Ann", "active": "False", format!("{ENTERPRISE}:employeeNumber"): "7",
        } },
    ]);
    scim.patch(&format!("{user}?aadOptscim062020"), &operations);
    let mut stored = scim.get(&user);
    stored["meta"].take();
    let expected = json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"], "id": id, "meta": null,
        "userName": "ann@example.com", "externalId": "ann", "active": false,
        "name": { "familyName": "Lee", "givenName": "Ann" },
        "emails": [{ "type": "work", "value": "a@example.com" }],
    });
    assert_eq!(stored, expected);
    for (filter, count) in [
        ("userName eq \"ANN@example.com\"", 1),
        ("externalId eq ann", 1),
        ("externalId eq \"ANN\"", 0),
        ("emails[type eq \"work\"].value eq \"a@example.com\"", 1),
        ("emails[type eq \"home\"].value eq \"a@example.com\"", 0),
        (&format!("id eq {id} and manager eq {id}"), 0),
        ("active eq true or name.givenName sw \"a\" and not (displayName pr)", 1),
        ("meta.lastModified gt \"2020-01-01T00:00:00+02:00\"", 1),
    ] {
        assert_eq!(scim.search("/Users", filter)["totalResults"], count, "{filter}");
    }
    let ((_, other), (group, _)) =
        (scim.user("ben"), scim.create("/Groups", &json!({ "displayName": "G" })));
    let both = json!([{ "$ref": null, "value": id }, { "$ref": null, "value": other }]);
    scim.patch(&group, &json!([{ "op": "Add", "path": "members", "value": both }]));
    scim.patch(&group, &json!([{ "op": "Remove", "path": "members", "value": [both[0]] }]));
    assert_eq!(scim.members(&group), [&*other]);
    for (member, count) in [(id, 0), (other, 1)] {
        let filter = format!("displayName eq \"g\" and members[value eq \"{member}\"]");
        let found = scim.search("/Groups", &filter);
        assert_eq!(found["totalResults"], count);
        assert_eq!(found["Resources"][0].get("members"), None);
    }
}

#[test]
fn requests_of_okta_are_accepted_and_no_password_is_stored() {
    let scim = ScimFixture::start(1);
    let password = "a-password-from-okta-4711";
    scim.sso.provider.state().secrets.push(password.into());
    let new = json!({
        "userName": "ann", "password": password, "groups": [], "locale": "en-US", "active": true,
    });
    let ((user, id), (_, other)) = (scim.create("/Users", &new), scim.user("ben"));
    assert_eq!(scim.send("POST", "/Users", &new).json()["scimType"], "uniqueness");
    let page = scim.get("/Users?startIndex=2&count=100");
    assert_eq!((&page["totalResults"], &page["Resources"][0]["id"]), (&json!(2), &json!(other)));
    scim.patch(&user, &json!([{ "op": "replace", "value": { "password": password } }]));
    scim.patch(&user, &json!([{ "op": "replace", "value": { "active": false } }]));
    let mut whole =
        json!({ "id": id, "userName": "ann", "name": { "middleName": "", "givenName": "A" } });
    assert_eq!(scim.send("PUT", &user, &whole).json()["name"], json!({ "givenName": "A" }));
    assert_eq!(scim.sso.admin(&["scim", "show"])["suspended_users"], 1);
    whole["active"] = true.into();
    scim.send("PUT", &user, &whole);
    assert_eq!(scim.sso.admin(&["scim", "show"])["suspended_users"], 0);

    let (group, own) = scim.create("/Groups", &json!({ "displayName": "G", "members": [] }));
    let operations = json!([
        { "op": "replace", "value": { "id": own, "displayName": "H" } },
        { "op": "remove", "path": format!("members[value eq \"{other}\"]") },
        { "op": "add", "path": "members", "value": [{ "value": id, "display": "ann" }] },
    ]);
    scim.patch(&group, &operations);
    assert_eq!(
        (scim.get(&group)["displayName"].take(), scim.members(&group)),
        (json!("H"), vec![id])
    );
    let whole = json!({ "displayName": "H", "members": [{ "value": other }] });
    scim.send("PUT", &group, &whole);
    assert_eq!(scim.members(&group), [other]);
    scim.sso.finish(&[]);
}

#[test]
fn a_filter_that_is_not_understood_is_an_error() {
    let scim = ScimFixture::start(1);
    let nested = format!("{}active pr{}", "(".repeat(20), ")".repeat(20));
    for filter in [
        "",
        "userName",
        "userName eq",
        "userName eq sam",
        "userName is \"sam\"",
        "nope eq \"x\"",
        "title eq \"x\"",
        "active gt true",
        "userName eq 1",
        "userName eq \"sam\" and",
        "userName eq \"sam",
        "(active pr",
        "emails[nope pr]",
        "name eq \"x\"",
        &nested,
    ] {
        assert_eq!(scim.search("/Users", filter)["scimType"], "invalidFilter", "{filter}");
    }
}

#[test]
fn a_bad_request_changes_nothing() {
    let mut scim = ScimFixture::start(1);
    let (user, group, id) = scim.sam();
    let before = [scim.get(&user), scim.get(&group)];
    let first = json!({ "op": "replace", "path": "displayName", "value": "Changed" });
    let unknown = json!([{ "value": "0".repeat(32) }]);
    for (path, second, kind) in [
        (&user, json!({ "op": "replace", "path": "active", "value": "no" }), "invalidValue"),
        (&user, json!({ "op": "replace", "path": "activ", "value": false }), "invalidPath"),
        (&user, json!({ "op": "replace", "path": "id", "value": id }), "mutability"),
        (
            &user,
            json!({ "op": "add", "path": "externalId", "value": "x".repeat(300) }),
            "invalidValue",
        ),
        (&user, json!({ "op": "move", "path": "active" }), "invalidSyntax"),
        (&user, json!({ "op": "remove" }), "noTarget"),
        (&group, json!({ "op": "add", "path": "members", "value": unknown }), "invalidValue"),
        (&group, json!({ "op": "remove", "path": "members[type pr]" }), "invalidFilter"),
    ] {
        let answer = scim.try_patch(path, &json!([first, second]));
        assert_eq!((answer.status(), word(&answer.json()["scimType"])), (400, kind), "{second}");
    }
    assert_eq!([scim.get(&user), scim.get(&group)], before);
    scim.token = scim.sso.nodes[0].token();
    assert_eq!(scim.get("/Users")["status"], "401");
}

#[test]
fn concurrent_changes_at_different_nodes_all_take_effect() {
    let scim = ScimFixture::start(3);
    let (user, group, _) = scim.sam();
    let statuses = std::thread::scope(|scope| {
        let (scim, user, group) = (&scim, &user, &group);
        let work = |number: usize| {
            scope.spawn(move || {
                let email = json!([{ "value": format!("{number}@example.com") }]);
                scim.patch(user, &json!([{ "op": "add", "path": "emails", "value": email }]));
                let member = json!([{ "value": scim.user(&format!("user-{number}")).1 }]);
                scim.patch(group, &json!([{ "op": "add", "path": "members", "value": member }]));
                scim.send("POST", "/Users", &json!({ "userName": "same" })).status()
            })
        };
        let all = Vec::from_iter((0..9).map(work));
        Vec::from_iter(all.into_iter().map(|one| one.join().unwrap()))
    });
    assert_eq!(statuses.iter().filter(|it| **it == 201).count(), 1);
    assert_eq!(scim.get(&user)["emails"].as_array().unwrap().len(), 9);
    assert_eq!(scim.members(&group).len(), 10);
}

#[test]
fn a_refused_request_still_takes_access_away_and_is_shown() {
    let scim = ScimFixture::start(1);
    let (user, group, id) = scim.sam();
    let (_, ben) = scim.user("ben");
    let status = || scim.sso.admin(&["scim", "show"]);
    let unknown = json!({ "op": "Add", "path": "employeeId", "value": "7" });
    let off = json!({ "op": "Replace", "path": "active", "value": "False" });
    for (method, body, code) in [
        ("PATCH", json!({ "Operations": [unknown, off] }), 400),
        (
            "PATCH",
            json!({ "Operations": [{ "op": "add", "value": { "x": 1, "active": false } }] }),
            400,
        ),
        ("PUT", json!({ "userName": "ben", "active": false }), 409),
    ] {
        assert_eq!(scim.send(method, &user, &body).status(), code, "{body}");
        assert_eq!(
            (&status()["suspended_users"], &status()["refused"][0]["name"]),
            (&json!(1), &json!("Sam"))
        );
        scim.set_active(&user, "True");
        assert_eq!(status()["refused"], json!([]));
    }

    assert_eq!(scim.send("PUT", &group, &json!({})).status(), 400);
    assert_eq!(scim.members(&group), [id]);
    let members = json!([{ "value": "nested" }, { "value": "0".repeat(32) }, { "value": ben }]);
    let whole = json!({ "displayName": "Helpdesk", "members": members });
    assert_eq!(scim.send("PUT", &group, &whole).status(), 400);
    assert_eq!(scim.members(&group), [""; 0]);

    let patch = |op: &str, value: Value| {
        let operation = json!({ "op": op, "path": "members", "value": value });
        scim.send("PATCH", &group, &json!({ "Operations": [operation] })).status()
    };
    assert_eq!(patch("add", json!([{ "value": ben }])), 204);
    assert_eq!(status()["refused"][0]["name"], "Helpdesk");
    assert_eq!(patch("remove", json!([{ "display": "x" }, { "value": ben }])), 400);
    assert_eq!(scim.members(&group), [""; 0]);

    scim.sso.admin(&["grant", "create", "left", "--server=shop", "--policy=all", "--user=leaver"]);
    assert_eq!(status()["not_provisioned"], json!(["leaver"]));
    assert!(scim.sso.admin(&["access", "review"]).to_string().contains("not_provisioned"));
    scim.sso.admin(&["role", "add", "prometheus", "--role=monitor"]);
    scim.sso.admin(&["role", "add", "leaver", "--role=backup"]);
    let findings = tollbook_kit::stdout(&scim.sso.nodes[0].run(&["doctor"]));
    assert!(!findings.contains("prometheus"), "{findings}");
    assert!(
        findings.contains("PATCH /Groups for `Helpdesk`") && findings.contains("`leaver`"),
        "{findings}"
    );
}
