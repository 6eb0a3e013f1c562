//! An engine that exits while it removes an overlay network leaves the network's VXLAN interface
//! behind.

use skep_testkit::command::run;
use tokio::task::block_in_place;

use super::{
    machine::{IMAGE, Machine, eventually},
    shop,
};

fn ip_link(machine: &Machine, arguments: &str) -> String {
    let mut command = machine.host().command("ip");
    block_in_place(|| run(command.arg("link").args(arguments.split(' ')))).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_vxlan_interface_is_explained_and_deleted() {
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    manager.start_skepd(&[]);
    manager.init();
    let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"]).unwrap();
    worker.join_engine(manager, &token);
    let network = manager.docker(&["network", "create", "--driver=overlay", "back"]).unwrap();
    let id = eventually("the VXLAN ID", || {
        let format = "--format={{range .Usage.Subnets}}{{.VXLANID}}{{end}}";
        let id = manager.skep(&["network", "inspect", format, "back"]).unwrap();
        id.parse::<u32>().ok().filter(|id| *id > 0).ok_or(id)
    });
    let stale = format!("vx-{id:06x}-{}", &network[..5]);
    ip_link(manager, "add vx-000007-site1 type vxlan id 7 dstport 4789");
    for machine in &machines {
        ip_link(
            machine,
            &format!("add {stale} type vxlan id {id} dstport 4789 proxy l2miss l3miss"),
        );
    }
    let create = "service create --detach --name=web --mode=global --network=back";
    let create = create.split(' ').chain(["--stop-signal=KILL", IMAGE, "sleep", "600"]);
    manager.docker(&create.collect::<Vec<_>>()).unwrap();

    shop::wait_for_container(manager, "web");
    let left = ip_link(manager, "show type vxlan");
    assert!(left.contains("vx-000007-site1") && !left.contains(&stale), "{left}");

    // The worker has no `skepd`, so it needs an operator.
    eventually("the hint", || match manager.skep(&["service", "explain", "web"]) {
        Ok(text) if text.contains("ip link delete") && !text.contains("an address") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    ip_link(worker, &format!("delete {stale}"));
    shop::wait_for_container(worker, "web");
}
