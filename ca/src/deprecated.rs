//! Former public names of this crate, so that programs written against them still compile. The
//! modules re-export them under their former paths.

use std::time::SystemTime;

use crate::Clock;

impl Clock {
    /// Renamed to [`manual`](Self::manual).
    #[deprecated(note = "renamed to `manual`")]
    pub fn still(start: SystemTime) -> Clock {
        Clock::manual(start)
    }
}

pub mod key_file {
    /// Renamed to [`KeyFileState`](crate::key_file::KeyFileState).
    #[deprecated(note = "renamed to `KeyFileState`")]
    pub type Opened = crate::key_file::KeyFileState;
}

pub mod renewal {
    use bytes::Bytes;

    use crate::{CertificateFolder, SecurityConfig, renewal};

    /// Renamed to [`AdoptRootError`](renewal::AdoptRootError).
    #[deprecated(note = "renamed to `AdoptRootError`")]
    pub type TakeRootError = renewal::AdoptRootError;

    /// Renamed to [`adopt_root`](renewal::adopt_root).
    #[deprecated(note = "renamed to `adopt_root`")]
    pub fn take_root(
        security: &SecurityConfig,
        folder: &CertificateFolder,
        pem: &Bytes,
    ) -> Result<bool, renewal::AdoptRootError> {
        renewal::adopt_root(security, folder, pem)
    }
}

pub mod rotation {
    use skep_proto::swarmkit::Node;

    use crate::rotation;

    /// Renamed to [`RequiredExternalCa`](rotation::RequiredExternalCa).
    #[deprecated(note = "renamed to `RequiredExternalCa`")]
    pub type MustReach = rotation::RequiredExternalCa;

    /// Renamed to [`RotationPlan`](rotation::RotationPlan).
    #[deprecated(note = "renamed to `RotationPlan`")]
    pub type Plan = rotation::RotationPlan;

    /// Renamed to [`RotationRefusal`](rotation::RotationRefusal).
    #[deprecated(note = "renamed to `RotationRefusal`")]
    pub type Refusal = rotation::RotationRefusal;

    /// Renamed to [`RotationStep`](rotation::RotationStep).
    #[deprecated(note = "renamed to `RotationStep`")]
    pub type Step = rotation::RotationStep;

    /// Renamed to [`WhichRoot`](rotation::WhichRoot).
    #[deprecated(note = "renamed to `WhichRoot`")]
    pub type Which = rotation::WhichRoot;

    /// Renamed to [`needs_renewal`](rotation::needs_renewal).
    #[deprecated(note = "renamed to `needs_renewal`")]
    pub fn lagging(node: &Node, target: &rotation::Issuer) -> bool {
        rotation::needs_renewal(node, target)
    }
}

pub mod token {
    /// Renamed to [`matches`](crate::token::matches()).
    #[deprecated(note = "renamed to `matches`")]
    pub fn same(stored: &str, presented: &str) -> bool {
        crate::token::matches(stored, presented)
    }
}

pub mod schedule {
    #![allow(deprecated, reason = "the implementation of a deprecated type")]

    use std::time::Duration;

    use crate::{backoff, renewal::schedule::BACKOFF};

    /// The backoff of certificate renewals. Replaced by [`backoff::Backoff`].
    #[deprecated(note = "use `backoff::Backoff`")]
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub struct Backoff(backoff::Backoff);

    // The jitter of its policy is a constant, and no NaN.
    impl Eq for Backoff {}

    impl Default for Backoff {
        fn default() -> Backoff {
            Backoff(backoff::Backoff::new(BACKOFF))
        }
    }

    impl Backoff {
        /// Counts a failure.
        pub fn failed(&mut self) {
            self.0.failed();
        }

        /// Consecutive failures.
        pub fn failures(self) -> u32 {
            self.0.failures()
        }

        /// The delay before the next attempt. `random` is uniform in 0..1.
        pub fn delay(mut self, random: f64) -> Duration {
            if self.failures() == 0 {
                self.failed();
            }
            self.0.delay(random)
        }
    }
}
