//! Warns of a deployment that may start a task on another node than its data.

use skep_objects::node::machines;
use skep_proto::{
    local_data::needs_local_data,
    role_constraint::required_role,
    skep::ServiceChange,
    swarmkit::{ServiceSpec, service_spec::Mode},
};

use crate::{Swarm, content::listed};

/// One warning for all services with local data whose tasks are replaced, and may run on any of several nodes.
pub fn warning(swarm: Swarm<'_>, changes: &[ServiceChange]) -> Option<String> {
    let may_move = |change: &&ServiceChange| {
        let (Some(old), Some(new)) = (&change.old, &change.new) else { return false };
        old.task != new.task
            && is_unconstrained(new)
            && swarm.service(&change.name).is_some_and(|live| needs_local_data(live))
    };
    let names: Vec<String> =
        changes.iter().filter(may_move).map(|change| change.name.clone()).collect();
    (!names.is_empty() && machines(swarm.tables).count() > 1).then(|| {
        format!(
            "the new tasks of {} may start on another node, without the data in their volumes; give each a constraint such as \
             node.hostname==NAME, or the label skep.local-data=disposable",
            listed(names, ", ")
        )
    })
}

/// A constraint on the role alone leaves several nodes.
fn is_unconstrained(spec: &ServiceSpec) -> bool {
    let placement = spec.task.as_ref().and_then(|task| task.placement.as_ref());
    let mut constraints = placement.iter().flat_map(|placement| &placement.constraints);
    matches!(spec.mode, Some(Mode::Replicated(_)))
        && constraints.all(|text| required_role(text).is_some())
}
