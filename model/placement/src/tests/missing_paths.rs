//! A task that can run on only one node, which may lack its host path.

use skep_objects::volumes::host_paths::HostPath;
use skep_proto::skep::found_paths::State::{Empty, Filled, Missing};

use crate::paths::rules::{Answer, Host, on_one_node};

fn host(name: &str, answer: Answer) -> Host {
    Host { id: name.into(), name: name.into(), answer, fits: true, is_proposed: false, tasks: 0 }
}

#[test]
fn an_empty_folder_never_takes_the_place_of_data() {
    let has = |state| Answer::Has(vec![state]);
    for (path_is, here, there, expected) in [
        ("new", has(Missing), has(Empty), r#"create: ["/srv"]"#),
        ("new", has(Missing), has(Filled), "has files on there"),
        ("new", has(Missing), Answer::Silent, "may have data on there"),
        ("new", has(Empty), has(Filled), "create: []"),
        ("known", has(Missing), has(Empty), "has had, and lacks now"),
        ("known", Answer::Silent, has(Filled), "Try"),
        ("never created", has(Missing), has(Empty), "lacks; create it there"),
    ] {
        let may_create = path_is != "never created";
        let paths = [HostPath { path: "/srv".into(), may_create, is_written: true }];
        let had = if path_is == "known" { vec!["/srv".into()] } else { Vec::new() };
        let verdict = on_one_node(&paths, &had, &host("here", here), &[host("there", there)]);
        assert!(format!("{verdict:?}").contains(expected), "{expected}: {verdict:?}");
    }
}
