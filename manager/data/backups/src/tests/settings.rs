//! Changes of the repository, and who has its keys.

use skep_proto::swarmkit::{Node, NodeRole};

use super::*;
use crate::keys::recipients_after;

fn replacement(url: &str, password: &str) -> AddRepositoryRequest {
    let access = ResticAccess { url: url.into(), password: password.into(), ..Default::default() };
    AddRepositoryRequest { access: Some(access), replace: true, settings: None }
}

#[tokio::test(start_paused = true)]
async fn a_repository_is_replaced_only_on_a_valid_request() {
    let swarm = Swarm::with_backup().await;
    let valid = || replacement("/other", "secret");
    let settings = Some(RepositorySettings { schedule: "never".into(), ..Default::default() });
    for (request, reason) in [
        (AddRepositoryRequest { replace: false, ..valid() }, "--replace"),
        (AddRepositoryRequest { settings, ..valid() }, "invalid --schedule"),
        (replacement("/other", ""), "password"),
    ] {
        assert_refused(swarm.backups.add(request).await, reason);
    }
    swarm.backups.add(valid()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn new_keys_leave_the_retention_as_it_is() {
    let swarm = Swarm::with_backup().await;
    let settings = Some(RepositorySettings { keep: "yearly=9".into(), ..Default::default() });
    let request = replacement("/backups", "new");
    swarm.backups.add(AddRepositoryRequest { settings, ..request.clone() }).await.unwrap();
    assert_eq!(swarm.backups.add(request).await.unwrap().settings.unwrap().keep, "yearly=9");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_settings_does_not_undo_a_replacement_that_runs_beside_it() {
    let swarm = Swarm::with_backup().await;
    let only_settings = AddRepositoryRequest { replace: true, ..Default::default() };
    let (replaced, changed) = tokio::join!(
        biased;
        swarm.backups.add(replacement("/another", "new")),
        swarm.backups.add(only_settings)
    );
    replaced.unwrap();
    assert_refused(changed, "changed meanwhile");
    assert_eq!(swarm.backups.summary().unwrap().url, "/another");
}

#[tokio::test(start_paused = true)]
async fn results_of_backups_do_not_count_for_another_repository() {
    for (url, is_same) in [("/backups", true), ("/another", false)] {
        let swarm = Swarm::with_backup().await;
        swarm.backups.add(replacement(url, "new")).await.unwrap();
        assert_eq!(swarm.status(Kind::Volumes).last.is_some(), is_same);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repository_stays_while_a_run_uses_it() {
    let swarm = Swarm::with_backup().await;
    let number = swarm.start_run(Kind::Volumes).await;
    assert_refused(swarm.backups.add(replacement("/other", "new")).await, "has not ended");
    assert_refused(swarm.backups.remove().await, "has not ended");
    swarm.end_of(number).await;
    swarm.backups.remove().await.unwrap();
    assert_refused(swarm.backups.summary(), "has no repository");
}

#[tokio::test(start_paused = true)]
async fn the_key_that_all_nodes_got_is_removed_on_request_and_named_until_then() {
    let step = || AddRepositoryRequest { replace: true, ..Default::default() };
    for (request, failing, warning) in [
        (step(), None, None),
        (replacement("/backups", "new"), None, None),
        // This is what the test of a rebuild sends.
        (replacement("/backups", "secret"), None, Some("remove that key with")),
        (step(), Some("remove keys"), Some("it could not be removed")),
    ] {
        let swarm = Swarm::with_backup().await;
        let node_access = Some(ResticAccess::default());
        let released = BackupRepository { node_access, ..swarm.backups.repository().unwrap() };
        swarm.store.update(|tx| skep_records::save(tx, &released)).await.unwrap();
        swarm.nodes.repository.content().has_shared_key = true;
        swarm.nodes.repository.content().failing = failing;

        let warnings = swarm.backups.add(request).await.unwrap().warnings.concat();

        assert!(warning.map_or(warnings.is_empty(), |it| warnings.contains(it)), "{warnings}");
        assert_eq!(swarm.nodes.repository.content().has_shared_key, warning.is_some());
        assert_eq!(swarm.backups.repository().unwrap().node_access.is_some(), warning.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_manager_is_recorded_as_a_recipient_of_the_keys() {
    let swarm = Swarm::with_backup().await;
    let promote = |node: &mut Node| node.spec.as_mut().unwrap().set_desired_role(NodeRole::Manager);
    swarm.change_node("node3", promote).await;
    pass(11).await;
    assert_eq!(
        swarm.backups.summary().unwrap().key_recipients.unwrap().node_ids,
        ["node1", "node3"]
    );
}

#[test]
fn recipients_count_until_both_the_password_and_the_keys_of_the_storage_have_changed() {
    let access = |password: &str, key: &str| ResticAccess {
        password: password.into(),
        environment: [("KEY".into(), key.into())].into(),
        ..Default::default()
    };
    let key_recipients = Some(KeyRecipients { node_ids: vec!["node1".into()] });
    let old = BackupRepository {
        access: Some(access("old", "old")),
        key_recipients,
        ..Default::default()
    };
    for (password, key, count) in [("old", "new", 1), ("new", "old", 1), ("new", "new", 0)] {
        let recipients = recipients_after(Some(&old), &access(password, key)).unwrap();
        assert_eq!(recipients.node_ids.len(), count, "{password} {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn replacing_the_repository_without_a_url_changes_only_its_settings() {
    let swarm = Swarm::with_backup().await;
    let settings = RepositorySettings { cleanup_schedule: "off".into(), ..Default::default() };
    let request = AddRepositoryRequest { access: None, settings: Some(settings), replace: true };
    let added = swarm.backups.add(request).await.unwrap();
    assert_eq!([added.url, added.settings.unwrap().cleanup_schedule], ["/backups", "off"]);
    assert_eq!(swarm.backups.access().unwrap().password, "secret");
    assert!(swarm.status(Kind::Volumes).last.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_the_state_only_delays_a_change_of_the_repository() {
    let swarm = Swarm::with_backup().await;
    swarm.start_run(Kind::Swarm).await;
    swarm.backups.add(replacement("/other", "new")).await.unwrap();
    swarm.start_run(Kind::Swarm).await;
    swarm.backups.remove().await.unwrap();
}
