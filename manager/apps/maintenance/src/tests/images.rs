//! Checks of tags, and updates.

use std::time::Duration;

use skep_control::origin::Author;
use skep_objects::task::{containers::is_running, task_end};
use skep_proto::{
    skep::image_update::Phase,
    swarmkit::{Cluster, Task, TaskState},
};
use skep_records::image_updates::{has_ended, image_of, updates};
use skep_volumes::testing::{CRASHING_DIGEST, MISSING_DIGEST, of_project, service};

use super::*;

pub const WEB: &str = "example.org/web:1";
pub const DB: &str = "example.org/db:17";
pub const WINDOW: &str = "skep.auto-update=0 9 * * *";
pub const HOUR: Duration = Duration::from_secs(3600);

pub fn digest(start: &str) -> String {
    format!("sha256:{:f<64}", start.trim_start_matches("sha256:"))
}

pub fn image(tag: &str, start: &str) -> String {
    format!("{tag}@{}", digest(start))
}

pub fn web() -> Spec {
    of_project("shop_web").image(&image(WEB, "a")).replicas(2)
}

pub fn db() -> Spec {
    service("db").image(&image(DB, "a")).label("skep.volume-backup=files")
}

impl Swarm {
    pub async fn with_image(first: Spec) -> Swarm {
        let swarm = Swarm::with(first, &["node1"]).await;
        swarm.push(WEB, "a");
        swarm.push(DB, "a");
        swarm
    }

    pub async fn with_repository(first: Spec) -> Swarm {
        let swarm = Swarm::with_image(first).await;
        let access = ResticAccess {
            url: "/backups".into(),
            password: "secret".into(),
            ..Default::default()
        };
        let request = AddRepositoryRequest { access: Some(access), ..Default::default() };
        swarm.maintenance.backups.add(request).await.unwrap();
        pass(60).await;
        swarm
    }

    pub fn push(&self, tag: &str, start: &str) {
        self.outside().digests.insert(tag.to_owned(), digest(start));
    }

    pub async fn request(&self, names: &[&str]) -> UpdateImagesResponse {
        let service_ids = names.iter().map(|name| self.service(name).id.clone()).collect();
        let request = UpdateImagesRequest { service_ids, ..Default::default() };
        self.maintenance.update_on_request(&Author::default(), &request).await.unwrap()
    }

    pub fn updates(&self) -> Vec<ImageUpdate> {
        updates(&self.store.view())
    }

    pub async fn end_of_update(&self, number: usize) -> ImageUpdate {
        self.wait_for("end", |swarm| swarm.updates().get(number - 1).is_some_and(has_ended)).await;
        self.updates().remove(number - 1)
    }

    async fn fail_running_task(&self, name: &str, was_node_away: bool) {
        let old = self.tasks(name).into_iter().find(|task| is_running(task)).unwrap();
        let fail = |tx: &mut skep_store::Tx| {
            let mut task = Task::clone(&old);
            let status = task.status.get_or_insert_default();
            status.set_state(TaskState::Failed);
            status.timestamp = Some(tx.now());
            task_end::record(&old, &mut task, was_node_away);
            tx.update(task)
        };
        self.store.update(fail).await.unwrap();
    }

    /// Checks that the service has this image, and that all its tasks run it.
    #[track_caller]
    pub fn assert_runs(&self, name: &str, image: &str) {
        assert_eq!(image_of(self.service(name).task_spec()), image);
        let mut running = self.tasks(name);
        running.retain(|task| is_running(task));
        assert!(!running.is_empty());
        assert!(running.iter().all(|task| image_of(task.spec.as_deref()) == image));
    }
}

#[tokio::test(start_paused = true)]
async fn the_daily_check_asks_once_for_each_tag_and_restarts_nothing() {
    let swarm = Swarm::with_image(web()).await;
    swarm.create(of_project("shop_copy").image(&image(WEB, "a"))).await;
    swarm.create(of_project("shop_local").image("built:here")).await;
    swarm.push(WEB, "b");
    pass(11 * 60).await;
    assert_eq!(swarm.outside().queries, [WEB]);
    assert_one(swarm.findings("image-outdated"), &["Note", "shop_copy, shop_web"]);
    assert_eq!(swarm.starts("shop_web").len(), 2);
    assert_eq!(swarm.news(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_check_without_news_writes_nothing_and_can_be_turned_off() {
    let mut swarm = Swarm::with_image(web()).await;
    let version = swarm.store.view().version();
    pass(11 * 60).await;
    assert_eq!((swarm.outside().queries.len(), swarm.store.view().version()), (1, version));

    let turn_off = |cluster: &mut Cluster| {
        let labels = &mut cluster.spec.as_mut().unwrap().annotations.get_or_insert_default().labels;
        labels.insert("skep.update-checks".into(), "false".into());
    };
    swarm.store.update(|tx| tx.modify(&"cluster".parse().unwrap(), turn_off)).await.unwrap();
    swarm.change_leader();
    pass(11 * 60).await;
    assert_eq!(swarm.outside().queries.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_registry_that_is_down_gets_one_request_and_causes_no_alarm() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm
        .create(of_project("shop_api").image(&image("example.org/api:1", "a")).label(WINDOW))
        .await;
    swarm.push(WEB, "b");
    swarm.push("example.org/api:1", "a");
    swarm.outside().is_registry_down = true;
    swarm.clock.advance(HOUR);
    pass(120).await;
    assert_eq!((swarm.outside().queries.len(), swarm.news().len()), (1, 0));

    swarm.outside().is_registry_down = false;
    assert_eq!(swarm.end_of_update(1).await.phase(), Phase::Done);
}

#[tokio::test(start_paused = true)]
async fn a_window_deploys_the_new_digest_of_the_same_tag_and_says_so_once() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.push(WEB, "b");
    pass(11 * 60).await;
    assert_eq!(swarm.updates(), []);

    swarm.clock.advance(HOUR);
    let update = swarm.end_of_update(1).await;
    assert!(update.phase() == Phase::Done && update.deployment > 0, "{update:?}");
    assert_eq!(update.message, "");
    swarm.assert_runs("shop_web", &image(WEB, "b"));
    assert_eq!(swarm.news(), ["image-updated"]);
    assert_eq!(swarm.findings("image-outdated"), [""; 0]);
    assert_one(swarm.outside().audited.clone(), &["UpdateImages shop_web"]);
}

#[tokio::test(start_paused = true)]
async fn a_bad_image_is_rolled_back_and_only_a_request_by_name_tries_it_again() {
    let mut swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.push(WEB, CRASHING_DIGEST);
    swarm.clock.advance(HOUR);
    assert_eq!(swarm.end_of_update(1).await.phase(), Phase::RolledBack);
    swarm.assert_runs("shop_web", &image(WEB, "a"));
    assert_eq!(swarm.news(), ["image-rolled-back"]);

    swarm.clock.advance(24 * HOUR);
    swarm.change_leader();
    pass(120).await;
    assert_eq!(swarm.request(&[]).await.updates, []);
    assert_eq!(swarm.updates().len(), 1);
    assert_one(swarm.findings("image-outdated"), &["Note", "has failed before"]);
    assert_eq!(swarm.request(&["shop_web"]).await.updates.len(), 1);
    assert_eq!(swarm.end_of_update(2).await.phase(), Phase::RolledBack);

    swarm.push(WEB, "c");
    swarm.clock.advance(24 * HOUR);
    assert_eq!(swarm.end_of_update(3).await.phase(), Phase::Done);
}

#[tokio::test(start_paused = true)]
async fn a_database_is_backed_up_before_its_new_image_starts() {
    let swarm = Swarm::with_repository(db()).await;
    swarm.nodes.disk("node1").writes = Some(7);
    swarm.push(DB, "b");
    swarm.request(&[]).await;
    let update = swarm.end_of_update(1).await;
    assert_eq!(update.phase(), Phase::Done, "{update:?}");
    assert_eq!(swarm.nodes.repository.content().writes(&update.backups[0].backup_id), Some(7));
    swarm.assert_runs("db", &image(DB, "b"));
}

#[tokio::test(start_paused = true)]
async fn a_service_that_could_start_away_from_its_data_keeps_its_image() {
    let db = || service("db").image(&image(DB, "a"));
    for (spec, phase, starts) in
        [(db().label("skep.sticky=false"), Phase::Postponed, 1), (db(), Phase::Done, 2)]
    {
        let swarm = Swarm::with(spec, &["node1", "node2"]).await;
        // Without its label, the first one is like a service from a takeover.
        swarm.create(db()).await;
        swarm.push(DB, "b");
        swarm.request(&["db"]).await;
        assert_eq!(swarm.end_of_update(1).await.phase(), phase);
        assert_eq!(swarm.starts("db").len(), starts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_fails_postpones_the_update() {
    let swarm = Swarm::with_repository(db()).await;
    swarm.nodes.repository.content().failing = Some("snapshot");
    swarm.push(DB, "b");
    swarm.request(&[]).await;
    assert_eq!(swarm.end_of_update(1).await.phase(), Phase::Postponed);
    assert_eq!(swarm.starts("db").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_old_image_never_returns_by_itself_to_data_that_the_new_one_has_had() {
    let mut spec = db();
    let rollback = skep_proto::swarmkit::update_config::FailureAction::Rollback;
    spec.0.update.get_or_insert_default().set_failure_action(rollback);
    let swarm = Swarm::with_repository(spec).await;
    swarm.push(DB, CRASHING_DIGEST);
    swarm.request(&[]).await;
    let update = swarm.end_of_update(1).await;
    assert_eq!(update.phase(), Phase::Stopped, "{update:?}");
    pass(600).await;
    let is_old = |task: &Arc<Task>| {
        skep_objects::task::is_alive(task) && image_of(task.spec.as_deref()) == image(DB, "a")
    };
    assert!(!swarm.tasks("db").iter().any(is_old));
    assert_one(swarm.findings("image-update-failed"), &["Problem", "was not rolled back"]);
    assert_eq!(swarm.findings("service-update"), [""; 0]);

    swarm.create(db()).await;
    pass(60).await;
    swarm.assert_runs("db", &image(DB, "a"));
    assert_eq!(swarm.findings("image-update-failed"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_image_that_cannot_be_pulled_leaves_the_database_running() {
    let swarm = Swarm::with_repository(db()).await;
    swarm.push(DB, MISSING_DIGEST);
    swarm.request(&[]).await;
    assert_eq!(swarm.end_of_update(1).await.phase(), Phase::Postponed);
    swarm.assert_runs("db", &image(DB, "a"));
    assert_eq!(swarm.starts("db").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn data_holds_an_image_back_without_a_backup_or_a_version() {
    let swarm = Swarm::with_image(db().label(WINDOW)).await;
    swarm.push(DB, "b");
    swarm.clock.advance(HOUR);
    pass(120).await;
    assert_one(swarm.findings("image-outdated"), &["Warning", "no backups"]);

    let latest = "example.org/db:latest";
    swarm.create(db().image(&image(latest, "a"))).await;
    swarm.push(latest, "b");
    assert!(swarm.request(&[]).await.images[0].obstacle.contains("names no version"));
    swarm.push(latest, "c");
    for (start, version) in [("a", "PostgreSQL 17"), ("c", "PostgreSQL 18")] {
        let details = ImageDetails { database_version: Some(version.into()), ..Default::default() };
        swarm.outside().details.insert(digest(start), details);
    }
    assert!(swarm.request(&["db"]).await.images[0].obstacle.contains("it is PostgreSQL 18"));
    assert_eq!(swarm.updates(), []);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_continues_an_update_from_any_moment() {
    for (start, expected, phase) in
        [("b", "b", Phase::Done), (CRASHING_DIGEST, "a", Phase::RolledBack)]
    {
        for milliseconds in [0, 300, 2_100, 4_500, 9_000, 30_000] {
            let mut swarm = Swarm::with_image(web()).await;
            swarm.push(WEB, start);
            swarm.request(&[]).await;
            tokio::time::sleep(Duration::from_millis(milliseconds)).await;
            swarm.change_leader();
            assert_eq!(swarm.end_of_update(1).await.phase(), phase, "{milliseconds}");
            swarm.assert_runs("shop_web", &image(WEB, expected));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_gives_way_to_the_user() {
    let swarm = Swarm::with_image(web()).await;
    swarm.push(WEB, "b");
    swarm.request(&[]).await;
    swarm.wait_for("watch", |swarm| swarm.updates()[0].phase() == Phase::Watching).await;
    swarm.create(web().image(&image("example.org/web:2", "c"))).await;
    assert_eq!(swarm.end_of_update(1).await.phase(), Phase::Interrupted);
    pass(60).await;
    swarm.assert_runs("shop_web", &image("example.org/web:2", "c"));
}

#[tokio::test(start_paused = true)]
async fn a_crash_during_the_watch_condemns_the_image_unless_it_follows_a_power_cut() {
    for (has_power_cut, phase) in [(false, Phase::RolledBack), (true, Phase::Done)] {
        let swarm = Swarm::with_image(web()).await;
        swarm.push(WEB, "b");
        swarm.request(&[]).await;
        swarm.wait_for("watch", |swarm| swarm.updates()[0].phase() == Phase::Watching).await;
        pass(15).await;
        swarm.fail_running_task("shop_web", has_power_cut).await;
        if has_power_cut {
            pass(20).await;
            swarm.fail_running_task("shop_web", false).await;
        }
        assert_eq!(swarm.end_of_update(1).await.phase(), phase);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_an_image_that_the_user_has_deployed_since_the_crash() {
    let swarm = Swarm::with_image(web()).await;
    swarm.push(WEB, "b");
    swarm.request(&[]).await;
    swarm.wait_for("watch", |swarm| swarm.updates()[0].phase() == Phase::Watching).await;
    swarm.fail_running_task("shop_web", false).await;
    let repaired = image("example.org/web:2", "c");
    swarm.write(web().image(&repaired)).await;
    swarm.end_of_update(1).await;
    pass(60).await;
    swarm.assert_runs("shop_web", &repaired);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_lost_during_the_watch_does_not_condemn_the_image() {
    let swarm = Swarm::with_image(web().on("node1")).await;
    swarm.push(WEB, "b");
    swarm.request(&[]).await;
    swarm.wait_for("watch", |swarm| swarm.updates()[0].phase() == Phase::Watching).await;
    swarm.lose("node1").await;
    let update = swarm.end_of_update(1).await;
    assert_eq!(update.phase(), Phase::Interrupted, "{update:?}");
    assert!(update.message.starts_with("a node is down"), "{update:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_updates_does_not_compute_the_health_of_services() {
    let swarm = Swarm::with_image(web()).await;
    pass(60).await;
    assert_eq!(swarm.outside().health_checks, 0);
}
