//! Whether a service is as a deployment wants it. Plans and rollouts decide with the same function.

use std::mem::discriminant;

use skep_docker_json::{HealthConfig, Mount, image::ImageReference};
use skep_objects::{
    service::{autoscale, cron::is_scheduled, is_job_spec, update_phase::UpdatePhase},
    settings::ServiceSettings,
};
use skep_proto::{
    role_constraint::Form,
    skep::ChangeAction,
    swarmkit::{
        ContainerSpec, Service, ServiceSpec, container_spec::PullOptions, service_spec::Mode,
    },
};
use skep_records::proven_spec::containers_digest;
use skep_store::Tables;

use crate::{
    Swarm,
    content::{can_complete, name},
    convergence::{Convergence, Operation, Progress},
    references::{by_name, container},
};

/// Returns a service's spec in the form of a stack file: with names in place of IDs, and role
/// constraints as the user wrote them.
pub fn written_spec(tables: &Tables, service: &Service) -> ServiceSpec {
    let mut spec = service.spec.as_ref().map(|spec| by_name(spec, tables)).unwrap_or_default();
    if let Some(task) = spec.task.as_mut().filter(|task| Form::Role.changes_task(task)) {
        Form::Role.apply_to_task(task);
    }
    spec
}

/// Decides how to bring `live` to the spec `wanted`. Also completes `wanted` with the live values
/// that a file cannot express.
pub fn action(swarm: Swarm<'_>, wanted: &mut ServiceSpec, live: Option<&Service>) -> ChangeAction {
    let Some(live) = live else { return ChangeAction::Create };
    let own = written_spec(swarm.tables, live);
    keep_what_files_lack(wanted, &own);
    let mode = |spec: &ServiceSpec| spec.mode.as_ref().map(discriminant);
    if mode(wanted) != mode(&own) || name(Some(wanted)) != name(Some(&own)) {
        ChangeAction::Replace
    } else if own == *wanted && !needs_another_attempt(swarm, live, wanted)
        || is_done_anyway(swarm, live, own, wanted)
    {
        ChangeAction::Keep
    } else {
        ChangeAction::Update
    }
}

/// Whether a job has completed, and only its registry credentials are new. An update would run it
/// again, and the tokens of CI systems change with each deployment.
fn is_done_anyway(
    swarm: Swarm<'_>,
    live: &Service,
    mut own: ServiceSpec,
    wanted: &ServiceSpec,
) -> bool {
    // An update does not run a scheduled job, which needs the credentials for its next run.
    if !is_job_spec(wanted) || is_scheduled(live) {
        return false;
    }
    let mut wanted = wanted.clone();
    take_credentials(&mut own);
    take_credentials(&mut wanted);
    own == wanted && is_working(swarm, live)
}

/// Whether the service has the task of this spec. Others may have labelled it, or scaled it if it
/// is no job; but not to 0.
pub fn has_task(tables: &Tables, service: &Service, wanted: &ServiceSpec) -> bool {
    let (own, mut wanted) = (written_spec(tables, service), wanted.clone());
    // A completed job keeps its old credentials.
    take_credentials(&mut wanted);
    keep_what_files_lack(&mut wanted, &own);
    skep_objects::https::project_networks::keep_own(&mut wanted, &own);
    let is_scaled = matches!(own.mode, Some(Mode::Replicated(scaled)) if scaled.replicas > 0);
    own.task == wanted.task && (own.mode == wanted.mode || is_scaled)
}

/// Whether the containers of the two specs differ, so that an update replaces the tasks.
pub fn has_other_containers(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    one.task.as_deref().map(containers_digest) != other.task.as_deref().map(containers_digest)
}

/// Makes an update with this spec replace all tasks.
pub fn force_update(spec: &mut ServiceSpec) {
    let task = spec.task.get_or_insert_default();
    task.force_update = task.force_update.wrapping_add(1);
}

/// Whether a service that is no job has tasks that exited with code 0, and nothing but these and
/// running ones.
pub fn has_run_once(spec: &ServiceSpec, progress: &Progress) -> bool {
    !is_job_spec(spec)
        && can_complete(spec)
        && progress.completed > 0
        && progress.completed + progress.running >= progress.wanted
}

/// Returns whether a service works as its spec says: it has converged, or its tasks have run once
/// and exited with code 0.
pub fn is_working(swarm: Swarm<'_>, service: &Service) -> bool {
    let progress = swarm.progress(service, Operation::Rollback);
    matches!(progress.convergence, Convergence::Converged { .. })
        || service.spec.as_ref().is_some_and(|spec| has_run_once(spec, &progress))
}

/// Removes the registry credentials from a spec, and returns them.
pub fn take_credentials(spec: &mut ServiceSpec) -> Option<PullOptions> {
    // Changing a shared spec copies it.
    let task = spec.task.as_mut();
    let task = task.filter(|task| task.container().is_some_and(|c| c.pull_options.is_some()))?;
    container(task)?.pull_options.take()
}

/// Sending the same spec again resumes a paused update, starts a new run of a job that has failed,
/// and starts slots that have used up their attempts. Under `skep up` it also starts those that
/// have failed or were stopped, and that their policy does not restart. One-shots stay done.
fn needs_another_attempt(swarm: Swarm<'_>, live: &Service, spec: &ServiceSpec) -> bool {
    let progress = || swarm.progress(live, Operation::Rollback);
    if is_job_spec(spec) {
        return matches!(progress().convergence, Convergence::Stuck(_));
    }
    if UpdatePhase::of(live).has_failed() {
        return !has_run_once(spec, &progress());
    }
    if ServiceSettings::of(spec).compose.get() == Some(true) && can_complete(spec) {
        let progress = progress();
        let is_stuck = matches!(progress.convergence, Convergence::Stuck(_));
        return progress.has_stopped_server || is_stuck && !has_run_once(spec, &progress);
    }
    let restart = spec.task.as_ref().and_then(|task| task.restart.as_ref());
    restart.is_some_and(|restart| restart.max_attempts > 0) && {
        let progress = progress();
        progress.failures > 0 && matches!(progress.convergence, Convergence::Stuck(_))
    }
}

/// Keeps the autoscaler's replicas, the count of forced updates, the registry credentials unless
/// there are new ones, and what a registry has said about the same image unless it was asked again.
/// Dropping any of them would restart the tasks.
pub fn keep_what_files_lack(spec: &mut ServiceSpec, live: &ServiceSpec) {
    let stays_stopped = [&*spec, live].map(autoscale::replicas) == [Some(0); 2];
    if !stays_stopped {
        autoscale::keep_replicas(spec, autoscale::replicas(live));
    }

    let (Some(task), Some(live_task)) = (&mut spec.task, &live.task) else { return };
    task.force_update = live_task.force_update;
    let (Some(container), Some(live)) = (container(task), live_task.container()) else { return };

    keep_stored_forms(container, live);
    if container.pull_options.is_none() {
        container.pull_options.clone_from(&live.pull_options);
    }

    // If the image is the same, keep its digest and its platforms.
    let Some(digest) = ImageReference::parse(&live.image).and_then(|image| image.digest) else {
        return;
    };
    let pinned = |image| {
        let image = ImageReference::parse(image)?;
        Some(image.with_digest(image.digest.unwrap_or(digest)))
    };
    if pinned(&container.image) != pinned(&live.image) {
        return;
    }

    container.image.clone_from(&live.image);
    let platforms = live_task.placement.iter().flat_map(|placement| &placement.platforms);
    let platforms: Vec<_> = platforms.cloned().collect();
    if !platforms.is_empty()
        && task.placement.as_ref().is_none_or(|placement| placement.platforms.is_empty())
    {
        task.placement.get_or_insert_default().platforms = platforms;
    }
}

/// Engine versions store an unset start interval, and a tmpfs without options, in different ways.
fn keep_stored_forms(container: &mut ContainerSpec, live: &ContainerSpec) {
    if container.healthcheck.as_ref().map(HealthConfig::from)
        == live.healthcheck.as_ref().map(HealthConfig::from)
    {
        container.healthcheck.clone_from(&live.healthcheck);
    }
    if container.mounts.iter().map(Mount::from).eq(live.mounts.iter().map(Mount::from)) {
        container.mounts.clone_from(&live.mounts);
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Platform, TaskSpec, task_spec::Runtime};

    use super::*;

    fn spec(image: &str) -> ServiceSpec {
        let container = ContainerSpec { image: image.into(), ..ContainerSpec::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        ServiceSpec { task: Some(task.into()), ..ServiceSpec::default() }
    }

    #[test]
    fn what_a_file_cannot_say_stays_while_the_image_is_the_same() {
        let pinned = |name: &str, digit: &str| format!("{name}@sha256:{}", digit.repeat(64));
        let mut live = spec(&pinned("nginx:latest", "a"));
        let task = live.task.as_mut().unwrap();
        task.force_update = 3;
        task.placement.get_or_insert_default().platforms = vec![Platform::default()];
        container(task).unwrap().pull_options = Some(PullOptions { registry_auth: "x".into() });
        let completed = |image: &str| {
            let mut wanted = spec(image);
            keep_what_files_lack(&mut wanted, &live);
            wanted
        };
        for same in ["nginx", "docker.io/library/nginx:latest", &pinned("nginx:latest", "a")] {
            assert_eq!(completed(same), live, "{same}");
        }
        for other in ["nginx:2", "other:latest", &pinned("nginx:latest", "b")] {
            let task = completed(other).task.unwrap();
            assert_eq!(task.container().unwrap().image, other);
            assert_eq!((task.force_update, &task.placement), (3, &None));
        }
    }

    #[test]
    fn a_spec_that_a_newer_engine_has_stored_is_not_changed() {
        use skep_proto::swarmkit::{self, mount::TmpfsOptions};
        let spec = |start_interval, options: &str| {
            let tmpfs_options =
                Some(TmpfsOptions { options: options.into(), ..Default::default() });
            let runtime = Some(Runtime::Container(ContainerSpec {
                healthcheck: Some(swarmkit::HealthConfig { start_interval, ..Default::default() }),
                mounts: vec![swarmkit::Mount { tmpfs_options, ..Default::default() }],
                ..Default::default()
            }));
            ServiceSpec {
                task: Some(TaskSpec { runtime, ..Default::default() }.into()),
                ..Default::default()
            }
        };
        let live = spec(Some(Default::default()), "null");
        for (mut wanted, is_same) in [(spec(None, ""), true), (spec(None, "noexec"), false)] {
            keep_what_files_lack(&mut wanted, &live);
            assert_eq!(wanted == live, is_same);
        }
    }
}
