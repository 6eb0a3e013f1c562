//! Chooses how a container is paused.
//!
//! After its own pause, the engine reports a container with a health check as unhealthy until the
//! next check, and proxies send it no request meanwhile. It does not notice a frozen cgroup. But
//! then it continues the checks, which fail, and it stops a task after too many failures.

use std::time::Duration;

use jiff::Timestamp;
use skep_docker_client::{Container, Engine};
use tokio::time::{Instant, sleep};

use super::freezer::Freezer;

/// The time between the choice and the freeze, and between the limit and the thaw.
const MARGIN: Duration = Duration::from_millis(500);
/// How long the choice of a pause method waits for a health check that is due, in addition to the
/// pause limit.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A container, and how it is paused.
#[derive(Clone, Debug)]
pub struct Paused {
    pub id: String,
    /// `None` if the engine pauses it.
    pub freezer: Option<Freezer>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Engine,
    Freezer,
    FreezerAfterNextCheck,
}

/// Chooses the method for each container. May wait for a health check to pass.
pub async fn choose(engine: &Engine, ids: &[String], limit: Duration) -> Vec<Paused> {
    let deadline = Instant::now() + limit + CHECK_TIMEOUT;
    loop {
        let (mut chosen, mut must_wait) = (Vec::new(), false);
        for id in ids {
            // The engine's pause reports why a container cannot be inspected.
            let container = engine.container(id).await.unwrap_or_default();
            let method = method(&container, limit, Timestamp::now());
            must_wait |= method == Method::FreezerAfterNextCheck;

            let freezer = if method == Method::Freezer {
                Freezer::of_container(id, container.state.pid.into())
            } else {
                None
            };
            chosen.push(Paused { id: id.clone(), freezer });
        }
        if !must_wait || Instant::now() >= deadline {
            return chosen;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Chooses the freezer only if the engine cannot count enough failed checks within the limit.
fn method(container: &Container, limit: Duration, now: Timestamp) -> Method {
    // Without a health check, the engine's pause costs nothing.
    let Some(health) = container.state.health.as_ref().filter(|it| it.status == "healthy") else {
        return Method::Engine;
    };

    let (interval, retries) =
        (container.config.healthcheck.interval(), container.config.healthcheck.retries());
    let spare_failures = retries.saturating_sub(health.failing_streak.saturating_add(1));
    let after_first_failure = interval.saturating_mul(spare_failures);

    // A check begins one interval after the end of the last one.
    let ended_at = health.log.last().and_then(|check| check.end.parse::<Timestamp>().ok());
    let since_check = ended_at.and_then(|at| Duration::try_from(now.duration_since(at)).ok());
    let until_check = interval.saturating_sub(since_check.unwrap_or(interval));

    let needed = limit + MARGIN;
    if after_first_failure.saturating_add(until_check) > needed {
        Method::Freezer
    } else if after_first_failure.saturating_add(interval) > needed + MARGIN {
        Method::FreezerAfterNextCheck
    } else {
        // The checks are so frequent that the container is healthy again within seconds.
        Method::Engine
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;
    use tokio::time::timeout;

    use super::*;

    #[test]
    fn a_container_is_frozen_only_if_its_health_check_cannot_stop_it_meanwhile() {
        let ended_at: Timestamp = "2027-01-01T12:00:00+01:00".parse().unwrap();
        for (status, interval, retries, failures, since_check, expected) in [
            ("healthy", 60, 0, 0, 59, Method::Freezer),
            ("healthy", 60, 1, 0, 10, Method::Freezer),
            ("healthy", 60, 1, 0, 58, Method::FreezerAfterNextCheck),
            ("healthy", 60, 3, 2, 70, Method::FreezerAfterNextCheck),
            ("healthy", 1, 3, 0, 0, Method::Engine),
            ("starting", 60, 3, 0, 0, Method::Engine),
        ] {
            let log = [json!({ "End": ended_at.to_string() })];
            let container = json!({
                "State": { "Health": { "Status": status, "FailingStreak": failures, "Log": log } },
                "Config": { "Healthcheck": { "Interval": interval * 1_000_000_000_u64, "Retries": retries } },
            });

            let now = ended_at + Duration::from_secs(since_check);
            assert_eq!(
                method(&typed(&container), Duration::from_secs(5), now),
                expected,
                "{container}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_waits_only_for_a_health_check_that_is_due_and_not_forever() {
        // Without these ticks, virtual time would jump to the timeout of a request.
        tokio::spawn(async {
            loop {
                sleep(Duration::from_millis(20)).await;
            }
        });
        let answer = async |uri: http::Uri| {
            axum::Json(match uri.path() {
                "/containers/due/json" => json!({
                    "State": { "Health": { "Status": "healthy" } },
                    "Config": { "Healthcheck": { "Retries": 1 } },
                }),
                _ => json!({}),
            })
        };
        let root = tempfile::tempdir().unwrap();
        let engine = crate::testing::serve(root.path(), axum::Router::new().fallback(answer));

        let limit = Duration::from_secs(1);
        for (id, expected) in [("unchecked", Duration::ZERO), ("due", limit + CHECK_TIMEOUT)] {
            let (ids, began) = ([id.to_owned()], Instant::now());
            let chosen = timeout(Duration::from_secs(30), choose(&engine, &ids, limit)).await;

            assert_eq!(chosen.expect("it still waits")[0].freezer, None, "the engine pauses it");
            assert_eq!(began.elapsed().as_secs(), expected.as_secs(), "{id}");
        }
    }
}
