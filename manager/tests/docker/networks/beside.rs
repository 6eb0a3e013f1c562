//! A manager and an engine on one machine, which both want the gossip port.

use skep_proto::{skep::GossipPort, swarmkit::node_status::State};
use skep_testkit::{command::run, docker_hosts::DockerHost};

use super::{overlay, web_with};
use crate::docker::services::{scene::Scene, spec::global};

/// A stopped engine sometimes leaves one behind, and no `skepd` is paired with this one to delete
/// it.
fn delete_vxlan_interfaces(engine: &DockerHost) {
    let ip = |arguments: &[&str]| run(engine.command("ip").args(arguments)).unwrap();
    let listed = ip(&["-brief", "link", "show", "type", "vxlan"]);
    for name in listed.lines().filter_map(|line| line.split([' ', '@']).next()) {
        ip(&["link", "delete", name]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_engine_beside_a_manager_keeps_its_networks_when_it_restarts() {
    let Some(scene) = Scene::beside_managers(2).await else { return };
    let network = scene.create_network(overlay("back")).await;
    let web = scene.create(&web_with(global("web")).network(&network)).await;
    scene.wait_running(&web, 2).await;
    let places = scene.places(&web, &network).await;
    scene.wait_reach(&places, &places).await;
    drop(places);
    let engine = scene.engine(0);
    let manager = &scene.swarm.cluster.managers[0];
    scene.wait_gossip_port(manager, GossipPort::Engine).await;

    // Long enough for a manager to take the port if it waits for it.
    tokio::task::block_in_place(|| engine.stop()).unwrap();
    tokio::task::block_in_place(|| delete_vxlan_interfaces(engine));
    scene.wait_state(engine, State::Down).await;
    scene.wait_gossip_port(manager, GossipPort::Engine).await;
    tokio::task::block_in_place(|| engine.start().and_then(|()| engine.wait_until_up())).unwrap();
    scene.wait_state(engine, State::Ready).await;
    scene.wait_running(&web, 2).await;
    let places = scene.places(&web, &network).await;
    scene.wait_reach(&places, &places).await;
}
