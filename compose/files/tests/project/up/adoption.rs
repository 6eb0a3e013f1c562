//! Tests that an adopted project keeps its host names, anonymous volumes and in-place folders.

use std::collections::BTreeSet;

use skep_compose::{AdoptedVolume, Context};
use skep_objects::{
    labels::HOST_NAMES, network::ports::KEEPALIVE_SYSCTL, task::host_names::HostNames,
};
use skep_proto::{
    skep::{
        IpvsSupport, ProjectRecord,
        project_record::{Adoption, Folder, adoption::Containers},
    },
    swarmkit::port_config::PublishMode,
};

use crate::{Files, container, service};

const DATA: &str = "volumes: [/data]";

fn named(names: &str, context: Context) -> Context {
    Context { host_names: [("shop_web".into(), HostNames::parse(names))].into(), ..context }
}

#[test]
fn only_replicas_with_data_get_lasting_host_names() {
    for (fields, has_names) in [
        (DATA, true),
        ("volumes: [/srv:/srv]", true),
        ("volumes: ['/srv:/srv:ro', /etc/localtime:/etc/localtime]", false),
        ("volumes: [/data, /var/run/docker.sock:/var/run/docker.sock]", false),
        ("volumes: [/data]\nhostname: mine", false),
        ("volumes: [/data]\nnetwork_mode: host", false),
        ("volumes: [/data]\ndeploy: {mode: global}", false),
    ] {
        assert_eq!(service(fields).up().label("web", HOST_NAMES).is_some(), has_names, "{fields}");
    }
}

#[test]
fn the_label_of_a_new_service_says_that_its_replicas_have_the_default_names() {
    assert_eq!(service(DATA).up().label("web", HOST_NAMES), Some("default"));
}

#[test]
fn a_running_service_keeps_its_host_name_and_its_tasks_also_after_down() {
    let before = service(DATA).up();
    let context = named("1=3f2a", before.deployed());
    let after = service(DATA).up_with(&context);
    assert_eq!(after.spec("web").task, before.spec("web").task);
    assert_eq!(after.label("web", HOST_NAMES), Some("1=3f2a"));
    let down = Context { record: after.record.clone(), ..Context::default() };
    for context in [after.deployed(), down] {
        assert_eq!(service(DATA).up_with(&context).label("web", HOST_NAMES), Some("1=3f2a"));
    }
}

#[test]
fn an_own_name_replaces_an_adopted_one_only_if_the_server_listens_on_it() {
    for (variable, hostname) in [("URL=amqp://web:5672", ""), ("LISTEN=web:80", "web")] {
        let files = service(&format!("{DATA}\nenvironment: ['{variable}']"));
        let up = files.up_with(&named("1=3f2a", Context::default()));
        assert_eq!(container(up.spec("web")).hostname, hostname);
        assert_eq!(files.up_with(&up.deployed()).spec("web"), up.spec("web"));
    }
}

#[test]
fn a_new_service_with_data_keeps_idle_connections_open() {
    let new = Context::default();
    let time = |fields: &str, context: &Context| {
        container(service(fields).up_with(context).spec("web")).sysctls.remove(KEEPALIVE_SYSCTL)
    };
    assert_eq!(time(DATA, &new).as_deref(), Some("600"));
    assert_eq!(time(DATA, &service(DATA).up_with(&new).deployed()).as_deref(), Some("600"));
    assert_eq!(
        time(&format!("{DATA}\nsysctls: [{KEEPALIVE_SYSCTL}=60]"), &new).as_deref(),
        Some("60")
    );
    assert_eq!(time(&format!("{DATA}\nnetwork_mode: host"), &new), None);
}

#[test]
fn an_adoption_copies_databases_and_the_anonymous_volume_of_each_replica() {
    let file = "services: {web: {image: web, scale: 2, volumes: [./db:/db]}}";
    let files = Files::new(&[("compose.yaml", file), ("db/PG_VERSION", "17")]);
    let refusal = files.refusals(&Context::default()).concat();
    assert!(refusal.contains("--seed ./db") && !refusal.contains(":ro"), "{refusal}");

    let volume = |slot: u64| AdoptedVolume {
        service: "shop_web".into(),
        slot,
        target: "/html".into(),
        folder: format!("/old/{slot}").into(),
    };
    let up =
        files.up_with(&Context { adopted: Some(vec![volume(1), volume(2)]), ..Context::default() });
    let sources = Vec::from_iter(up.objects.seeds.iter().flat_map(|seed| seed.source.clone()));
    assert_eq!(sources, [files.path("db"), "/old/1".into(), "/old/2".into()]);
    assert!(up.objects.seeds[2].volume.ends_with("-2"));
    assert_eq!((up.warnings, up.empty_paths), (vec![], vec![]));
}

#[test]
fn an_adopted_folder_of_code_stays_writable() {
    let file = "services: {web: {image: web, volumes: ['.:/app', ./data:/data]}}";
    let files = Files::new(&[("compose.yaml", file), ("main.js", "code"), ("data/a", "1")]);
    let up = files.up_with(&Context { adopted: Some(Vec::new()), ..Context::default() });
    assert!(up.mounts("web")[0].starts_with("/app volume"), "{:?}", up.mounts("web"));
}

#[test]
fn paths_in_place_are_those_of_one_node_and_never_hide_newer_data() {
    let file = "services: {web: {image: web, volumes: [./db:/db, '../site.conf:/site.conf:ro']}, other: {image: web}}";
    let files = Files::new(&[("compose.yaml", file)]);
    let in_place = Some(Folder { path: "/srv/shop".into(), hostname: "node-1".into() });
    let up = files.up_with(&Context { in_place: in_place.clone(), ..Context::default() });
    assert_eq!(up.mounts("web"), ["/db bind /srv/shop/db", "/site.conf bind /srv/site.conf ro"]);
    let constraints = |key| {
        let placement = up.spec(key).task.as_ref().unwrap().placement.clone();
        placement.unwrap_or_default().constraints
    };
    assert_eq!(constraints("web"), ["node.hostname==node-1"]);
    assert_eq!(constraints("other"), [""; 0]);
    assert_eq!((up.objects.seeds.len(), &up.record.in_place), (0, &in_place));

    let refusals = files.refusals(&Context { in_place, ..files.up().deployed() });
    assert!(refusals.concat().contains("skep down --to-compose"), "{refusals:?}");
}

#[test]
fn paths_of_the_nodes_stay_what_they_are_in_a_project_in_place() {
    let in_place = Some(Folder { path: "/srv/shop".into(), hostname: "node-1".into() });
    let up =
        service("volumes: ['/opt:/opt:ro']").up_with(&Context { in_place, ..Context::default() });
    assert_eq!(up.mounts("web"), ["/opt bind /opt ro"]);
    let placement = up.spec("web").task.as_ref().unwrap().placement.clone();
    assert_eq!(placement.unwrap_or_default().constraints, [""; 0]);
}

#[test]
fn the_home_of_postgres_gets_a_volume_only_if_the_data_needs_it() {
    let home = BTreeSet::from(["/var/lib/postgresql".to_owned()]);
    let image_volumes = std::collections::BTreeMap::from([("shop_web".to_owned(), home)]);
    let context = Context { image_volumes: image_volumes.clone(), ..Context::default() };
    let old_path = "volumes: [/srv:/var/lib/postgresql/data]";
    let with_variable = format!("{old_path}\nenvironment: [PGDATA=/var/lib/postgresql/data/db]");
    for (fields, kind) in [
        (old_path, "volume"),
        (&with_variable, "tmpfs"),
        ("volumes: [/srv:/var/lib/postgresql/18/docker]", "tmpfs"),
    ] {
        let up = service(fields).up_with(&context);
        assert!(
            up.mounts("web")[0].starts_with(&format!("/var/lib/postgresql {kind}")),
            "{fields}"
        );
        assert_eq!(service(fields).up_with(&up.deployed()).spec("web"), up.spec("web"));
    }
    let running = Context { image_volumes, ..service(old_path).up_with(&context).deployed() };
    assert!(service(&with_variable).up_with(&running).mounts("web")[0].contains(" volume "));
}

/// A swarm of two nodes with IPVS, in which `web` has replaced a container on the node `one`.
fn adopted(is_under_way: bool) -> Context {
    let adoption = Adoption {
        is_under_way,
        folder: Some(Folder { path: "/srv/shop".into(), hostname: "one".into() }),
        containers: [("shop_web".into(), Containers { names: vec!["shop-web-1".into()] })].into(),
        ..Default::default()
    };
    let record = ProjectRecord { adoption: Some(adoption), ..Default::default() };
    Context { record, ipvs: IpvsSupport { nodes: 2, nodes_without: 0 }, ..Context::default() }
}

#[test]
fn only_the_adoption_itself_ties_a_service_to_its_machine() {
    for (is_under_way, expected) in [(true, vec!["node.hostname==one"]), (false, vec![])] {
        let up = service("volumes: ['/srv:/srv:ro']").up_with(&adopted(is_under_way));
        let placement = up.spec("web").task.as_ref().unwrap().placement.clone();
        assert_eq!(placement.unwrap_or_default().constraints, expected);
    }
}

#[test]
fn an_adoption_in_a_swarm_of_one_node_adds_no_constraint() {
    let context = Context { ipvs: IpvsSupport { nodes: 1, nodes_without: 0 }, ..adopted(true) };

    let up = service("volumes: ['/srv:/srv:ro']").up_with(&context);

    let placement = up.spec("web").task.as_ref().unwrap().placement.clone();
    assert_eq!(placement.unwrap_or_default().constraints, [""; 0]);
}

#[test]
fn an_adopted_server_on_the_hosts_network_keeps_its_address() {
    let up = service("network_mode: host").up_with(&adopted(false));
    assert_eq!(up.label("web", skep_objects::labels::STICKY), Some("true"));
}

#[test]
fn an_adopted_service_keeps_the_name_of_its_container() {
    let up = service(DATA).up_with(&adopted(false));
    assert_eq!(up.spec("web").task.as_ref().unwrap().networks[0].aliases, ["web", "shop-web-1"]);
}

#[test]
fn an_adopted_service_has_host_ports_unless_the_file_needs_the_routing_mesh() {
    for (fields, expected) in [
        ("ports: ['8080:80']", PublishMode::Host),
        ("ports: [{published: 8080, target: 80, mode: ingress}]", PublishMode::Ingress),
        ("ports: ['8080:80']\nscale: 3", PublishMode::Ingress),
    ] {
        let up = service(fields).up_with(&adopted(false));
        let port = &up.spec("web").endpoint.as_ref().unwrap().ports[0];
        assert_eq!(port.publish_mode(), expected, "{fields}");
    }
}
