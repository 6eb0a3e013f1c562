//! Runs the orderer's state machine and ledger in the raft simulation, with submitters that retry
//! until they get an answer.
//!
//! `SKEP_SIM_SEEDS=10000 cargo test -p skep-orderer --test
//! simulation` runs more seeds, `SKEP_SIM_SEED=7` replays one.

mod bugs;
mod disk;
mod invariants;
mod program;
mod replica;
mod submitters;

use std::sync::atomic::Ordering;

use skep_raft::sim::{Scenario, run, runner};

use bugs::Bug;
use program::Chain;
use replica::PULLED;

/// The command that repeats this test.
const TEST: &str = "cargo test -p skep-orderer --test simulation -- --nocapture histories";

#[test]
fn a_seed_always_gives_the_same_history() {
    let [first, second] = [0, 1].map(|_| run(5, Scenario::default(), Chain::new(5, None)));
    assert_eq!(first.violation, None);
    assert_eq!(first.trace, second.trace);
}

/// Seeds to try for each bug: fewer than in the normal test.
const BUG_SEEDS: u64 = 300;

#[test]
fn every_bug_is_found() {
    for (bug, invariants) in Bug::ALL {
        let new = |seed| Chain::new(seed, Some(bug));
        let reports = runner::run_seeds(0, BUG_SEEDS, &Scenario::default(), new);
        let found = reports.into_iter().find_map(|report| Some((report.seed, report.violation?)));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{bug:?} is not found"));
        println!("{bug:?}: seed {seed}, {violation}");
        assert!(invariants.contains(&violation.invariant), "{bug:?}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn every_invariant_holds_for_histories_of_the_chain() {
        let fetched = PULLED.load(Ordering::Relaxed);
        runner::check(TEST, 400, &Scenario::default(), |seed| Chain::new(seed, None));
        // The tests must also cover snapshots ahead of a ledger.
        if std::env::var_os(runner::SEED_VARIABLE).is_none() {
            let fetched = PULLED.load(Ordering::Relaxed) - fetched;
            println!("{fetched} times a ledger was behind a snapshot");
            assert!(fetched > 0);
        }
    }
}
