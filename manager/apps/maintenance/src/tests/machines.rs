//! Orderly stops, and rounds of reboots.

use std::time::Duration;

use skep_proto::{
    pairing::labels_mut,
    skep::reboot_round::Phase,
    swarmkit::{Cluster, EncryptionKey, Node, node_spec::Availability},
};
use skep_records::reboots;
use skep_volumes::testing::{of_project, service};

use super::{
    images::{WEB, web},
    *,
};

const NODES: [&str; 3] = ["node1", "node2", "node3"];

impl Swarm {
    /// A database on node1, and a web service of two replicas.
    async fn with_managers(managers: &[&str]) -> Swarm {
        let swarm = Swarm::with(service("db"), managers).await;
        swarm.create(of_project("shop_web").replicas(2)).await;
        swarm
    }

    fn machine(&self, node: &str, change: impl FnOnce(&mut MachineReport)) {
        change(self.nodes.disk(node).machine.as_mut().unwrap());
    }

    pub async fn boot(&self, node: &str) {
        self.machine(node, |machine| {
            (machine.boot_id, machine.run_id) = (machine.boot_id + 1, machine.run_id + 1);
            machine.needs_reboot = false;
        });
        self.bring_back(node).await;
    }

    /// Waits for the next command, and turns its machine off.
    async fn next_down(&self) -> String {
        let count = self.outside().commands.len();
        self.wait_for("command", |swarm| swarm.outside().commands.len() > count).await;
        let node = self.outside().commands[count].0.clone();
        self.lose(&node).await;
        node
    }

    async fn empty(&self, node: &str, will_return: bool) {
        let request = EmptyMachineRequest { run_id: 0, will_return, is_engine_only: false };
        while !self.maintenance.empty(node, &request).await.unwrap() {
            pass(1).await;
        }
    }

    async fn start(&self, request: StartRebootsRequest) -> Result<RebootRound, Status> {
        self.maintenance.start_round(&request).await
    }

    pub fn round(&self) -> RebootRound {
        reboots::round(&self.store.view()).unwrap()
    }

    async fn end_of_round(&self) -> RebootRound {
        self.wait_for("end", |swarm| reboots::has_ended(&swarm.round())).await;
        self.round()
    }

    fn availability(&self, node: &str) -> Availability {
        self.store.view().get_text::<Node>(node).unwrap().spec.as_ref().unwrap().availability()
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_moves_tasks_and_those_with_data_wait_for_the_machine() {
    let swarm = Swarm::with_managers(&["node2"]).await;
    swarm.empty("node1", true).await;
    assert_eq!(
        (swarm.nodes_of("db").as_str(), swarm.nodes_of("shop_web").contains("node1")),
        ("", false)
    );
    swarm.lose("node1").await;
    pass(300).await;
    assert_eq!((swarm.nodes_of("db"), swarm.news()), (String::new(), Vec::new()));

    swarm.boot("node1").await;
    pass(20).await;
    assert_eq!(
        (swarm.availability("node1"), swarm.nodes_of("db").as_str()),
        (Availability::Active, "node1")
    );
    assert_eq!(swarm.starts("db"), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_is_turned_off_or_stays_away_is_a_problem() {
    for (will_return, seconds) in [(false, 30), (true, 11 * 60)] {
        let swarm = Swarm::with_managers(&["node1"]).await;
        swarm.empty("node3", will_return).await;
        swarm.lose("node3").await;
        pass(seconds).await;
        assert_one(swarm.findings("node-down"), &["Problem", "node3"]);
        assert_eq!(swarm.news(), ["node-down"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_returns_with_the_availability_that_it_had() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    for (node, availability) in [("node2", Availability::Drain), ("node3", Availability::Pause)] {
        swarm.set_availability(node, availability).await;
        swarm.empty(node, true).await;
        swarm.boot(node).await;
        pass(20).await;
        assert!(!reboots::is_stopped(&swarm.store.view(), node));
        assert_eq!(swarm.availability(node), availability);
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_takes_one_machine_at_a_time_through_changes_of_the_leader() {
    let mut swarm = Swarm::with_managers(&["node1"]).await;
    swarm.start(Default::default()).await.unwrap();
    for expected in ["node2", "node3", "node1"] {
        swarm.change_leader();
        assert_eq!(swarm.next_down().await, expected);
        assert_eq!(
            swarm.nodes_of("shop_web").split(' ').filter(|node| *node != expected).count(),
            2
        );
        let commands = swarm.outside().commands.len();
        swarm.change_leader();
        pass(200).await;
        assert_eq!((swarm.outside().commands.len(), swarm.news()), (commands, Vec::new()));
        swarm.boot(expected).await;
    }
    assert_eq!(swarm.end_of_round().await.phase(), Phase::Done);
    assert_eq!(NODES.map(|node| swarm.availability(node)), [Availability::Active; 3]);
    assert_eq!(swarm.starts("db"), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_does_not_return_ends_the_round() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    swarm.start(Default::default()).await.unwrap();
    swarm.next_down().await;
    assert_eq!(swarm.end_of_round().await.message, "node2 has not returned within 10 minutes");
    pass(5).await;
    assert_eq!(swarm.news(), ["node-down", "reboot-failed"]);

    swarm.boot("node2").await;
    pass(120).await;
    assert_eq!(
        (swarm.outside().commands.len(), swarm.availability("node2")),
        (1, Availability::Active)
    );
}

#[tokio::test(start_paused = true)]
async fn a_round_waits_for_a_healthy_swarm_and_for_all_managers() {
    let swarm = Swarm::with_managers(&NODES).await;
    swarm.outside().problem = Some("db: the disk is full".into());
    swarm.start(Default::default()).await.unwrap();
    pass(60).await;
    assert_one(swarm.findings("rebooting"), &["waits: db: the disk is full"]);

    swarm.group.set_reachable(3, false);
    swarm.outside().problem = None;
    pass(60).await;
    assert_one(swarm.findings("rebooting"), &["manager node3 does not answer"]);
    assert_eq!(swarm.end_of_round().await.phase(), Phase::Failed);
    assert_eq!(swarm.outside().commands, []);
}

#[tokio::test(start_paused = true)]
async fn a_manager_that_fails_during_a_drain_calls_the_reboot_off() {
    let swarm = Swarm::with_managers(&NODES).await;
    swarm.start(Default::default()).await.unwrap();
    while swarm.round().phase() != Phase::Emptying {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    swarm.group.set_reachable(3, false);
    pass(60).await;
    assert_eq!(
        (swarm.outside().commands.len(), swarm.availability("node2")),
        (0, Availability::Active)
    );
}

#[tokio::test(start_paused = true)]
async fn a_round_waits_for_a_move_of_a_volume() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    *swarm.nodes.fault.lock() = Some((volume_command::Action::Send, None));
    swarm.start_move().await.unwrap();
    swarm.start(Default::default()).await.unwrap();
    pass(20).await;
    assert_eq!(swarm.round().message, "a volume is being moved or copied");
    assert_eq!(swarm.maintenance.cancel_round().await.unwrap().phase(), Phase::Cancelled);
}

#[tokio::test(start_paused = true)]
async fn the_leader_hands_over_instead_of_rebooting_itself() {
    let swarm = Swarm::with_managers(&NODES).await;
    let node_ids = vec!["node1".into()];
    swarm.start(StartRebootsRequest { node_ids, ..Default::default() }).await.unwrap();
    swarm.wait_for("transfer", |swarm| swarm.group.asked().contains(&"transfer".into())).await;
    assert_eq!(swarm.outside().commands, []);
}

#[tokio::test(start_paused = true)]
async fn two_managers_and_a_locked_swarm_are_refused() {
    let swarm = Swarm::with_managers(&NODES[..2]).await;
    assert!(
        swarm.start(Default::default()).await.unwrap_err().message().contains("of two managers")
    );
    let lock = |cluster: &mut Cluster| {
        let subsystem = skep_objects::cluster::UNLOCK_KEY_SUBSYSTEM.into();
        cluster.unlock_keys.push(EncryptionKey {
            subsystem,
            key: "key".into(),
            ..Default::default()
        });
        let spec = cluster.spec.as_mut().unwrap();
        spec.encryption_config.get_or_insert_default().auto_lock_managers = true;
    };
    swarm.store.update(|tx| tx.modify(&"cluster".parse().unwrap(), lock)).await.unwrap();
    assert!(swarm.start(Default::default()).await.unwrap_err().message().contains("locked"));
}

#[tokio::test(start_paused = true)]
async fn a_window_restarts_only_what_needs_it_and_has_opted_in() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    for node in ["node2", "node3"] {
        let window = ("skep.reboot-window".into(), "0 9 * * *".into());
        swarm.change_node(node, |node| labels_mut(node).extend([window])).await;
    }
    swarm.machine("node2", |machine| machine.needs_reboot = true);
    swarm.machine("node3", |machine| machine.is_daemon_outdated = true);
    pass(120).await;
    assert_one(
        swarm.findings("reboot-needed"),
        &["Note", "node2; that happens in the next window"],
    );
    swarm.machine("node1", |machine| machine.needs_reboot = true);
    pass(1).await;
    assert_one(swarm.findings("reboot-needed"), &["Warning", "node1, node2"]);
    assert_one(swarm.findings("daemon-outdated"), &["node3"]);
    assert_eq!(swarm.outside().commands, []);

    swarm.clock.advance(Duration::from_secs(3600));
    assert_eq!(swarm.next_down().await, "node2");
    swarm.boot("node2").await;
    swarm.wait_for("restart", |swarm| swarm.outside().commands.len() == 2).await;
    assert!(swarm.outside().commands[1].1.daemon_only);
    assert_eq!(swarm.availability("node3"), Availability::Active);
    // The daemon stays outdated, but still gets only one turn in this window.
    swarm.machine("node3", |machine| machine.run_id += 1);
    assert_eq!(swarm.end_of_round().await.phase(), Phase::Done);
    pass(300).await;
    assert_eq!(swarm.outside().audited, ["RebootMachine node2", "RestartDaemon node3"]);
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_may_have_its_command_keeps_its_turn_when_another_one_fails() {
    let swarm = Swarm::with_managers(&NODES).await;
    swarm.start(Default::default()).await.unwrap();
    swarm.wait_for("command", |swarm| !swarm.outside().commands.is_empty()).await;
    swarm.group.set_reachable(3, false);
    pass(30).await;
    assert_eq!(swarm.round().phase(), Phase::Restarting);
    pass(60).await;
    assert_eq!(
        (swarm.round().phase(), swarm.availability("node2")),
        (Phase::Waiting, Availability::Active)
    );
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_was_rebooted_by_hand_meanwhile_has_had_its_turn() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    swarm.start(Default::default()).await.unwrap();
    swarm.next_down().await;
    swarm.boot("node3").await;
    swarm.boot("node2").await;
    assert_eq!(swarm.next_down().await, "node1");
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_does_not_restart_is_a_problem_within_two_minutes() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    let request = EmptyMachineRequest { run_id: 0, will_return: true, is_engine_only: true };
    while !swarm.maintenance.empty("node3", &request).await.unwrap() {
        pass(1).await;
    }
    swarm.lose("node3").await;
    pass(30).await;
    assert_eq!(swarm.news(), [""; 0]);
    pass(40).await;
    assert_eq!(swarm.news(), ["node-down"]);
}

#[tokio::test(start_paused = true)]
async fn replicas_are_spread_again_after_a_round_and_two_of_them_always_run() {
    let mut swarm = Swarm::with_managers(&["node1"]).await;
    swarm.create(of_project("shop_web").replicas(3)).await;
    let returns = skep_orchestrator::rebalance_on_return(swarm.store.clone(), swarm.clock.clone());
    swarm.base.loops.spawn(returns);
    swarm.start(Default::default()).await.unwrap();
    for _ in NODES {
        swarm.boot(&swarm.next_down().await).await;
    }
    swarm.end_of_round().await;
    assert!(!swarm.nodes_of("shop_web").contains("node1"));
    let is_spread = |swarm: &Swarm| {
        let nodes = swarm.nodes_of("shop_web");
        assert!(nodes.split(' ').count() >= 2, "{nodes}");
        NODES.iter().all(|node| nodes.contains(node))
    };
    swarm.wait_for("even spread", is_spread).await;
    assert_eq!(swarm.starts("db"), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_waits_for_a_rebooting_machine_is_a_finding_only_when_that_is_late() {
    let swarm = Swarm::with_managers(&["node2"]).await;
    swarm.empty("node1", true).await;
    swarm.lose("node1").await;
    pass(60).await;
    assert_eq!(swarm.findings("sticky-slots"), [""; 0]);
    swarm.clock.advance(Duration::from_secs(11 * 60));
    assert_one(swarm.findings("sticky-slots"), &["Warning", "db"]);
}

#[tokio::test(start_paused = true)]
async fn no_reboot_is_advised_for_a_machine_that_a_round_will_reboot() {
    let swarm = Swarm::with_managers(&["node1"]).await;
    swarm.machine("node2", |machine| machine.needs_reboot = true);
    pass(15).await;
    assert_one(swarm.findings("reboot-needed"), &["Warning", "node2"]);
    swarm.start(Default::default()).await.unwrap();
    assert_eq!(swarm.findings("reboot-needed"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_update_of_an_image_waits_while_a_machine_or_its_skepd_restarts() {
    for daemon_only in [false, true] {
        let swarm = Swarm::with_image(web()).await;
        if daemon_only {
            swarm.start(StartRebootsRequest { daemon_only, ..Default::default() }).await.unwrap();
            swarm.wait_for("restart", |swarm| swarm.round().phase() == Phase::Restarting).await;
        } else {
            swarm.empty("node3", true).await;
        }
        swarm.push(WEB, "b");
        swarm.request(&[]).await;
        pass(20).await;
        assert_eq!(swarm.updates()[0].message, "a machine is restarting", "{daemon_only}");
    }
}
