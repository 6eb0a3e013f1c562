//! The leader applies the rights of a user to what a request would really read, save and move.

use std::sync::atomic::{AtomicI32, Ordering::Relaxed};

use skep_store::Tables;
use skep_volumes::{Rights, refuse};

use super::*;

fn of_stack(stack: &str) -> Spec {
    service("db")
        .label("skep.volume-backup=files")
        .label(&format!("com.docker.stack.namespace={stack}"))
}

fn restore(backup_id: &str) -> RestoreBackupsRequest {
    let (volumes, backup_id) = (vec!["data".into()], backup_id.into());
    RestoreBackupsRequest { volumes, backup_id, stop: true, ..Default::default() }
}

impl Swarm {
    /// Makes a backup of the volume as an administrator.
    async fn back_up(&self) -> Backup {
        let mut run = self.finish(Kind::Volumes).await;
        assert_eq!(run.phase(), RunPhase::Done, "{run:?}");
        run.volumes.remove(0).backup.unwrap()
    }

    async fn ids_for(&self, stack: &'static str) -> Result<Vec<String>> {
        let request = ListBackupsRequest { volume: String::new(), all_swarms: true };
        let listed = self.backups.list(&request, Some(&Deployer(stack))).await?;
        Ok(listed.into_iter().map(|backup| backup.id).collect())
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_finds_only_the_backups_of_its_stack_in_this_swarm() {
    let swarm = Swarm::with_repository(of_stack("shop")).await;
    let saved = swarm.back_up().await;
    let foreign = [
        swarm.add_backup(&Backup { swarm: "other".into(), ..saved.clone() }, "shop", 1),
        swarm.add_backup(&Backup { number: saved.number + 1, ..saved.clone() }, "blog", 2),
        swarm.add_backup(&Backup { number: saved.number + 2, ..saved.clone() }, "", 3),
    ];
    assert_eq!(swarm.ids_for("shop").await.unwrap(), [saved.id.as_str()]);
    let user = Deployer("shop");
    for id in &foreign {
        assert_refused(swarm.backups.restore(&restore(id), Some(&user)).await, "no backup has");
    }
    let number = swarm.backups.restore(&restore(""), Some(&user)).await.unwrap().runs[0].number;
    let run = swarm.until_run(number, RunPhase::Done).await;
    assert_eq!(run.phase(), RunPhase::Done, "{run:?}");
    assert_eq!(run.volumes[0].backup.as_ref().unwrap().id, saved.id);
}

#[tokio::test(start_paused = true)]
async fn a_user_gets_no_error_of_the_repository() {
    let swarm = Swarm::with_repository(of_stack("shop")).await;
    swarm.nodes.repository.content().is_down = true;
    let error = swarm.ids_for("shop").await.unwrap_err().to_string();
    assert!(error.contains("administrator") && !error.contains("it is down"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_user_starts_no_backup_that_also_saves_a_foreign_volume() {
    let swarm = Swarm::with_repository(of_stack("shop").volume("media")).await;
    let request = StartBackupRunsRequest { volumes: vec!["data".into()], ..Default::default() };
    assert_refused(swarm.backups.start(&request, Some(&Deployer("shop"))).await, "foreign");
    assert!(runs(&swarm.store.view()).iter().all(|run| run.kind() != Kind::Volumes));
}

#[tokio::test(start_paused = true)]
async fn a_user_restores_no_volume_of_a_lost_node_that_takes_a_foreign_one_with_it() {
    let swarm = Swarm::with_repository(of_stack("shop")).await;
    swarm.back_up().await;
    swarm.create(of_stack("shop").volume("media")).await;
    swarm.add_pin("media", "node1").await;
    swarm.lose("node1").await;
    pass(20).await;
    let refused = swarm.backups.restore(&restore(""), Some(&Deployer("shop"))).await;
    assert_refused(refused, "together with a volume that is foreign or shared");
    swarm.backups.restore(&restore(""), Some(&Revoked(i32::MAX.into()))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_retention_of_a_stack_deletes_no_backup_of_another() {
    let spec = of_stack("shop").label("skep.volume-backup.keep=last=1");
    let swarm = Swarm::with_repository(spec).await;
    let first = swarm.back_up().await;
    let foreign = swarm.add_backup(&Backup { number: 1, ..first }, "blog", 1);
    let last = swarm.back_up().await;
    swarm.finish(Kind::Cleanup).await;
    assert_eq!(swarm.ids_for("shop").await.unwrap(), [last.id]);
    assert_eq!(swarm.ids_for("blog").await.unwrap(), [foreign]);
}

/// A user whose rights end after this many checks of a change.
struct Revoked(AtomicI32);

impl Rights for Revoked {
    fn may_use_backup(&self, _: &Tables, _: &str, _: &str) -> bool {
        true
    }

    fn check_volume_change(&self, _: &Tables, _: &str) -> Result<()> {
        if self.0.fetch_sub(1, Relaxed) > 0 { Ok(()) } else { refuse("revoked") }
    }
}

#[tokio::test(start_paused = true)]
async fn rights_are_checked_in_a_dry_run_and_again_when_a_run_is_stored() {
    let swarm = Swarm::with_backup().await;
    for (dry_run, checks) in [(true, 0), (false, 1)] {
        let request = RestoreBackupsRequest { dry_run, ..restore("") };
        assert_refused(
            swarm.backups.restore(&request, Some(&Revoked(checks.into()))).await,
            "revoked",
        );
    }
    let started = swarm.backups.start(&Default::default(), Some(&Revoked(1.into()))).await;
    assert_refused(started, "revoked");
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_starts_none_of_its_runs() {
    let swarm = Swarm::with_backup().await;
    let before = runs(&swarm.store.view());
    let started = swarm.backups.start(&Default::default(), Some(&Revoked(0.into()))).await;
    assert_refused(started, "revoked");
    assert_eq!(runs(&swarm.store.view()), before);
}

#[tokio::test(start_paused = true)]
async fn a_user_cancels_no_foreign_run() {
    let swarm = Swarm::with_backup().await;
    swarm.start_run(Kind::Volumes).await;
    assert_refused(swarm.backups.cancel("data", Some(&Revoked(0.into()))).await, "revoked");
    assert_eq!(swarm.backups.cancel("data", Some(&Revoked(1.into()))).await.unwrap().runs.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_user_finds_the_state_of_the_swarm() {
    let swarm = Swarm::with_backup().await;
    assert_eq!(swarm.ids_for("").await.unwrap(), [swarm.status(Kind::Volumes).last.unwrap().id]);
}

#[tokio::test(start_paused = true)]
async fn the_restore_of_a_deployer_waits_for_a_backup_that_has_a_foreign_volume() {
    let swarm = Swarm::with_repository(of_stack("shop")).await;
    swarm.back_up().await;
    swarm.create(of_stack("shop").volume("media")).await;
    *swarm.nodes.fault.lock() = Some((Action::Identify, None));
    swarm.start_run(Kind::Volumes).await;

    swarm.backups.restore(&restore(""), Some(&Deployer("shop"))).await.unwrap();
    pass(5).await;

    let open = skep_records::backups::open_runs(&swarm.store.view());
    let states = Vec::from_iter(open.iter().map(|run| (run.is_cancelled, run.started_at > 0)));
    assert_eq!(states, [(false, true), (false, false)]);
}

#[tokio::test(start_paused = true)]
async fn the_backup_of_a_deployers_host_path_stops_no_service_of_another_stack() {
    for mode in ["stop", "pause"] {
        let swarm = Swarm::with_repository(service("db")).await;
        swarm.nodes.disk("node1").paths.insert("/srv/a".into(), true);
        let exceptions = vec!["bind=/srv/a".into()];
        let policy = StackPolicy { stack: "shop".into(), exceptions, ..Default::default() };
        swarm.store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
        let app = of_project("shop_app").label(&format!("skep.volume-backup={mode}"));
        for spec in [app, service("db")] {
            swarm.create(spec.mount(mount::Type::Bind, "/srv/a").on("node1")).await;
        }
        let request = StartBackupRunsRequest {
            volumes: vec!["shop_app:/srv/a".into()],
            ..Default::default()
        };
        let number = swarm.backups.start(&request, None).await.unwrap().runs[0].number;
        assert_failed(swarm.end_of(number).await, "a service outside of stack shop");
    }
}
