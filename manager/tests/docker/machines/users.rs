//! Docker's own client as a user, and Traefik on a socket that has only the role `discovery`.

use std::fs;

use super::{
    machine::{IMAGE, Machine, eventually},
    shop,
};

const BLOG: &str = "
services:
  web:
    image: 127.0.0.1:1/busybox:latest
    command: [httpd, -f, -p, '8080', -h, /etc]
    environment: [PASSWORD=hunter2]
    stop_signal: SIGKILL
    secrets: [key]
    networks: [default, proxy]
    volumes: ['data:/data']
    deploy:
      labels:
        traefik.enable: 'true'
        traefik.swarm.network: shop_default
        traefik.http.routers.blog.rule: Host(`blog.test`)
        traefik.http.services.blog.loadbalancer.server.port: '8080'
networks:
  proxy: { external: true, name: shop_default }
secrets:
  key: { file: /var/lib/blog.yml }
volumes:
  data:
";

#[tokio::test(flavor = "multi_thread")]
async fn docker_deploys_as_a_user_and_traefik_only_discovers() {
    let Some(machines) = Machine::start(1).await.and_then(shop::install) else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    shop::deploy(machine, Machine::docker);
    let unlimited = shop::wait_for_container(machine, "shop_proxy");
    machine
        .docker(&[
            "service",
            "update",
            "--detach",
            "--label-add=skep.api-role=discovery",
            "shop_proxy",
        ])
        .unwrap();
    let proxy = eventually("a new proxy", || {
        shop::containers(machine, "shop_proxy")
            .into_iter()
            .find(|id| *id != unlimited)
            .ok_or("none")
    });
    shop::wait_for_routes(&machines, 1);

    let skep = |line: &str| machine.skep(&line.split(' ').collect::<Vec<_>>()).unwrap();
    let docker = |line: &str| {
        let words: Vec<&str> =
            ["--config=/var/lib/client"].into_iter().chain(line.split(' ')).collect();
        machine.engine_docker(&words).map_err(|error| error.to_string())
    };
    for role in ["deployer", "operator"] {
        skep(&format!("user create {role}"));
        skep(&format!("user grant {role} {role} --stack blog"));
        skep(&format!("user certificate --output /var/lib/{role}.tar {role}"));
        docker(&format!("context import {role} /var/lib/{role}.tar")).unwrap();
    }
    let deploy = |file: &str| {
        fs::write(machine.host().lib_dir().join("blog.yml"), file).unwrap();
        docker("-c deployer stack deploy --resolve-image=never -c /var/lib/blog.yml blog")
    };
    skep("stack allow blog network=shop_default host=blog.test");
    // The shop has this name on the network.
    assert!(deploy(BLOG).unwrap_err().contains("another stack has the name web"));
    let blog = BLOG.replace("  web:", "  site:");
    docker("-c deployer stack rm blog").unwrap();
    eventually("the deployment", || deploy(&blog));
    deploy(&blog).expect("again");
    let site = shop::wait_for_container(machine, "blog_site");
    let ask =
        ["exec", &proxy, "wget", "-qO-", "--header=Host: blog.test", "http://127.0.0.1/hostname"];
    eventually("the route", || {
        machine.engine_docker(&ask).ok().filter(|name| site.starts_with(name)).ok_or("not the blog")
    });

    let refusal = docker(
        "-c deployer service update --detach --mount-add type=bind,src=/,dst=/host blog_site",
    )
    .unwrap_err();
    assert!(refusal.contains("a bind mount of / is not allowed"), "{refusal}");
    for line in [
        "ps".to_owned(),
        format!("run --rm {IMAGE} true"),
        format!("kill {site}"),
        "swarm unlock-key".to_owned(),
    ] {
        assert!(
            docker(&format!("-c deployer {line}")).unwrap_err().contains("'administer'"),
            "{line}"
        );
    }
    assert_eq!(docker("-c deployer service ls --format={{.Name}}").unwrap(), "blog_site");
    assert!(!docker("-c deployer swarm join-token manager").unwrap_or_default().contains("SWMTKN"));
    docker("-c operator service scale --detach blog_site=2").unwrap();
    docker("-c operator service update --detach --force blog_site").unwrap();
    docker("-c operator service rollback --detach blog_site").unwrap();
    docker("-c operator service logs blog_site").unwrap();
    assert!(!docker("-c operator service inspect blog_site").unwrap().contains("hunter2"));
    assert!(machine.docker(&["service", "inspect", "blog_site"]).unwrap().contains("hunter2"));

    // Check the answers of the proxy's own socket, also after the daemon has recreated it.
    let pid = machine.engine_docker(&["inspect", "--format={{.State.Pid}}", &proxy]).unwrap();
    let socket = format!("-Hunix:///proc/{pid}/root/var/run/docker.sock");
    for _ in 0..2 {
        let inspected = eventually("the socket", || {
            machine.engine_docker(&[&socket, "service", "inspect", "blog_site"])
        });
        assert!(inspected.contains("blog.test") && !inspected.contains("hunter2"), "{inspected}");
        for words in [&["ps"][..], &["secret", "ls"], &["service", "rm", "blog_site"]] {
            let refusal = machine
                .engine_docker(&[&[socket.as_str()], words].concat())
                .unwrap_err()
                .to_string();
            assert!(refusal.contains("user discovery lacks"), "{refusal}");
        }
        machine.stop_skepd();
        machine.start_skepd(&[]);
    }
    eventually("exec", || machine.docker(&["exec", &proxy, "true"]));
    machine.docker(&["cp", &format!("{proxy}:/etc/hostname"), "/var/lib/copied"]).unwrap();
    let objects = skep("audit --stack shop --format {{.Object}}");
    for detail in ["/exec (shop_proxy.", ", true)", ", /etc/hostname)"] {
        assert!(objects.contains(detail), "{detail}: {objects}");
    }
    assert!(docker("-c deployer inspect blog_site").unwrap().contains("blog.test"));
    let audit = skep("audit --format {{.User}}/{{.Action}}/{{.Result}}");
    for record in ["deployer/CreateService/ok", "discovery/DELETE/refused", "root/POST/ok"] {
        assert!(audit.contains(record), "{record}: {audit}");
    }
    skep("user rm operator");
    assert!(docker("-c operator service ls").unwrap_err().contains("revoked"));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_cannot_write_while_a_stock_manager_is_a_member() {
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, stock) = (&machines[0], &machines[1]);
    manager.start_skepd(&[]);
    manager.init();
    manager.sh("skep user create ci && skep user grant ci deployer --stack own");
    manager.sh("skep user token ci 2> /dev/null > ci.token");
    let create = "SKEP_TOKEN=$(cat ci.token) skep service create --detach --no-resolve-image \
                  --label com.docker.stack.namespace=own --name own_web --replicas 0 nginx";

    stock.join_engine(manager, &manager.sh("skep swarm join-token --quiet manager"));
    manager.sh_until("skep raft status", "(quorum 2)");
    manager.refuses(create, 1, "cannot enforce the rights of users");

    // Under a stock leader, the advice makes users changeable again.
    manager.sh_until(&format!("skep raft transfer {} && echo done", stock.host().name()), "done");
    let refusal = manager.sh_until("skep user create late", "is a stock manager");
    let advice = refusal.split('\'').find(|part| part.starts_with("skep ")).expect(&refusal);
    manager.sh(advice);
    manager.sh("skep user create late");

    manager.sh(&format!("skep node demote {}", stock.host().name()));
    manager.sh_until(&format!("{create} && echo created"), "created");
}
