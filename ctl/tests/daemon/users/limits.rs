//! The limits of a deployer hold on every path, and a refusal says how to lift them.

use super::commands::{check, with_users};

const CREATE: &str = "skep service create -d -l com.docker.stack.namespace=shop --name shop_x";

#[test]
fn one_refusal_names_all_that_a_stack_lacks() {
    let daemon = with_users();
    let stack = "
services:
  a: { image: nginx, volumes: ['/srv/a b:/a:ro'], labels: [traefik.http.routers.shop-a.priority=9] }
  b: { image: nginx, volumes: ['/srv/a b:/a', '/var/run/docker.sock:/s:ro'] }
networks:
  default: { ipam: { config: [{ subnet: 10.9.0.0/24 }] } }
";
    daemon.write("shop.yml", stack);
    let deploy = "deployer: skep stack deploy --detach -c shop.yml shop";
    let allow = r#"skep stack allow shop subnets proxy-labels "bind=/srv/a b" bind=/var/run/docker.sock:ro"#;
    let warning = "docker.sock:ro can make the stack's deployers root";
    let cronjob = format!(
        "deployer: {CREATE} --replicas 0 --restart-condition none -l swarm.cronjob.enable=true \
         -l swarm.cronjob.replicas=150 nginx"
    );
    check(
        &daemon,
        &[
            (deploy, allow),
            (deploy, warning),
            (allow, warning),
            (deploy, "exit 0"),
            (&cronjob, "allow shop replicas=150"),
            ("skep stack allow shop memory=9G", "needs a limit"),
        ],
    );
}

#[test]
fn a_stack_takes_no_lookups_of_others_on_its_own_network() {
    let others = "skep network create back && \
        skep service create -d --name auth --network name=back,alias=login nginx && \
        skep service create -d --name proxy --network back --network shop_net nginx";
    let [proxy, login, public, own] = ["proxy", "login", "example.org", "x"]
        .map(|alias| format!("deployer: {CREATE} --network name=shop_net,alias={alias} nginx"));
    check(
        &with_users(),
        &[
            (
                "deployer: skep network create --label com.docker.stack.namespace=shop shop_net",
                "exit 0",
            ),
            (&format!("{public} && skep service rm shop_x"), "exit 0"),
            (others, "exit 0"),
            (&proxy, "allow shop aliases"),
            (&login, "allow shop aliases"),
            (&public, "allow shop aliases"),
            (&own, "exit 0"),
        ],
    );
}

#[test]
fn a_withdrawn_exception_starts_no_more_tasks_of_users() {
    let create = format!("{CREATE} --update-monitor 1ms --mount type=bind,src=/srv,dst=/a nginx")
        .replace(" -d ", " ");
    let explained =
        "timeout 60 sh -c 'until skep service explain shop_x | grep withdrawn; do :; done'";

    check(
        &with_users(),
        &[
            ("skep stack allow shop bind=/srv", "!Warning"),
            (&format!("deployer: {create}"), "exit 0"),
            (&create.replace("shop_x", "shop_of-root"), "exit 0"),
            ("skep stack disallow shop bind=/srv", "not even after a failure: shop_x\n"),
            ("skep stack allow shop port=80", "not even after a failure: shop_x\n"),
            ("operator: skep service scale -d shop_x=2", "exit 0"),
            (explained, "withdrawn bind=/srv"),
            ("operator: skep service scale shop_of-root=2", "exit 0"),
            ("skep service ls | grep shop_x", "1/2"),
            ("operator: skep service update -d --force shop_x", "the new tasks could not start"),
            ("skep doctor", "service shop_x cannot start new tasks"),
            ("skep stack allow shop bind=/srv && skep service scale shop_x=2", "exit 0"),
            (
                "skep stack disallow shop bind=/srv && skep backup create b && skep service rm shop_x",
                "exit 0",
            ),
            (
                "skep stack allow shop port=81 && skep backup restore --only service/shop_x b",
                "exit 0",
            ),
            (explained, "withdrawn bind=/srv"),
            ("deployer: skep service update --mount-rm /a shop_x", "exit 0"),
            ("skep service rollback shop_x", "the new tasks could not start"),
        ],
    );
}
