//! The labels of Skep's routes.

use super::Files;

const USERS: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\r\n";

/// The first label is in line 11.
fn site(labels: [&str; 2]) -> Files {
    let [first, second] = labels;
    let text = format!(
        "secrets:
  users: {{file: users}}
  plain: {{file: plain}}
  vault: {{driver: vault}}
  staff: {{external: true}}
services:
  web:
    image: nginx
    deploy:
      labels:
        {first}
        {second}
"
    );
    Files::new(&[("compose.yaml", text.as_str()), ("users", USERS), ("plain", "ann:hunter2")])
}

#[test]
fn the_secret_of_a_password_gets_its_name_in_the_swarm() {
    for (written, stored) in
        [("users", "shop_users"), ("shop_users", "shop_users"), ("staff", "staff")]
    {
        let services =
            site(["skep.https: a.org", &format!("skep.https-password: {written}")]).services();
        let labels = &services["web"].annotations.as_ref().unwrap().labels;
        assert_eq!([&labels["skep.https"], &labels["skep.https-password"]], ["a.org", stored]);
    }
}

#[test]
fn a_wrong_label_is_reported_with_its_line() {
    for (labels, line, advice) in [
        (["team: a", "skep.https: a.org/api/*"], 12, "not a valid path"),
        (["- skep.https=a.org", "- skep.https-allow=office"], 12, "not an address"),
        (["skep.https-redirect: www.a.org", "skep.https: a.org"], 11, "FROM=TO"),
        (["skep.https: a.org", "skep.https-password: nobody"], 12, "not declared"),
        (["skep.https: a.org", "skep.https-password: vault"], 12, "has a driver"),
        (["skep.https: a.org", "skep.https-password: plain"], 3, "htpasswd -nB"),
    ] {
        let text = site(labels).error();
        assert!(text.contains(&format!("compose.yaml:{line}:")), "{text}");
        assert!(text.contains(advice) && !text.contains("hunter2"), "{text}");
    }
}
