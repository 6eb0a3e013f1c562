//! Backups and restores with the real store, orchestrator and scheduler, in virtual time.

mod backups;
mod bound_volumes;
mod copies;
mod defaults;
mod doubts;
mod drills;
mod dumps;
mod expiry;
mod host_paths;
mod kills;
mod left_out;
mod maintenance;
mod rebuilds;
mod restores;
mod rights;
mod runs_as_units;
mod saves;
mod settings;
mod unreadable;
mod workers;

use std::{ops::Deref, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use prost::Message as _;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_placement::{pinned_data::RESTORED_LABEL, pins};
use skep_proto::{
    skep::{
        backup_run::{Kind, Phase as RunPhase},
        volume_command::Action,
        volume_operation::Phase,
        *,
    },
    swarmkit::{Cluster, mount, node_spec::Availability, node_status},
};
use skep_records::backups::{runs, statuses};
use skep_restic::catalog;
use skep_volumes::{
    Data, Nodes, Result,
    testing::{self, *},
};
use tonic::Status;

use crate::Backups;

/// A swarm whose leader also runs backups.
struct Swarm {
    base: testing::Swarm,
    backups: Backups,
}

impl Deref for Swarm {
    type Target = testing::Swarm;

    fn deref(&self) -> &testing::Swarm {
        &self.base
    }
}

/// Nodes that have a fixed answer to one action.
struct FixedAnswer {
    action: Action,
    answer: Vec<u8>,
    others: Arc<dyn Nodes>,
}

#[async_trait::async_trait]
impl Nodes for FixedAnswer {
    async fn call(
        &self,
        node: &str,
        command: VolumeCommand,
        input: Data,
    ) -> std::result::Result<Data, Status> {
        if command.action() == self.action {
            return Ok(stream::iter([Ok(self.answer.clone().into())]).boxed());
        }
        self.others.call(node, command, input).await
    }
}

#[track_caller]
fn assert_failed(run: BackupRun, reason: &str) {
    assert!(run.phase() == RunPhase::Failed && run.message.contains(reason), "{run:?}");
}

fn labelled(mode: &str) -> Spec {
    service("db").label(&format!("skep.volume-backup={mode}"))
}

impl Swarm {
    /// The service runs on node1, and the swarm has a repository.
    async fn with_repository(first: Spec) -> Swarm {
        let base = testing::Swarm::with(first).await;
        let backups = Backups {
            volumes: base.volumes.clone(),
            clock: base.clock.clone(),
            repositories: base.nodes.repository.clone(),
            state: base.nodes.repository.clone(),
            images: None,
        };
        let mut swarm = Swarm { base, backups };
        swarm.run_backups();
        let access = ResticAccess {
            url: "/backups".into(),
            password: "secret".into(),
            ..Default::default()
        };
        let request = AddRepositoryRequest { access: Some(access), ..Default::default() };
        assert_eq!(swarm.backups.add(request).await.unwrap().warnings, [""; 0]);
        pass(10).await;
        swarm
    }

    fn run_backups(&mut self) {
        let rng = StdRng::seed_from_u64(self.leaders);
        self.base.loops.spawn(self.backups.clone().run(rng));
    }

    fn change_leader(&mut self) {
        self.base.change_leader();
        self.run_backups();
    }

    /// From now on, all nodes give backups this answer to the action.
    fn set_answer(&mut self, action: Action, answer: Vec<u8>) {
        let others = self.nodes.clone();
        self.backups.volumes.nodes = Arc::new(FixedAnswer { action, answer, others });
        self.change_leader();
    }

    /// The database has one write in a backup, and then 7 in its volume.
    async fn with_backup() -> Swarm {
        let swarm = Swarm::with_repository(labelled("files")).await;
        assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
        swarm.nodes.disk("node1").writes = Some(7);
        swarm
    }

    async fn start_run(&self, kind: Kind) -> u64 {
        let volumes = Vec::from_iter((kind == Kind::Volumes).then(|| "data".to_owned()));
        let request = StartBackupRunsRequest { kind: kind.into(), volumes, read_all: false };
        self.backups.start(&request, None).await.unwrap().runs[0].number
    }

    async fn finish(&self, kind: Kind) -> BackupRun {
        self.until_run(self.start_run(kind).await, RunPhase::Done).await
    }

    async fn start_restore(&self, node: &str, stop: bool) -> Result<u64> {
        let (volumes, node_id) = (vec!["data".into()], node.into());
        let request = RestoreBackupsRequest { volumes, node_id, stop, ..Default::default() };
        Ok(self.backups.restore(&request, None).await?.runs[0].number)
    }

    async fn until_run(&self, number: u64, phase: RunPhase) -> BackupRun {
        let find =
            || runs(&self.store.view()).into_iter().find(|run| run.number == number).unwrap();
        for _ in 0..10_000 {
            if find().phase() >= phase {
                return find();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("{phase:?} was not reached: {:?}", find());
    }

    /// The writes in each backup of the volume, the newest first.
    async fn saved(&self) -> Vec<u64> {
        let request = ListBackupsRequest { volume: "data".into(), all_swarms: false };
        let backups = self.backups.list(&request, None).await.unwrap();
        let content = self.nodes.repository.content();
        backups.iter().map(|backup| content.writes(&backup.id).unwrap()).collect()
    }

    fn status(&self, kind: Kind) -> BackupStatus {
        statuses(&self.store.view()).into_iter().find(|status| status.kind() == kind).unwrap()
    }

    /// Two replicas, of which the first has 1 write in a backup and the second 5. Returns the node
    /// of the second.
    async fn with_replicas() -> (Swarm, String) {
        let swarm = Swarm::with_repository(labelled("files")).await;
        swarm.create(labelled("files").replicas(2)).await;
        let second = swarm.tasks("db")[1].node_id.clone();
        swarm.nodes.disk(&second).writes = Some(5);
        swarm.start_run(Kind::Volumes).await;
        pass(30).await;
        (swarm, second)
    }

    async fn end_of(&self, number: u64) -> BackupRun {
        self.until_run(number, RunPhase::Done).await
    }

    async fn add_pin(&self, name: &str, node: &str) {
        let pin = pins::new(&self.store.view(), name, node);
        self.store.update(|tx| skep_records::save(tx, &pin)).await.unwrap();
    }

    /// Adds a backup like this one that another swarm or stack has made, and returns its ID.
    fn add_backup(&self, backup: &Backup, stack: &str, attempt: u64) -> String {
        let (host, mut content) = (catalog::host(&backup.swarm), self.nodes.repository.content());
        let mut receipt = catalog::receipt_tags(backup, attempt);
        receipt.extend(catalog::stack_tag(stack));
        content.add(&host, &receipt, 0);
        content.add_to(&backup.worker_id, &host, &catalog::tags(backup, attempt), 9)
    }

    async fn restore_all(&self) -> BackupRuns {
        self.backups.restore(&RestoreBackupsRequest::default(), None).await.unwrap()
    }

    /// Continues as a swarm that was restored from a backup of its present state.
    async fn restore_state(&mut self) {
        let restore = |cluster: &mut Cluster| {
            let spec = cluster.spec.get_or_insert_default();
            spec.annotations
                .get_or_insert_default()
                .labels
                .insert(RESTORED_LABEL.into(), "true".into());
        };
        let id = "cluster".parse().unwrap();
        self.store.update(|tx| tx.modify::<Cluster>(&id, restore)).await.unwrap();
        self.change_leader();
        pass(30).await;
    }

    /// Has a fault happen, and end after some seconds. Returns the phase of the run that it hit.
    async fn suffer(&mut self, fault: &str, node: &str) -> RunPhase {
        let is_of_data = |run: &BackupRun| run.kind() != Kind::Swarm;
        let phase = runs(&self.store.view()).into_iter().rfind(is_of_data).unwrap().phase();
        if fault.contains("leader") {
            self.change_leader();
        }
        self.nodes.disk(node).is_silent = fault.contains("node");
        self.nodes.disk(node).is_transfer_lost |= fault.contains("node");
        self.nodes.repository.content().is_down = fault == "repository";
        pass(20).await;
        self.nodes.disk(node).is_silent = false;
        self.nodes.repository.content().is_down = false;
        phase
    }
}
