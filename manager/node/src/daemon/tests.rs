//! Tests of address changes, with daemons that run in this process.

use std::{net::IpAddr, sync::Arc};

use skep_proto::skep::{SetAddressRequest, daemon_server::Daemon as _};
use tonic::{Code, Request, Status};

use super::{DaemonService, InitOptions, JoinOptions};
use crate::{
    config::ip_of,
    node::{Node, NodeFiles},
    testing::{FakeEngine, LOCALHOST, Machine, address, listening_on},
};

/// Returns a random loopback address. Like an address behind NAT, it reaches this machine although
/// no interface has it.
fn other_loopback_ip() -> IpAddr {
    [127, rand::random_range(1..=254), rand::random(), rand::random_range(1..=254)].into()
}

async fn set_address(machine: &Machine, own: &str, managers: &[&str]) -> Result<(), Status> {
    let remote_addrs = managers.iter().map(|addr| (*addr).to_owned()).collect();
    let request = SetAddressRequest { advertise_addr: own.to_owned(), remote_addrs };
    DaemonService::new(machine.daemon.clone()).set_address(Request::new(request)).await.map(drop)
}

async fn worker_of(manager: &Node) -> Machine {
    let worker = Machine::start(|_| {}).await;
    let token = manager.keys().await.unwrap().worker_join_token;
    let remotes = vec![manager.advertised_addr()];
    worker.daemon.join(JoinOptions { remotes, token, ..Default::default() }).await.unwrap();
    worker
}

#[tokio::test]
async fn a_manager_refuses_a_change_of_addresses_that_cannot_work() {
    let machine = Machine::start(|_| {}).await;
    let addr = machine.daemon.init(listening_on(LOCALHOST)).await.unwrap().advertised_addr();
    for (own, managers, expected) in [
        ("", &[][..], "name the address of this node or of a manager"),
        ("", &[addr.as_str()], "leave out --manager"),
        ("127.0.0.2", &[], "this machine does not have the address 127.0.0.2"),
    ] {
        let status = set_address(&machine, own, managers).await.unwrap_err();
        assert!(status.message().contains(expected), "{status}");
    }
}

#[tokio::test]
async fn an_address_from_the_options_of_the_daemon_cannot_be_changed() {
    for has_listen_option in [true, false] {
        let machine = Machine::start(|config| {
            config.listen = has_listen_option.then_some((LOCALHOST, 0).into());
            config.advertise = (!has_listen_option).then(|| address(LOCALHOST));
        })
        .await;
        let options = if has_listen_option { Default::default() } else { listening_on(LOCALHOST) };
        machine.daemon.init(options).await.unwrap();
        let status = set_address(&machine, "127.0.0.1", &[]).await.unwrap_err();
        assert!(status.message().contains("from --advertise or --listen"), "{status}");
    }
}

#[tokio::test]
async fn an_address_that_is_missing_soon_after_an_upgrade_is_not_taken_for_one_behind_nat() {
    let machine = Machine::start(|_| {}).await;
    machine.daemon.init(listening_on(other_loopback_ip())).await.unwrap();
    // Earlier versions kept no record.
    let files = NodeFiles::new(&machine.daemon.config().state_dir);
    files.write_address(None).unwrap();
    let status = set_address(&machine, "127.0.0.2", &[]).await.unwrap_err();
    assert_eq!((status.code(), files.read_address()), (Code::InvalidArgument, None));
}

#[tokio::test]
async fn a_worker_has_changed_its_address_when_a_manager_answers() {
    let (_manager, node) = Machine::manager_at(LOCALHOST).await;
    let worker = worker_of(&node).await;
    set_address(&worker, "127.0.0.1", &[]).await.unwrap();
}

#[tokio::test]
async fn a_worker_reports_that_no_manager_answers_after_a_change_of_its_address() {
    let (manager, node) = Machine::manager_at(other_loopback_ip()).await;
    let worker = worker_of(&node).await;
    drop(node);
    manager.stop().await;
    tokio::time::pause();
    let status = set_address(&worker, "127.0.0.1", &[]).await.unwrap_err();
    assert!(status.message().contains("the addresses are saved"), "{status}");
}

#[tokio::test]
async fn the_default_address_of_the_engine_applies_only_if_no_other_is_given() {
    let [of_engine, given] = [other_loopback_ip(), LOCALHOST];
    for (of_command, of_daemon, expected) in
        [(None, None, of_engine), (Some(given), None, given), (None, Some(given), given)]
    {
        let machine = Machine::start(|config| {
            let default_advertise_addr = Some(of_engine.to_string());
            config.engine.set(Arc::new(FakeEngine { default_advertise_addr }));
            config.advertise = of_daemon.map(address);
        })
        .await;
        let options = InitOptions { advertise: of_command.map(address), ..listening_on(expected) };
        let node = machine.daemon.init(options).await.unwrap();
        assert_eq!(ip_of(&node.advertised_addr()), Some(expected), "{of_command:?} {of_daemon:?}");
    }
}
