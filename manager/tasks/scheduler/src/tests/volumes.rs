//! Cluster volumes.

use skep_objects::task::successor;
use skep_proto::swarmkit::{
    Topology, Volume, VolumePublishStatus,
    volume_access_mode::{
        Scope::{MultiNode, SingleNode},
        Sharing,
    },
    volume_spec::VolumeAvailability,
};

use super::*;
use crate::{GroupKey, GroupSpec, explain_placement};

impl Cluster {
    pub fn put_volume(&mut self, volume: Volume) {
        self.state.nodes.volumes.put(volume.id.parse().unwrap(), Some(volume.into()));
    }
}

pub fn attached_to(name: &str, node: &str) -> Volume {
    let status = VolumePublishStatus { node_id: node.into(), ..Default::default() };
    Volume { publish_status: vec![status], ..volume(name, SingleNode, Sharing::None) }
}

fn two_nodes() -> Cluster {
    Cluster::of(["n1", "n2"].map(node).map(with_csi))
}

#[test]
fn scope_and_sharing_limit_the_tasks_of_one_pass() {
    for (scope, sharing, source, expected) in [
        (SingleNode, Sharing::None, "data:ro", &[("n1", 1)][..]),
        (SingleNode, Sharing::All, "data", &[("n1", 4)]),
        (SingleNode, Sharing::OneWriter, "data", &[("n1", 1)]),
        (MultiNode, Sharing::OneWriter, "data", &[("n1", 1)]),
        (MultiNode, Sharing::OneWriter, "data:ro", &[("n1", 2), ("n2", 2)]),
        (MultiNode, Sharing::ReadOnly, "data", &[]),
        (MultiNode, Sharing::All, "data", &[("n1", 2), ("n2", 2)]),
    ] {
        let mut cluster = two_nodes();
        cluster.put_volume(volume("data", scope, sharing));
        let placed = cluster.spread(replicas("db", 4, |task| mounting(task, &[source])));
        assert_eq!(placed, counts(expected), "{scope:?} {sharing:?} {source}");
    }
}

#[test]
fn each_mount_of_a_group_gets_its_own_volume_within_the_limit_of_the_node() {
    for (limit, expected) in [(0, 3), (3, 1)] {
        let mut node = with_csi(node("n1"));
        node.description.as_mut().unwrap().csi_info[0].max_volumes_per_node = limit;
        let mut cluster = Cluster::of([node]);
        for number in 0..7 {
            let mut member = volume(&format!("data{number}"), SingleNode, Sharing::None);
            member.spec.as_mut().unwrap().group = "pool".into();
            cluster.put_volume(member);
        }
        let placed = cluster.spread(replicas("db", 4, |task| mounting(task, &["group:pool"; 2])));
        assert_eq!(placed, counts(&[("n1", expected)]));
    }
}

#[test]
fn only_a_successor_shares_an_exclusive_volume_and_only_on_the_same_node() {
    let mut cluster = two_nodes();
    cluster.put_volume(attached_to("data", "n2"));
    let old = mounting(task("db.1"), &["data"]);
    assert_eq!(cluster.spread([old.clone()]), counts(&[("n2", 1)]));
    assert_eq!(cluster.spread([mounting(task("other.1"), &["data"])]), counts(&[]));
    let mut new = Task { id: "new".into(), ..old.clone() };
    successor::mark(&mut new, &old);
    assert_eq!(cluster.spread([new]), counts(&[("n2", 1)]));
}

#[test]
fn a_volume_stays_in_its_zone() {
    let zones = [("n1", "a"), ("n2", "b")];
    let mut cluster =
        Cluster::of(zones.map(|(id, zone)| with_csi(labelled(id, &[("zone", zone)]))));
    let mut data = volume("data", MultiNode, Sharing::All);
    let zone = Topology { segments: [("zone".into(), "b".into())].into() };
    data.volume_info.as_mut().unwrap().accessible_topology.push(zone);
    cluster.put_volume(data);
    assert_eq!(
        cluster.spread(replicas("db", 2, |task| mounting(task, &["data"]))),
        counts(&[("n2", 2)])
    );
}

#[test]
fn every_mount_must_fit_and_the_obstacle_is_named() {
    let data = || volume("data", SingleNode, Sharing::None);
    let mut paused = data();
    paused.spec.as_mut().unwrap().set_availability(VolumeAvailability::Pause);
    let engine = |version: &str| {
        described("n1", |description| {
            description.engine.get_or_insert_default().engine_version = version.into()
        })
    };
    let fit = || with_csi(node("n1"));
    for (node, volume, expected) in [
        (fit(), data(), "other does not exist"),
        (fit(), paused, "data is paused"),
        (fit(), Volume { volume_info: None, ..data() }, "data is not created yet"),
        (engine("28.2.0"), data(), "needs the plugin csi"),
        (engine("26.1.5"), data(), "upgrade it to 28.2"),
    ] {
        let (mut cluster, task) = (Cluster::of([node]), mounting(task("db.1"), &["data", "other"]));
        cluster.put_volume(volume);
        let spec = GroupSpec::of(&task, GroupKey::of(&task, task.id.parse().unwrap()));
        let detail = &explain_placement(&cluster.state, &spec, None).rejections[0].nodes[0].detail;
        assert!(detail.contains(expected), "{detail}");
    }
}

#[test]
fn a_successor_keeps_its_volume_of_a_group() {
    let mut cluster = two_nodes();
    let in_pool = |mut volume: Volume| {
        volume.spec.as_mut().unwrap().group = "pool".into();
        volume
    };
    cluster.put_volume(in_pool(attached_to("used", "n2")));
    let old = mounting(task("db.1"), &["group:pool"]);
    cluster.spread([old.clone()]);
    cluster.put_volume(in_pool(volume("spare", SingleNode, Sharing::None)));
    let mut new = Task { id: "new".into(), ..old.clone() };
    successor::mark(&mut new, &old);
    cluster.put(new);
    let [Decision::Assign { volumes, .. }] = &cluster.decide()[..] else { panic!("it waits") };
    assert_eq!(volumes[0].id, "used");
}
