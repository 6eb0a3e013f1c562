//! Gives generated YAML and `.env` files to `docker compose config` and to Skep, and compares which
//! files they accept, the values that they read, and the unset variables that they warn of.
//!
//! `SKEP_COMPOSE_SEEDS=N` runs N rounds instead of one, and checks all rejected cases.

mod case;
pub mod compose;
mod deliberate;
mod fields;
mod overrides;
mod variables;
mod view;
mod yaml;

use rand::SeedableRng as _;

use case::{Case, Random};
use compose::Compose;

/// Cases per round and generator. One run of Compose reads all those that Skep accepts.
const CASES: usize = 200;
/// Compose stops at the first error, so each case that Skep rejects needs a run of its own.
const REJECTED_CASES_MAX: usize = 10;

#[test]
fn env_files() {
    compare(variables::env_file);
}

#[test]
fn interpolation() {
    compare(variables::interpolation);
}

#[test]
fn scalars() {
    compare(yaml::scalars);
}

#[test]
fn collections_and_anchors() {
    compare(yaml::collections);
}

#[test]
fn typed_fields() {
    compare(fields::typed);
}

fn compare(generate: fn(&mut Random) -> Case) {
    let Some(compose) = Compose::find() else { return };
    let (seeds, rejected_max) = match std::env::var("SKEP_COMPOSE_SEEDS") {
        Ok(seeds) => (seeds.parse().unwrap(), CASES),
        Err(_) => (1, REJECTED_CASES_MAX),
    };

    for seed in 0..seeds {
        let mut random = Random(rand::rngs::StdRng::seed_from_u64(seed));
        let folder = tempfile::tempdir().unwrap();
        let cases: Vec<_> = (0..CASES)
            .map(|number| generate(&mut random).save(folder.path(), number))
            .map(|case| (view::of_skep(&case), case))
            .collect();
        let (accepted, rejected): (Vec<_>, Vec<_>) =
            cases.iter().partition(|(skep, _)| skep.is_ok());
        assert!(accepted.len() > CASES / 3, "seed {seed}: too few valid cases: {rejected:?}");

        // Compose reads all accepted cases in one batch, and each rejected case alone.
        let batches = std::iter::once(&accepted[..]).chain(rejected.chunks(1).take(rejected_max));
        let mut differences = Vec::new();
        for batch in batches {
            let results = compose.read(&batch.iter().map(|(_, case)| case).collect::<Vec<_>>());
            for ((skep, case), compose) in batch.iter().zip(results) {
                if skep.as_ref().ok() != compose.as_ref().ok() {
                    differences.push(format!(
                        "{:?}\n  Skep:    {skep:?}\n  Compose: {compose:?}",
                        case.text
                    ));
                }
            }
        }
        assert!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));
    }
}
