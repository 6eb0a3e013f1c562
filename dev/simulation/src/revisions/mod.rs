//! Weeks in the life of a project: a server, a laptop and CI deploy good and crashing revisions,
//! with canaries, nightly updates, stops, restores, rollbacks, one-off tasks, edits and changes by
//! hand. Commands overlap, clients are killed, and the leader changes. After each command, what
//! runs is compared with the `model`.

mod client;
mod commands;
mod daily;
mod machine;
mod model;
mod project;
mod swarm;

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_ca::Clock;
use skep_deployer::history::Record;
use tokio::time::sleep;

use self::{
    model::Model,
    project::{Files, SERVICES, Version, Versions},
    swarm::Swarm,
};
use crate::{Violation, one_leader, timeline};

const COMMANDS: usize = 10;
/// The expected state must last this many seconds: longer than the delay of a restart.
const CALM_SECONDS: u32 = 7;
const SETTLE_SECONDS_MAX: u32 = 300;

struct History {
    rng: StdRng,
    swarm: Swarm,
    model: Model,
    /// The services' versions in each commit of the project, oldest first.
    commits: Vec<Versions>,
    has_canary: bool,
    /// Whether one pipeline makes all deployments, each from a fresh clone or an export.
    has_only_pipeline: bool,
    /// The files of `./app` in the last backup.
    backup: Option<Files>,
}

/// Runs the history of a seed in the current folder.
pub fn run(seed: u64) -> Result<(), Violation> {
    one_leader::run(async |clock| {
        History::new(clock, StdRng::seed_from_u64(seed)).await.run().await
    })
}

impl History {
    async fn new(clock: Clock, mut rng: StdRng) -> History {
        let swarm = Swarm::new(clock, &mut rng).await;
        let commits = vec![SERVICES.map(|key| (key, Version::default())).into()];
        let has_canary = rng.random_bool(0.3);
        let has_only_pipeline = rng.random_bool(0.25);
        History {
            rng,
            swarm,
            model: Model::default(),
            commits,
            has_canary,
            has_only_pipeline,
            backup: None,
        }
    }

    async fn run(mut self) -> Result<(), Violation> {
        sleep(Duration::from_secs(1)).await;
        self.first_deployment().await?;
        self.back_up();
        for _ in 0..COMMANDS {
            match self.rng.random_range(0..25) {
                0..9 => self.up().await?,
                9..13 => self.undo().await?,
                13 => self.return_to_first().await?,
                14..17 => self.stop_or_start().await?,
                17 => self.nightly_update().await?,
                18 => self.back_up(),
                19..21 => self.run_once().await?,
                21..23 => self.redeploy().await?,
                23 => self.scale_by_hand().await?,
                _ => self.restore().await?,
            }
        }
        Ok(())
    }

    /// Waits until the swarm stays as the model expects, and notes which of its versions run.
    async fn settle(&mut self) -> Result<(), Violation> {
        let (mut calm_seconds, mut found) = (0, Ok(Versions::new()));
        for _ in 0..SETTLE_SECONDS_MAX {
            sleep(Duration::from_secs(1)).await;
            self.model.check_starts(&self.swarm)?;
            let before = std::mem::replace(&mut found, self.model.check_state(&self.swarm));
            calm_seconds = if found.is_ok() && before.ok() == found.as_ref().ok().cloned() {
                calm_seconds + 1
            } else {
                0
            };
            if calm_seconds >= CALM_SECONDS && !self.swarm.history().iter().any(Record::is_active) {
                break;
            }
        }
        for (key, version) in found? {
            self.model.allowed.insert(key, [version].into());
        }
        Ok(())
    }

    /// In a third of the calls, makes the leader change within the next seconds.
    async fn disturb(&mut self) {
        if self.rng.random_ratio(1, 3) {
            sleep(self.rng.random_range(Duration::ZERO..Duration::from_secs(4))).await;
            timeline::record("fault", "the leader changes");
            self.swarm.change_leader(&mut self.rng);
        }
    }
}
