//! Removes what `unused` finds.

use std::collections::BTreeSet;

use skep_placement::{existing, sticky_slots};
use skep_proto::skep::{RemoveLocalVolumeRequest, VolumeChange};
use skep_store::Tx;

use crate::{
    Volumes,
    error::{Result, refuse},
    unused::{Uses, external_volumes, is_removed, removed_services},
};

impl Volumes {
    /// Removes an unused volume from its node, and then its pin. So a failure at any point leaves
    /// the volume pinned and listed.
    pub async fn prune(&self, request: &RemoveLocalVolumeRequest) -> Result<VolumeChange> {
        let RemoveLocalVolumeRequest { name, node_id, forget, dry_run, purge } = request;
        let check = |tx: &mut Tx| {
            if external_volumes(tx)?.contains(name) {
                return refuse(format!("a project declares volume {name} as external"));
            }
            Uses::of(tx).check(tx, name, node_id)
        };
        let candidate = self.store.update(check).await?;
        let Some(volume) = self.ask_node(candidate, "").await else {
            return refuse(format!(
                "a container uses volume {name}, or it is not known to be from a service"
            ));
        };
        let mut warnings = Vec::new();
        if !volume.problem.is_empty() {
            if !forget {
                return refuse(format!("{}; --forget removes only the pin", volume.problem));
            }
            warnings.push(format!("the data of volume {name} stays on {}", volume.hostname));
        }
        let mut kept = None;
        if !dry_run {
            if volume.size_bytes.is_some() {
                // The inspection may have taken long.
                self.store.update(check).await?;
                kept = self.remove_on_node(node_id, name, *purge).await?;
            }
            let remove_records = |tx: &mut Tx| -> Result<()> {
                check(tx)?;
                Ok(existing::forget(tx, name, node_id)?)
            };
            self.store.update(remove_records).await?;
        }
        Ok(VolumeChange { hostname: volume.hostname, warnings, kept, is_purged: *purge })
    }

    /// Removes the records of the slots of those services that are removed and have no pin.
    /// Returns their names.
    pub async fn prune_slots(&self, service_names: &[String]) -> Result<Vec<String>> {
        let wanted = BTreeSet::from_iter(service_names);
        let mut names = removed_services(&self.store.view(), &[], "");
        names.retain(|name| wanted.contains(name));
        let view = self.store.view();
        let mut slots = Vec::new();
        for name in &names {
            slots.extend(
                sticky_slots::numbers(&view, name).into_iter().map(|slot| (name.clone(), slot)),
            );
        }
        drop(view);
        for result in self.store.batch(slots, remove_slot).await {
            result?;
        }
        Ok(names)
    }
}

fn remove_slot(tx: &mut Tx, (name, slot): (String, u64)) -> Result<()> {
    if !is_removed(tx, &name) {
        return refuse(format!("service {name} was created again"));
    }
    Ok(sticky_slots::remove(tx, &name, slot)?)
}

#[cfg(test)]
mod tests {
    use skep_placement::pins::is_pinned;
    use skep_proto::{skep::VolumePin, swarmkit::Node};

    use super::*;
    use crate::single_node::{FakeNode, Swarm, idle_service};

    impl Swarm {
        /// Stores what a sticky service leaves.
        async fn leave(&self, service: &str, volume: &str, node_id: &str) {
            let pin = VolumePin {
                name: volume.into(),
                node_id: node_id.into(),
                service_name: service.into(),
                slot: 1,
                ..Default::default()
            };
            let written = self.volumes.store.update(|tx| {
                skep_records::save(tx, &pin)?;
                sticky_slots::set(tx, service, 1, node_id.parse().ok())
            });
            written.await.unwrap();
        }

        async fn prune(&self, name: &str, node_id: &str, forget: bool) -> bool {
            let (name, node_id) = (name.into(), node_id.into());
            let request = RemoveLocalVolumeRequest { name, node_id, forget, ..Default::default() };
            self.volumes.prune(&request).await.is_ok()
        }

        async fn unused_names(&self, stack: &str) -> Vec<String> {
            let volumes = self.volumes.unused(stack).await.unwrap().volumes;
            volumes.into_iter().map(|volume| volume.name).collect()
        }
    }

    #[tokio::test]
    async fn what_a_removed_service_has_left_is_listed_and_removed() {
        let swarm = Swarm::of(FakeNode::default()).await;
        swarm.leave("shop_db", "shop_data", "n1").await;
        swarm.leave("shop_db", "shop_logs", "n1").await;
        swarm.leave("blog_db", "blog_data", "removed").await;
        assert_eq!(swarm.unused_names("").await, ["blog_data", "shop_data", "shop_logs"]);
        assert_eq!(swarm.unused_names("blog").await, ["blog_data"]);

        assert!(swarm.prune("shop_data", "n1", false).await);
        assert!(swarm.prune("blog_data", "removed", false).await);
        assert_eq!(*swarm.node.removed.lock().unwrap(), ["shop_data"]);
        assert_eq!(swarm.unused_names("").await, ["shop_logs"]);
        let names = ["blog_db".to_owned(), "shop_db".to_owned()];
        assert_eq!(swarm.volumes.prune_slots(&names).await.unwrap(), ["blog_db"]);
        let view = swarm.volumes.store.view();
        assert_eq!(names.map(|name| sticky_slots::numbers(&view, &name).len()), [0, 1]);
    }

    #[tokio::test]
    async fn a_volume_stays_if_a_service_has_come_since_the_list() {
        let swarm = Swarm::of(FakeNode::default()).await;
        swarm.leave("db", "data", "n1").await;
        assert_eq!(swarm.unused_names("").await, ["data"]);
        swarm.create(idle_service("renamed", "data", "/data")).await;
        assert!(!swarm.prune("data", "n1", true).await);
        assert!(swarm.unused_names("").await.is_empty());
        assert!(swarm.node.removed.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn the_slots_of_a_service_that_has_just_returned_stay() {
        let swarm = Swarm::of(FakeNode::default()).await;
        swarm.leave("db", "data", "n1").await;
        swarm.create(idle_service("db", "data", "/data")).await;
        let store = &swarm.volumes.store;
        assert!(store.update(|tx| remove_slot(tx, ("db".into(), 1))).await.is_err());
        assert_eq!(sticky_slots::numbers(&store.view(), "db"), [1]);
    }

    #[tokio::test]
    async fn a_volume_that_its_node_does_not_delete_stays_pinned() {
        let swarm = Swarm::of(FakeNode { cannot_remove: true, ..Default::default() }).await;
        swarm.create(Node { id: "silent".into(), ..Default::default() }).await;
        swarm.leave("a", "data", "n1").await;
        swarm.leave("b", "other", "silent").await;
        assert!(!swarm.prune("data", "n1", false).await);
        assert!(!swarm.prune("other", "silent", false).await);
        assert_eq!(swarm.unused_names("").await, ["data", "other"]);
        assert!(swarm.prune("other", "silent", true).await);
        assert!(!is_pinned(&swarm.volumes.store.view(), "other"));
    }
}
