//! Which digests are updates, for which services, and what the user hears of the others.

use skep_proto::{skep::image_update::Phase, swarmkit::container_spec::PullOptions};
use skep_records::image_updates::way_back;
use skep_registry::PlatformImage;
use skep_volumes::testing::{CRASHING_DIGEST, MISSING_DIGEST, member, of_project};

use super::{images::*, *};

pub fn with_login(mut spec: Spec) -> Spec {
    spec.0.container_mut().unwrap().pull_options = Some(PullOptions { registry_auth: "ci".into() });
    spec
}

impl Swarm {
    /// Says which image a digest has. Higher numbers were built later.
    pub fn describe(&self, start: &str, number: i64) {
        let images = vec![PlatformImage { platform: None, digest: number.to_string() }];
        let details = ImageDetails { images, created_at: Some(number), ..Default::default() };
        self.outside().details.insert(digest(start), details);
    }

    /// Moves to 09:00 of the next day, and waits for the updates of that window.
    pub async fn next_window(&self) {
        const DAY: i64 = 24 * 3600;
        let now = self.maintenance.now();
        let seconds = DAY - (now - 9 * 3600).rem_euclid(DAY);
        self.clock.advance(std::time::Duration::from_secs(seconds.unsigned_abs()));
        // A jump ends the schedule's wait, and spares the steps of the workers in between.
        tokio::time::advance(crate::pace::IDLE_INTERVAL).await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        let have_ended =
            |swarm: &Swarm| swarm.updates().iter().all(skep_records::image_updates::has_ended);
        self.wait_for("end", have_ended).await;
    }

    fn status(&self, name: &str) -> String {
        let mut all = self.fake.decide(skep_doctor::health_with_sites).unwrap().into_iter();
        all.find(|health| health.service_id == self.service(name).id).unwrap().updates
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_check_is_told_at_once_and_an_outage_after_days() {
    let swarm = Swarm::with_image(with_login(web().label(WINDOW))).await;
    assert_eq!(swarm.status("shop_web"), "not checked yet");
    swarm.next_window().await;
    assert!(swarm.status("shop_web").starts_with("up to date"));

    swarm.outside().is_registry_down = true;
    swarm.next_window().await;
    assert_eq!(swarm.news(), [""; 0]);
    for _ in 0..3 {
        swarm.next_window().await;
    }
    assert_eq!(swarm.news(), ["image-unchecked"]);
    assert!(swarm.status("shop_web").starts_with("not checked for"));
    swarm.outside().is_registry_down = false;
    swarm.next_window().await;
    assert_eq!(swarm.news(), [""; 0]);

    swarm.outside().refuses_logins = true;
    swarm.outside().refuses_anonymous = true;
    swarm.next_window().await;
    assert_one(swarm.findings("image-unchecked"), &["Warning", "shop_web", "denied"]);
}

#[tokio::test(start_paused = true)]
async fn a_public_image_does_not_depend_on_an_expired_login() {
    let swarm = Swarm::with_image(with_login(web().label(WINDOW))).await;
    swarm.outside().refuses_logins = true;
    swarm.next_window().await;
    assert_eq!(swarm.starts("shop_web").len(), 2);
    swarm.push(WEB, "b");
    swarm.next_window().await;
    swarm.assert_runs("shop_web", &image(WEB, "b"));
    assert_eq!(
        swarm.service("shop_web").task_spec().unwrap().container().unwrap().pull_options,
        None
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_index_of_the_same_image_restarts_nothing_and_ends_no_hold() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    let rebuilt = format!("{CRASHING_DIGEST}1");
    for (start, number) in [("a", 1), ("b", 1), (CRASHING_DIGEST, 2), (&rebuilt, 2)] {
        swarm.describe(start, number);
        swarm.push(WEB, start);
        swarm.next_window().await;
        assert_eq!(swarm.updates().len() as i64, number - 1, "{start}");
    }
    assert_one(swarm.findings("image-outdated"), &["Note", "has failed before"]);
}

#[tokio::test(start_paused = true)]
async fn a_mirror_is_believed_only_if_its_image_is_newer() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.outside().is_registry_down = true;
    swarm.describe("a", 2);
    for (start, number, expected) in [("b", 1, "a"), ("c", 3, "c")] {
        swarm.describe(start, number);
        swarm.outside().mirrored_digests.insert(WEB.into(), digest(start));
        swarm.next_window().await;
        swarm.assert_runs("shop_web", &image(WEB, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_mirror_that_is_behind_does_not_hide_a_new_image_that_waits() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.push(WEB, MISSING_DIGEST);
    swarm.next_window().await;
    swarm.outside().is_registry_down = true;
    swarm.outside().mirrored_digests.insert(WEB.into(), digest("a"));
    swarm.next_window().await;
    assert!(!swarm.status("shop_web").starts_with("up to date"));
}

#[tokio::test(start_paused = true)]
async fn a_mirror_does_not_bring_back_an_image_that_was_withdrawn() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.describe("a", 1);
    swarm.describe("b", 2);
    for start in ["b", "a"] {
        swarm.push(WEB, start);
        swarm.next_window().await;
    }
    swarm.outside().is_registry_down = true;
    swarm.outside().mirrored_digests.insert(WEB.into(), digest("b"));
    swarm.next_window().await;
    swarm.assert_runs("shop_web", &image(WEB, "a"));
}

#[tokio::test(start_paused = true)]
async fn a_tag_that_moves_back_is_followed_unless_the_service_has_data() {
    let swarm = Swarm::with_repository(db().label(WINDOW)).await;
    swarm.create(web().label(WINDOW)).await;
    for start in ["b", "a"] {
        swarm.push(WEB, start);
        swarm.push(DB, start);
        swarm.next_window().await;
        swarm.assert_runs("shop_web", &image(WEB, start));
    }
    swarm.assert_runs("db", &image(DB, "b"));
    assert_one(swarm.findings("image-outdated"), &["Warning", "db:", "it is older"]);
}

#[tokio::test(start_paused = true)]
async fn an_image_that_the_user_has_rolled_back_is_held_and_told() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.push(WEB, "b");
    swarm.next_window().await;
    swarm.create(web().label(WINDOW)).await;
    swarm.next_window().await;
    swarm.assert_runs("shop_web", &image(WEB, "a"));
    assert_one(swarm.findings("image-outdated"), &["Warning", "it was rolled back"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_pull_is_tried_again_and_told_the_second_time() {
    let swarm = Swarm::with_image(web().label(WINDOW)).await;
    swarm.push(WEB, MISSING_DIGEST);
    for (count, severity) in [(1, "Note"), (2, "Warning")] {
        swarm.next_window().await;
        assert_eq!(swarm.updates().len(), count);
        assert_one(swarm.findings("image-outdated"), &[severity, "shop_web"]);
    }
}

#[tokio::test(start_paused = true)]
async fn services_with_one_image_change_together_or_not_at_all() {
    let worker = || of_project("shop_worker").image(&image(WEB, "a"));
    let later = "skep.auto-update=0 20 * * *";
    for (spec, web_has, worker_has, reason) in [
        (worker().label(later), "b", "b", ""),
        (worker().label("skep.auto-update=false"), "b", "a", ""),
        (worker(), "a", "a", "shop_worker has the same image, and no window"),
        (
            worker().label(later).volume("files"),
            "a",
            "a",
            "shop_worker has the same image, and cannot",
        ),
    ] {
        let swarm = Swarm::with_image(web().label(WINDOW)).await;
        swarm.create(spec).await;
        swarm.push(WEB, "b");
        swarm.next_window().await;
        swarm.assert_runs("shop_web", &image(WEB, web_has));
        swarm.assert_runs("shop_worker", &image(WEB, worker_has));
        assert!(swarm.findings("image-outdated").concat().contains(reason), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_data_of_the_stack_is_saved_before_an_application_without_a_volume_changes() {
    let database = member("db").volume("data").label("skep.volume-backup=stop");
    let swarm = Swarm::with_repository(database).await;
    swarm.create(web()).await;
    swarm.push(WEB, CRASHING_DIGEST);
    swarm.request(&[]).await;
    let update = swarm.end_of_update(1).await;
    assert_eq!(update.phase(), Phase::RolledBack, "{update:?}");
    let restore =
        format!("volume restore --id {} --stop --together data", update.backups[0].backup_id);
    assert_eq!(Vec::from_iter(way_back(&update).iter().map(|words| words.join(" "))), [restore]);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_service_is_not_reported_as_tested() {
    let swarm = Swarm::with_image(web().replicas(0)).await;
    swarm.push(WEB, "b");
    swarm.request(&[]).await;
    assert_eq!(
        swarm.end_of_update(1).await.message,
        "it is not tested in shop_web, where no task runs"
    );
}

#[tokio::test(start_paused = true)]
async fn a_login_that_the_user_renews_during_a_check_stays() {
    let swarm = Swarm::with_image(with_login(web())).await;
    swarm.outside().refuses_logins = true;
    swarm.outside().is_registry_slow = true;
    let (mut renewed, login) = (web(), Some(PullOptions { registry_auth: "renewed".into() }));
    renewed.0.container_mut().unwrap().pull_options.clone_from(&login);
    tokio::join!(biased; swarm.request(&[]), swarm.write(renewed));
    assert_eq!(swarm.outside().queries, [format!("{WEB} ci"), WEB.to_owned()]);
    let service = swarm.service("shop_web");
    assert_eq!(service.task_spec().unwrap().container().unwrap().pull_options, login);
}

#[tokio::test(start_paused = true)]
async fn the_status_says_that_a_service_with_a_window_was_deployed_without_a_lookup() {
    let swarm = Swarm::with_image(web().image(WEB).label(WINDOW)).await;
    assert_eq!(swarm.status("shop_web"), "none: deployed without a lookup");
}

#[tokio::test(start_paused = true)]
async fn the_status_of_a_service_without_a_window_promises_no_update() {
    let swarm = Swarm::with_image(web()).await;
    swarm.push(WEB, "b");
    pass(11 * 60).await;
    assert_one(swarm.findings("image-outdated"), &["shop_web"]);
    assert_eq!(swarm.status("shop_web"), "");
}

#[tokio::test]
async fn a_registry_without_mirrors_gets_no_further_request_during_its_outage() {
    let registry = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let image = format!("{}/web:1", registry.local_addr().unwrap());
    let query = Query { image, registry_auth: String::new(), local_registries: None };
    let registries = RegistriesHandle::default();
    tokio::select! {
        digest = registries.get().mirrored_digest(&query) => assert_eq!(digest, None),
        _ = registry.accept() => panic!("the registry was asked"),
    }
}
