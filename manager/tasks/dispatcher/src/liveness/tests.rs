//! Deadlines of single nodes.

use skep_proto::lost_nodes::NodeShare;

use super::*;

const fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn node(name: &str) -> NodeId {
    name.parse().unwrap()
}

fn session(name: &str) -> SessionId {
    name.parse().unwrap()
}

fn beat(deadline: u64) -> Arc<HeartbeatDeadline> {
    HeartbeatDeadline::until(s(deadline.saturating_sub(8)), s(deadline))
}

fn sweep(liveness: &mut Liveness, now: Duration) -> Vec<Expired> {
    liveness.sweep(now, &LostNodeLimits::default())
}

/// Returns the events that a sweep reports for a node that is declared down without being held.
fn lost(name: &str, session_name: Option<&str>) -> [Expired; 2] {
    let (node, registered) = (node(name), session_name.is_some());
    [
        Expired::Silent { node, session: session_name.map(session) },
        Expired::Down { node, registered },
    ]
}

#[test]
fn a_node_that_beats_stays_and_one_that_stops_is_lost_at_its_deadline() {
    let mut liveness = Liveness::default();
    let (a, b) = (beat(15), beat(15));
    liveness.live(node("a"), session("sa"), a.clone());
    liveness.live(node("b"), session("sb"), b);
    a.extend(s(12), s(20));
    assert_eq!(sweep(&mut liveness, s(14)), []);
    assert_eq!(sweep(&mut liveness, s(15)), lost("b", Some("sb")));
    a.extend(s(32), s(40));
    assert_eq!(sweep(&mut liveness, s(20)), []);
    assert_eq!(sweep(&mut liveness, s(41)), lost("a", Some("sa")));
}

#[test]
fn a_node_that_does_not_register_with_a_new_leader_is_down_and_orphaned_a_day_later() {
    let mut liveness = Liveness::default();
    liveness.unknown(node("a"), s(30));
    liveness.unknown(node("b"), s(30));
    assert_eq!(liveness.still_unknown(), [node("a"), node("b")]);
    liveness.registering(node("b"), s(0), s(30));
    liveness.live(node("b"), session("sb"), beat(1_000_000));
    assert_eq!(liveness.still_unknown(), [node("a")]);
    assert_eq!(sweep(&mut liveness, s(29)), []);
    assert_eq!(sweep(&mut liveness, s(30)), lost("a", None));
    let day = s(30) + ORPHANED_AFTER;
    assert_eq!(sweep(&mut liveness, day - s(1)), []);
    assert_eq!(sweep(&mut liveness, day), [Expired::DownTooLong { node: node("a") }]);
    assert_eq!(sweep(&mut liveness, day + ORPHANED_AFTER), [], "given up once");
}

#[test]
fn a_node_that_comes_back_is_not_given_up() {
    let mut liveness = Liveness::default();
    liveness.down_before(node("a"));
    liveness.live(node("a"), session("sa"), beat(15));
    assert_eq!(sweep(&mut liveness, s(60)), lost("a", Some("sa")));
    assert_eq!(sweep(&mut liveness, ORPHANED_AFTER), [], "a fresh day since it was lost again");
}

#[test]
fn a_removed_node_is_of_no_concern() {
    let mut liveness = Liveness::default();
    liveness.unknown(node("a"), s(30));
    liveness.forget(&node("a"));
    assert_eq!(sweep(&mut liveness, s(100)), []);
}

#[test]
fn registering_again_and_again_does_not_grow_the_queue() {
    let mut liveness = Liveness::default();
    for i in 0..10_000 {
        liveness.live(node("a"), session("s"), beat(1_000_000 + i));
    }
    assert!(liveness.queue.len() < 100, "{}", liveness.queue.len());
}

#[test]
fn no_node_expires_while_deadlines_are_extended() {
    let mut liveness = Liveness::default();
    liveness.live(node("a"), session("sa"), beat(15));
    liveness.extend_deadlines(s(40));
    assert!(!liveness.is_due(s(39)));
    assert_eq!(sweep(&mut liveness, s(39)), []);
    assert_eq!(sweep(&mut liveness, s(40)), lost("a", Some("sa")));
}

#[test]
fn when_all_nodes_fall_silent_none_is_down_until_one_is_back() {
    let mut liveness = Liveness::default();
    for name in ["a", "b", "c"] {
        liveness.live(node(name), session(name), beat(15));
    }
    liveness.live(node("manager"), session("m"), beat(1_000_000));
    liveness.set_runs_tasks(&node("manager"), false);
    let counts = NodeCounts { nodes: 3, silent: 3, returned: 0 };
    let silent = |name| Expired::Silent { node: node(name), session: Some(session(name)) };
    let held = |name| Expired::Held { node: node(name), hold: Hold::All(counts) };
    let mut expected = ["a", "b", "c"].map(silent).to_vec();
    expected.extend(["a", "b", "c"].map(held));
    assert_eq!(sweep(&mut liveness, s(15)), expected);
    assert_eq!((liveness.held(), sweep(&mut liveness, s(3_600))), (3, vec![]), "reported once");

    liveness.registering(node("b"), s(3_600), s(30));
    liveness.live(node("b"), session("b2"), beat(4_000));
    assert_eq!(sweep(&mut liveness, s(3_614)), [], "the others may follow");
    let down = |name| Expired::Down { node: node(name), registered: true };
    assert_eq!(sweep(&mut liveness, s(3_616)), [down("a"), down("c")]);
    assert_eq!(liveness.held(), 0);
}

#[test]
fn when_all_engines_refuse_connections_none_is_down() {
    let mut liveness = Liveness::default();
    for name in ["a", "b", "c"] {
        liveness.live(node(name), session(name), beat(15));
        liveness.gone(&node(name), session(name), s(2));
    }
    sweep(&mut liveness, s(2));
    assert_eq!(liveness.held(), 3);
}

#[test]
fn up_to_ten_nodes_are_down_at_once_however_often_they_fail() {
    for (nodes, failing) in [(8, 5), (11, 10), (100, 10)] {
        let mut liveness = Liveness::default();
        for round in 0..3 {
            let deadline = 15 + 30 * round;
            for number in 0..nodes {
                let name = format!("n{number}");
                liveness.live(
                    node(&name),
                    session(&name),
                    beat(if number < failing { deadline } else { 1_000 }),
                );
            }
            let expired = sweep(&mut liveness, s(deadline));
            let down = expired.iter().filter(|expired| matches!(expired, Expired::Down { .. }));
            assert_eq!(down.count(), failing, "{nodes} nodes, round {round}");
        }
    }
}

#[test]
fn with_a_limit_of_zero_nodes_are_lost_one_after_the_other() {
    let limits = LostNodeLimits { at_once: Some(NodeShare::Count(0)), per_minute: None };
    let mut liveness = Liveness::default();
    for name in ["a", "b"] {
        liveness.live(node(name), session(name), beat(15));
    }
    for name in ["c", "d", "e"] {
        liveness.live(node(name), session(name), beat(1_000_000));
    }
    let mut down = |now| {
        let expired = liveness.sweep(now, &limits);
        expired.iter().filter(|expired| matches!(expired, Expired::Down { .. })).count()
    };
    assert_eq!([down(s(15)), down(s(70)), down(s(80)), down(s(90))], [0, 0, 1, 0]);
}
