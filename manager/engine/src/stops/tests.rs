//! Stops on an engine whose containers and events the test describes.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use skep_objects::task::holder::{HELD_BY_LABEL, RUN_MOUNT};
use tonic::Code;

use super::*;
use crate::local_engine::tests::FakeEngine;

const GRACE_PERIOD: Duration = Duration::from_secs(90);

pub fn ago(seconds: i64) -> Timestamp {
    Timestamp::now() - SignedDuration::from_secs(seconds)
}

/// Describes a running container of a task in the slot `db.1`. Its ID consists of the `digit`.
pub fn container(digit: char, task_id: &str, age: i64) -> Value {
    let name = format!("db.1.{task_id}");
    json!({
        "Id": digit.to_string().repeat(64),
        "Created": ago(age).to_string(),
        "State": { "Running": true, "StartedAt": ago(age).to_string(), "FinishedAt": "0001-01-01T00:00:00Z" },
        "Config": { "Labels": { TASK_LABEL: task_id, "com.docker.swarm.task.name": name } },
    })
}

/// Starts a container again, this many seconds ago.
pub fn rerun(mut container: Value, age: i64) -> Value {
    container["State"]["StartedAt"] = ago(age).to_string().into();
    container["State"]["FinishedAt"] = ago(age + 1).to_string().into();
    container
}

pub fn real(mut container: Value) -> Value {
    container["Config"]["Labels"][HELD_BY_LABEL] = "holder".into();
    container
}

/// Starts an engine with these containers, and with one past event.
pub fn start_engine(containers: Vec<Value>, event: Value) -> FakeEngine {
    FakeEngine::by_uri(move |_, uri| {
        let is_asked_for = |container: &&Value| {
            let task_id = container["Config"]["Labels"][TASK_LABEL].as_str().unwrap_or_default();
            let query = uri.query().unwrap_or_default();
            !query.contains("id%3D") || query.contains(&format!("id%3D{task_id}"))
        };
        let listed = |it: &Value| json!({ "Id": it["Id"], "State": "running", "Labels": it["Config"]["Labels"], "Mounts": it["Mounts"] });
        match uri.path() {
            "/events" => event.clone(),
            "/containers/json" => containers.iter().filter(is_asked_for).map(listed).collect(),
            path => {
                let found = containers.iter().find(|it| path.contains(it["Id"].as_str().unwrap()));
                found.cloned().unwrap_or_default()
            }
        }
    })
}

/// Returns what was done to containers, such as "1 stop".
pub fn actions(fake: &FakeEngine) -> Vec<String> {
    let action = |path: &String| {
        let (id, action) = path.strip_prefix("/containers/")?.split_once('/')?;
        (action != "json").then(|| format!("{id:.1} {action}"))
    };
    fake.requests.lock().iter().filter_map(action).collect()
}

impl Stops {
    /// Returns when the stops of the task that have begun are over.
    pub async fn wait_for(&self, task_id: &str) {
        self.exclusively(task_id, |_| async { Ok(()) }).await.unwrap();
    }
}

fn signal(number: &str, age: i64) -> Value {
    let nanos = i64::try_from(ago(age).as_nanosecond()).unwrap();
    json!({ "timeNano": nanos, "Actor": { "Attributes": { "signal": number } } })
}

#[tokio::test]
async fn a_container_that_is_stopping_gets_no_second_signal() {
    for (case, stop_signal, event, expected) in [
        ("no signal", "", json!({}), "1 stop"),
        ("its signal", "", signal("15", 5), "1 wait"),
        ("its own signal", "int", signal("2", 5), "1 wait"),
        ("a reload", "", signal("1", 5), "1 stop"),
        ("before the grace period", "", signal("15", 100), "1 stop"),
    ] {
        let mut container = container('1', "t", 600);
        container["Config"]["StopSignal"] = stop_signal.into();
        let fake = start_engine(vec![container], event);

        Stops::new(fake.engine.clone()).stop(&"1".repeat(64), GRACE_PERIOD).await.unwrap();

        assert_eq!(actions(&fake), [expected], "{case}");
    }
}

#[tokio::test]
async fn a_direct_stop_is_refused_if_the_container_can_turn_unhealthy_within_its_grace_period() {
    let every = |seconds: u64, retries: u32| json!({ "Interval": seconds * 1_000_000_000, "Retries": retries });
    for (case, check, failures, is_stopped) in [
        ("no check", Value::Null, 0, true),
        ("a quick check", every(3, 2), 0, false),
        ("the defaults", json!({}), 0, false),
        ("a slow check", every(30, 4), 0, true),
        ("a slow check that has failed", every(30, 4), 1, false),
        ("a holder", every(3, 2), 0, true),
    ] {
        let mut container = container('1', "t", 600);
        if !check.is_null() {
            container["State"]["Health"] = json!({ "FailingStreak": failures });
        }
        container["Config"]["Healthcheck"] = check;
        if case == "a holder" {
            container["Mounts"] = json!([{ "Source": "/run", "Destination": RUN_MOUNT }]);
        }
        let fake = start_engine(vec![container], json!({}));

        let stops = Stops::new(fake.engine.clone());
        let stopped = stops.stop_directly("t", "1".repeat(64), GRACE_PERIOD).await;

        let expected = if is_stopped { (Ok(()), 1) } else { (Err(Code::FailedPrecondition), 0) };
        assert_eq!((stopped.map_err(|it| it.code()), actions(&fake).len()), expected, "{case}");
    }
}

#[tokio::test]
async fn a_direct_stop_waits_for_a_container_that_another_program_stops() {
    for (status, event) in [("unhealthy", json!({})), ("healthy", signal("15", 5))] {
        let mut container = container('1', "t", 600);
        container["State"]["Health"] = json!({ "Status": status });
        let fake = start_engine(vec![container], event);

        let stops = Stops::new(fake.engine.clone());
        stops.stop_directly("t", "1".repeat(64), GRACE_PERIOD).await.unwrap();

        assert_eq!(actions(&fake), ["1 wait"], "{status}");
    }
}

#[tokio::test]
async fn a_stray_is_killed_if_it_has_just_started_and_is_otherwise_stopped() {
    let old = container('1', "t", 600);
    let mut ended = old.clone();
    ended["State"]["Running"] = false.into();
    for (case, container, event, expected, found) in [
        ("ended", ended, json!({}), None, (false, false)),
        ("just restarted", rerun(old.clone(), 0), json!({}), Some("1 kill"), (true, true)),
        ("restarted", rerun(old.clone(), 20), signal("15", 25), Some("1 stop"), (true, true)),
        ("in its first run", old, json!({}), Some("1 stop"), (true, false)),
        ("real", real(container('1', "t", 0)), json!({}), Some("1 stop"), (false, false)),
    ] {
        let fake = start_engine(vec![container, self::container('2', "other", 600)], event);

        let stops = Stops::new(fake.engine.clone());
        let stopped = stops.stop_stray("t", StrayStop::Within(GRACE_PERIOD)).await.unwrap();

        assert_eq!(actions(&fake), Vec::from_iter(expected), "{case}");
        assert_eq!((stopped.was_running, stopped.was_restarted), found, "{case}");
    }
}
