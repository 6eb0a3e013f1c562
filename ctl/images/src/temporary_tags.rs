//! The tags that an image has in the user's engine while it is built and sent.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;
use skep_docker_client::Engine;

const PREFIX: &str = "skep-temporary-";
/// A younger tag may belong to a command that still runs.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// A tag that no other command uses. It contains the time of its creation.
pub fn unique() -> String {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    format!("{PREFIX}{seconds}-{:016x}", rand::random::<u64>())
}

/// Removes the tags that interrupted commands have left. Each would keep a whole build on the disk.
pub async fn remove_stale(engine: &Engine) {
    let patterns = [format!("*:{PREFIX}*"), format!("*/*:{PREFIX}*")];
    let images = engine.images(&json!({ "reference": patterns })).await.unwrap_or_default();
    for name in images.into_iter().flat_map(|image| image.repo_tags) {
        if is_stale(&name, SystemTime::now()) {
            let _ = engine.untag(&name).await;
        }
    }
}

fn is_stale(name: &str, now: SystemTime) -> bool {
    let age = || {
        let (seconds, _) = name.rsplit_once(':')?.1.strip_prefix(PREFIX)?.split_once('-')?;
        now.duration_since(UNIX_EPOCH).ok()?.checked_sub(Duration::from_secs(seconds.parse().ok()?))
    };
    age().is_some_and(|age| age > AGE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_tags_become_stale_and_only_after_a_day() {
        let name = format!("127.0.0.1:23770/skep:{}", unique());
        let now = SystemTime::now();
        assert!(is_stale(&name, now + 2 * AGE_MAX));
        for earlier in [now, now + AGE_MAX / 2, now - AGE_MAX] {
            assert!(!is_stale(&name, earlier));
        }
        for other in ["shop:1-2", "shop:skep-temporary-copy-1", "skep-temporary-1-2:latest"] {
            assert!(!is_stale(other, now), "{other}");
        }
    }
}
