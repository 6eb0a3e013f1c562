//! Volumes, paths of the nodes, and the services that share them.

use skep_compose::Context;
use skep_objects::labels::{DATA_GROUP, STICKY};

use super::assert_lines;
use crate::{container, file, service};

#[test]
fn services_that_share_data_form_a_group() {
    let up = file(
        "services:
  a: {image: a, volumes: [one:/d], deploy: {placement: {constraints: [node.role==worker]}}}
  b: {image: a, volumes: ['one:/d:ro', '/srv:/s:ro'], platform: linux/amd64}
  c: {image: a, volumes: [/srv/c:/s]}
  lone: {image: a, volumes: [two:/d, /etc/localtime:/etc/localtime]}
  clock: {image: a, volumes: [/etc/localtime:/etc/localtime, '/opt:/o:ro']}
  reader: {image: a, volumes: [nfs:/d, '/opt:/o:ro']}
  cache: {image: a, volumes: [three:/d], labels: {skep.local-data: disposable}}
  bound: {image: a, volumes: [bound:/d]}
  agent: {image: a, volumes: [one:/d], deploy: {mode: global}}
volumes:
  one:
  two:
  three:
  nfs: {driver_opts: {type: nfs, o: addr=nas, device: ':/a'}}
  bound: {driver_opts: {type: none, o: bind, device: /srv/bound}}",
    )
    .up();

    for (key, group, sticky) in [
        ("a", Some("shop_a"), Some("true")),
        ("b", Some("shop_a"), None),
        ("c", Some("shop_a"), Some("true")),
        ("bound", Some("shop_a"), Some("true")),
        ("lone", Some("shop_lone"), Some("true")),
        ("clock", None, Some("false")),
        ("reader", None, None),
        ("cache", None, None),
        ("agent", None, None),
    ] {
        assert_eq!((up.label(key, DATA_GROUP), up.label(key, STICKY)), (group, sticky), "{key}");
    }

    let placement = up.spec("c").task.as_ref().unwrap().placement.clone().unwrap();
    assert_eq!(placement.constraints, ["node.role==worker"]);
    assert_eq!(placement.platforms[0].architecture, "amd64");
}

#[test]
fn a_group_that_fits_on_no_node_is_refused() {
    let files = file(
        "services:
  a: {image: a, volumes: [/d:/d], deploy: {placement: {constraints: [node.hostname==a]}}}
  b: {image: a, volumes: [/d:/d], deploy: {placement: {constraints: [node.hostname == b]}}}",
    );
    assert_lines(
        &files.refusals(&Context::default()),
        &["the same constraint on node.hostname"; 2],
    );
}

#[test]
fn anonymous_volumes_and_those_of_the_image_get_names_that_last() {
    let files = service("volumes: [/own, /srv:/mounted/]");
    let declared = ["/data".to_owned(), "/mounted".to_owned()].into();
    let context =
        Context { image_volumes: [("shop_web".into(), declared)].into(), ..Context::default() };
    let first = files.up_with(&context);
    assert_eq!(
        first.mounts("web"),
        [
            "/data volume shop_web-data-{{.Task.Slot}}",
            "/mounted/ bind /srv",
            "/own volume shop_web-own-{{.Task.Slot}}"
        ]
    );
    assert!(files.up_with(&first.deployed()).objects == first.objects);

    let disposable = service("volumes: [/own]\nlabels: [skep.local-data=disposable]");
    assert_eq!(disposable.up_with(&context).mounts("web"), ["/own volume"]);
}

#[test]
fn volumes_from_gives_the_same_mounts_on_the_same_node() {
    let up = file(
        "services:
  last: {image: a, volumes_from: ['middle:ro']}
  middle: {image: a, volumes_from: [first]}
  first: {image: a, volumes: [/a, ./b:/b], tmpfs: /t}",
    )
    .up();
    assert_eq!(up.mounts("last"), ["/a volume shop_first-a-1 ro", "/b volume shop_b ro"]);
    assert_eq!(up.label("last", DATA_GROUP), Some("shop_first"));
    assert_eq!(up.service("last").after[0].service, "shop_middle");
}

#[test]
fn a_path_of_the_nodes_is_created_where_compose_would() {
    let mounts =
        "volumes: [/a:/a, {type: bind, source: /b, target: /b}, ~/c:/c, /run/docker.sock:/s]";
    let up = service(mounts).variable("HOME", "/home/ann").up();
    let created = container(up.spec("web")).mounts.into_iter();
    let created = created.map(|mount| mount.bind_options.is_some_and(|bind| bind.createmountpoint));
    assert_eq!(Vec::from_iter(created), [true, false, true, false]);
    assert_lines(
        &up.notes,
        &["/home/ann/c is a path on the nodes", "only the containers on the node"],
    );
}
