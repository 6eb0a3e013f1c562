//! A deployer outside the swarm builds, deploys, changes and rolls back.

use skep_testkit::requirements::{missing_programs, skipped};

use super::{form_swarm, make_leader, write_project};
use crate::docker::machines::{
    https::lab::Lab,
    machine::{Machine, eventually},
};

const SHOP: &str = "shop.example.org";
const WEB: &str = "127.0.0.1:377/shop/web";
const FIELDS: &str = "    labels: { skep.https: 'shop.example.org:8080', skep.drain-delay: 0s }
    deploy: { replicas: 3, endpoint_mode: dnsrr, update_config: { parallelism: 0, monitor: 100ms } }
";

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_and_one_command_serve_a_site_through_a_rollback_and_a_lost_leader() {
    if skipped(missing_programs("the test of builds", &["docker-compose", "skopeo"])) {
        return;
    }
    let Some(machines) = Machine::start_with_both_stores(5).await else { return };
    let Some(lab) = Lab::on(machines, "127.0.0.1:53") else { return };
    let [first, leader, third, client, worker] = &lab.machines[..] else { unreachable!() };
    client.stop_skepd();
    form_swarm(&lab.machines[..3]);
    make_leader(leader);
    lab.enable();
    first.sh(&format!(
        "for name in shop blog; do skep user create $name && skep user grant $name deployer --stack $name && \
         skep user token $name > $name.token || exit; done; skep stack allow shop network=skep-proxy host={SHOP}"
    ));
    let as_user = |name: &str| {
        let (addr, token) = (third.host().addr(), first.sh(&format!("cat {name}.token")));
        format!("unset DOCKER_HOST; export SKEP_HOST={addr} SKEP_TOKEN={token}; cd shop; skep")
    };
    let (shop, blog) = (as_user("shop"), as_user("blog"));
    let wait_for_page = |text: &str| {
        eventually(text, || match lab.request(first, SHOP, "/hostname", "") {
            Ok((page, _)) if page.trim().ends_with(text) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    };
    write_project(client, FIELDS);
    client.refuses(&format!("{shop} up --dry-run"), 10, "not-sent.invalid/shop/web");
    assert!(client.sh(&format!("{shop} up")).contains("3 new layers"));
    wait_for_page("one");

    let tasks = || first.sh("skep service ps --quiet shop_web");
    let before = tasks();
    assert!(client.sh(&format!("{shop} up")).contains("has all layers"));
    client.sh(&format!("{shop} up --dry-run"));
    assert_eq!(tasks(), before);

    // An edit needs no project folder, and keeps the built image.
    client.sh(&format!(
        "mkdir edit; {shop} stack files shop compose.yaml > ../edit/compose.yaml && cd ../edit && \
         echo '    environment: [EDITED=yes]' >> compose.yaml && \
         skep stack redeploy --file compose.yaml shop"
    ));
    first.sh_until("skep service inspect shop_web", "EDITED=yes");
    wait_for_page("one");

    // Interrupted commands have left these tags in 1970.
    let docker = "env -u DOCKER_HOST docker";
    for repository in ["skep-build", "127.0.0.1:23770/skep"] {
        client.sh(&format!("{docker} tag shop-web {repository}:skep-temporary-1-0"));
    }
    let printed = client.sh(&format!("echo two > shop/hostname; {shop} up"));
    assert!(printed.contains("1 new layer,") && !printed.contains("MiB\nUpdating"), "{printed}");
    let images = client.sh(&format!("{docker} image ls"));
    assert!(images.contains("shop-web") && !images.contains("skep-temporary"), "{images}");
    wait_for_page("two");
    client.sh(&format!("{shop} stack rollback shop"));
    wait_for_page("one");
    // The files name the image that runs, and not the one that was built last.
    client.sh(&format!("{shop} stack redeploy --dry-run shop"));

    check_pulls(third);
    assert_eq!(client.sh(&format!("{blog} image ls --quiet")), "");
    let steal =
        format!("service create --name blog_web --label com.docker.stack.namespace=blog {WEB}");
    client.refuses(&format!("{blog} {steal}"), 1, "not of this stack");
    client.refuses(&format!("{blog} image push --stack shop shop-web"), 1, "deployer");
    client.refuses(&format!("{shop} image rm shop/web"), 1, "rollback");
    assert!(third.sh("skep audit --user shop").contains("PutSwarmImage"));

    first.stop_skepd();
    let warning = format!("skepd on node {} does not answer", first.host().name());
    let printed = client.sh(&format!("{shop} up"));
    assert!(printed.contains(&warning), "{printed}");
    first.start_skepd(&[]);

    leader.kill_skepd();
    leader.host().kill().unwrap();
    scale_onto(worker, first);
}

/// An outside client gets an image with its token, and nothing without.
fn check_pulls(node: &Machine) {
    let copy = |login: &str| {
        format!(
            "skopeo --insecure-policy copy --src-tls-verify=false {login} docker://{WEB} oci-archive:web.tar"
        )
    };
    node.refuses(&copy(""), 1, "unauthorized");
    node.refuses(&copy("--src-creds skep:guess"), 1, "unauthorized");
    node.sh(&copy("--src-creds skep:$(skep image token shop/web)"));
    // The copy has compressed layers, and is the same image all the same.
    let pushed = node.sh("skep image push --stack shop --archive web.tar --name web:copy");
    assert!(pushed.contains("has all layers"), "{pushed}");
    assert!(node.sh("skep image ls --format '{{.Tags}}'").contains("copy, latest"));
}

/// First the engine joins alone.
fn scale_onto(worker: &Machine, manager: &Machine) {
    let token = manager.sh_until("skep swarm join-token --quiet worker", "SWMTKN");
    worker.stop_skepd();
    worker.join_engine(manager, &token);
    let name = worker.host().name();
    manager.sh(&format!(
        "skep service create --detach --name there --constraint node.hostname=={name} --stop-signal KILL {WEB}"
    ));
    manager.sh_until("skep service explain there", "no skepd on the node serves it");
    worker.start_skepd(&[]);
    worker.sh(&format!("skep swarm join --token {token} {}", manager.host().addr()));
    manager.sh_until("skep exec there /bin/busybox cat /www/hostname", "two");
    manager.sh("skep service scale --detach shop_web=6");
    worker.sh_until("env -u DOCKER_HOST docker ps", "shop_web");
}
