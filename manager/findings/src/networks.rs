//! Networks that run out of addresses. The leader knows them.

use skep_diagnosis::{Finding, Severity, finding::command};

use super::Facts;

const ID: &str = "network-addresses";

/// Networks that are nearly full, and nodes that wait for an address.
pub fn addresses(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(shortages) = facts.reports().find_map(|(_, report)| report.shortages.as_ref()) else {
        return Vec::new();
    };
    let finding = |severity, what: &str| {
        let advice = "See how many addresses each network has left:";
        let show = command(["skep", "network", "ls"]);
        Finding::new(ID, severity, what, advice).commands([show])
    };
    let full = shortages.warnings.iter().map(|text| finding(Severity::Warning, text));
    let waiting = shortages
        .waiting
        .iter()
        .map(|nodes| finding(Severity::Problem, &nodes.reason).objects(&nodes.node_ids));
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
