//! Services whose constraints name a role. A machine stays a manager if a Skep manager is paired
//! with its engine. Any other stock manager becomes a worker.
//!
//! There a label can replace the role: an update that changes only constraints replaces no task
//! whose node meets the new ones.

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk, Severity,
    finding::{command, counted, shortened},
    title,
};
use skep_proto::{
    role_constraint::required_role,
    swarmkit::{Node, NodeRole, Service},
};

use super::objects;
use crate::inventory::Inventory;

/// The label of engines that were managers.
const LABEL: &str = "former-manager";

/// Services that may run on managers only. The takeover demotes no manager on which they would
/// stop.
pub fn managers_only(inventory: &Inventory) -> Vec<Finding> {
    let services = constrained(inventory, NodeRole::Manager);
    if services.is_empty() || inventory.unpaired_managers().next().is_none() {
        return Vec::new();
    }
    let (severity, effect, advice) = if inventory.is_dedicated {
        (
            Severity::Problem,
            "would stop, because today's managers become workers",
            "Label the managers, then constrain the services to the label. In this order no container is replaced.",
        )
    } else {
        (
            Severity::Note,
            "will need skepd on the machines of today's managers",
            "Install the package on each; the takeover waits for that. Only to run the Skep managers elsewhere, replace \
             the role by a label first.",
        )
    };
    let count = counted(services.len(), "service");
    let what = format!("{count} constrained to managers {effect}: {}", names(&services));
    let title = title!("services are constrained to managers");
    let finding =
        Finding::new(Id::ManagerConstraint, severity, title, what).advice(Risk::StopsTasks, advice);
    vec![with_commands(finding, inventory, &services, "==")]
}

/// Services that must not run on managers: they may come to the machines that become workers.
pub fn workers_only(inventory: &Inventory) -> Vec<Finding> {
    let services = constrained(inventory, NodeRole::Worker);
    if services.is_empty() || inventory.unpaired_managers().next().is_none() {
        return Vec::new();
    }
    let what = format!(
        "{} constrained to workers may also run on those of today's managers that get no skepd: {}",
        counted(services.len(), "service"),
        names(&services),
    );
    let advice = "To prevent this, label the managers, then constrain the services to nodes without the label.";
    let severity = if inventory.is_dedicated { Severity::Warning } else { Severity::Note };
    let title = title!("services are constrained to workers");
    let finding =
        Finding::new(Id::WorkerConstraint, severity, title, what).advice(Risk::StopsTasks, advice);
    vec![with_commands(finding, inventory, &services, "!=")]
}

/// The command that removes a service's constraint to workers. It replaces no container.
pub struct ConstraintRemoval {
    pub service_id: String,
    pub service_name: String,
    pub command: String,
}

/// Returns a command for each service that must not run on managers.
pub fn lift_workers_only(inventory: &Inventory) -> Vec<ConstraintRemoval> {
    let lift = |Constrained { service, constraints }| {
        let mut words = vec![inventory.program, "service", "update"];
        words.extend(constraints.iter().flat_map(|text| ["--constraint-rm", text]));
        words.push(service.name());
        ConstraintRemoval {
            service_id: service.id.clone(),
            service_name: service.name().to_owned(),
            command: command(words),
        }
    };
    constrained(inventory, NodeRole::Worker).into_iter().map(lift).collect()
}

/// A service, and its constraints that require a role.
pub struct Constrained<'p> {
    pub service: &'p Service,
    constraints: Vec<&'p str>,
}

/// Finds the services whose constraints allow only nodes of `role`, together with those
/// constraints.
pub fn constrained(inventory: &Inventory, role: NodeRole) -> Vec<Constrained<'_>> {
    let services = inventory.services.iter().filter_map(|service| {
        let placement = service.spec.as_ref()?.task.as_ref()?.placement.as_ref()?;
        let constraints =
            placement.constraints.iter().filter(|text| required_role(text) == Some(role));
        let constraints: Vec<&str> = constraints.map(String::as_str).collect();
        (!constraints.is_empty()).then_some(Constrained { service, constraints })
    });
    services.collect()
}

/// Labels for the managers that have none, then an update for each service.
fn with_commands(
    finding: Finding,
    inventory: &Inventory,
    services: &[Constrained<'_>],
    operator: &str,
) -> Finding {
    let label = format!("{LABEL}=true");
    let unlabelled = inventory.stock_managers().filter(|node| !has_label(node));
    let labels = unlabelled.map(|node| {
        Action::run(
            Risk::None,
            [inventory.program, "node", "update", "--label-add", &label, &node.id],
        )
    });
    let constraint = format!("node.labels.{LABEL}{operator}true");
    let updates = services.iter().map(|Constrained { service, constraints }| {
        let mut words = vec![inventory.program, "service", "update"];
        words.extend(constraints.iter().flat_map(|text| ["--constraint-rm", text]));
        words.extend(["--constraint-add", &constraint, service.name()]);
        Action::run(Risk::StopsTasks, words)
    });
    finding
        .actions(labels.chain(updates))
        .objects(services.iter().map(|found| objects::service(found.service)))
}

fn has_label(node: &Node) -> bool {
    let labels = node.spec.as_ref().and_then(|spec| spec.annotations.as_ref()).map(|a| &a.labels);
    labels.and_then(|labels| labels.get(LABEL)).is_some_and(|value| value == "true")
}

fn names(services: &[Constrained<'_>]) -> String {
    let names: Vec<&str> = services.iter().map(|found| found.service.name()).collect();
    shortened(&names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::Sample;

    #[test]
    fn services_for_managers_move_to_a_label_and_the_managers_are_labelled_first() {
        let inventory = Sample::default()
            .manager("m1")
            .manager("m2")
            .skep_manager("s1")
            .worker("w1")
            .service("web", &["node.labels.zone==a", "node.role == manager"])
            .service("free", &[])
            .inventory();
        let found = managers_only(&inventory);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].severity, Severity::Note);
        assert_eq!(found[0].object_ids(), ["id-web"]);
        assert_eq!(
            found[0].command_lines(),
            [
                "docker node update --label-add 'former-manager=true' id-m1",
                "docker node update --label-add 'former-manager=true' id-m2",
                "docker service update --constraint-rm 'node.role == manager' \
                 --constraint-add 'node.labels.former-manager==true' web",
            ]
        );
        assert!(workers_only(&inventory).is_empty());
    }

    #[test]
    fn services_for_workers_can_be_kept_away_from_former_managers() {
        let inventory =
            Sample::default().manager("m1").service("web", &["node.role!=manager"]).inventory();
        assert!(managers_only(&inventory).is_empty());
        let found = workers_only(&inventory);
        assert_eq!(found[0].severity, Severity::Note);
        assert!(
            found[0].command_lines()[1].contains("'node.labels.former-manager!=true'"),
            "{found:?}"
        );
    }
}
