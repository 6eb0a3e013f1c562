//! The leader applies the rights of a user to what a request would really read, save and move.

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

    /// Adds a backup like this one that another swarm or stack has made, and returns its ID.
    fn add_backup(&self, backup: &Backup, stack: &str, attempt: u64) -> String {
        let (host, mut content) = (catalog::host(&backup.swarm), self.nodes.repository.content());
        let mut receipt = catalog::receipt_tags(backup, attempt);
        receipt.extend(catalog::stack_tag(stack));
        content.add(&host, &receipt, 0);
        content.add(&host, &catalog::tags(backup, attempt), 9)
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
    let (name, node_id) = ("media".into(), "node1".into());
    let pin = VolumePin { name, node_id, ..Default::default() };
    swarm.store.update(|tx| skep_resources::save(tx, &pin)).await.unwrap();
    swarm.lose("node1").await;
    pass(20).await;
    let refused = swarm.backups.restore(&restore(""), Some(&Deployer("shop"))).await;
    assert_refused(refused, "together with a volume that is foreign or shared");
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
