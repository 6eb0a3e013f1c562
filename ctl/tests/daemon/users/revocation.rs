//! A revocation ends waiting deployments, and counts at managers that have missed it.

use skep_proto::skep::Role;
use skep_testkit::wait;

use super::{
    commands::{check, skep, with_users},
    world::{LIMIT, World},
};

#[test]
fn each_kind_of_revocation_cancels_the_deployments_of_the_user() {
    let daemon = with_users();
    let stack = "
services:
  first: { image: 'sim:run', deploy: { mode: replicated-job }, command: [run=1h] }
  later: { image: nginx, depends_on: { first: { condition: service_completed_successfully } } }
";
    daemon.write("shop.yml", stack);
    let credential =
        r#"$(skep user inspect deployer | sed -n 's/.*"ID". "\(.*\)",/\1/p' | tail -n1)"#;

    for revoke in [
        "revoke deployer deployer --stack shop",
        &format!("revoke deployer --credential {credential}"),
        "rm deployer",
    ] {
        check(
            &daemon,
            &[
                (
                    "skep user grant deployer deployer --stack shop && skep user token deployer > deployer",
                    "exit 0",
                ),
                ("deployer: skep stack deploy --detach -c shop.yml shop", "exit 0"),
                ("skep user create other && skep user rm other", "!cancelled"),
                (&format!("skep user {revoke}"), "of stack shop was cancelled"),
                ("skep stack status shop", "the rights of its user were revoked"),
            ],
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_without_a_leader_accepts_only_root() {
    let mut world = World::start(2).await;
    let token = world.user_with(Role::Admin).await;
    world.cluster.managers[1].kill();
    let socket = world.cluster.managers[0].control().display().to_string();
    let user = [("SKEP_SOCKET", socket.as_str()), ("SKEP_TOKEN", token.expose())];
    let refused =
        wait::until("a refusal", LIMIT, async || skep(&user, "audit").err().ok_or("accepted"));
    let refusal = refused.await.unwrap();
    assert!(refusal.contains("no leader"), "{refusal}");
    assert!(skep(&user[..1], "audit").unwrap().contains("CreateToken"));
}
