//! `skep volume rm`.

use skep_objects::{task::is_on_worker, volumes::service_name};
use skep_orchestrator::pins::update_waiting_tasks;
use skep_proto::skep::{RemoveLocalVolumeRequest, VolumeChange, VolumeCopy};
use skep_resources::{
    delete, stored,
    volumes::{hostname, is_pinned_on},
};
use skep_store::{Tables, Tx};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    operation::tasks_on,
    pins::check_idle,
};

impl Volumes {
    /// Removes a volume from the node that the request names, unless it is pinned or used there.
    pub async fn remove(&self, request: &RemoveLocalVolumeRequest) -> Result<VolumeChange> {
        let RemoveLocalVolumeRequest { name, node_id, forget, dry_run, purge } = request;
        let hostname = hostname(&self.store.view(), node_id).to_owned();
        check_unused(&self.store.view(), name, node_id)?;
        let exists = if *forget {
            stored::<VolumeCopy>(&self.store.view(), &[name, node_id]).is_some()
        } else {
            let facts = self.inspect(node_id, name).await?;
            facts.exists || *purge && !facts.kept.is_empty()
        };
        if !exists {
            return Err(VolumeError::not_found(
                &self.store.view(),
                name,
                format!("{name} on {hostname}"),
            ));
        }
        let mut kept = None;
        if !dry_run {
            // The inspection may have taken long. This write also proves that the state is current.
            let remove_record = |tx: &mut Tx| -> Result<()> {
                check_unused(tx, name, node_id)?;
                Ok(delete::<VolumeCopy>(tx, &[name, node_id])?)
            };
            self.store.update(remove_record).await?;
            if !forget {
                kept = self.remove_on_node(node_id, name, *purge).await?;
            }
            // A new replica may wait for the removal of an old copy.
            self.store
                .update(|tx| -> Result<()> {
                    Ok(update_waiting_tasks(tx, std::slice::from_ref(name))?)
                })
                .await?;
        }
        Ok(VolumeChange { hostname, warnings: Vec::new(), kept, is_purged: *purge })
    }
}

fn check_unused(tables: &Tables, name: &str, node_id: &str) -> Result<()> {
    check_idle(tables, name)?;
    let (host, names) = (hostname(tables, node_id), [name.to_owned()]);
    if let Some(task) = tasks_on(tables, &names, node_id).find(|task| is_on_worker(task)) {
        return refuse(format!("{} uses volume {name} on {host}", service_name(task)));
    }
    if is_pinned_on(tables, name, node_id) {
        return refuse(format!(
            "volume {name} is pinned on {host}; to delete its data, unpin it first"
        ));
    }
    Ok(())
}
