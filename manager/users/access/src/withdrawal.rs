//! Blocks the specs that were written with an exception, once that exception is withdrawn.
//!
//! Each spec is checked when a user writes it, and each task is made from one spec. So only a new
//! policy can leave a task with more than its stack has. Its transaction stores which specs are
//! blocked, and the scheduler gives their tasks no node, whatever has created them.

use skep_proto::{
    roles::Permission,
    skep::{BlockedSpec, BlockedSpecs, StackPolicy},
    swarmkit::{Network, NetworkAttachment, Service, ServiceSpec, Task},
};
use skep_records::{ReadResult as _, blocked, revision, users};
use skep_store::{By, Tables};

use crate::{policy::Policy, scope::stack_of, spec::Checker};

/// Computes the blocked specs of a stack whose policy in `tables` has just replaced `old`.
pub fn blocked_specs(tables: &Tables, old: &StackPolicy) -> BlockedSpecs {
    let (checker, before) = (Checker::new(tables, &old.stack).with_names(), Policy::new(old));
    let services = tables.all::<Service>().filter(|service| {
        stack_of(&***service) == Some(&old.stack) && was_written_by_user(tables, service)
    });
    let mut specs = still_blocked(tables, &old.stack);
    for task in services.flat_map(|service| future_tasks(tables, service)) {
        let mut missing = checker.missing_for_task(&task);
        // Count only exceptions that the stack had before. Anything else was written by an
        // administrator.
        missing.retain(|exception| before.allows(exception));
        let mut spec = BlockedSpec {
            exceptions: missing.iter().map(ToString::to_string).collect(),
            digest: blocked::digest(&task).into(),
            service_name: task.service_annotations.unwrap_or_default().name,
        };
        let known = specs.extract_if(.., |checked| {
            (&checked.service_name, &checked.digest) == (&spec.service_name, &spec.digest)
        });
        spec.exceptions.extend(known.flat_map(|known| known.exceptions));
        spec.exceptions.sort_unstable();
        spec.exceptions.dedup();
        specs.push(spec);
    }
    specs.retain(|spec| !spec.exceptions.is_empty());
    BlockedSpecs { stack: old.stack.clone(), specs }
}

/// Returns the stack's stored blocked specs, without the exceptions that it has been granted again.
fn still_blocked(tables: &Tables, stack: &str) -> Vec<BlockedSpec> {
    let policy = Policy::of(tables, stack).unreadable_as_absent();
    let mut stored: BlockedSpecs = skep_records::get_readable(tables, &[stack]).unwrap_or_default();
    for spec in &mut stored.specs {
        spec.exceptions
            .retain(|text| !text.parse().is_ok_and(|exception| policy.allows(&exception)));
    }
    stored.specs
}

/// Returns the withdrawn exceptions that the service's current spec needs.
pub fn withdrawn_from(tables: &Tables, service: &Service) -> Vec<String> {
    let find = |spec| blocked::find(tables, &task_of(spec)).unreadable_as_absent();
    service.spec.as_ref().and_then(find).unwrap_or_default().exceptions
}

/// Returns whether anybody but an administrator may have written one of the service's revisions.
pub(crate) fn was_written_by_user(tables: &Tables, service: &Service) -> bool {
    let is_admin = |name: &String| {
        let user = users::user(tables, name).unreadable_as_absent().unwrap_or_default();
        name.is_empty() || user.grants.iter().any(|grant| grant.has(Permission::Administer))
    };
    let Ok(all) = revision::list(tables, &service.id) else { return true };
    !all.iter().flat_map(|revision| [&revision.author, &revision.replaced_by]).all(is_admin)
}

/// A task for each spec that can get a node without another write of the service.
fn future_tasks(tables: &Tables, service: &Service) -> Vec<Task> {
    let stored = service.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Service(id)));
    // A slot may restart with the spec of any of its tasks.
    let mut stored: Vec<_> = stored.collect();
    stored.sort_by_key(|task| task.spec_version.map(|version| version.index));
    stored.dedup_by(|a, b| a.spec_version == b.spec_version && a.spec == b.spec);
    let specs = service.spec.iter().chain(&service.previous_spec);
    specs.map(task_of).chain(stored.into_iter().map(|task| Task::clone(task))).collect()
}

fn task_of(spec: &ServiceSpec) -> Task {
    // Old clients name the networks outside of the task's spec.
    let networks = spec.networks.iter().map(|config| NetworkAttachment {
        network: Some(Network { id: config.target.clone(), ..Default::default() }.into()),
        ..Default::default()
    });
    Task {
        spec: spec.task.clone(),
        service_annotations: spec.annotations.clone(),
        networks: networks.collect(),
        ..Default::default()
    }
}
