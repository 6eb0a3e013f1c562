//! The jobs of `skep run`, and their leases.
//!
//! 1. The client creates the job, waits until its task is prepared, and starts it.
//! 2. It waits for the task's end, and removes the job. The leader does so if the lease ends.
//!
//! A client renews its lease by waiting for its task. Leases are only in the leader's memory: they
//! cost no write, and a new leader starts them all again, so an election ends none.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use skep_access::{spec::Checker, withdrawal::withdrawn_from};
use skep_control::{
    control::{errors::ControlError, service, validate, wanted},
    origin::Author,
};
use skep_deployer::{Refused, Write, references::by_id};
use skep_objects::{
    names,
    service::one_off::{self, Purpose, purpose_of_service},
    task::{containers::tasks_of, created_at, id},
    volumes::spec_name,
};
use skep_orchestrator::revisions::with_author;
use skep_proto::{
    ids::Id,
    role_constraint::as_written,
    roles::Permission,
    skep::{
        CreateOneOffRequest, Deployment, DeploymentRequest, StartOneOffRequest, WaitOneOffRequest,
        deployment_request::Source,
    },
    swarmkit::{Service, ServiceSpec, Task, TaskState, container_spec::PullOptions},
};
use skep_records::image_updates::image_of;
use skep_store::{By, Tables, Tx};
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::{debug, info};

use crate::Deployer;

const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The number of checks without a renewal after which a lease expires, which takes 30 to 35 s.
/// Counting checks, not time, ignores periods in which the leader stalled.
const MISSED_CHECKS_MAX: u32 = 7;
/// The longest wait for a change of the task, and so the interval at which a lease is renewed.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);
const WAIT_POLL_INTERVAL: Duration = Duration::from_millis(25);
const KEY_LENGTH_MAX: usize = 16;
/// Bounds the record of a deployment.
const RUN_IMAGES_MAX: usize = 100;

/// The number of checks since each job's lease was last renewed, by job ID.
pub(crate) type Leases = Mutex<HashMap<String, u32>>;

impl Deployer {
    /// Creates the job, unless an earlier attempt has. Returns its ID.
    pub(crate) async fn create_one_off(
        &self,
        author: &Author,
        request: &CreateOneOffRequest,
    ) -> Result<String, ControlError> {
        let source = |tx: &Tx| {
            author.check(tx, request)?;
            let source = as_written(Service::clone(wanted(tx, &request.service_id)?));
            check_source(tx, &source)?;
            Ok(source.spec.unwrap_or_default())
        };
        self.create_job(author, request, source).await
    }

    /// Creates the job for the revision that a file has for its only service, after the networks,
    /// secrets and configs that it needs. The next deployment of that revision finds them.
    pub async fn create_one_off_of_release(
        &self,
        author: &Author,
        mut request: DeploymentRequest,
    ) -> Result<String, Status> {
        let (stack, one_off) = (request.stack.clone(), request.one_off.take().unwrap_or_default());
        let name = only_service(&request)?;

        let _lock = self.stacks.lock(&stack).await;
        let plan = self.plan_in_turn(author, request).await?;
        let (index, change) = (0..)
            .zip(&plan.changes.services)
            .find(|(_, change)| change.name == name)
            .ok_or_else(|| Status::internal("the plan lacks the service"))?;
        let login = plan.credentials.iter().find(|login| login.services.contains(&index));
        let mut writes = plan.writes.clone();
        writes.retain(|write| matches!(write, Write::CreateNetwork(_) | Write::CreatePayload(_)));
        self.write_for(author, &plan, &writes).await?;
        if let Some(image) = change.new.as_ref().map(|spec| image_of(spec.task.as_deref())) {
            self.store
                .update(|tx| note_run(tx, &stack, image))
                .await
                .map_err(ControlError::from)?;
        }

        let source = |tx: &Tx| {
            let live = tx.find_one::<Service>(By::Name(name.clone()));
            let live = live.map(|live| as_written(Service::clone(live)));
            live.iter().try_for_each(|live| check_source(tx, live))?;
            let current = live.and_then(|live| live.spec);
            let mut spec = match &change.new {
                Some(new) => {
                    by_id(new, &**tx).map_err(|Refused(why)| ControlError::argument(why))?
                }
                None => current.clone().unwrap_or_default(),
            };
            if let Some((login, container)) = login.zip(spec.container_mut()) {
                container.pull_options =
                    Some(PullOptions { registry_auth: login.registry_auth.clone() });
            }

            // The options of the job may ask for more than the revision, such as another user.
            let job =
                one_off::run(&spec, &one_off.key, &one_off.options.clone().unwrap_or_default());
            author.if_restricted(tx, tx.now(), |scope| {
                scope.require(Permission::Deploy, Some(&stack))?;
                Checker::new(tx, &stack).service(current.as_ref(), &job)
            })?;
            Ok(spec)
        };
        Ok(self.create_job(author, &one_off, source).await?)
    }

    /// Creates the job for the spec that `source` returns, unless an earlier attempt has.
    async fn create_job(
        &self,
        author: &Author,
        request: &CreateOneOffRequest,
        source: impl FnOnce(&Tx) -> Result<ServiceSpec, ControlError>,
    ) -> Result<String, ControlError> {
        let key = &request.key;
        if key.is_empty()
            || key.len() > KEY_LENGTH_MAX
            || !key.bytes().all(|byte| byte.is_ascii_alphanumeric())
        {
            let why = format!("the key must have 1 to {KEY_LENGTH_MAX} letters and digits");
            return Err(ControlError::argument(why));
        }

        let id = Id::random(&mut self.fork_rng()).to_string();
        let create = |tx: &mut Tx| {
            let spec =
                one_off::run(&source(tx)?, key, &request.options.clone().unwrap_or_default());
            let earlier = tx.find_one::<Service>(By::Name(spec_name(&spec).to_owned()));
            if let Some(job) = earlier.filter(|job| is_run(job)) {
                return Ok::<_, ControlError>(job.id.clone());
            }
            let insert =
                |tx: &mut Tx| service::insert(tx, id, validate::service_spec(&Some(spec))?);
            Ok(with_author(tx, "", author.name(), insert)?.id.clone())
        };
        Ok(self.store.update(create).await?)
    }

    /// Lets the task run, unless it does already or was stopped.
    pub async fn start_one_off(
        &self,
        author: &Author,
        request: &StartOneOffRequest,
    ) -> Result<(), ControlError> {
        let start = |tx: &mut Tx| {
            author.check(tx, request)?;
            let task = task_of(tx, &request.job_id)?.ok_or_else(|| {
                ControlError::Precondition("the job has no task yet; wait for it".into())
            })?;
            if let Some(id) = id(task).filter(|_| task.desired_state() == TaskState::Ready) {
                tx.modify::<Task>(&id, |task| task.set_desired_state(TaskState::Complete))?;
            }
            Ok::<_, ControlError>(())
        };
        Ok(self.store.update(start).await?)
    }

    /// Renews the lease, and returns the task when it has changed, or after a short time.
    pub(crate) async fn wait_one_off(
        &self,
        request: &WaitOneOffRequest,
    ) -> Result<Option<Task>, ControlError> {
        if let Some(missed) = self.leases.lock().get_mut(&request.job_id) {
            *missed = 0;
        }
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let task = task_of(&self.store.view(), &request.job_id)?.map(brief);
            let version = task.as_ref().and_then(|task| task.meta?.version).unwrap_or_default();
            if version.index != request.version || Instant::now() >= deadline {
                return Ok(task);
            }
            sleep(WAIT_POLL_INTERVAL).await;
        }
    }

    /// Removes the jobs whose clients have gone. Never returns.
    pub async fn expire_leases(self) {
        self.leases.lock().clear();
        loop {
            sleep(LEASE_CHECK_INTERVAL).await;
            for id in self.count_missed_check() {
                match self.store.update(|tx| service::delete(tx, &id)).await {
                    Ok(()) => info!(job = id, "removed a one-off job whose client has gone"),
                    // The next check tries again.
                    Err(error) => debug!(job = id, %error, "removing a one-off job failed"),
                }
            }
        }
    }

    /// Returns the IDs of the jobs whose leases have ended.
    fn count_missed_check(&self) -> Vec<String> {
        let view = self.store.view();
        let ids =
            Vec::from_iter(view.all::<Service>().filter(|job| is_run(job)).map(|job| &job.id));
        let mut leases = self.leases.lock();
        let next = |id: &&String| ((*id).clone(), leases.get(*id).map_or(1, |missed| missed + 1));
        *leases = ids.iter().map(next).collect();
        ids.into_iter().filter(|id| leases[*id] >= MISSED_CHECKS_MAX).cloned().collect()
    }
}

/// Records when an image has first run, so that a failure names a backup from before that.
fn note_run(tx: &mut Tx, stack: &str, image: &str) -> Result<(), ControlError> {
    let all = skep_records::list_readable::<Deployment>(tx, &[stack]);
    let Some(mut last) = all.max_by_key(|deployment| deployment.number) else { return Ok(()) };
    if last.run_images.len() < RUN_IMAGES_MAX && !last.run_images.contains_key(image) {
        last.run_images.insert(image.to_owned(), tx.now().seconds);
        skep_records::save(tx, &last)?;
    }
    Ok(())
}

/// Returns the name of the service in a request's file. Its steps do not count.
fn only_service(request: &DeploymentRequest) -> Result<String, ControlError> {
    let Some(Source::File(file)) = &request.source else {
        return Err(ControlError::argument("the request has no file"));
    };
    let specs = file.services.iter().flat_map(|service| &service.spec);
    match Vec::from_iter(specs.filter(|spec| one_off::purpose(spec).is_none()))[..] {
        [only] => Ok(spec_name(only).to_owned()),
        _ => Err(ControlError::argument("the file must have exactly one service")),
    }
}

fn is_run(service: &Service) -> bool {
    purpose_of_service(service) == Some(Purpose::Run)
}

fn check_source(tables: &Tables, source: &Service) -> Result<(), ControlError> {
    let name = names::service(source);
    if let Some((_, service)) =
        one_off::of(source.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    {
        return Err(ControlError::argument(format!("{name} is a one-off job; name {service}")));
    }
    // The job has another name, so the record that blocks the service would not find it.
    let withdrawn = withdrawn_from(tables, source);
    if withdrawn.is_empty() {
        return Ok(());
    }
    Err(ControlError::argument(format!(
        "{name} gets no new tasks, because an administrator has withdrawn {}; see 'skep stack allow --help'",
        withdrawn.join(", ")
    )))
}

fn task_of<'t>(tables: &'t Tables, job_id: &str) -> Result<Option<&'t Task>, ControlError> {
    let job = wanted::<Service>(tables, job_id)?;
    if !is_run(job) {
        return Err(ControlError::argument("the service is not a job of 'skep run'"));
    }
    Ok(tasks_of(tables, job).max_by_key(|task| created_at(task)))
}

/// Returns a copy of the task with only its identity and state. The spec is left out because it
/// contains registry credentials.
fn brief(task: &Task) -> Task {
    Task {
        id: task.id.clone(),
        meta: task.meta,
        node_id: task.node_id.clone(),
        status: task.status.clone(),
        desired_state: task.desired_state,
        ..Default::default()
    }
}
