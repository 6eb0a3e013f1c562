//! Decides which revisions should run. A revision is everything that one service gets from a
//! deployment: its spec with the image's digest and the variables, and the project's files in its
//! volumes. The content of a deployment has one for each service of the stack. Whether a service is
//! stopped is not part of its revision.
//!
//! A request is an intent, and may be old when its turn comes. So `Revisions::resolve` turns it
//! into revisions for the plan, and again when the deployment starts:
//!
//! - `images`: which digest a service keeps, and whether its data gets an older image.
//! - [`files`]: which files each volume should have, also after a service has gone back.
//! - [`shared_code`]: the services that go back with the files of another one.
//! - `carry_over`: the services that the deployment leaves alone.
//!
//! `rollback` chooses the revisions that a rollback returns to, and [`stop`] the one that a stopped
//! service starts with.

mod carry_over;
pub mod files;
mod images;
mod packed_paths;
mod rollback;
pub mod shared_code;
pub mod stop;

use std::{cell::OnceCell, collections::HashMap};

use skep_objects::{labels::PRE_START_DONE, service::autoscale::replicas};
use skep_proto::{
    skep::{Deployment, DeploymentState, StackContent, StackService},
    swarmkit::{Service, ServiceSpec, service_spec::Mode},
};
use skep_store::Tables;

pub(crate) use self::carry_over::shows_that_it_works;
pub use self::images::{kept_after_failure, older_image_warning};
use crate::{
    Refused, Swarm,
    compare::{keep_what_files_lack, take_credentials, written_spec},
    content::{indexes, name},
    history::{History, IMAGE_ORIGIN, Record},
    steps::is_step,
    swarm::{lasting_services, name_of},
};

/// The revisions that the services of one stack have, and have had.
pub(crate) struct Revisions<'h> {
    tables: &'h Tables,
    stack: &'h str,
    history: &'h History,
    /// The recorded revisions of each service, newest first, by service name. Built on first use.
    by_service: OnceCell<HashMap<&'h str, Vec<Recorded<'h>>>>,
}

/// A revision in a deployment that has begun.
#[derive(Clone, Copy)]
struct Recorded<'h> {
    deployment: &'h Deployment,
    content: &'h StackContent,
    revision: &'h StackService,
    /// Whether the deployment has only carried it over.
    is_left: bool,
}

impl<'h> Revisions<'h> {
    pub fn new(tables: &'h Tables, stack: &'h str, history: &'h History) -> Revisions<'h> {
        Revisions { tables, stack, history, by_service: OnceCell::new() }
    }

    /// Completes the revisions that a deployment applies from the stack as it is now. `services`
    /// are those revisions. Repeating it changes nothing.
    pub fn resolve(
        &self,
        swarm: Swarm<'_>,
        deployment: &mut Deployment,
        services: &mut [StackService],
    ) -> Result<(), Refused> {
        self.keep_images(swarm, deployment, services)?;
        self.note_deployed_images(swarm, deployment, services);
        files::keep_foreign(self.tables, deployment, services)?;
        deployment.stopped = self.stopped(swarm, deployment, services);
        Ok(())
    }

    /// Returns the indexes of the services that stay stopped. A user's deployment starts the
    /// services that it names, and an undo starts those that it changes. An image update starts
    /// none.
    fn stopped(
        &self,
        swarm: Swarm<'_>,
        deployment: &Deployment,
        services: &[StackService],
    ) -> Vec<u32> {
        let mut stopped = Vec::new();
        for (index, revision) in (0..).zip(services) {
            let live = swarm.service(name(revision.spec.as_ref()));
            let Some(live) = live.filter(|live| is_stopped(live)) else { continue };
            if deployment.origin == IMAGE_ORIGIN
                || deployment.is_undo && is_same(revision, &self.of_service(live))
            {
                stopped.push(index);
            }
        }
        stopped
    }

    /// Returns the current revisions of the stack's services, ordered by name. `pre_start` steps
    /// are not included.
    pub fn current(&self) -> Vec<StackService> {
        let services = lasting_services(self.tables, self.stack);
        services.into_iter().map(|service| self.of_service(service)).collect()
    }

    /// Returns whether the current revisions of the services are the ones that this deployment
    /// recorded.
    pub fn are_those_of(&self, record: &Record) -> bool {
        record
            .content(self.tables)
            .is_some_and(|content| are_same(&content.services, &self.current()))
    }

    /// Builds the current revision of a live service.
    fn of_service(&self, service: &Service) -> StackService {
        let mut spec = written_spec(self.tables, service);
        take_credentials(&mut spec);
        let newest = self.recorded(name_of(service)).first().map(|recorded| recorded.revision);
        if is_stopped(service)
            && let Some(count) = newest.and_then(|revision| replicas(revision.spec.as_ref()?))
        {
            set_replicas(&mut spec, count);
        }
        StackService {
            after: newest.map(|revision| revision.after.clone()).unwrap_or_default(),
            volume_files: files::in_volumes_of(self.tables, self.stack, &spec),
            deployed_image: self.image_before_updates(&spec),
            last_good: None,
            spec: Some(spec),
        }
    }

    fn recorded(&self, service: &str) -> &[Recorded<'h>] {
        self.by_service.get_or_init(|| self.index()).get(service).map_or(&[], Vec::as_slice)
    }

    fn index(&self) -> HashMap<&'h str, Vec<Recorded<'h>>> {
        let mut by_service = HashMap::<_, Vec<_>>::new();
        for record in &self.history.records {
            let deployment = &record.deployment;
            if deployment.state() == DeploymentState::Queued {
                continue;
            }
            let Some(content) = record.content(self.tables) else { continue };
            // The services that are left come last.
            let applied = content.services.len().saturating_sub(deployment.left.len());
            for (index, entry) in content.services.iter().enumerate() {
                for revision in with_last_good(entry) {
                    let recorded =
                        Recorded { deployment, content, revision, is_left: index >= applied };
                    by_service.entry(name(revision.spec.as_ref())).or_default().push(recorded);
                }
            }
        }
        by_service
    }
}

/// A revision, and the one that stands in for it if it did not work.
pub(crate) fn with_last_good(revision: &StackService) -> impl Iterator<Item = &StackService> {
    std::iter::once(revision).chain(revision.last_good.as_deref())
}

/// Whether a deployment's `revisions` are the `others`. A carried-over service matches with its
/// last good revision too: going back to that is no change by hand.
fn are_same(revisions: &[StackService], others: &[StackService]) -> bool {
    let is_lasting = |revision: &&StackService| !revision.spec.as_ref().is_some_and(is_step);
    let others: Vec<_> = others.iter().filter(is_lasting).collect();
    if revisions.iter().filter(is_lasting).count() != others.len() {
        return false;
    }
    let indexes = indexes(revisions);
    others.into_iter().all(|other| {
        let Some(&index) = indexes.get(name(other.spec.as_ref())) else { return false };
        with_last_good(&revisions[index]).any(|revision| is_same(revision, other))
    })
}

/// Whether two revisions are the same for a user: they differ at most by restarts, by the
/// autoscaler, and by updates of their image.
pub(crate) fn is_same(one: &StackService, other: &StackService) -> bool {
    let (mut spec, mut other_spec) = (as_deployed(one), as_deployed(other));
    keep_what_files_lack(&mut spec, &other_spec);
    if !one.deployed_image.is_empty() || !other.deployed_image.is_empty() {
        // The steps have run again for the new image.
        for spec in [&mut spec, &mut other_spec] {
            spec.annotations.get_or_insert_default().labels.remove(PRE_START_DONE);
        }
    }
    spec == other_spec
}

/// Returns a revision's spec with the image that a user deployed, before any automatic update.
fn as_deployed(revision: &StackService) -> ServiceSpec {
    let mut spec = revision.spec.clone().unwrap_or_default();
    if !revision.deployed_image.is_empty() {
        images::set(&mut spec, &revision.deployed_image);
    }
    spec
}

/// Whether a service is scaled to 0.
pub(crate) fn is_stopped(service: &Service) -> bool {
    service.spec.as_ref().and_then(replicas) == Some(0)
}

/// Changes nothing in a global service or a job.
pub(crate) fn set_replicas(spec: &mut ServiceSpec, count: u64) {
    if let Some(Mode::Replicated(mode)) = &mut spec.mode {
        mode.replicas = count;
    }
}
