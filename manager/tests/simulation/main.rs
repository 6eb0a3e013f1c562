//! Runs the real store and the manager's state machine in the raft simulation, with transactions
//! pipelined on the store's head.
//!
//! `SKEP_SIM_SEEDS=1000 cargo test -p skepd --test simulation` runs more seeds, `SKEP_SIM_SEED=7`
//! replays one.

mod machine;
mod program;

use skep_raft::sim::{Scenario, run, runner};

use program::Objects;

/// The command that repeats this test.
const TEST: &str = "cargo test -p skepd --test simulation -- --nocapture histories";

#[test]
fn a_seed_always_gives_the_same_history() {
    let [first, second] = [0, 1].map(|_| run(5, Scenario::default(), Objects::default()));
    assert_eq!(first.trace, second.trace);
    assert_eq!(first.violation, None);
}

mod slow {
    use super::*;

    #[test]
    fn every_invariant_holds_for_histories_of_the_store() {
        runner::check(TEST, 100, &Scenario::default(), |_| Objects::default());
    }
}
