//! Replaces the networks that have changed, before any service is applied.
//!
//! Engines know a network by its name, so the old and the new one cannot exist together. First the
//! services on it are removed. When their tasks have ended, one transaction exchanges the networks.
//! Nothing is recorded: a new leader sees in the tables how far that has come.

use skep_proto::{
    skep::{ChangeAction, StackContent},
    swarmkit::{Network, NetworkSpec},
};
use skep_store::{By, Tables};

use super::Rollout;
use crate::{
    Refused, Write,
    plan::networks::{Scope, changes, live_tasks, name, users},
};

/// Returns the IDs of the networks that are to be replaced, each with its new spec.
pub(super) fn outdated(
    tables: &Tables,
    content: &StackContent,
    scope: &Scope<'_>,
) -> Result<Vec<(String, NetworkSpec)>, Refused> {
    let all = changes(tables, &content.networks, scope)?.into_iter();
    let specs = all.filter(|change| change.action() == ChangeAction::Replace).flat_map(|it| it.new);
    let with_id = |spec: NetworkSpec| {
        Some((tables.find_one::<Network>(By::Name(name(&spec).to_owned()))?.id.clone(), spec))
    };
    Ok(specs.filter_map(with_id).collect())
}

impl Rollout {
    /// Whether a network that is to be replaced still exists.
    pub(super) fn has_old_network(&self, tables: &Tables) -> bool {
        self.outdated_networks.iter().any(|(id, _)| tables.get_text::<Network>(id).is_some())
    }

    /// Adds the next writes for these networks.
    pub(super) fn replace_networks(&self, tables: &Tables, writes: &mut Vec<Write>) {
        for (id, spec) in &self.outdated_networks {
            let Some(old) = tables.get_text::<Network>(id) else { continue };
            let services = users(tables, old);
            if services.is_empty() && live_tasks(tables, old).is_empty() {
                writes.extend([
                    Write::RemoveNetwork(old.clone()),
                    Write::CreateNetwork(spec.clone()),
                ]);
            }
            for service in services {
                let removes_it = |write: &Write| matches!(write, Write::RemoveService(it) if it.id == service.id);
                if !writes.iter().any(removes_it) {
                    writes.push(Write::RemoveService(service.clone()));
                }
            }
        }
    }
}
