//! Whole ways from one place to the other, and what is done when something is missing.

use super::*;
use crate::describe::action;

fn node(name: &str, kind: Kind, role: NodeRole) -> Node {
    let member = (role == NodeRole::Manager).then_some(FOLLOWER);
    Node {
        id: name.into(),
        name: name.into(),
        kind,
        wanted: role,
        role,
        certified: role,
        ready: true,
        member,
        partner: None,
        is_manager_by_pair: false,
        has_role_label: false,
    }
}

/// A swarm of stock managers `m1…`, Skep managers `s1…` and a worker. The first of these leads;
/// this daemon is `s1`.
fn swarm(stock: usize, skep: usize) -> SwarmView {
    let of = |letter: char, kind, count| {
        (1..=count).map(move |n| node(&format!("{letter}{n}"), kind, NodeRole::Manager))
    };
    let mut nodes: Vec<Node> =
        of('m', Kind::Stock, stock).chain(of('s', Kind::Skep, skep)).collect();
    nodes[0].member.as_mut().unwrap().leader = true;
    nodes.push(node("w1", Kind::Stock, NodeRole::Worker));
    let (local, fast_timing) = (Local::Manager, stock == 0);
    SwarmView { cluster: "c".into(), own: "s1".into(), local, nodes, fast_timing }
}

fn takeover_by(managers: usize) -> Goal {
    Goal { managers, ..Goal::default() }
}

fn undo_to(nodes: &[&str]) -> Goal {
    let back_to = nodes.iter().map(|&node| node.to_owned()).collect();
    Goal { direction: Direction::Undo, back_to, ..Goal::default() }
}

fn way(view: SwarmView, goal: Goal) -> Vec<String> {
    forecast(view.clone(), goal).iter().map(|step| action(step, &view)).collect()
}

fn waits_for_worker(name: &str) -> String {
    format!("wait for {name} to leave the raft group and become a ready worker")
}

fn waits_for_member(name: &str) -> String {
    format!("wait for the manager {name} to be reachable and up to date")
}

const FAST: &str = "switch the raft group to fast timing, for a failover within 2 seconds";
const SLOW: &str = "switch the raft group to SwarmKit's timing, for stock managers";

#[test]
fn three_managers_are_replaced_one_by_one() {
    let expected = [
        "wait for 3 reachable Skep managers (1 now)",
        "make s1 the leader",
        "demote m1 to a worker",
        &waits_for_worker("m1"),
        "demote m2 to a worker",
        &waits_for_worker("m2"),
        "demote m3 to a worker",
        &waits_for_worker("m3"),
        FAST,
    ];
    assert_eq!(way(swarm(3, 1), takeover_by(3)), expected);
    assert_eq!(way(swarm(3, 3), takeover_by(3)), expected[1..]);
    assert_eq!(way(swarm(0, 3), takeover_by(3)), [""; 0]);
    let outside = SwarmView::default();
    assert_eq!(
        way(outside, takeover_by(1)),
        ["join the swarm with this skepd, as a drained manager"]
    );
}

#[test]
fn a_single_manager_is_replaced_by_one() {
    let expected = ["make s1 the leader", "demote m1 to a worker", &waits_for_worker("m1"), FAST];
    assert_eq!(way(swarm(1, 1), takeover_by(1)), expected);
}

#[test]
fn the_way_back_ends_with_this_node() {
    let mut view = swarm(0, 2);
    let mut workers = swarm(2, 0).nodes;
    workers
        .iter_mut()
        .for_each(|n| (n.wanted, n.role, n.member) = (NodeRole::Worker, NodeRole::Worker, None));
    view.nodes.extend(workers.into_iter().take(2));
    let expected = [
        SLOW,
        "promote m1 to a manager",
        &waits_for_member("m1"),
        "promote m2 to a manager",
        &waits_for_member("m2"),
        "demote s2 to a worker",
        &waits_for_worker("s2"),
        "remove the node s2, a former Skep manager",
        "make m1 the leader",
        "demote s1 to a worker",
        &waits_for_worker("s1"),
        "leave the swarm with this skepd",
    ];
    assert_eq!(way(view, undo_to(&["m1", "m2"])), expected);
}

#[test]
fn the_way_back_from_the_middle_keeps_who_is_a_manager() {
    let mut view = swarm(3, 1);
    let demoted = &mut view.nodes[2];
    (demoted.wanted, demoted.role, demoted.member) = (NodeRole::Worker, NodeRole::Worker, None);
    let expected = [
        "promote m3 to a manager",
        &waits_for_member("m3"),
        "demote s1 to a worker",
        &waits_for_worker("s1"),
        "leave the swarm with this skepd",
    ];
    assert_eq!(way(view, undo_to(&["m1", "m2", "m3"])), expected);
}

/// Each case disturbs a swarm of two stock and two Skep managers, led by `s1`, and gives the step
/// that must come next.
#[test]
fn the_next_step_depends_on_what_is_wrong() {
    type Amiss = fn(&mut SwarmView, &mut Goal);
    fn lead(view: &mut SwarmView, id: &str) {
        predict(&Step::Lead(id.into()), view, &mut Goal::default());
    }
    fn member(view: &mut SwarmView, at: usize) -> &mut Member {
        view.nodes[at].member.as_mut().unwrap()
    }

    let table: [(&str, Amiss, Step); 11] = [
        ("nothing", |_, _| {}, Step::Demote("m1".into())),
        (
            "a manager is not known yet",
            |view, _| view.nodes[1].kind = Kind::Unknown,
            Step::Await(WaitCondition::Report("m2".into())),
        ),
        (
            "this node was demoted",
            |view, _| view.local = Local::Worker,
            Step::Await(WaitCondition::OwnPromotion),
        ),
        ("leadership went elsewhere", |view, _| lead(view, "s2"), Step::Lead("s1".into())),
        (
            "a Skep manager does not answer",
            |view, _| member(view, 3).reachable = false,
            Step::Await(WaitCondition::Managers { have: 1, want: 2 }),
        ),
        (
            "a Skep manager lags",
            |view, _| member(view, 3).caught_up = Some(false),
            Step::Await(WaitCondition::Member("s2".into())),
        ),
        (
            "a stock manager does not answer",
            |view, _| member(view, 1).reachable = false,
            Step::Demote("m2".into()),
        ),
        (
            "a demotion is under way",
            |view, _| view.nodes[1].wanted = NodeRole::Worker,
            Step::Await(WaitCondition::Worker("m2".into())),
        ),
        (
            "a demoted node is not ready again",
            |view, goal| {
                predict(&Step::Demote("m2".into()), view, goal);
                predict(&Step::Await(WaitCondition::Worker("m2".into())), view, goal);
                view.nodes[1].ready = false;
            },
            Step::Await(WaitCondition::Worker("m2".into())),
        ),
        (
            "a demoted node has not noticed it",
            |view, goal| {
                predict(&Step::Demote("m2".into()), view, goal);
                predict(&Step::Await(WaitCondition::Worker("m2".into())), view, goal);
                view.nodes[1].certified = NodeRole::Manager;
            },
            Step::Await(WaitCondition::Worker("m2".into())),
        ),
        (
            "a demoted node was not ready before either",
            |view, goal| {
                predict(&Step::Demote("m2".into()), view, goal);
                predict(&Step::Await(WaitCondition::Worker("m2".into())), view, goal);
                view.nodes[1].ready = false;
                goal.demoted.insert("m2".into(), false);
            },
            Step::Demote("m1".into()),
        ),
    ];

    for (amiss, change, expected) in table {
        let (mut view, mut goal) = (swarm(2, 2), takeover_by(2));
        lead(&mut view, "s1");
        change(&mut view, &mut goal);
        assert_eq!(next_step(&view, &goal), expected, "{amiss}");
    }
}

/// In every combination of managers that answer or do not, both ways.
#[test]
fn no_demotion_loses_the_quorum() {
    let mut demotions = 0;
    for answers in 0u32..1 << 6 {
        for leader in ["m1", "s1"] {
            let mut view = swarm(3, 3);
            predict(&Step::Lead(leader.into()), &mut view, &mut Goal::default());
            for (at, node) in view.nodes.iter_mut().enumerate().take(6) {
                node.member.as_mut().unwrap().reachable = answers & (1 << at) != 0;
            }
            for goal in [takeover_by(1), undo_to(&["m1"])] {
                if let Step::Demote(id) = next_step(&view, &goal) {
                    let left = |n: &&Node| n.id != id && n.is_reachable_member();
                    assert!(view.nodes.iter().filter(left).count() >= 3, "{answers:b} {id}");
                    demotions += 1;
                }
            }
        }
    }
    assert!(demotions > 0);
}

#[test]
fn an_undo_restores_constraints_under_a_skep_leader_and_leaves_no_labels() {
    let mut view = swarm(1, 1);
    view.nodes[0].partner = Some("s1".into());
    (view.nodes[0].is_manager_by_pair, view.nodes[0].has_role_label) = (true, true);
    let daemon = node("s2", Kind::Skep, NodeRole::Worker);
    view.nodes.push(Node { partner: Some("w1".into()), ..daemon });
    let expected = [
        "make s1 the leader",
        "wait for the leader to restore the role constraints",
        "remove the node s2, a former Skep manager",
        "make m1 the leader",
        "remove Skep's labels from m1",
        "demote s1 to a worker",
    ];
    assert_eq!(way(view, undo_to(&["m1"]))[..expected.len()], expected);
}
