//! Networks that run out of addresses. The leader knows them.

use skep_diagnosis::{Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Severity, title};
use skep_proto::swarmkit::Node;

use super::{Facts, objects};

const ID: Id = Id::NetworkAddresses;

/// Networks that are nearly full, and nodes that wait for an address.
pub fn addresses(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(shortages) = facts.reports().find_map(|(_, report)| report.shortages.as_ref()) else {
        return Vec::new();
    };
    let finding = |severity, title, what: &str| {
        let advice = "See how many addresses each network has left:";
        let show = Action::skep(Risk::None, ActionKind::ListNetworks, ["network", "ls"]);
        Finding::new(ID, severity, title, what).advice(Risk::None, advice).actions([show])
    };
    let full = shortages
        .warnings
        .iter()
        .map(|text| finding(Severity::Warning, title!("a network is nearly full"), text))
        .map(|finding| finding.level(shortages.warnings.len() as u32));
    let node = |id: &String| match facts.tables.and_then(|tables| tables.get_text::<Node>(id)) {
        Some(node) => objects::node(node),
        None => Object::new(ObjectKind::Node, id, ""),
    };
    let waiting = shortages.waiting.iter().map(|nodes| {
        finding(Severity::Problem, title!("a network has no address left"), &nodes.reason)
            .objects(nodes.node_ids.iter().map(node))
    });
    let found: Vec<Finding> = waiting.chain(full).collect();
    if found.is_empty() {
        vec![Finding::fine(ID, "the networks have addresses left")]
    } else {
        found
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::{NetworkShortagesResponse, WaitingNodes};

    use super::{super::samples::*, *};

    #[test]
    fn what_the_leader_knows_is_told() {
        let mut managers = [manager("a"), manager("b")];
        assert!(addresses(&facts(&managers)).is_empty(), "nobody leads");
        let shortages =
            report(&mut managers[1]).shortages.insert(NetworkShortagesResponse::default());
        shortages.warnings.push("network web: 250 of 253 addresses are in use".into());
        let node_ids = vec!["id-w".to_owned()];
        shortages.waiting.push(WaitingNodes { reason: "network web is full".into(), node_ids });
        let found = with_objects(addresses(&facts(&managers)));
        assert_eq!(found, ["network-addresses Problem: id-w", "network-addresses Warning: "]);
    }
}
