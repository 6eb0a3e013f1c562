//! Each spec that is replaced becomes a revision, and scaling or a restart does not. At most ten
//! are kept, with the last that worked.

use skep_proto::{
    skep::ServiceRevision,
    swarmkit::{Service, ServiceSpec, TaskSpec},
};
use skep_records::revision::list;
use skep_store::Object as _;

use super::change::{Change, task_spec};
use crate::Violation;

pub fn check(change: &Change) -> Result<(), Violation> {
    for (old, new) in change.of::<Service>().filter_map(|(old, new)| old.zip(new)) {
        let [before, after] = [change.old, change.new].map(|tables| {
            list(tables, &new.id).expect("the simulation stores only readable records")
        });

        let last_worked =
            |all: &[ServiceRevision]| all.iter().rfind(|one| one.has_worked).map(|one| one.number);
        let has_old_task = |one: &ServiceRevision| {
            one.spec.as_ref().and_then(|spec| spec.task.as_deref()) == task_spec(old)
        };
        let unscaled = |spec: &Option<ServiceSpec>| {
            spec.clone().map(|spec| ServiceSpec { mode: None, ..spec })
        };
        let unforced =
            |service| task_spec(service).map(|spec| TaskSpec { force_update: 0, ..spec.clone() });

        let wrong = if unforced(old) != unforced(new) && !after.iter().any(has_old_task) {
            "its last spec is no revision"
        } else if after.last().is_some_and(|last| unscaled(&last.spec) == unscaled(&new.spec)) {
            "two revisions differ at most in their replicas"
        } else if after.len() > 9 {
            "it has more than ten revisions"
        } else if last_worked(&after) < last_worked(&before) {
            "its last revision that worked is lost"
        } else {
            continue;
        };
        return Err(violation!("{}: {wrong}", new.name().unwrap_or_default()));
    }
    Ok(())
}
