//! Machines that have the identity of a node which runs elsewhere.

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Risk, clones as advice, finding::shortened, title,
};
use skep_objects::node::{
    clones::{self, Machine},
    has_no_engine, is_down, machines,
};
use skep_proto::{pairing::partner_id, swarmkit::Node};

use super::{Facts, LISTED_MAX, actions, nodes::shown, objects};

/// Reports each node whose label lists clones.
pub fn clones(facts: &Facts<'_>) -> Vec<Finding> {
    facts.tables.into_iter().flat_map(machines).filter_map(finding).take(LISTED_MAX).collect()
}

fn finding(node: &Node) -> Option<Finding> {
    let clones: Vec<String> = clones::listed(node).iter().map(Machine::to_string).collect();
    if clones.is_empty() {
        return None;
    }
    let what = format!(
        "{} at {} has a clone at {}, which is the same node and is refused",
        shown(&[node]),
        Machine::of(node).ip,
        shortened(&clones)
    );
    let finding = Finding::problem(Id::NodeClone, title!("the node has a clone"), what)
        .objects([objects::node(node)])
        .parts(clones);

    if is_down(node) {
        let text = "If it is gone for good, let the clone take its place, with the clone's data:";
        return Some(
            finding
                .advice(Risk::None, "The original is down: start it.")
                .advice(Risk::LosesData, text)
                .actions([admit_clone(node)]),
        );
    }

    let has_daemon = partner_id(node).is_some() || has_no_engine(node.description.as_ref());
    Some(
        finding
            .advice(Risk::None, "The clone gets no tasks.")
            .advice(Risk::None, advice::KEEP)
            .advice(Risk::LosesData, advice::RESET)
            .actions(advice::reset(if has_daemon { "skep" } else { "docker" })),
    )
}

fn admit_clone(node: &Node) -> Action {
    let args = ["update", "--label-rm", clones::LABEL];
    actions::on_node(Risk::LosesData, ActionKind::Run, &args, objects::node(node))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{NodeStatus, node_status::State};

    use super::*;
    use crate::{for_notifications, samples::*};

    fn cloned(state: State) -> Node {
        let status =
            NodeStatus { state: state.into(), addr: "192.0.2.2".into(), ..Default::default() };
        let mut node = Node { status: Some(status), ..engine("web") };
        clones::set_listed(&mut node, &[Machine::new("192.0.2.3", "test")]);
        node
    }

    #[tokio::test]
    async fn doctor_and_a_notification_name_both_machines() {
        let (managers, (_store, view)) = ([manager("a")], stored([cloned(State::Ready)]).await);
        let facts = Facts { tables: Some(&view), ..facts(&managers) };

        let found = clones(&facts);
        let notification = format!("{:?}", for_notifications(&facts).unwrap().items);

        let commands = [
            "docker swarm leave",
            "docker container prune --force",
            "docker volume prune --all --force",
        ];
        assert_eq!(found[0].command_lines(), commands);
        assert!(notification.contains("web at 192.0.2.2 has a clone at 192.0.2.3 (test)"));
        assert!(!notification.contains("prune"), "it is read in a hurry: {notification}");
    }

    #[tokio::test]
    async fn the_clone_of_a_node_that_is_down_can_be_let_in() {
        let (managers, (_store, view)) = ([manager("a")], stored([cloned(State::Down)]).await);

        let found = clones(&Facts { tables: Some(&view), ..facts(&managers) });

        assert_eq!(found[0].command_lines(), ["skep node update --label-rm skep.clones id-web"]);
    }
}
