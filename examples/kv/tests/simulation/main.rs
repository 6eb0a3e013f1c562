//! Runs the store's state machine in the raft simulation.
//!
//! `SKEP_SIM_SEEDS=10000 cargo test -p skep-kv --test
//! simulation` runs more seeds, `SKEP_SIM_SEED=7` replays one.

mod clients;
mod replica;

use skep_raft::sim::{Scenario, run, runner};

use clients::Clients;

/// The command that repeats this test.
const TEST: &str = "cargo test -p skep-kv --test simulation -- --nocapture histories";

#[test]
fn a_seed_always_gives_the_same_history() {
    for seed in [3, 17] {
        let [first, second] = [0, 1].map(|_| run(seed, Scenario::default(), Clients::default()));
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert_eq!(first.violation, None);
    }
}

mod slow {
    use super::*;

    #[test]
    fn every_invariant_holds_for_histories_of_the_store() {
        runner::check(TEST, 400, &Scenario::default(), |_| Clients::default());
    }
}
