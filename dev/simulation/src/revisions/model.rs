//! A model of the user's expectations: which code runs, with which variables, on which data. The
//! model knows only the commands and their outcomes, and nothing that the swarm stores.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    machine::{self, CACHE, ORDERS},
    project::{self, PASSWORD, SERVICES, TEST_DATA, Version, Versions},
    swarm::Swarm,
};
use crate::Violation;

#[derive(Default)]
pub struct Model {
    /// For each service, the versions that it may run. A failure leaves open which of two it has.
    pub allowed: BTreeMap<&'static str, BTreeSet<Version>>,
    pub stopped: BTreeSet<&'static str>,
    /// The services that had no task to return to when their revision failed.
    pub down: BTreeSet<&'static str>,
    /// Whether `./app` has the code of a backup, until a deployment gives it its own again.
    pub is_restored: bool,
    /// The versions that ran after each successful deployment, the newest last.
    pub worked: Vec<Versions>,
    pub has_last_failed: bool,
    /// Whether an undo has led to the last of those states. The next one goes further back.
    pub has_undone: bool,
    /// The services whose failed or aborted revision no deployment has replaced yet.
    pub unrepaired: BTreeSet<&'static str>,
    /// A service, a revision that a failed deployment has brought, and the revision before it. The
    /// service was stopped during the next deployment, which so could not confirm the revision.
    pub unconfirmed: BTreeSet<(&'static str, Version, Version)>,
    /// The files that a checkout without Git has brought while another command ran. That command
    /// has not seen them, and nothing shows their deletion, so they may stay.
    pub untracked_code: BTreeSet<String>,
    /// The newest image that has run on the database's data.
    pub newest_image: u32,
    /// Whether a command has warned that the data gets an older one.
    pub was_warned: bool,
}

impl Model {
    /// Whether each service runs the revision that its last deployment has asked for.
    pub fn is_in_order(&self) -> bool {
        let concerned = [&self.stopped, &self.down, &self.unrepaired];
        concerned.iter().all(|keys| keys.is_empty()) && !self.has_last_failed && !self.is_restored
    }

    /// The states that a rollback may lead to.
    pub fn undone(&self) -> Vec<Versions> {
        let Some(last) = self.worked.last() else { return Vec::new() };
        if self.has_last_failed {
            return vec![last.clone()];
        }
        if self.has_undone {
            return self.worked.clone();
        }
        let before = self.worked.iter().rfind(|other| *other != last);
        // The last deployment may have differed only by a revision that does not run.
        before.into_iter().chain((!self.unrepaired.is_empty()).then_some(last)).cloned().collect()
    }

    /// Returns the versions that a service may run after a rollback to one of these states.
    pub fn after_rollback(&self, key: &str, states: &[Versions]) -> BTreeSet<Version> {
        let mut versions = BTreeSet::from_iter(states.iter().map(|state| state[key]));
        for (service, unconfirmed, before) in self.unconfirmed.iter().rev() {
            if *service == key && versions.contains(unconfirmed) {
                versions.insert(*before);
            }
        }
        versions
    }

    /// `variables`, `images`: checks each task that has started.
    pub fn check_starts(&mut self, swarm: &Swarm) -> Result<(), Violation> {
        for start in swarm.machine.take_starts() {
            if start.env != [format!("DB_PASSWORD={PASSWORD}")] || start.lacks_licence {
                return Err(violation!(
                    "variables: a task lacks its password or its licence: {start:?}"
                ));
            }
            if start.service != "db" {
                continue;
            }
            if start.image_number < self.newest_image && !self.was_warned {
                return Err(violation!(
                    "images: {} runs on the data of {}",
                    start.image_number,
                    self.newest_image
                ));
            }
            self.newest_image = start.image_number;
        }
        Ok(())
    }

    /// `revision`, `files`, `data`: returns what runs if that is as expected.
    pub fn check_state(&self, swarm: &Swarm) -> Result<Versions, Violation> {
        let mut running = Versions::new();
        for key in SERVICES.into_iter().filter(|key| !self.down.contains(key)) {
            let found: Vec<Version> =
                swarm.running(key).iter().map(|start| start.version).collect();
            let count = if self.stopped.contains(key) { 0 } else { project::replicas(key) };
            let may_run = |version: &Version| {
                *version == found[0]
                    && (self.allowed[key].contains(version) || key == "web" && self.is_restored)
            };
            if found.len() as u64 != count || !found.iter().all(may_run) {
                return Err(violation!(
                    "revision: {key} runs {found:?}, not {count} of {:?}",
                    self.allowed[key]
                ));
            }
            running.extend(found.first().map(|version| (key, *version)));
        }

        let [mut code, data] = ["app", "data"]
            .map(|path| project::read(&machine::folder(&swarm.machine.volume_of(path))));
        if code.remove(CACHE).is_none()
            || !data.contains_key(ORDERS)
            || data.contains_key(TEST_DATA)
        {
            return Err(violation!(
                "data: the container's files are gone, or a checkout's have come: {data:?}"
            ));
        }

        if self.is_restored {
            running.remove("web");
        }
        let expected = running.get("web").map(|version| version.code()).unwrap_or_default();
        code.retain(|path, _| expected.contains_key(path) || !self.untracked_code.contains(path));
        match running.get("web") {
            Some(version) if code != expected => {
                Err(violation!("files: web runs {version:?} with {code:?}"))
            }
            _ => Ok(running),
        }
    }
}
