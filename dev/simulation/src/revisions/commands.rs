//! The commands that the simulated users run, and the results that they expect.

use std::{path::PathBuf, time::Duration};

use rand::{RngExt as _, seq::IteratorRandom as _};
use skep_deployer::history::IMAGE_ORIGIN;
use skep_objects::service::autoscale::replicas;
use skep_proto::skep::{DeploymentPlan, DeploymentRequest};
use tokio::time::sleep;

use super::{
    History,
    client::{Outcome, Refusal},
    machine,
    project::{self, BUNDLE, Folder, LICENCE, SERVICES, TEST_DATA, Version, Versions},
};
use crate::{Violation, plan::pick, timeline};

/// A refusal has at most this many causes.
const ATTEMPTS_MAX: usize = 4;
/// The window of the database opens each minute.
const UPDATE_SECONDS_MAX: u32 = 70;

/// A canary holds within this time.
const CANARY_DELAY: Duration = Duration::from_secs(10);

/// A `skep up`.
pub(super) struct Up {
    pub folder: Folder,
    pub commit: Versions,
    pub only: Option<&'static str>,
}

impl Up {
    fn versions(&self) -> Versions {
        self.commit
            .clone()
            .into_iter()
            .filter(|(key, _)| self.only.is_none_or(|only| only == *key))
            .collect()
    }
}

impl History {
    pub(super) async fn first_deployment(&mut self) -> Result<(), Violation> {
        let up = Up { folder: self.main_folder(), commit: self.commits[0].clone(), only: None };
        let request = self.prepare(&up).await?;
        self.submit(&up, request).await
    }

    /// Between reading the swarm and submitting its request, a client may be slow or be killed.
    pub(super) async fn up(&mut self) -> Result<(), Violation> {
        let up = self.random_up();
        let request = self.prepare(&up).await?;
        match self.rng.random_range(0..8) {
            0 => {
                timeline::record("fault", "the client is killed");
                return self.settle().await;
            }
            1 => self.publish().await,
            2 => {
                let other = self.random_up();
                let request = self.prepare(&other).await?;
                let code = other.commit["web"].code().into_keys();
                let untracked =
                    code.filter(|name| !other.folder.has_git || name.starts_with(BUNDLE));
                self.model.untracked_code.extend(untracked);
                self.submit(&other, request).await?;
            }
            _ => {}
        }
        self.submit(&up, request).await
    }

    /// Mostly for a new commit, and sometimes for the last one or an older one.
    pub(super) fn random_up(&mut self) -> Up {
        let mut commit = self.commits[self.commits.len() - 1].clone();
        if self.rng.random_ratio(1, 8) {
            commit = self.commits[self.rng.random_range(0..self.commits.len())].clone();
        } else if self.rng.random_ratio(5, 6) {
            let number = self.commits.len() as u32;
            for (key, version) in &mut commit {
                if self.rng.random_bool(if *key == "db" { 0.2 } else { 0.6 }) {
                    *version =
                        Version { number, crashes: *key != "db" && self.rng.random_ratio(1, 4) };
                }
            }
            self.commits.push(commit.clone());
        }
        let folder = match self.rng.random_range(0..3) {
            _ if self.has_only_pipeline => self.job(),
            0 => self.main_folder(),
            1 => {
                // A colleague has run the project there.
                let laptop = Folder::new("laptop", "colleague", true);
                laptop.put(".env", self.rng.random_bool(0.5).then_some("DB_PASSWORD=development"));

                laptop.put(&format!("data/{TEST_DATA}"), Some("test"));
                laptop
            }
            _ => self.job(),
        };
        Up {
            folder,
            commit,
            only: self.rng.random_ratio(1, 3).then(|| pick(&mut self.rng, &SERVICES)),
        }
    }

    /// Returns the folder of whoever has the licence, and has made the first deployment.
    pub(super) fn main_folder(&mut self) -> Folder {
        if self.has_only_pipeline {
            return self.job();
        }
        let server = Folder::new("server", "root", true);
        server.put(LICENCE, Some("licence"));
        server
    }

    /// Returns the new folder of a run of the pipeline, which writes the licence.
    fn job(&mut self) -> Folder {
        let name = format!("ci-{}", self.rng.random_range(1000..1_000_000));
        let job = Folder::new(&name, "pipeline", self.rng.random_bool(0.7));
        job.put(LICENCE, Some("licence"));
        job
    }

    /// `advice`: does what each refusal says, until the command has nothing more to say.
    /// `pipeline`: the only origin is never warned. Nor is it refused, unless a restore has changed
    /// its code.
    pub(super) async fn prepare(&mut self, up: &Up) -> Result<DeploymentRequest, Violation> {
        let name = up.folder.path.file_name().unwrap_or_default().display();
        timeline::record("user", format_args!("up {:?} in {name}", up.versions()));

        let mut replaced: Vec<PathBuf> = Vec::new();
        let mut said = String::new();
        for _ in 0..ATTEMPTS_MAX {
            let checkout = up.folder.check_out(&up.commit, self.has_canary);
            said = match self.swarm.prepare(&up.folder, checkout, up.only, &replaced).await {
                Ok((_, warnings))
                    if self.has_only_pipeline
                        && !self.model.worked.is_empty()
                        && !warnings.is_empty() =>
                {
                    return Err(violation!("pipeline: it is warned: {warnings:?}"));
                }
                Ok((request, _)) => return Ok(request),
                Err(Refusal(said)) => said,
            };
            timeline::record("client", &said);
            if self.has_only_pipeline && !self.model.is_restored {
                return Err(violation!("pipeline: it is refused: {said}"));
            }

            // Follow the advice in the refusal, as a user would, and try again.
            if said.contains(LICENCE) {
                up.folder.put(LICENCE, Some("licence"));
            }
            if said.contains("would override") {
                up.folder.put(".env", None);
            }
            let words: Vec<_> = said.split_whitespace().collect();
            let for_code = words.windows(2).filter(|pair| {
                ["--replace", "--keep"].contains(&pair[0]) && pair[1].starts_with("./app")
            });
            replaced.extend(for_code.map(|pair| pair[1].into()));
        }
        Err(violation!("advice: it does not help: {said}"))
    }

    /// `verdict`: a deployment fails exactly if one of its revisions crashes.
    pub(super) async fn submit(
        &mut self,
        up: &Up,
        request: DeploymentRequest,
    ) -> Result<(), Violation> {
        let plan = match self.swarm.submit(request).await {
            Err(Refusal(said)) if said.contains("run it again") => {
                let request = self.prepare(up).await?;
                self.swarm.submit(request).await
            }
            submitted => submitted,
        };
        let plan =
            plan.map_err(|Refusal(said)| violation!("advice: the leader refuses: {said}"))?;
        if self.has_only_pipeline && !plan.warnings.is_empty() {
            return Err(violation!("pipeline: the leader warns: {:?}", plan.warnings));
        }

        let (versions, mut outcome) = (up.versions(), self.follow(&plan).await?);
        if outcome == Outcome::Holds {
            if self.rng.random_bool(0.5) {
                return self.abort(&versions).await;
            }
            timeline::record("user", "promote");
            self.swarm.decide_canary(true).await?;
            outcome = self.follow(&plan).await?;
        }

        match (outcome, versions.values().any(|version| version.crashes)) {
            (Outcome::Complete, false) => self.expect_success(&versions).await,
            (Outcome::Failed, true) => self.expect_failure(&versions).await,
            _ => Err(violation!("verdict: {versions:?} ends as {outcome:?}")),
        }
    }

    pub(super) async fn follow(&mut self, plan: &DeploymentPlan) -> Result<Outcome, Violation> {
        self.disturb().await;
        let (outcome, warnings) = self.swarm.follow(plan).await?;
        self.model.was_warned =
            warnings.iter().chain(&plan.warnings).any(|text| text.contains("older image"));
        self.model.check_starts(&self.swarm)?;
        self.model.was_warned = false;
        Ok(outcome)
    }

    async fn expect_success(&mut self, versions: &Versions) -> Result<(), Violation> {
        for (key, version) in versions {
            self.model.allowed.insert(key, [*version].into());
            self.model.stopped.remove(key);
        }
        // A deployment that changes nothing adds no record to the history.
        let last = self.model.worked.last();
        self.model.has_undone &=
            last.is_some_and(|last| versions.iter().all(|(key, it)| last.get(key) == Some(it)));
        self.conclude(versions).await
    }

    /// Waits until the swarm has settled after a successful deployment of these services, and
    /// updates the model.
    async fn conclude(&mut self, versions: &Versions) -> Result<(), Violation> {
        let model = &mut self.model;
        model.down.retain(|key| !versions.contains_key(key));
        model.is_restored &= !versions.contains_key("web");
        self.settle().await?;
        let model = &mut self.model;
        model.unrepaired.retain(|key| !versions.contains_key(key));
        for key in &model.stopped {
            let before = model.worked.last().map(|state| state[key]);
            let pairs = model.allowed[key].first().zip(before);
            model.unconfirmed.extend(pairs.map(|(now, before)| (*key, *now, before)));
        }
        model.worked.push(
            model.allowed.iter().filter_map(|(key, all)| Some((*key, *all.first()?))).collect(),
        );
        model.has_last_failed = false;
        Ok(())
    }

    /// A good revision of a failed deployment may have arrived or not. After a bad one, the
    /// revision before it runs.
    async fn expect_failure(&mut self, versions: &Versions) -> Result<(), Violation> {
        for (key, version) in versions {
            let is_stopped = self.is_stopped(key);
            let model = &mut self.model;
            let had_no_task = model.stopped.contains(key) || model.down.contains(key);
            if !version.crashes {
                model.allowed.entry(key).or_default().insert(*version);
                model.down.remove(key);
                model.is_restored &= *key != "web";
            } else if had_no_task {
                model.down.insert(key);
            }
            if !is_stopped {
                model.stopped.remove(key);
            }
            model.unrepaired.extend(version.crashes.then_some(*key));
        }
        self.model.has_last_failed = true;
        // The canary of a good revision outlives the deployment.
        sleep(CANARY_DELAY).await;
        if self.swarm.canary_holds() {
            timeline::record("user", "promote or abort");
            self.swarm.decide_canary(self.rng.random()).await?;
        }
        self.settle().await
    }

    /// The user may deploy another service before aborting the canary.
    async fn abort(&mut self, versions: &Versions) -> Result<(), Violation> {
        let last_good = self.model.worked.last().cloned().unwrap_or_default();
        let was_down = self.model.stopped.contains("worker") || self.model.down.contains("worker");
        if self.rng.random_bool(0.5)
            && !was_down
            && versions.values().all(|version| !version.crashes)
        {
            let mut commit = self.commits[self.commits.len() - 1].clone();
            commit.insert("db", Version { number: self.commits.len() as u32, crashes: false });
            self.commits.push(commit.clone());
            let up = Up { folder: self.main_folder(), commit, only: Some("db") };
            let request = self.prepare(&up).await?;
            let plan =
                self.swarm.submit(request).await.map_err(|Refusal(said)| Violation::new(said))?;
            self.follow(&plan).await?;
            timeline::record("user", "abort");
            self.swarm.decide_canary(false).await?;
            let mut deployed = versions.clone();
            deployed.remove("worker");
            deployed.extend(up.versions());
            self.model.unrepaired.insert("worker");
            return self.expect_success(&deployed).await;
        }
        timeline::record("user", "abort");
        self.swarm.decide_canary(false).await?;
        self.model.stopped.retain(|key| !versions.contains_key(key));
        self.roll_back(0, true, &[last_good]).await
    }

    pub(super) async fn undo(&mut self) -> Result<(), Violation> {
        timeline::record("user", "rollback");
        self.roll_back(0, true, &self.model.undone()).await
    }

    /// `rollback --to 1` may bring an older image to the data, but not in silence.
    pub(super) async fn return_to_first(&mut self) -> Result<(), Violation> {
        if self.swarm.history().last().is_none_or(|oldest| oldest.deployment.number != 1) {
            return Ok(());
        }
        timeline::record("user", "rollback --to 1");
        self.roll_back(1, false, &[self.commits[0].clone()]).await
    }

    /// `rollback`: it leads to one of the `expected` states. An undo needs no warning, because it
    /// keeps the image of an update.
    async fn roll_back(
        &mut self,
        number: u64,
        is_undo: bool,
        expected: &[Versions],
    ) -> Result<(), Violation> {
        let plan = match self.swarm.roll_back(number, is_undo).await {
            Ok(plan) => plan,
            Err(_)
                if expected.iter().all(|state| Some(state) == self.model.worked.last())
                    && !self.model.has_last_failed =>
            {
                return Ok(());
            }
            // Undos have reached the oldest deployment of the history.
            Err(_) if self.model.has_undone && !self.model.has_last_failed => return Ok(()),
            Err(Refusal(said)) => return Err(violation!("rollback: refused: {said}")),
        };
        let has_downgraded = self
            .swarm
            .history()
            .iter()
            .any(|it| it.deployment.origin == "rollback to 1" && !it.deployment.is_undo);
        if is_undo && !plan.older_images.is_empty() && !has_downgraded {
            return Err(violation!("rollback: it undoes an update: {:?}", plan.older_images));
        }
        let outcome = self.follow(&plan).await?;
        if outcome != Outcome::Complete {
            return Err(violation!("rollback: it ends as {outcome:?}"));
        }
        // Without an earlier state, it may only repair the present one.
        let expected = if expected.is_empty() {
            &self.model.worked[self.model.worked.len() - 1..]
        } else {
            expected
        }
        .to_vec();
        for key in SERVICES {
            let (allowed, is_stopped) =
                (self.model.after_rollback(key, &expected), self.is_stopped(key));
            let before = self.model.allowed.insert(key, allowed).unwrap_or_default();
            if is_stopped && !before.is_disjoint(&self.model.allowed[key]) {
                // The service stays stopped if the rollback does not change it.
                self.model.allowed.insert(key, before);
            } else {
                self.model.stopped.remove(key);
            }
        }
        self.model.has_undone |= is_undo;
        self.conclude(&self.commits[0].clone()).await
    }

    fn is_stopped(&self, key: &str) -> bool {
        self.swarm.service(key).and_then(|service| replicas(service.spec.as_ref()?)) == Some(0)
    }

    pub(super) async fn stop_or_start(&mut self) -> Result<(), Violation> {
        if let Some(key) = self.model.stopped.iter().copied().choose(&mut self.rng) {
            return self.start(key).await;
        }
        let key = pick(&mut self.rng, &SERVICES);
        timeline::record("user", format_args!("stop {key}"));
        self.swarm.stop(key).await?;
        self.model.stopped.insert(key);
        self.disturb().await;
        self.settle().await?;
        if self.rng.random_bool(0.5) { self.start(key).await } else { Ok(()) }
    }

    async fn start(&mut self, key: &'static str) -> Result<(), Violation> {
        timeline::record("user", format_args!("start {key}"));
        self.swarm.scale(key, project::replicas(key)).await?;
        self.model.stopped.remove(key);
        self.settle().await
    }

    /// Publishes an image, and waits until its update has begun. The window may leave it out.
    async fn publish(&mut self) {
        timeline::record("user", "the database gets a new image");
        let before = self.swarm.history().first().map(|newest| newest.deployment.number);
        self.swarm.publish();
        for _ in 0..UPDATE_SECONDS_MAX {
            sleep(Duration::from_secs(1)).await;
            let newest = self.swarm.history().into_iter().next().map(|newest| newest.deployment);
            if newest.is_some_and(|newest| {
                Some(newest.number) != before && newest.origin == IMAGE_ORIGIN
            }) {
                return;
            }
        }
    }

    pub(super) async fn nightly_update(&mut self) -> Result<(), Violation> {
        self.publish().await;
        self.disturb().await;
        self.settle().await
    }

    pub(super) fn back_up(&mut self) {
        if !self.model.down.contains("web") {
            self.backup =
                Some(project::read(&machine::folder(&self.swarm.machine.volume_of("app"))));
        }
    }

    pub(super) async fn restore(&mut self) -> Result<(), Violation> {
        let Some(files) = &self.backup else { return Ok(()) };
        timeline::record("user", "restore ./app");
        self.swarm.restore(&self.swarm.machine.volume_of("app"), files, self.rng.random()).await?;
        self.model.is_restored = true;
        self.settle().await
    }
}
