//! The port of a manager that is started without `--listen`, or with another one.

use std::fs;

use skep_proto::{skep::JoinRequest, swarmkit::NodeRole};
use skep_testkit::{
    network::{NetworkHost, Subnet, skipped},
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdOptions},
};

use crate::managers::support::{create_surely, skepd, update_node, wait_for_log};

async fn start_on(host: &NetworkHost, name: &str) -> Skepd {
    let mut options = SkepdOptions::new(skepd(), name).on(host.clone());
    options.default_addresses = true;
    Skepd::start(options).await.unwrap()
}

/// Restarts a manager, and returns its listen address.
async fn restart_with(manager: &mut Skepd, arguments: &[&str]) -> String {
    manager.stop().await.unwrap();
    manager.options().arguments = arguments.iter().map(Into::into).collect();
    manager.restart().await.unwrap();
    manager.wait_until_active().await.unwrap().listen_addr
}

async fn wait_until_saved(node: &Skepd, manager_addr: &str) {
    let saved = node.wait_for("to save the manager's address", SETTLE_LIMIT, async |node| {
        let saved = fs::read_to_string(node.state_dir().join("state.json")).unwrap_or_default();
        if saved.contains(manager_addr) { Ok(()) } else { Err(saved) }
    });
    saved.await.unwrap();
}

#[tokio::test]
async fn a_manager_that_joins_beside_another_uses_the_fallback_port_and_keeps_it() {
    if skipped() {
        return;
    }
    let mut subnet = Subnet::claim().unwrap();
    let host = subnet.add_host().unwrap();
    let mut first = start_on(&host, "first").await;
    let token = first.init().await.unwrap().manager_join_token;
    let mut second = start_on(&host, "second").await;
    assert!(second.init().await.is_err(), "a new swarm does not fall back");
    let request = JoinRequest {
        remote_addrs: vec![first.addr().to_string()],
        advertise_addr: host.addr.to_string(),
        token,
        ..Default::default()
    };
    second.join_with(request).await.unwrap();
    wait_until_saved(&second, &format!("{}:2378", host.addr)).await;

    first.kill();
    assert_eq!(restart_with(&mut second, &[]).await, "0.0.0.0:2378");
    // Released versions do not write this file.
    fs::remove_file(second.state_dir().join("port")).unwrap();
    assert_eq!(restart_with(&mut second, &[]).await, "0.0.0.0:2378");
}

#[tokio::test]
async fn a_promoted_worker_uses_the_fallback_port() {
    if skipped() {
        return;
    }
    let mut subnet = Subnet::claim().unwrap();
    let host = subnet.add_host().unwrap();
    let first = start_on(&host, "first").await;
    let token = first.init().await.unwrap().worker_join_token;
    let second = start_on(&host, "second").await;
    let id = second.join(&first, &token).await.unwrap().node_id;
    update_node(&first, &id, |spec| spec.set_desired_role(NodeRole::Manager)).await.unwrap();
    wait_until_saved(&first, &format!("{}:2378", host.addr)).await;
}

#[tokio::test]
async fn workers_follow_the_only_manager_to_another_port() {
    if skipped() {
        return;
    }
    let mut subnet = Subnet::claim().unwrap();
    let host = subnet.add_host().unwrap();
    let mut manager = start_on(&host, "manager").await;
    let token = manager.init().await.unwrap().worker_join_token;
    let worker = start_on(&host, "worker").await;
    worker.join(&manager, &token).await.unwrap();
    wait_until_saved(&manager, &manager.addr().to_string()).await;

    restart_with(&mut manager, &["--listen", ":2400"]).await;
    wait_for_log(&manager, &["the listen port has changed"]).await;
    wait_until_saved(&worker, &format!("{}:2400", host.addr)).await;
    assert_eq!(restart_with(&mut manager, &[]).await, "0.0.0.0:2400");
    create_surely(&manager, "after").await;
}
