//! The faults and the operator's actions in a simulated history of backups.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use skep_proto::skep::{
    AcceptBackupsRequest, RestoreBackupsRequest, StartBackupRunsRequest, StartDrillsRequest,
    backup_run::Kind,
};
use tokio::time::sleep;

use super::{History, SCHEDULE_INTERVAL, machines::Dump, rules::newest_good, swarm::NODES};
use crate::{Violation, plan::pick, timeline};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The dump fails, fails unnoticed, hangs, or works again.
    Dump,
    /// The storage takes a few more snapshots, or all again.
    Full,
    Down,
    /// One of the newest snapshots rots, or the operator removes the damaged ones.
    Damage,
    /// A copy of all machines is started, or switched off.
    Clone,
    /// The leader changes, or `skepd` restarts on a node, while runs are due.
    Interruption,
    /// The operator restores the database, runs drills or a cleanup.
    Command,
    /// A node has room for the copy of only one volume, or for all again.
    Room,
}

impl Fault {
    pub fn random_subset(rng: &mut StdRng) -> Vec<Fault> {
        use Fault::*;
        let mut all = vec![Dump, Full, Down, Damage, Clone, Interruption, Command, Room];
        all.retain(|_| rng.random_bool(0.5));
        all
    }
}

impl History {
    pub(super) async fn change_faults(&mut self) -> Result<(), Violation> {
        let Some(fault) = self.faults.choose(&mut self.rng).copied() else { return Ok(()) };
        timeline::record("fault", format_args!("{fault:?}"));
        let storage = self.storage().clone();
        match fault {
            // Nothing tells a first dump of a few bytes from a good one.
            Fault::Dump
                if self
                    .newest_good
                    .iter()
                    .zip(&self.applications)
                    .any(|(newest, application)| application.is_dumped() && *newest == 0) => {}
            Fault::Dump => {
                let dump = pick(
                    &mut self.rng,
                    &[Dump::Works, Dump::Fails, Dump::FailsUnnoticed, Dump::Hangs],
                );
                timeline::record("fault", format_args!("the dump: {dump:?}"));
                *self.production.machines.dump.lock() = dump;
            }
            Fault::Full => {
                storage.state().room =
                    self.rng.random_bool(0.6).then(|| self.rng.random_range(0..14))
            }
            Fault::Down => storage.state().is_down = self.rng.random_bool(0.4),
            Fault::Damage if storage.state().is_damage_known => self.remove_damage().await?,
            Fault::Damage => {
                let mut state = storage.state();
                let mut data =
                    state.stored.iter_mut().rev().filter(|stored| !stored.data_of.is_empty());
                if let Some(stored) = data.nth(self.rng.random_range(0..6)) {
                    stored.is_damaged = true;
                }
            }
            Fault::Clone if self.clone.is_some() => {
                self.clone = None;
                self.accept_foreign().await;
            }
            Fault::Clone => self.clone = Some(self.production.cloned(&mut self.rng)),
            Fault::Interruption => {}
            Fault::Room => {
                let node = pick(&mut self.rng, &NODES);
                self.production.machines.disk(node).has_little_room ^= true;
            }
            Fault::Command => self.command().await?,
        }
        Ok(())
    }

    /// Returns whether something was interrupted.
    pub(super) async fn interrupt(&mut self) -> bool {
        if !self.faults.contains(&Fault::Interruption) || self.rng.random_bool(0.7) {
            return false;
        }
        sleep(self.rng.random_range(Duration::ZERO..3 * SCHEDULE_INTERVAL)).await;
        if self.rng.random_bool(0.5) {
            timeline::record("fault", "the leader changes");
            self.production.change_leader(&mut self.rng);
        } else {
            let node = pick(&mut self.rng, &NODES);
            timeline::record("fault", format_args!("skepd restarts on {node}"));
            self.production.machines.disk(node).transfers.clear();
        }
        true
    }

    /// Runs a command of the operator, which may be refused. `urgent`: a restore is not refused
    /// because of a backup.
    async fn command(&mut self) -> Result<(), Violation> {
        let backups = self.production.backups.clone();
        let result = match self.rng.random_range(0..3) {
            0 => backups.start_drills(&StartDrillsRequest::default()).await,
            1 => backups.start(&request(Kind::Cleanup), None).await,
            _ => {
                if self.rng.random_bool(0.5) {
                    let volumes = vec!["shop_data".to_owned()];
                    let backup = StartBackupRunsRequest { volumes, ..request(Kind::Volumes) };
                    let _ = backups.start(&backup, None).await;
                    sleep(self.rng.random_range(Duration::ZERO..SCHEDULE_INTERVAL / 2)).await;
                }
                let volumes = vec!["shop_data".to_owned()];
                let together = self.rng.random_bool(0.8);
                let request =
                    RestoreBackupsRequest { volumes, together, stop: true, ..Default::default() };
                backups.restore(&request, None).await
            }
        };
        let titles =
            result.map(|started| Vec::from_iter(started.runs.iter().map(|run| run.title())));
        timeline::record("operator", format_args!("{titles:?}"));
        let names_backup =
            |text: String| text.contains("the backup of") && text.contains("not ended");
        if titles.as_ref().is_err_and(|error| names_backup(error.to_string())) {
            return Err(violation!("urgent: {titles:?}"));
        }

        self.interrupt().await;
        self.settle().await?;
        self.check_tasks(true)?;
        self.check_kept()?;
        self.check_verdicts().await
    }

    /// Ends all faults.
    pub(super) async fn repair(&mut self) -> Result<(), Violation> {
        timeline::record("phase", "repair");
        self.faults.clear();
        self.clone = None;
        *self.production.machines.dump.lock() = Dump::Works;
        for node in NODES {
            self.production.machines.disk(node).has_little_room = false;
        }
        self.storage().state().room = None;
        self.storage().state().is_down = false;
        self.accept_foreign().await;
        self.remove_damage().await
    }

    /// Removes the damage as the manual says: repairs the repository, and checks it.
    async fn remove_damage(&mut self) -> Result<(), Violation> {
        let storage = self.storage().clone();
        storage.state().stored.retain(|stored| !stored.is_damaged);
        storage.state().is_damage_known = false;
        let newest =
            self.applications.iter().map(|application| newest_good(application, &storage.state()));
        self.newest_good = newest.collect();
        let check = self.production.backups.start(&request(Kind::Check), None).await;
        check.map_err(Violation::new)?;
        self.settle().await
    }

    async fn accept_foreign(&self) {
        let request = AcceptBackupsRequest { foreign: true, volumes: Vec::new() };
        let accepted = self.production.backups.accept(&request).await;
        timeline::record("operator", format_args!("accept --foreign: {accepted:?}"));
    }
}

fn request(kind: Kind) -> StartBackupRunsRequest {
    StartBackupRunsRequest { kind: kind.into(), ..Default::default() }
}
