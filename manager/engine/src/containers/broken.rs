//! Containers of tasks that the engine has broken, and still lists as running.
//!
//! If a network is removed while a container starts, as happens after a reboot, the engine starts
//! the container again. It can then take the exit of the first attempt for that of the second, and
//! removes the network and the root file system under the running process. The task stays "running"
//! for ever, and serves nothing. Once the process is killed, its restart policy applies.

use std::{collections::HashMap, time::Duration};

use skep_docker_client::Engine;
use tracing::warn;

/// The engine's error for the counters of a container that has lost its network namespace.
const NO_NAMESPACE: &str = "invalid id: id is empty";
/// How often a container must give the error before it counts as broken. One that is just stopping
/// can give it once.
const SIGHTINGS_MIN: u32 = 3;
/// The node sends no report meanwhile. The engine continues after it.
const KILL_TIMEOUT: Duration = Duration::from_secs(3);

/// In how many samples in a row each container was broken, by its ID.
#[derive(Default)]
pub struct BrokenContainers(HashMap<String, u32>);

impl BrokenContainers {
    /// Takes the errors of one round of samples, by container. Returns those that are confirmed.
    pub fn confirm<'e>(&mut self, errors: impl Iterator<Item = (&'e str, String)>) -> Vec<String> {
        let broken = errors.filter(|(_, error)| error.contains(NO_NAMESPACE));
        self.0 = broken.map(|(id, _)| (id.to_owned(), self.0.get(id).unwrap_or(&0) + 1)).collect();
        let confirmed = self.0.iter().filter(|(_, count)| **count >= SIGHTINGS_MIN);
        confirmed.map(|(id, _)| id.clone()).collect()
    }
}

/// Kills a broken container. If that fails, the next sample confirms it again.
pub async fn kill(engine: &Engine, id: &str) {
    warn!(container = id, "the engine has removed the network of a running task; killing it");
    if let Err(error) = engine.within(KILL_TIMEOUT).act(id, "kill").await {
        warn!(container = id, %error, "cannot kill a broken container");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_that_error_in_three_samples_in_a_row_counts() {
        let mut broken = BrokenContainers::default();
        let mut sample = |errors: &[(&str, &str)]| {
            broken.confirm(errors.iter().map(|(id, error)| (*id, (*error).to_owned())))
        };
        let all = [("broken", NO_NAMESPACE), ("slow", "timed out"), ("stopping", NO_NAMESPACE)];
        assert_eq!(sample(&all), [""; 0]);
        assert_eq!(sample(&all[..2]), [""; 0]);
        assert_eq!(sample(&all), ["broken"]);
    }
}
