//! Searches on an engine whose containers and events the test describes.

use std::fs;

use serde_json::Value;

use super::*;
use crate::{
    local_engine::{systemd::Systemd, tests::FakeEngine},
    stops::tests::{actions, container, real, rerun, start_engine},
};

/// Searches once, and returns what was done to containers, and what the leader is told.
async fn search(fake: &FakeEngine, access: ContainerAccess) -> (Vec<String>, Option<RunningTasks>) {
    let strays = Strays::new(fake.engine.clone(), access);
    strays.search(fake.folder.path()).await.unwrap();

    // The stops that it has begun queue up before these.
    tokio::task::yield_now().await;
    for task_id in ["old", "new"] {
        strays.stops.wait_for(task_id).await;
    }
    (actions(fake), strays.found.borrow().running_tasks.clone())
}

#[tokio::test]
async fn an_old_container_is_killed_only_if_it_was_started_again_beside_the_next() {
    let (old, new) = (container('1', "old", 600), container('2', "new", 60));
    for (case, containers, expected) in [
        ("started beside it", vec![new.clone(), rerun(old.clone(), 20)], Some("1 kill")),
        ("a start-first update", vec![new.clone(), old.clone()], None),
        ("a first start that had failed", vec![new.clone(), rerun(old.clone(), 599)], None),
        ("the new one is started again", vec![rerun(new, 20), old.clone()], None),
        ("alone", vec![rerun(old, 20)], None),
    ] {
        let (done, _) = search(&start_engine(containers, json!({})), ContainerAccess::All).await;
        assert_eq!(done, Vec::from_iter(expected), "{case}");
    }
}

#[tokio::test]
async fn only_an_ended_container_with_a_successor_is_kept_from_starting_and_only_once() {
    let listed = |id: &str, name: &str, network: &str| {
        let settings = json!({ "Networks": { network: {} } });
        let labels = json!({ TASK_NAME_LABEL: name });
        json!({ "Id": id, "State": "", "Labels": labels, "NetworkSettings": settings })
    };
    let live = [serde_json::from_value(listed("2", "db.1.new", "default")).unwrap()];
    for (case, ended, is_kept) in [
        ("its slot has the next one", listed("1", "db.1.old", "default"), true),
        ("the last one of its slot", listed("1", "db.2.old", "default"), false),
        ("it has just ended", listed("2", "db.1.new", "default"), false),
        ("done before", listed("1", "db.1.old", replaced::MISSING_NETWORK), false),
    ] {
        let fake = FakeEngine::by_uri(move |_, _| json!([ended]));
        replaced::prevent_starts(&fake.engine, &live).await.unwrap();
        let has_connected = fake.requests.lock().iter().any(|path| path.ends_with("/connect"));
        assert_eq!(has_connected, is_kept, "{case}");
    }
}

#[tokio::test]
async fn the_leader_learns_of_running_and_restarted_tasks_only_with_full_access() {
    let containers = vec![container('1', "old", 600), container('2', "new", 60)];
    let restart = json!({ "Actor": { "Attributes": { TASK_LABEL: "new" } } });
    let fake = start_engine(containers, restart);

    let expected = RunningTasks {
        task_ids: vec!["new".into(), "old".into()],
        restarted_task_ids: vec!["new".into()],
    };
    assert_eq!(search(&fake, ContainerAccess::All).await.1, Some(expected));
    assert_eq!(search(&fake, ContainerAccess::Usage).await.1, None);
}

#[tokio::test]
async fn only_the_container_of_a_killed_holder_is_stopped_whatever_the_access() {
    let containers = [
        real(container('1', "old", 600)),
        real(container('2', "new", 60)),
        container('3', "new", 60),
    ];
    let fake = start_engine(containers.into(), json!({}));
    fs::create_dir_all(fake.folder.path().join(skep_holder::TASKS)).unwrap();

    assert_eq!(search(&fake, ContainerAccess::None).await.0, ["1 stop"]);
}

#[tokio::test]
async fn only_the_secrets_of_a_killed_holder_are_removed() {
    let fake = start_engine(vec![container('3', "new", 60)], Value::Object(Default::default()));
    let folder = |task: &str| fake.folder.path().join(skep_holder::TASKS).join(task);
    fs::create_dir_all(folder("old")).unwrap();
    fs::create_dir_all(folder("new")).unwrap();

    search(&fake, ContainerAccess::All).await;

    assert!(!folder("old").exists() && folder("new").exists());
}

#[tokio::test(start_paused = true)]
async fn the_events_are_followed_again_after_a_restart_of_the_engine_but_not_after_a_stop() {
    for is_engine_stopped in [false, true] {
        // Each stream of events ends at once.
        let fake = FakeEngine::start(|_| json!({}));
        Systemd { is_engine_stopped, ..fake.systemd() }.install();
        let strays = Strays::new(fake.engine.clone(), ContainerAccess::None);

        // In one long sleep, virtual time would jump to its end while a socket is waited for.
        let half_a_minute = async {
            for _ in 0..300 {
                sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            () = strays.run(fake.folder.path()) => {}
            () = half_a_minute => {}
        }

        let subscriptions = fake.requests.lock().len();
        let expected = if is_engine_stopped { 0..=0 } else { 2..=7 };
        assert!(expected.contains(&subscriptions), "{is_engine_stopped}: {subscriptions}");
    }
}
