//! The label with the fields that need a holder.

use skep_objects::{
    names,
    node::stock_manager,
    service::autoscale::replicas,
    task::holder::{Fields, LABEL, owner_of},
    volumes::spec_name,
};
use skep_proto::swarmkit::{Service, ServiceSpec};
use skep_store::Tables;

use crate::control::errors::ControlError;

/// Refuses a new value that is invalid, or that a stock manager would ignore as the leader.
pub(super) fn check_new(
    tables: &Tables,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Result<(), ControlError> {
    let Some(container) = new.container() else { return Ok(()) };
    if container.labels.contains_key(LABEL) && replicas(new) > old.and_then(replicas).max(Some(1)) {
        check_has_no_guest(tables, spec_name(new))?;
    }

    let had = old.and_then(|old| old.container()?.labels.get(LABEL));
    if container.labels.get(LABEL).is_none_or(|value| Some(value) == had) {
        return Ok(());
    }

    Fields::checked(container).map_err(|invalid| ControlError::argument(invalid.to_string()))?;
    match stock_manager(tables) {
        None => Ok(()),
        Some(manager) => Err(ControlError::Precondition(format!(
            "the manager {} is Docker's own, and would start the tasks without the fields in {LABEL}; first finish the takeover",
            names::hostname(manager)
        ))),
    }
}

/// Guests find their owner by the name of its service, so that has one task.
fn check_has_no_guest(tables: &Tables, name: &str) -> Result<(), ControlError> {
    match tables.all::<Service>().find(|other| owner_of(other).is_some_and(|owner| owner == name)) {
        None => Ok(()),
        Some(guest) => Err(ControlError::Precondition(format!(
            "{} uses the network of {name}, which can therefore have only one replica",
            names::service(guest)
        ))),
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        ContainerSpec, EngineDescription, Node, NodeDescription, NodeRole, NodeSpec, TaskSpec,
        task_spec::Runtime,
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;

    fn spec(fields: &str) -> ServiceSpec {
        let labels = [(LABEL.to_owned(), fields.to_owned())].into();
        let runtime = Some(Runtime::Container(ContainerSpec { labels, ..Default::default() }));
        ServiceSpec {
            task: Some(TaskSpec { runtime, ..Default::default() }.into()),
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn a_stock_manager_prevents_new_fields_but_no_other_change() {
        for (version, is_allowed) in [("28.5.2", false), ("skep-0.8.0", true)] {
            let store = Store::system();
            let _solo = lead_alone(&store);
            let engine =
                Some(EngineDescription { engine_version: version.into(), ..Default::default() });
            let manager = Node {
                id: "manager".into(),
                spec: Some(NodeSpec {
                    desired_role: NodeRole::Manager.into(),
                    ..Default::default()
                }),
                description: Some(NodeDescription { engine, ..Default::default() }),
                ..Default::default()
            };
            store.update(|tx| tx.create(manager)).await.unwrap();
            let view = store.view();

            assert_eq!(check_new(&view, None, &spec("{}")).is_ok(), is_allowed);
            assert!(check_new(&view, Some(&spec("{}")), &spec("{}")).is_ok());
            assert!(check_new(&view, None, &spec("privileged")).is_err());
        }
    }
}
