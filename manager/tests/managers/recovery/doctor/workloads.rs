//! Faults of workers and services.

use super::{Fault, Step::*, Swarm, check};

#[tokio::test(flavor = "multi_thread")]
async fn workers_that_are_lost() {
    let mut swarm = Swarm::start(3).await;
    let faults = [
        Fault {
            inject: &[Disconnect(0..1)],
            finding: ("node-down", "worker-1"),
            heal: &[Connect(0..1)],
        },
        Fault {
            inject: &[Disconnect(0..3)],
            finding: ("nodes-held", "all 3 nodes"),
            heal: &[Connect(0..3)],
        },
        Fault {
            inject: &[
                Skep("service create -d --name=s --constraint=node.hostname==worker-1 x"),
                Disconnect(0..1),
            ],
            finding: ("service-replicas", "0 of 1"),
            // The drain ends although the node cannot report that its task has stopped.
            heal: &[
                Skep("node drain --deadline=1s worker-1"),
                Connect(0..1),
                Skep("node activate worker-1"),
            ],
        },
        Fault {
            inject: &[Disconnect(1..2), Skep("swarm ca --rotate --detach")],
            finding: ("root-rotation", "certificates: worker-2"),
            heal: &[Connect(1..2)],
        },
    ];
    check(&mut swarm, &faults).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn services_that_do_not_run() {
    let mut swarm = Swarm::start(2).await;
    let faults = [
        Fault {
            inject: &[Skep("service create -d --name=s --constraint=node.labels.a==b x")],
            finding: ("service-replicas", "constraints"),
            heal: &[Skep("node update --label-add=a=b worker-1")],
        },
        Fault {
            inject: &[Skep("node update --availability=drain worker-1")],
            finding: ("service-replicas", "0 of 1"),
            heal: &[Skep("node activate worker-1"), Skep("service rm s")],
        },
        Fault {
            inject: &[Skep("service create -d --name=s --reserve-cpu=1000 x")],
            finding: ("service-replicas", "insufficient resources"),
            heal: &[Skep("service rm s")],
        },
        Fault {
            inject: &[Skep("service create -d --name=s --replicas=3 --replicas-max-per-node=1 x")],
            finding: ("service-replicas", "max replicas"),
            heal: &[Skep("service scale -d s=2"), Skep("service rm s")],
        },
        Fault {
            inject: &[Skep(
                "service create -d --name=s --replicas=3 --publish=mode=host,published=80,target=80 x",
            )],
            finding: ("service-replicas", "port already in use"),
            heal: &[Skep("service rm s")],
        },
        Fault {
            inject: &[Skep(
                "service create -d --name=s --mode=global --constraint=node.labels.a==c x",
            )],
            finding: ("service-replicas", "is global"),
            heal: &[Skep("service rm s")],
        },
        Fault {
            inject: &[Skep("service create -d --name=s --restart-delay=100ms sim:fail")],
            finding: ("service-failures", "tasks failed"),
            heal: &[Skep("service rm s")],
        },
        Fault {
            inject: &[Skep("service create -d --name=s --restart-delay=100ms sim:crash")],
            finding: ("service-failures", "137"),
            heal: &[Skep("service update -d --image=x s")],
        },
        Fault {
            inject: &[Skep("service update -d --image=sim:fail s")],
            finding: ("service-update", "paused"),
            heal: &[Skep("service rollback -d s"), Skep("service rm s")],
        },
        Fault {
            inject: &[Skep(
                "service create -d --name=s --mode=replicated-job --restart-delay=100ms sim:crash",
            )],
            finding: ("service-failures", "137"),
            heal: &[Skep("service rm s")],
        },
        Fault {
            inject: &[
                Skep("network create --driver=overlay --subnet=10.9.0.0/29 n"),
                Skep("service create -d --name=s --replicas=9 --network=n x"),
            ],
            finding: ("network-addresses", "10.9.0.0/29"),
            heal: &[Skep("service rm s"), Skep("network rm n")],
        },
    ];
    check(&mut swarm, &faults).await;
}
