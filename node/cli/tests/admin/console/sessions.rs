//! Sign-in links and session cookies of the console and of "My access".

use serde_json::{Value, json};

use tollbook_kit::assert_has;
use tollbook_kit::http::{self, Message};

use super::openapi::assert_fits;
use crate::secrets::hits;
use crate::tools::fixture::{ClusterFixture, tool};

/// A browser that has followed a link.
struct Tab {
    api: String,
    origin: String,
    code: String,
    cookie: String,
}

impl Tab {
    fn of(link: &Value) -> Self {
        let (page, code) = link.as_str().unwrap().split_once("/#code=").unwrap();
        Self {
            api: page.replace("/console", "/api/v1"),
            origin: page.rsplit_once('/').unwrap().0.into(),
            code: code.into(),
            cookie: String::new(),
        }
    }

    fn ask_from(&self, origin: &str, route: &str, body: &str) -> Message {
        let ((method, path), cookie) = (route.split_once(' ').unwrap(), &self.cookie);
        let headers =
            format!("{origin}Cookie: a=b; {cookie}\r\nContent-Type: application/json\r\n");
        http::send(method, &format!("{}/{path}", self.api), &headers, body)
    }

    fn ask(&self, route: &str, body: &str) -> Message {
        self.ask_from(&format!("Origin: {}\r\n", self.origin), route, body)
    }

    /// Signs in. Checks that the code works only once, and the cookie only from the page's origin.
    fn sign_in(&mut self) {
        let body = json!({"code": self.code}).to_string();
        assert_has(&self.ask("POST session", r#"{"code":"other"}"#).body, "not issued here");
        let answer = self.ask("POST session", &body);
        let (cookie, rest) = answer.header("set-cookie").split_once(';').unwrap();
        assert!(
            cookie.starts_with("__Host-") && rest.ends_with("Secure; HttpOnly; SameSite=Strict")
        );
        self.cookie = cookie.into();
        assert_has(&self.ask("POST session", &body).body, "used already");
        for origin in ["", "Origin: null\r\n", "Origin: http://127.0.0.1:1\r\n"] {
            assert_has(&self.ask_from(origin, "DELETE grants/x", "").body, "TB-ADMIN-ORIGIN");
        }
        assert_eq!(self.ask_from("Sec-Fetch-Site: same-site\r\n", "GET grants", "").status(), 403);
        assert_eq!(self.ask("GET grants", "").status(), 200);
    }
}

#[test]
fn a_session_has_the_role_of_its_token_and_ends_with_it() {
    let fixture = ClusterFixture::of(1, "");
    let (_, bob) = fixture.user("bob", "reader");
    let [mut first, mut second] =
        [(); 2].map(|()| Tab::of(&fixture.json(&format!("console --print {bob}"))["link"]));
    first.sign_in();
    second.sign_in();
    assert_has(&first.ask("GET me", "").body, r#""bob","role":"reader""#);
    assert_eq!(first.ask("POST grants", "{}").status(), 403);
    assert_eq!(first.ask("POST session/links", "").status(), 401);
    first.ask("DELETE session", "");
    assert_has(&first.ask("GET me", "").body, "session has ended");
    fixture.run("role remove bob", 0);
    fixture.user("bob", "administrator");
    assert_has(&second.ask("GET me", "").body, "role was removed");
    fixture.server("s", &[json!([])]);
    assert_has(&fixture.run("grant create g --server s --collect", 6), "sso.listen");
    assert_eq!(fixture.json("grant list"), json!([]));
}

#[test]
fn a_session_ends_when_its_admin_token_is_rotated() {
    let fixture = ClusterFixture::of(1, "");
    let mut tab = Tab::of(&fixture.json("console --print")["link"]);
    tab.sign_in();
    assert_eq!(tab.ask("GET log-key", "").status(), 200);
    let former = fixture.token();
    let printed = fixture.run("admin-token rotate", 0);
    assert_ne!(fixture.token(), former);
    assert!(!printed.contains(fixture.token().trim()));
    assert_eq!(tab.ask("GET log-key", "").status(), 401);
    assert_has(&fixture.run("audit changes", 0), "admin_token_rotate");
}

#[test]
fn the_console_opens_without_a_quorum() {
    let mut fixture = ClusterFixture::of(2, "");
    fixture.nodes[1].kill();
    let mut tab = Tab::of(&fixture.json("console --print")["link"]);
    tab.sign_in();
    assert_has(&tab.ask("GET cluster", "").body, r#""up":false"#);
}

#[test]
fn a_link_gives_one_grant_its_token_and_key_and_nothing_else() {
    let mut fixture = ClusterFixture::of(1, "\n[people]\nlisten = \"127.0.0.1:0\"\n");
    let server = fixture.server("s --header X-Key:own:key", &[json!([tool("a", "")])]);
    let mut agent = fixture.agent("s", &json!({"a": {}}));
    let made = fixture.json("grant create g --server s --policy s --user ann --collect");
    assert!(made["token"].is_null());
    let (mut tab, id) = (Tab::of(&made["link"]), made["id"].as_str().unwrap());
    tab.sign_in();
    let own = json!({"items": {"$ref": "#/components/schemas/OwnGrant"}, "maxItems": 1});
    assert_fits(&own, &tab.ask("GET grants", "").body);
    let other = fixture.json("grant show s")["id"].as_str().unwrap().to_owned();
    let value = r#"{"value":"a-key-of-ann"}"#;
    for route in [
        format!("POST grants/{other}/token"),
        format!("DELETE grants/{other}"),
        format!("PUT grants/{id}/keys/other"),
    ] {
        assert_eq!(tab.ask(&route, value).status(), 404, "{route}");
    }
    tab.ask(&format!("PUT grants/{id}/keys/key"), value);
    let token: Value =
        serde_json::from_str(&tab.ask(&format!("POST grants/{id}/token"), "").body).unwrap();
    let token = token["token"].as_str().unwrap();
    agent.headers = format!("Authorization: Bearer {token}\r\n");
    assert_has(&agent.call("a", &json!({})), "ran");
    assert_eq!(server.lock().heard.last().unwrap().header("x-key"), "a-key-of-ann");
    tab.ask(&format!("DELETE grants/{id}"), "");
    assert_has(&agent.call("a", &json!({})), "401");
    fixture.nodes[0].kill();
    let secrets = [token, "a-key-of-ann", &tab.code, tab.cookie.split_once('=').unwrap().1];
    assert!(hits(&fixture.nodes[0].dir, &secrets.map(str::to_owned)).is_empty());
}
