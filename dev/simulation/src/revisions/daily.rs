//! The commands between two deployments: `skep run`, `skep stack redeploy`, and changes by hand.

use std::time::Duration;

use rand::RngExt as _;
use skep_control::control::service as services;
use skep_objects::task::containers::tasks_of;
use skep_proto::{
    skep::{CreateOneOffRequest, DeploymentRequest, StartOneOffRequest},
    swarmkit::Service,
};
use tokio::time::sleep;

use super::{
    History,
    client::{Outcome, Refusal},
    commands::Up,
};
use crate::{Violation, timeline};

/// The task of a one-off job is prepared, and then started, within this time.
const TASK_DELAY: Duration = Duration::from_secs(5);

impl History {
    /// `run`: the task has the revision of the folder, and no service changes.
    pub(super) async fn run_once(&mut self) -> Result<(), Violation> {
        let up = Up { only: Some("worker"), ..self.random_up() };
        let request = self.prepare(&up).await?;
        timeline::record("user", "it is a run, and no deployment");
        let one_off = Some(CreateOneOffRequest { key: "once".into(), ..Default::default() });
        let (root, deployer) = (Default::default(), self.swarm.deployer.clone());
        let created =
            deployer.create_one_off_of_release(&root, DeploymentRequest { one_off, ..request });
        let job_id = created.await.map_err(|why| violation!("run: it is refused: {why}"))?;

        sleep(TASK_DELAY).await;
        let start = StartOneOffRequest { job_id: job_id.clone() };
        deployer.start_one_off(&root, &start).await.map_err(Violation::new)?;
        sleep(TASK_DELAY).await;

        let store = self.swarm.volumes.store.clone();
        let started = store.view().get_text::<Service>(&job_id).and_then(|job| {
            tasks_of(&store.view(), job).find_map(|task| self.swarm.machine.start_of(task))
        });
        if started.as_ref().is_none_or(|start| start.version != up.commit["worker"]) {
            return Err(violation!("run: it starts {started:?}, not {:?}", up.commit["worker"]));
        }
        store.update(|tx| services::delete(tx, &job_id)).await.map_err(Violation::new)?;
        self.settle().await
    }

    /// `redeploy`: the kept files deploy nothing that an earlier command has left out.
    pub(super) async fn redeploy(&mut self) -> Result<(), Violation> {
        // The files that a concurrent command has added count as a change of the revision.
        if !self.model.is_in_order() || !self.model.untracked_code.is_empty() {
            return Ok(());
        }

        timeline::record("user", "redeploy");
        let refused = |Refusal(said)| violation!("redeploy: it is refused: {said}");
        let request = self.swarm.prepare_edit().await.map_err(refused)?;
        let plan = self.swarm.submit(request).await.map_err(refused)?;
        match self.follow(&plan).await? {
            Outcome::Complete => self.settle().await,
            outcome => Err(violation!("redeploy: it ends as {outcome:?}")),
        }
    }

    /// Adds a replica by hand. A rollback then still steps back to the earlier revision, and a
    /// deployment returns to the file's number.
    pub(super) async fn scale_by_hand(&mut self) -> Result<(), Violation> {
        if !self.model.is_in_order() {
            return Ok(());
        }

        timeline::record("user", "scale worker=3");
        self.swarm.scale("worker", 3).await?;
        sleep(TASK_DELAY).await;
        if self.rng.random() {
            return self.undo().await;
        }
        let commit = self.model.worked.last().cloned().unwrap_or_default();
        let up = Up { folder: self.main_folder(), commit, only: None };
        let request = self.prepare(&up).await?;
        self.submit(&up, request).await
    }
}
