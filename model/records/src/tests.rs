//! Typed objects in a real store.

use skep_objects::cluster;
use skep_proto::{
    dead_managers::DEAD_AFTER_LABEL,
    lost_nodes::AT_ONCE_LABEL,
    skep::{BackupStatus, ClusterSettings, Deployment, IdentityProvider, UserAuthority},
    swarmkit::{Annotations, Cluster, ClusterSpec, Resource},
};
use skep_store::{Selector, Store, solo::lead_alone};

use super::{
    testing::{Flaw, store_unreadable},
    *,
};

fn deployment(stack: &str, number: u64) -> Deployment {
    Deployment { stack: stack.into(), number, ..Deployment::default() }
}

async fn apply(store: &Store, write: &Write) -> bool {
    store.update(|tx| write.apply(tx)).await.is_ok()
}

#[tokio::test]
async fn objects_are_written_listed_and_watched_by_key() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let (_, mut watcher) = store.watch(Selector::any([select::<Deployment>(&["shop"])]));
    for stack in ["Shop", "shop2", "shop/1", "shop"] {
        assert!(apply(&store, &put(&store.view(), &deployment(stack, 1)).unwrap()).await);
    }
    let view = store.view();
    assert_eq!(list::<Deployment>(&view, &[]).count(), 4);
    let listed: Vec<_> = list::<Deployment>(&view, &["shop"]).collect();
    assert_eq!(listed, [Ok(deployment("shop", 1))]);
    let commit = watcher.next().await.unwrap();
    assert_eq!(changed(&commit.events[0]), Some(deployment("shop", 1)));

    let update = put(&view, &Deployment { prune: true, ..deployment("shop", 1) }).unwrap();
    assert!(apply(&store, &update).await);
    assert!(!apply(&store, &update).await, "it is based on an old version");
    let key = deployment::key("shop", 1);
    assert!(apply(&store, &remove::<Deployment>(&view, &key).unwrap()).await);
    assert_eq!(get::<Deployment>(&store.view(), &key), Ok(None));
}

#[tokio::test]
async fn an_object_of_a_newer_version_is_neither_read_nor_replaced() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let object = deployment("shop", 1);
    let Ok(Write::Create(resource)) = put(&store.view(), &object) else { panic!("not new") };
    let mut newer: Resource = resource;
    newer.payload.as_mut().unwrap().type_url =
        format!("skep.v1.Deployment/{}", <Deployment as crate::Typed>::VERSION + 1);
    assert!(apply(&store, &Write::Create(newer)).await);
    let error = ReadError::Newer("skep.deployment/shop/1/".into());
    assert_eq!(get::<Deployment>(&store.view(), &object.key()), Err(error.clone()));
    assert_eq!(put(&store.view(), &object), Err(error));
}

fn spec(labels: &[(&str, &str)]) -> ClusterSpec {
    let labels = labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let annotations = Annotations { name: "default".into(), labels, ..Annotations::default() };
    ClusterSpec { annotations: Some(annotations), ..ClusterSpec::default() }
}

const LIMIT: (&str, &str) = (AT_ONCE_LABEL, "17");
const AFTER: (&str, &str) = (DEAD_AFTER_LABEL, "24h0m0s");
const TIMING: (&str, &str) = ("skep.raft.timing", "fast");

#[test]
fn replaced_labels_are_kept_and_removed_ones_are_not() {
    let updated = |old: &[_], new: &[_]| {
        let mut new = spec(new);
        settings::keep_replaced_labels(&spec(old), &mut new);
        new
    };
    let team = ("team", "a");
    assert_eq!(updated(&[AFTER, TIMING], &[team]), spec(&[AFTER, TIMING, team]));
    assert_eq!(updated(&[LIMIT, TIMING, team], &[team]), spec(&[LIMIT, TIMING, team]));
    assert_eq!(updated(&[LIMIT, AFTER, TIMING], &[LIMIT]), spec(&[LIMIT]));
}

#[tokio::test]
async fn a_new_leader_migrates_labels_and_restores_those_that_a_stock_leader_lost() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let created = store.update(|tx| tx.create(Cluster { id: "c".into(), ..Cluster::default() }));
    created.await.unwrap();
    let after_older_leader = async |labels: &[(&str, &str)]| {
        let mut changed = Cluster::clone(cluster::get(&store.view()).unwrap());
        changed.spec = Some(spec(labels));
        store.update(|tx| tx.update(changed)).await.unwrap();
        store.update(settings::reconcile).await.unwrap();
        let view = store.view();
        let stored = list::<ClusterSettings>(&view, &[]).next().unwrap().unwrap();
        assert_eq!(stored, settings::current(&view));
        cluster::get(&view).unwrap().spec.clone().unwrap()
    };
    let both = after_older_leader(&[LIMIT, AFTER]).await;
    assert_eq!(both, spec(&[LIMIT, AFTER]));
    assert_eq!(after_older_leader(&[]).await, both);
    assert_eq!(after_older_leader(&[LIMIT]).await, spec(&[LIMIT]), "an operator has turned it off");
}

#[tokio::test]
async fn a_new_leader_writes_nothing_if_no_setting_has_changed() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let created = store.update(|tx| tx.create(Cluster { id: "c".into(), ..Cluster::default() }));
    created.await.unwrap();
    let version = store.view().version();
    store.update(settings::reconcile).await.unwrap();
    assert_eq!(store.view().version(), version);
}

#[test]
fn damage_of_the_repository_stays_when_its_checks_lose_their_schedule() {
    let damaged = BackupStatus { is_damaged: true, failures: 1, ..Default::default() };
    let scheduled = BackupStatus { schedule: "@weekly".into(), ..damaged.clone() };
    assert_eq!(backups::unscheduled(scheduled), damaged);
}

#[tokio::test]
async fn a_write_of_an_unreadable_object_fails_and_leaves_it() {
    for flaw in Flaw::ALL {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let object = deployment("shop", 7);
        store.update(|tx| store_unreadable(tx, &object, flaw)).await.unwrap();
        assert!(store.update(|tx| save(tx, &object)).await.is_err());
        assert!(store.update(|tx| delete::<Deployment>(tx, &object.key())).await.is_err());
        assert_eq!(numbers::<Deployment>(&store.view(), &["shop"]), [7]);
        let deleted = store.update(|tx| delete_damaged::<Deployment>(tx, &object.key())).await;
        assert_eq!(deleted, Ok(flaw == Flaw::Damaged));
    }
}

#[tokio::test]
async fn an_unreadable_user_ca_or_provider_is_not_replaced() {
    for flaw in Flaw::ALL {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let (authority, provider) = (UserAuthority::default(), IdentityProvider::default());
        store.update(|tx| store_unreadable(tx, &authority, flaw)).await.unwrap();
        store.update(|tx| store_unreadable(tx, &provider, flaw)).await.unwrap();
        assert!(users::authority(&store.view()).is_err() && users::is_enabled(&store.view()));
        assert!(store.update(|tx| save(tx, &authority)).await.is_err());
        assert!(store.update(|tx| save(tx, &provider)).await.is_err());
    }
}

#[tokio::test]
async fn settings_of_a_newer_version_prevent_only_a_change_of_the_settings() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let cluster = Cluster { id: "c".into(), spec: Some(spec(&[LIMIT])), ..Cluster::default() };
    store.update(|tx| tx.create(cluster)).await.unwrap();
    let newer = ClusterSettings::default();
    store.update(|tx| store_unreadable(tx, &newer, Flaw::Newer)).await.unwrap();
    store.update(settings::reconcile).await.unwrap();
    store.update(|tx| settings::store_labelled(tx, &spec(&[LIMIT]))).await.unwrap();
    assert!(store.update(|tx| settings::store_labelled(tx, &spec(&[]))).await.is_err());
    assert!(get::<ClusterSettings>(&store.view(), &newer.key()).is_err());
    assert!(settings::current(&store.view()).lost_nodes_at_once.is_some());
}
