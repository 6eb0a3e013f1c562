//! The commands of users, as they type them.

use std::process::Command;

use skep_proto::{
    skep::Role,
    swarmkit::{self, node_ca_client::NodeCaClient},
};
use skep_testkit::{
    released::previous_release,
    skepd_process::{Skepd, SkepdOptions},
    wait,
};

use super::world::{LIMIT, World};
use crate::daemon::skepd::{Daemon, SKEP, text};

const STACK: &str = "
services:
  web:
    image: registry.invalid/shop:${TAG:-1}
    environment: [PASSWORD=hunter2]
    secrets: [key]
    volumes: [data:/data]
    deploy: { update_config: { monitor: 100ms }, rollback_config: { monitor: 100ms } }
secrets:
  key: { file: shop.yml }
volumes:
  data:
";

/// Runs commands on the control socket, or with `NAME: ` before them as a remote user. Each must
/// print the text, or with a leading `!` must not.
#[track_caller]
pub(super) fn check(daemon: &Daemon, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        let command = match line.split_once(": ") {
            Some((user, command)) => {
                format!("export SKEP_HOST=$(cat host) SKEP_TOKEN=$(cat {user}); {command}")
            }
            None => (*line).to_owned(),
        };
        let printed = text(&daemon.run(&format!("{command}; echo \"exit $?\"")));
        let is_right = expected.strip_prefix('!').map_or(printed.contains(expected), |unwanted| {
            !printed.contains(unwanted) && printed.ends_with("exit 0\n")
        });
        assert!(is_right, "{line}\nshould print {expected:?}, and prints\n{printed}");
    }
}

pub(super) fn with_users() -> Daemon {
    let daemon = Daemon::with_workers(2);
    daemon.write("shop.yml", STACK);
    let create = "for role in viewer operator deployer; do skep user create $role; skep user grant $role $role --stack shop; skep user token $role > $role; done";
    check(
        &daemon,
        &[
            ("skep audit", "until the swarm has a user"),
            (create, "!Error"),
            ("skep status --format '{{.AdvertiseAddr}}' > host", "exit 0"),
        ],
    );
    daemon
}

#[test]
fn a_deployer_runs_a_project_in_its_own_stack_and_gains_nothing() {
    let daemon = with_users();
    let project = "
services:
  web:
    image: app:1
    volumes: ['./conf:/conf:ro', ./data:/data, /cache, '${MORE:-/more}']
    network_mode: ${MODE:-bridge}
    deploy: {update_config: {monitor: 100ms}}";
    daemon.write("compose.yaml", project);
    check(
        &daemon,
        &[
            ("mkdir conf data; touch conf/empty", "exit 0"),
            ("echo a > conf/a; echo hunter2 > conf/.env", "exit 0"),
            ("deployer: skep up -q -p shop", "!Warning"),
            ("deployer: skep up -q -p shop", "!Updating"),
            ("deployer: skep up -q -p blog", "in stack blog"),
            ("deployer: MORE=/etc:/host skep up -q -p shop", "bind=/etc"),
            ("deployer: MODE=host skep up -q -p shop", "network=host"),
            ("viewer: skep down -p shop", "exit 1"),
            ("deployer: skep down -p shop", "exit 0"),
        ],
    );
}

#[test]
fn each_field_that_is_root_on_the_node_needs_the_exception_on_each_path() {
    let daemon = with_users();
    let write = |fields: &str| {
        let all = "image: app:1, deploy: {update_config: {monitor: 1ms}}";
        let all = if fields.starts_with("deploy") { "image: app:1" } else { all };
        let file = format!("services:\n  vpn: {{image: app:1}}\n  web: {{{all}, {fields}}}");
        daemon.write("compose.yaml", &file);
    };
    for fields in [
        "devices: [/dev/dri]",
        "device_cgroup_rules: ['c 1:3 r']",
        "privileged: true",
        "privileged: true, pre_start: [{command: migrate}]",
        "gpus: all",
        "deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}",
        "runtime: nvidia",
        "network_mode: 'service:vpn'",
        "pid: host",
        "ipc: host",
        "uts: host",
        "cgroup: host",
        "userns_mode: host",
        "labels: {skep.container: '{}'}",
    ] {
        write(fields);
        check(&daemon, &[("deployer: skep up -q -p shop", "skep stack allow shop host-access")]);
    }

    write("privileged: true");
    check(
        &daemon,
        &[
            ("skep up -q -p shop", "exit 0"),
            ("deployer: skep run shop_web id", "host-access"),
            ("deployer: skep service update -d --env-add A=b shop_web", "host-access"),
            ("skep up -q -p shop --ignore privileged", "exit 0"),
            ("deployer: skep service rollback -d shop_web", "host-access"),
            ("deployer: skep stack rollback -q -y shop", "host-access"),
            ("skep stack allow shop host-access", "root on a node"),
            ("deployer: skep up -q -p shop", "exit 0"),
        ],
    );
}

#[test]
fn only_who_may_deploy_a_stack_reads_and_edits_its_files() {
    check(
        &with_users(),
        &[
            ("echo '# a remark' >> shop.yml; skep stack deploy -q -d -c shop.yml blog", "exit 0"),
            ("deployer: TAG=7 skep stack deploy -q -c shop.yml shop", "exit 0"),
            ("deployer: skep stack files shop", "${TAG:-1}"),
            ("deployer: skep stack files --format '{{.Variables}}' shop", "TAG"),
            ("deployer: skep stack files blog", "lacks the permission 'deploy' in stack blog"),
            ("operator: skep stack files shop", "lacks the permission 'deploy'"),
            ("viewer: skep stack redeploy shop", "lacks the permission 'deploy'"),
            ("deployer: TAG=8 skep stack redeploy --dry-run shop", "No changes."),
            ("deployer: skep env set -p shop KEY=hunter2", "Stored KEY"),
            ("deployer: skep env ls -p blog", "lacks the permission 'deploy' in stack blog"),
            ("operator: skep env ls -p shop", "lacks the permission 'deploy'"),
            ("skep audit --format json", "!hunter2"),
            ("echo TAG=7 > values; sed -i 's|data:/data|/etc:/data|' shop.yml", "exit 0"),
            ("deployer: skep stack redeploy --env-file values --dry-run shop", "No changes."),
            ("deployer: skep stack redeploy --env-file values --file shop.yml shop", "bind=/etc"),
            ("skep audit --format json", "!remark"),
            ("skep support-bundle b.tar.gz > /dev/null; tar -xzOf b.tar.gz", "!a remark"),
        ],
    );
}

#[test]
fn each_role_does_its_work_and_is_named_as_the_author() {
    check(
        &with_users(),
        &[
            ("deployer: skep stack deploy -c shop.yml shop", "exit 0"),
            (
                "deployer: skep stack deploy -c shop.yml blog",
                "lacks the permission 'deploy' in stack blog",
            ),
            ("deployer: TAG=2 skep stack deploy -c shop.yml shop", "exit 0"),
            ("deployer: skep service update --detach --env-add A=b shop_web", "exit 0"),
            ("viewer: skep service inspect shop_web", "!hunter2"),
            ("viewer: skep service diff shop_web", "~ (hidden)"),
            ("viewer: skep service diff shop_web 1 2", "!hidden"),
            ("operator: skep stack diff shop", "~ (hidden)"),
            ("operator: skep stack diff shop", "This returns to deployment "),
            ("viewer: skep service rm shop_web", "'skep user grant viewer deployer --stack shop'"),
            ("viewer: skep service scale shop_web=2", "lacks the permission 'operate'"),
            ("viewer: skep service logs shop_web", "lacks the permission 'logs'"),
            ("viewer: skep stack history --format author shop", "deployer\ndeployer\n"),
            (
                "viewer: skep stack status shop && skep stack ps shop && skep service explain shop_web && skep node ls && skep doctor",
                "!Error",
            ),
            ("operator: skep service scale shop_web=2", "exit 0"),
            ("operator: skep service update --force shop_web", "exit 0"),
            ("operator: skep service logs shop_web", "exit 0"),
            (
                "operator: skep service update --image nginx shop_web",
                "lacks the permission 'deploy'",
            ),
            (
                "skep service inspect shop_web --format '{{.Spec.TaskTemplate.ContainerSpec.Env}}'",
                "PASSWORD=hunter2",
            ),
            ("operator: skep service rollback --to 2 shop_web", "exit 0"),
            (
                "viewer: skep service history --format id,author shop_web | xargs",
                "4 operator 3 deployer 2 deployer 1 deployer",
            ),
            ("operator: skep stack diff shop", "exit 10"),
            ("operator: skep stack rollback --yes --to 1 shop", "exit 0"),
            ("operator: skep stack rm shop", "lacks the permission 'deploy'"),
            ("deployer: skep swarm join-token manager", "lacks the permission 'administer'"),
            ("deployer: skep swarm leave --force", "about one machine"),
            ("deployer: skep stack rm shop", "exit 0"),
            (
                "skep audit --user deployer --format '{{.Source}} {{.Action}} {{.Object}} {{.Result}}'",
                "remote:127.0.0.1 PlanDeployment blog refused",
            ),
            (
                "skep audit --stack shop --format '{{.User}} {{.Action}} {{.Object}} {{.Result}}'",
                "operator RestoreRevision shop_web (revision 2) ok",
            ),
            ("skep audit --user deployer --format object", "shop_web (Env)\n"),
            ("skep audit --object shop:2", "(deployment 2; shop_web: "),
            ("skep audit --user operator --format object", "shop_web (restart)\n"),
            ("skep audit --user viewer --refused --format object", "shop_web (2 replicas)\n"),
            ("skep swarm join-token -q worker && skep audit --limit 1", "GetKeys"),
            ("cat skep-dev-*/manager-1/state/audit/*", "!hunter2"),
            ("cat skep-dev-*/manager-1/state/audit/*", "!SKEPTKN"),
        ],
    );
}

#[test]
fn a_pipeline_takes_over_a_stack_with_canaries_and_a_sticky_volume() {
    let daemon = with_users();
    let labels = "deploy: { replicas: 2, labels: { skep.canary: '1', skep.sticky: 'true' },";
    daemon.write(
        "shop.yml",
        &STACK.replace("deploy: {", labels).replace("secrets: [key]", "networks: [proxy]").replace(
            "secrets:\n  key: { file: shop.yml }",
            "networks:\n  proxy: { external: true }",
        ),
    );

    check(
        &daemon,
        &[
            (
                "skep network create --driver overlay proxy && skep stack deploy -c shop.yml blog",
                "exit 0",
            ),
            (
                "skep user grant deployer deployer --stack blog",
                "'skep stack allow blog network=proxy'",
            ),
            ("skep stack allow shop network=NAME", "write the name of one network"),
            (
                "deployer: skep stack deploy -c shop.yml shop",
                "'skep stack allow shop network=proxy aliases'",
            ),
            ("skep stack allow shop network=proxy aliases", "exit 0"),
            ("deployer: skep stack deploy -c shop.yml shop", "exit 0"),
            ("deployer: TAG=2 skep stack deploy -c shop.yml shop", "Deployment 2 waits"),
            ("operator: skep stack rm shop", "lacks the permission 'deploy'"),
            ("skep stack status shop", "!cancelled"),
            ("operator: skep stack promote shop", "!your decision"),
            ("deployer: skep stack rm shop && skep service release shop_web", "exit 0"),
        ],
    );
}

#[test]
fn a_login_is_a_context() {
    check(
        &with_users(),
        &[
            ("echo nonsense | skep login $(cat host)", "a token begins with SKEPTKN-1-"),
            (
                "printf '\\357\\273\\277%s\\r\\n' $(cat viewer) | skep login --name shop $(cat host)",
                "Signed in as viewer (viewer of shop)",
            ),
            ("stat -c %a .config/skep/contexts.json", "600"),
            ("skep whoami", "root"),
            ("unset SKEP_SOCKET; skep whoami", "viewer of shop"),
            ("SKEP_TOKEN=$(cat operator) skep --context shop whoami", "operator of shop"),
            ("skep --context shop user ls", "lacks the permission 'administer'"),
            (
                "skep user revoke viewer --credential $(skep user inspect viewer | sed -n 's/.*\"ID\". \"\\(.*\\)\",/\\1/p')",
                "exit 0",
            ),
            ("skep --context shop service ls", "was revoked"),
            (
                "skep --context shop logout && skep --context shop whoami",
                "context shop is signed out",
            ),
            ("skep context rm shop && skep context ls -q", "local\nexit 0"),
            ("SKEP_TOKEN=$(cat operator) skep whoami", "operator of shop"),
            ("SKEP_TOKEN=nonsense skep service ls", "SKEP_TOKEN: a token begins with"),
            ("SKEP_TOKEN=eyJ.a.b skep service ls", "the ID token is not valid"),
            ("SKEP_TOKEN=$(cat operator) skep takeover status", "unset SKEP_TOKEN"),
            ("SKEP_HOST=$(cat host) skep service ls", "set SKEP_TOKEN"),
            (
                "operator: SKEP_TOKEN=$(sed 's/-1-\\(.\\{9\\}\\).\\{8\\}/-1-\\1aaaaaaaa/' operator) skep service ls",
                "not from the CA of your token",
            ),
        ],
    );
}

pub(super) fn skep(variables: &[(&str, &str)], words: &str) -> Result<String, String> {
    let output = Command::new(SKEP)
        .env_clear()
        .envs(variables.iter().copied())
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .args(words.split(' '))
        .output()
        .unwrap();
    let printed = text(&output) + &String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

const CREATE: &str =
    "service create --detach --label com.docker.stack.namespace=own --name own_web nginx";

#[tokio::test(flavor = "multi_thread")]
async fn a_context_outlives_its_manager_and_the_audit_log_is_merged() {
    let mut world = World::start(3).await;
    let (home, token) = (tempfile::tempdir().unwrap(), world.user_with(Role::Deployer).await);
    let home = [("HOME", home.path().to_str().unwrap())];
    skep(
        &[home[0], ("SKEP_TOKEN", token.expose())],
        &format!("login {}", world.cluster.managers[0].addr()),
    )
    .unwrap();
    world.cluster.managers[0].kill();
    world.cluster.leader().await.unwrap();
    wait::until("a write", LIMIT, async || skep(&home, CREATE)).await.unwrap();

    let audit = format!(
        "--socket {} audit --format {{{{.Manager}}}}:{{{{.Action}}}}",
        world.cluster.managers[2].control().display()
    );
    let partial = skep(&[], &audit).unwrap();
    assert!(
        partial.contains(":CreateService") && partial.contains("its records are missing"),
        "{partial}"
    );
    world.cluster.managers[0].restart().await.unwrap();
    let is_whole = |printed: String| {
        (printed.starts_with("manager-1:CreateUser") && printed.contains(":CreateService"))
            .then_some(())
            .ok_or(printed)
    };
    wait::until("all records", LIMIT, async || skep(&[], &audit).and_then(is_whole)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn users_write_while_a_manager_of_the_previous_release_is_a_member_or_leads() {
    let Some(release) = previous_release() else { return };
    let world = World::start(2).await;
    let (token, first) = (world.user_with(Role::Deployer).await, &world.cluster.managers[0]);
    let older = Skepd::start(SkepdOptions::new(release.skepd(), "older")).await.unwrap();
    older.join(first, &first.keys().await.unwrap().manager_join_token).await.unwrap();
    first.wait_until_ready(3, 3).await.unwrap();
    let addr = first.addr().to_string();
    let user = [("SKEP_HOST", addr.as_str()), ("SKEP_TOKEN", token.expose())];
    for leader in ["manager-2", "older"] {
        let socket = first.control();
        skep(&[], &format!("--socket {} raft transfer {leader}", socket.display())).unwrap();
        let id = skep(&user, CREATE).unwrap();
        skep(&user, &format!("service rm {}", id.trim())).unwrap();
        assert!(skep(&user, "user create late").is_err());
        let root = |words: &str| skep(&[], &format!("--socket {} {words}", socket.display()));
        root("stack allow own sysctls").unwrap();
        root("stack disallow own sysctls").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_join_tokens_are_throttled_and_right_ones_are_not() {
    let world = World::start(1).await;
    let first = &world.cluster.managers[0];
    let dial = skep_ca::connect::Dial::new(
        skep_ca::tls::unverified_client_config(),
        skep_ca::PeerName::Ca,
    );
    let client = NodeCaClient::new(dial.connect(&first.addr().to_string()).await.unwrap());
    let request = swarmkit::IssueNodeCertificateRequest {
        csr: "csr".into(),
        token: "wrong".to_owned(),
        ..Default::default()
    };
    let refuse =
        async || client.clone().issue_node_certificate(request.clone()).await.unwrap_err().code();
    assert_eq!(refuse().await, tonic::Code::InvalidArgument);
    let codes = futures::future::join_all((0..200).map(|_| refuse())).await;
    assert!(codes.contains(&tonic::Code::ResourceExhausted));
    let joiner =
        Skepd::start(SkepdOptions::new(crate::daemon::skepd::programs().join("skepd"), "worker"))
            .await
            .unwrap();
    joiner.join(first, &first.keys().await.unwrap().worker_join_token).await.unwrap();
}
