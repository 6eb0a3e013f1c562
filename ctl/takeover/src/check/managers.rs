//! The managers as a group: members join and leave it during a takeover, and each change needs a
//! quorum.

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk, Severity,
    finding::{counted, shortened},
    quorum::quorum,
    title,
};
use skep_proto::swarmkit::{Node, raft_member_status::Reachability};

use super::objects;
use crate::inventory::{Inventory, managers};

fn is_reachable(node: &Node) -> bool {
    let status = node.manager_status.as_ref();
    status.is_some_and(|status| status.reachability() == Reachability::Reachable)
}

/// A manager that cannot be reached counts for the quorum and votes for nothing.
pub fn unreachable(inventory: &Inventory) -> Vec<Finding> {
    let lost: Vec<&Node> = managers(&inventory.nodes).filter(|node| !is_reachable(node)).collect();
    if lost.is_empty() {
        return Vec::new();
    }
    let names: Vec<&str> = lost.iter().map(|node| node.name()).collect();
    let what = format!("{} unreachable: {}", counted(lost.len(), "manager"), shortened(&names));
    let advice = "Restart them, or remove them from the swarm.";
    let remove = lost.iter().flat_map(|node| {
        let demote = Action::run(Risk::StopsTasks, [inventory.program, "node", "demote", &node.id]);
        [
            demote,
            Action::run(Risk::StopsTasks, [inventory.program, "node", "rm", "--force", &node.id]),
        ]
    });
    vec![
        Finding::problem(Id::ManagerUnreachable, title!("a manager is unreachable"), what)
            .advice(Risk::StopsTasks, advice)
            .actions(remove)
            .objects(objects::nodes(&lost)),
    ]
}

/// Reports if no more managers are reachable than the quorum needs, because the next failure would
/// then stop all changes.
pub fn without_margin(inventory: &Inventory) -> Vec<Finding> {
    let members = managers(&inventory.nodes).count();
    let reachable = managers(&inventory.nodes).filter(|node| is_reachable(node)).count();
    let quorum = quorum(members);
    if reachable > quorum {
        return Vec::new();
    }
    let what = format!(
        "{reachable} of {} reachable, with a quorum of {quorum}: no further manager may fail",
        counted(members, "manager"),
    );
    let advice = "Join the Skep managers before you demote a stock manager, and back up /var/lib/docker/swarm while its \
                  engine is stopped.";
    vec![
        Finding::warning(Id::QuorumMargin, title!("no further manager may fail"), what)
            .advice(Risk::StopsTasks, advice),
    ]
}

/// An even number of managers survives no more losses than one manager less.
pub fn even(inventory: &Inventory) -> Vec<Finding> {
    let members = managers(&inventory.nodes).count();
    if members % 2 == 1 {
        return Vec::new();
    }
    let what = format!(
        "the swarm has an even number of managers ({members}), which adds no fault tolerance"
    );
    let advice = "Use an odd number of Skep managers: 3 tolerate the loss of one, 5 of two.";
    let title = title!("the number of managers is even");
    vec![Finding::new(Id::EvenManagers, Severity::Note, title, what).advice(Risk::None, advice)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::{Sample, brief};

    #[test]
    fn the_group_is_judged_by_who_can_be_reached() {
        let group = |reachable: usize, lost: usize| {
            let sample = (0..reachable).fold(Sample::default(), |s, n| s.manager(&format!("m{n}")));
            (0..lost)
                .fold(sample, |sample, n| {
                    sample.manager(&format!("lost{n}")).last_node(|node| {
                        let status = node.manager_status.as_mut().unwrap();
                        status.reachability = Reachability::Unreachable.into();
                    })
                })
                .inventory()
        };
        let (lost, margin) = ("manager-unreachable Problem: id-lost0", "quorum-margin Warning: ");
        let even_number = "even-managers Note: ";
        let table: [(usize, usize, &[&str]); 6] = [
            (3, 0, &[]),
            (5, 0, &[]),
            (1, 0, &[margin]),
            (2, 0, &[margin, even_number]),
            (2, 1, &[lost, margin]),
            (4, 1, &[lost]),
        ];
        for (reachable, lost, expected) in table {
            let inventory = group(reachable, lost);
            let found = [unreachable, without_margin, even].map(|check| check(&inventory)).concat();
            assert_eq!(brief(&found), expected, "{reachable} reachable, {lost} lost");
        }
    }
}
