//! The checks for notifications, of stored swarms. Times are seconds before the check.

use std::time::{Duration, UNIX_EPOCH};

use skep_diagnosis::{Object, title};
use skep_proto::{
    skep::{
        DeploymentState, LeaderGap, NodeReport, NotificationReceiver, RefusedRecipient, SiteFailure,
    },
    swarmkit::{Task, TaskState, UpdateStatus, Version, update_status::UpdateState},
};

use super::*;
use crate::{
    sample_swarm::*,
    samples::{engine, id, manager, report},
    sites::tests::{proxy, running},
};

impl Swarm {
    fn set_gap(&mut self, manager: usize, from: i64, until: i64, has_rebooted: bool) {
        let gap = LeaderGap { began_at: NOW - from, ended_at: NOW - until, has_rebooted };
        report(&mut self.managers[manager]).leader_gap = Some(gap);
    }

    fn check(&self) -> Check {
        self.decide(for_notifications).unwrap()
    }

    fn item(&self, kind: &str) -> Option<Item> {
        let Check { items, expected, .. } = self.check();
        items.into_iter().chain(expected).find(|item| item.kind == kind)
    }

    /// The kind of the outage without a leader, and its times.
    fn past_outage(&self) -> Option<(String, i64, i64)> {
        let item = self.check().items.into_iter().find(|item| item.kind.ends_with("-was-down"))?;
        Some((item.kind, NOW - item.began_at, NOW - item.ended_at))
    }
}

#[tokio::test]
async fn a_failed_deployment_says_what_runs_and_names_the_failed_task() {
    let crashed = || ended(25, 24, TaskState::Failed);
    let stopped = || ended(DAY, 26, TaskState::Shutdown);
    for (tasks, impact) in [
        (vec![started(DAY), crashed()], "Service web still runs, with 1 of 1 tasks."),
        (vec![stopped(), crashed()], "Service web is down."),
        // A task of a crash loop that happens to be up.
        (vec![stopped(), crashed(), started(1)], "Service web is down."),
    ] {
        let swarm = Swarm::new(updated(UpdateState::Paused, 30), tasks).await;
        swarm.deploy(2, DeploymentState::Failed, 20).await;
        for kind in ["deployment-failed", "service-update"] {
            let item = swarm.item(kind).unwrap();
            assert_eq!((&*item.impact, &*item.failed_task_id), (impact, "25"), "{kind}");
        }
    }
}

/// A swarm in which one of the two names of web does not answer.
async fn with_failing_site() -> Swarm {
    let mut web = updated(UpdateState::Paused, 30);
    let labels = &mut web.spec.as_mut().unwrap().annotations.as_mut().unwrap().labels;
    labels.insert("skep.https".into(), "a.org,b.org".into());
    let swarm = Swarm::new(web, vec![started(DAY)]).await;
    swarm.create(DAY, proxy()).await;
    swarm.create(DAY, running(&proxy(), "a")).await;
    let failure = SiteFailure { name: "a.org".into(), service_id: id("web"), ..Default::default() };
    swarm
        .reports
        .put(id("a").into(), NodeReport { site_failures: vec![failure], ..Default::default() });
    swarm
}

#[tokio::test]
async fn a_site_that_fails_does_not_work_although_its_tasks_run() {
    let item = with_failing_site().await.item("service-update").unwrap();
    assert_eq!(item.impact, "The site at a.org does not answer.");
}

#[tokio::test]
async fn the_failing_names_of_a_site_are_its_parts() {
    let item = with_failing_site().await.item("site-down").unwrap();
    assert_eq!(item.parts, [Part { object_id: id("web"), name: "a.org".into() }]);
    assert_eq!((item.level, item.is_down), (1, false));
}

#[tokio::test]
async fn a_failed_deployment_waits_for_its_rollback_and_then_says_so() {
    for (state, seconds, title, is_held) in [
        (UpdateState::RollbackStarted, 20, "the deployment has failed", true),
        (UpdateState::RollbackStarted, 65, "the deployment has failed", false),
        (UpdateState::RollbackCompleted, 65, "a deployment failed, and was rolled back", false),
    ] {
        let spec_version = Some(Version { index: 7 });
        let crashed = Task { spec_version, ..ended(25, 24, TaskState::Failed) };
        let swarm = Swarm::new(updated(state, 30), vec![crashed, started(5)]).await;
        swarm.deploy(2, DeploymentState::Failed, seconds).await;
        let item = swarm.item("deployment-failed").unwrap();
        assert_eq!((&*item.title, swarm.check().expected.contains(&item)), (title, is_held));
    }
}

#[tokio::test]
async fn a_failed_deployment_is_over_after_a_later_success() {
    let swarm = Swarm::new(service("web", 1), vec![started(20)]).await;
    swarm.deploy(2, DeploymentState::Failed, 40).await;
    swarm.deploy(3, DeploymentState::Complete, 15).await;
    let item = swarm.item("deployment-failed").unwrap();
    assert_eq!(item.title, "a deployment failed, but a later one has succeeded");
    assert_eq!(
        (item.ended_at, &*item.impact),
        (NOW - 15, "Service web runs again, with 1 of 1 tasks.")
    );
}

#[tokio::test]
async fn only_the_crash_of_a_service_that_has_served_is_an_unplanned_outage() {
    use TaskState::{Failed, Shutdown};
    for (earlier, is_unplanned) in [
        (vec![ended(DAY, 11, Failed)], true),
        (vec![ended(DAY, 11, Shutdown)], false),
        (vec![ended(DAY, 11, Shutdown), ended(900, 899, Failed)], false),
        (vec![ended(12, 11, Failed)], false),
    ] {
        let tasks = [earlier, vec![starting(10)]].concat();
        let swarm = Swarm::new(service("web", 1), tasks.clone()).await;
        assert!(swarm.item("service-replicas").unwrap().is_down);
        assert_eq!(swarm.check().failed_services.len(), usize::from(is_unplanned), "{tasks:?}");
    }
}

#[tokio::test]
async fn a_time_without_a_leader_is_an_outage_only_if_tasks_have_ended_in_it() {
    let replaced = |noticed: i64| {
        let mut old = ended(DAY, 48, TaskState::Failed);
        old.status.as_mut().unwrap().timestamp = ago(noticed);
        vec![old, started(45)]
    };
    let shut_down = vec![ended(DAY, 20, TaskState::Shutdown), started(19)];
    for (tasks, from, has_rebooted, expected) in [
        (replaced(52), 600, true, Some(("swarm-was-down", 600))),
        (replaced(300), 600, false, Some(("service-was-down", 300))),
        (replaced(52), 600, false, Some(("service-was-down", 600))),
        (replaced(52), 100, false, None),
        (vec![started(DAY)], 600, false, None),
        // skepd runs in a container, which was restarted.
        (vec![started(DAY)], 600, true, None),
        (shut_down.clone(), 600, false, None),
        // The engine was late, so the leader has replaced the task.
        (shut_down, 600, true, Some(("swarm-was-down", 600))),
    ] {
        let mut swarm = Swarm::new(service("web", 1), tasks.clone()).await;
        swarm.set_gap(0, from, 50, has_rebooted);
        let expected = expected.map(|(kind, from)| (kind.to_owned(), from, 50));
        assert_eq!(swarm.past_outage(), expected, "{from} {has_rebooted} {tasks:?}");
    }
}

#[tokio::test]
async fn a_task_that_an_update_replaces_just_after_a_gap_has_run_through_it() {
    let spec_version = Some(Version { index: 7 });
    let old = Task { spec_version, ..ended(DAY, 20, TaskState::Shutdown) };
    let mut swarm = Swarm::new(service("web", 1), vec![old, started(19)]).await;
    let web = swarm.store.view().get_text::<Service>(&id("web")).unwrap().as_ref().clone();
    let web = Service { update_status: Some(UpdateStatus::default()), ..web };
    swarm.store.update(|tx| tx.update(web)).await.unwrap();
    swarm.set_gap(0, 600, 50, true);
    assert_eq!(swarm.past_outage(), None);
}

#[tokio::test]
async fn the_swarm_was_down_only_while_no_manager_knew_a_leader() {
    let mut swarm = Swarm::new(service("web", 0), Vec::new()).await;
    swarm.managers.extend([manager("b"), manager("c")]);
    swarm.set_gap(0, 7 * DAY, 50, true);
    assert_eq!(swarm.past_outage(), None, "one manager does not know");
    swarm.set_gap(1, 30 * DAY, 29 * DAY, true);
    assert_eq!(swarm.past_outage(), None, "the other one has run");
    swarm.set_gap(1, 600, 55, true);
    assert_eq!(swarm.past_outage(), Some(("swarm-was-down".into(), 600, 55)));
}

#[tokio::test]
async fn a_time_without_a_leader_is_news_for_ten_minutes() {
    let mut swarm = Swarm::new(service("web", 0), Vec::new()).await;
    for (until, is_news) in [(600, true), (601, false)] {
        swarm.set_gap(0, DAY, until, true);
        assert_eq!(swarm.past_outage().is_some(), is_news, "{until}");
    }
}

#[tokio::test]
async fn the_level_of_missing_tasks_is_their_share() {
    for (replicas, level) in [(2, 5), (3, 7), (10, 9)] {
        let swarm = Swarm::new(service("web", replicas), vec![started(DAY)]).await;
        assert_eq!(swarm.item("service-replicas").unwrap().level, level);
    }
}

#[tokio::test]
async fn a_volume_is_a_part_of_the_service_that_mounts_it() {
    let swarm = Swarm::new(service("web", 1), vec![started(DAY)]).await;
    swarm.create(DAY, service("db", 1)).await;
    swarm.create(DAY, running(&service("db", 1), "a")).await;
    let finding = Finding::problem(Id::BackupFailed, title!("failed"), "")
        .objects(["db_data", "web_data"].map(|name| Object::named(ObjectKind::Volume, name)))
        .objects(["db", "web"].map(|name| Object::new(ObjectKind::Service, &id(name), name)));
    let parts =
        ["db", "web"].map(|name| Part { object_id: id(name), name: format!("{name}_data") });
    assert_eq!(item(&swarm.store.view(), finding).parts, parts);
}

#[tokio::test]
async fn a_refused_recipient_is_a_finding() {
    let swarm = Swarm::new(service("web", 0), Vec::new()).await;
    let refusal = RefusedRecipient {
        address: "bob@a.org".into(),
        code: "550 5.1.1".into(),
        is_temporary: false,
    };
    swarm
        .save(NotificationReceiver {
            name: "mail".into(),
            refused: vec![refusal],
            ..Default::default()
        })
        .await;
    let item = swarm.item("recipient-refused").unwrap();
    assert_eq!(item.what, "receiver mail: the mail server refused bob@a.org (550 5.1.1)");
}

#[tokio::test]
async fn a_service_counts_as_restarted_until_a_task_has_run_for_a_while() {
    for (seconds, count) in [(20, 1), (40, 0)] {
        let mut task = started(seconds);
        let crashed = ended(DAY, seconds + 5, TaskState::Failed);
        let now = UNIX_EPOCH + Duration::from_secs((NOW - seconds) as u64);
        skep_objects::task::slot_failures::inherit(&mut task, &crashed, now);
        let swarm = Swarm::new(service("web", 1), vec![crashed, task]).await;
        assert_eq!(swarm.check().restarted_services.len(), count, "{seconds}");
    }
}

#[tokio::test]
async fn a_failed_change_that_has_stopped_a_service_comes_first() {
    let tasks = vec![ended(DAY, 26, TaskState::Shutdown), ended(25, 24, TaskState::Failed)];
    let swarm = Swarm::new(service("web", 1), tasks).await;
    swarm.deploy(2, DeploymentState::Failed, 20).await;
    let items = swarm.check().items;
    assert!(items.len() > 1);
    assert_eq!(items[0].kind, "deployment-failed");
}

#[tokio::test]
async fn a_reboot_is_no_past_outage_until_a_service_runs_again() {
    for (next, is_over) in [(starting(45), false), (started(45), true)] {
        let tasks = vec![ended(DAY, 48, TaskState::Failed), next];
        let mut swarm = Swarm::new(service("web", 1), tasks).await;
        swarm.set_gap(0, 600, 50, true);
        assert_eq!(swarm.past_outage().is_some(), is_over);
    }
}

#[tokio::test]
async fn a_planned_reboot_is_no_past_outage_if_the_machine_is_back_in_time() {
    for (will_return, return_by, is_outage) in
        [(true, 0, false), (true, 500, true), (false, 0, true)]
    {
        let tasks = vec![ended(DAY, 48, TaskState::Failed), started(45)];
        let mut swarm = Swarm::new(service("web", 1), tasks).await;
        swarm.set_gap(0, 600, 50, true);
        let stop = skep_proto::skep::MachineStop {
            node_id: engine("a").id,
            service_ids: vec![id("web")],
            will_return,
            began_at: NOW - 610,
            return_by: NOW - return_by,
            returned_at: NOW - 46,
            ..Default::default()
        };
        swarm.save(stop).await;
        assert_eq!(swarm.past_outage().is_some(), is_outage, "{will_return} {return_by}");
    }
}

#[test]
fn the_commands_in_the_status_of_a_task_are_not_sent() {
    let cause = "task db.1: waiting for volume data; its node is down";
    for status in [cause.to_owned(), format!("{cause}; 'skep volume unpin data' lets it start")] {
        let finding = Finding::warning(Id::StickySlots, title!("waits"), status);
        assert_eq!(item(&Tables::default(), finding).what, cause);
    }
}
