//! Quotas, label counters and approvals follow a renamed user.

use tollbook_evidence::recheck::ViolationKind;

use super::signed_log::{SERVER, TestCall};
use super::{ANNA, CARL, POLICY, Scenario, call};

fn rename(s: &mut Scenario, grant: &str, to: &str) {
    let from = std::mem::replace(&mut s.log.grants.get_mut(grant).unwrap().0, to.to_owned());
    let fields = [
        ("owner", &*from, to),
        ("server", SERVER, SERVER),
        ("policy", "main", "main"),
        ("status", "active", "active"),
    ];
    s.log.admin(("grant_put", grant, grant), 1, &fields);
    s.log.admin(("owner_rename", &from, to), 0, &[]);
}

#[test]
fn a_quota_moves_with_its_user_and_leaves_the_name() {
    let mut s = Scenario::new();
    s.log.apply_policy(&POLICY.replace("server", "owner"));
    let reservations = &s.hourly("posts", "owner", 1);
    let post = |grant| TestCall { grant, reservations, ..call("post", "{}") };
    s.run(post(ANNA));
    rename(&mut s, ANNA, "berg");
    rename(&mut s, CARL, "anna");
    s.run(post(CARL));
    let id = s.run(post(ANNA));
    s.assert_finds(&id, ViolationKind::Quota, "made it 2");
}

#[test]
fn a_label_counter_moves_with_its_user() {
    let mut s = Scenario::new();
    s.browse(49);
    rename(&mut s, ANNA, "berg");
    s.log.admin(("owner_review", "berg", "public: reviewed"), 50, &[]);
    rename(&mut s, ANNA, "anna");
    s.run(call("send", "{}"));
    for grant in [None, Some(ANNA)] {
        assert_eq!(s.recheck(grant).1.len(), 0);
    }
    s.browse(49);
    rename(&mut s, ANNA, "lee");
    let id = s.run(call("send", "{}"));
    assert_eq!(s.recheck(None).1[0].call, id);
}

#[test]
fn an_approval_under_the_former_name_of_the_owner_does_not_count() {
    let mut s = Scenario::new();
    let large = s.approved(&["ben", "anna"]);
    rename(&mut s, ANNA, "berg");
    s.run(large);
    assert!(s.recheck(None).1[0].reason.contains("had 1 of the 2"));
}
