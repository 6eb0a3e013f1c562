//! The random source of a manager. Its services and control loops get their generators from here,
//! so one seed decides them all.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};

/// Creates independent, cryptographically secure generators. Clones share one sequence.
#[derive(Clone)]
pub struct RandomSource(Arc<Mutex<StdRng>>);

impl RandomSource {
    /// Derives all generators from `seed`. Keys come from them, so outside of tests the system must
    /// have seeded it.
    pub fn new(seed: StdRng) -> RandomSource {
        RandomSource(Arc::new(Mutex::new(seed)))
    }

    /// A new generator.
    pub fn rng(&self) -> StdRng {
        StdRng::from_rng(&mut *self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use rand::Rng as _;

    use super::*;

    #[test]
    fn generators_differ_from_each_other_and_repeat_with_the_seed() {
        let numbers = |seed| {
            let source = RandomSource::new(StdRng::seed_from_u64(seed));
            [source.clone().rng().next_u64(), source.rng().next_u64()]
        };
        assert_eq!(numbers(1), numbers(1));
        assert_ne!(numbers(1), numbers(2));
        assert_ne!(numbers(1)[0], numbers(1)[1]);
    }
}
