//! The managers as a group.

use std::collections::{BTreeMap, HashSet};

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, Risk, Severity,
    finding::{counted, shortened},
    quorum::{margin, quorum as needed},
    title,
};
use skep_proto::{
    pairing::{is_pair, partner_id},
    skep::{DiagnosisManager, GetRaftStatusResponse, Quorum, RaftPeer},
    swarmkit::Node,
};

use super::{Facts, actions, addresses, name, objects};

fn answers(manager: &DiagnosisManager) -> bool {
    manager.report.is_some() || manager.unsupported
}

/// Returns the raft group as its leader sees it, if a leader has sent a report.
fn leader_view<'a>(facts: &Facts<'a>) -> Option<&'a GetRaftStatusResponse> {
    let rafts = facts.reports().filter_map(|(_, report)| report.raft.as_ref());
    rafts.filter(|raft| raft.serving_writes).max_by_key(|raft| raft.term)
}

/// Returns the leader's view of a manager, if the leader considers it unreachable.
fn lost_to_leader<'a>(facts: &Facts<'a>, manager: &DiagnosisManager) -> Option<&'a RaftPeer> {
    leader_view(facts)?
        .members
        .iter()
        .find(|peer| peer.node_id == manager.node_id && !peer.reachable)
}

/// Returns whether a manager can be part of a quorum: it answers, its disk does not hang, and the
/// leader has not lost contact with it.
fn works(facts: &Facts<'_>, manager: &DiagnosisManager) -> bool {
    let hangs = manager
        .report
        .as_ref()
        .and_then(|report| report.machine.as_ref())
        .is_some_and(|machine| machine.disk_hangs);
    answers(manager) && !hangs && lost_to_leader(facts, manager).is_none()
}

/// Returns the voting managers, according to the report with the newest state of the group.
fn voters<'a>(facts: &Facts<'a>) -> Vec<&'a DiagnosisManager> {
    let rafts = facts.reports().filter_map(|(_, report)| report.raft.as_ref());
    let newest = rafts.max_by_key(|raft| raft.commit_index);
    let members = newest.into_iter().flat_map(|raft| &raft.members);
    let learners: HashSet<&str> =
        members.filter(|member| member.learner).map(|member| member.node_id.as_str()).collect();
    facts.managers.iter().filter(|manager| !learners.contains(&*manager.node_id)).collect()
}

/// Counts the voting managers that work. Returns `None` outside of a raft group.
pub fn count_voters(facts: &Facts<'_>) -> Option<Quorum> {
    if !facts.has_group() {
        return None;
    }
    let voters = voters(facts);
    let lost = voters.iter().filter(|manager| !works(facts, manager));
    let lost_ids = Vec::from_iter(lost.map(|manager| manager.node_id.clone()));
    let margin = margin(voters.len(), voters.len() - lost_ids.len());

    let mut rafts = facts.reports().filter_map(|(_, report)| report.raft.as_ref());
    Some(Quorum {
        voters: voters.len() as u32,
        lost_ids,
        margin: margin.map(|count| count as u32),
        has_leader: margin.is_some() && rafts.any(|raft| raft.leader_raft_id != 0),
    })
}

/// Reports how many more managers may fail.
pub fn quorum(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(quorum) = count_voters(facts) else { return Vec::new() };
    let members = quorum.voters as usize;
    let answering = members - quorum.lost_ids.len();
    let of = format!("{answering} of {} work", counted(members, "manager"));
    let Some(margin) = quorum.margin else {
        let what = format!("{of}, and {} are needed: nothing can be changed", needed(members));
        let advice = "Start the others, or unlock them. If they are lost for good, see 'Quorum lost' in docs/operations/recovery.md.";
        return vec![
            Finding::problem(Id::QuorumLost, title!("the quorum is lost"), what)
                .advice(Risk::None, advice),
        ];
    };

    if !quorum.has_leader {
        let what = format!("{of}, but there is no leader: nothing can be changed");
        let advice = "Wait some seconds. If it stays so, check that the managers reach each other.";
        let show = Action::skep(Risk::None, ActionKind::ShowManagers, ["raft", "status"]);
        return vec![
            Finding::problem(Id::NoLeader, title!("there is no leader"), what)
                .advice(Risk::None, advice)
                .actions([show]),
        ];
    }

    let add = "Add managers until there are 3, which can lose one, or 5, which can lose two.";
    let join = Action::skep(Risk::None, ActionKind::AddManager, ["swarm", "join-token", "manager"]);
    let too_few = |id, title, what: &str| {
        Finding::warning(id, title, what).advice(Risk::None, add).actions([join.clone()])
    };
    vec![match (margin, members) {
        (0, 1) => {
            let what = "the swarm has one manager; while it is down, nothing can be changed";
            let finding = too_few(Id::QuorumMargin, title!("the only manager must not fail"), what);
            // A single manager is a choice.
            Finding { severity: Severity::Note, ..finding }
        }
        (0, 2) => {
            let what = "the swarm has 2 managers; while either is down, nothing can be changed";
            too_few(Id::QuorumMargin, title!("neither manager may fail"), what)
        }
        (0, _) => {
            let what = format!("{of}: no further manager may fail");
            Finding::warning(Id::QuorumMargin, title!("no further manager may fail"), what)
                .advice(Risk::None, "Start or repair the others.")
        }
        (margin, _) if members.is_multiple_of(2) => {
            let what = format!(
                "{of}, and {margin} more may fail: an even number of managers is no safer than one fewer"
            );
            Finding::warning(Id::EvenManagers, title!("the number of managers is even"), what)
                .advice(Risk::None, "Demote one manager, or add one.")
                .actions([join.clone()])
        }
        (margin, _) => Finding::fine(Id::QuorumMargin, format!("{of}, and {margin} more may fail")),
    }]
}

/// Managers without a report: those that do not answer, and those that have none.
pub fn unreachable(facts: &Facts<'_>) -> Vec<Finding> {
    let (silent, other): (Vec<_>, Vec<_>) =
        facts.managers.iter().filter(|manager| manager.report.is_none()).partition(|m| !answers(m));
    let unexplained =
        silent.into_iter().filter(|manager| addresses::of_manager(facts, manager).is_none());

    let of_silent = unexplained.map(|manager| {
        let what = format!(
            "manager {} at {} does not answer: {}",
            name(manager),
            manager.addr,
            manager.error
        );
        let advice = "Start or unlock it, and check its log.";
        let last_resort = "If the machine is gone for good, remove it while there is a quorum:";
        let on_node =
            |kind, args| actions::on_node(Risk::StopsTasks, kind, args, machine(facts, manager));
        let demote = on_node(ActionKind::DemoteNode, &["demote"]);
        let remove = on_node(ActionKind::ForceRemoveNode, &["rm", "--force"]);
        Finding::problem(Id::ManagerUnreachable, title!("the manager does not answer"), what)
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .actions([demote, remove])
            .objects([objects::manager(manager)])
    });

    let names: Vec<&str> = other.iter().map(|manager| name(manager)).collect();
    let what = format!(
        "{} cannot report about itself, because it is a stock manager: {}",
        counted(names.len(), "manager"),
        shortened(&names)
    );
    let title = title!("a manager cannot report about itself");
    let unsupported = Finding::new(Id::ManagerUnsupported, Severity::Unchecked, title, what)
        .objects(other.iter().copied().map(objects::manager));

    of_silent.chain((!names.is_empty()).then_some(unsupported)).collect()
}

/// Returns the node that stands for a manager's whole machine. The ID of a paired daemon would
/// remove only the daemon, and leave its engine listed.
fn machine(facts: &Facts<'_>, manager: &DiagnosisManager) -> Object {
    let engine = facts.tables.and_then(|tables| {
        let daemon = tables.get_text::<Node>(&manager.node_id)?;
        tables.get_text::<Node>(partner_id(daemon)?).filter(|engine| is_pair(daemon, engine))
    });
    engine.map_or_else(|| objects::manager(manager), |engine| objects::node(engine))
}

/// Managers that answer here, but do not store what the leader sends.
pub fn stalled(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |manager: &DiagnosisManager| {
        let has_address = addresses::of_manager(facts, manager).is_none();
        let peer = lost_to_leader(facts, manager).filter(|_| answers(manager) && has_address)?;
        let (cause, advice) = match peer.progress.as_str() {
            "snapshot" => (
                "it is receiving a snapshot",
                "Wait for the transfer. If it does not end, check its disk and network.",
            ),
            _ if peer.last_error.is_empty() => (
                "it does not answer the leader",
                "Check its disk, and its connection to the leader.",
            ),
            _ => (
                "it answers the leader but stores no entries, so its log has probably diverged",
                "It may hold writes that the others have lost: see 'A diverged log' in docs/operations/recovery.md.",
            ),
        };
        let what =
            format!("manager {} runs, but does not count for the quorum: {cause}", name(manager));
        let title = title!("the manager does not count for the quorum");
        Some(
            Finding::problem(Id::ManagerStalled, title, what)
                .advice(Risk::None, advice)
                .objects([objects::manager(manager)]),
        )
    };
    facts.managers.iter().filter_map(finding).collect()
}

/// Different releases can share a group, but new features wait for the last one.
pub fn versions(facts: &Facts<'_>) -> Vec<Finding> {
    const ID: Id = Id::ManagerVersions;
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (manager, report) in facts.reports() {
        versions.entry(&report.version).or_default().push(name(manager));
    }
    match versions.len() {
        0 => Vec::new(),
        1 => {
            let version = versions.keys().next().copied().unwrap_or_default();
            vec![Finding::fine(ID, format!("skepd has version {version}"))]
        }
        _ => {
            let each =
                versions.iter().map(|(version, on)| format!("{version} on {}", shortened(on)));
            let what = format!(
                "the managers have different versions of skepd: {}",
                each.collect::<Vec<_>>().join("; ")
            );
            vec![
                Finding::warning(ID, title!("the managers have different versions"), what)
                    .advice(Risk::None, "Finish the upgrade."),
            ]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::samples::*, *};

    #[test]
    fn the_group_is_judged_by_who_answers() {
        let group = |answering: usize, silent: usize| {
            let mut managers: Vec<_> = (0..answering).map(|n| manager(&format!("m{n}"))).collect();
            managers.extend((0..silent).map(|n| silent_manager(&format!("lost{n}"))));
            managers
        };
        for (answering, silent, expected) in [
            (3, 0, "quorum-margin Fine"),
            (1, 0, "quorum-margin Note"),
            (2, 0, "quorum-margin Warning"),
            (4, 0, "even-managers Warning"),
            (2, 1, "quorum-margin Warning"),
            (1, 1, "quorum-lost Problem"),
            (1, 2, "quorum-lost Problem"),
        ] {
            let managers = group(answering, silent);
            let found = brief(quorum(&facts(&managers)));
            assert_eq!(found, [expected], "{answering} answer, {silent} do not");
            assert_eq!(unreachable(&facts(&managers)).len(), silent);
        }
    }

    #[test]
    fn a_manager_that_does_not_vote_yet_does_not_count() {
        let mut managers = [manager("a"), manager("b"), manager("c"), silent_manager("new")];
        let learner = RaftPeer { node_id: id("new"), learner: true, ..Default::default() };
        let raft = report(&mut managers[1]).raft.as_mut().unwrap();
        (raft.commit_index, raft.members) = (7, vec![learner]);
        let found = quorum(&facts(&managers));
        assert_eq!(found[0].detail, "3 of 3 managers work, and 1 more may fail");
    }

    #[test]
    fn a_group_without_a_leader_is_found() {
        let mut managers = [manager("a"), manager("b"), manager("c")];
        for manager in &mut managers {
            report(manager).raft.as_mut().unwrap().leader_raft_id = 0;
        }
        assert_eq!(brief(quorum(&facts(&managers))), ["no-leader Problem"]);
    }

    #[test]
    fn a_stock_manager_answers_but_has_no_report() {
        let mut stock = silent_manager("stock");
        stock.unsupported = true;
        let managers = [manager("a"), manager("b"), stock];
        assert_eq!(brief(quorum(&facts(&managers))), ["quorum-margin Fine"]);
        assert_eq!(brief(unreachable(&facts(&managers))), ["manager-unsupported Unchecked"]);
    }

    #[test]
    fn versions_that_differ_are_named() {
        let mut managers = [manager("a"), manager("b")];
        assert_eq!(brief(versions(&facts(&managers))), ["manager-versions Fine"]);
        report(&mut managers[1]).version = "9.9.9".into();
        let found = versions(&facts(&managers));
        assert!(found[0].detail.ends_with(" on a; 9.9.9 on b"), "{found:?}");
    }

    #[test]
    fn a_manager_that_the_leader_cannot_count_on_is_no_margin() {
        let mut managers = [manager("a"), manager("b"), manager("c")];
        let raft = report(&mut managers[0]).raft.as_mut().unwrap();
        (raft.serving_writes, raft.members) =
            (true, vec![RaftPeer { node_id: id("c"), ..Default::default() }]);
        assert_eq!(brief(quorum(&facts(&managers))), ["quorum-margin Warning"]);
        assert_eq!(with_objects(stalled(&facts(&managers))), ["manager-stalled Problem: id-c"]);
    }
}
