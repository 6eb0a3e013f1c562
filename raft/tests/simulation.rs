//! Runs many seeds of the simulation with registers, and one seed twice.
//!
//! `SKEP_SIM_SEEDS=10000 cargo test -p skep-raft --test
//! simulation` runs more seeds, `SKEP_SIM_SEED=7` replays one.

use skep_raft::sim::kv::Kv;
use skep_raft::sim::{Scenario, run, runner};

/// The command that repeats this test.
const TEST: &str = "cargo test -p skep-raft --test simulation -- --nocapture histories";

#[test]
fn a_seed_always_gives_the_same_history() {
    for seed in [3, 17, 40] {
        let [first, second] = [0, 1].map(|_| run(seed, Scenario::default(), Kv::new(false)));
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert_eq!((first.events, first.committed), (second.events, second.committed));
    }
}

mod slow {
    use super::*;

    #[test]
    fn every_invariant_holds_for_all_histories() {
        // With RUST_LOG=debug, a replayed seed prints the members' logs.
        let _ = tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .without_time()
            .with_ansi(false)
            .with_writer(std::io::stderr)
            .try_init();
        runner::check(TEST, 400, &Scenario::default(), |_| Kv::new(false));
    }
}
