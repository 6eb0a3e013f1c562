//! `skep volume rm`.

use skep_objects::{task::is_on_worker, volumes::service_name};
use skep_placement::{copies, pinned_data::is_wrong, pins, update_waiting_tasks};
use skep_proto::skep::{RemoveLocalVolumeRequest, VolumeChange};
use skep_records::volumes::hostname;
use skep_store::{Tables, Tx};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    identity::Checked,
    operation::tasks_on,
    pins::check_idle,
};

impl Volumes {
    /// Removes a volume from the node that the request names, unless it is used there, or has the
    /// data of a pin.
    pub async fn remove(&self, request: &RemoveLocalVolumeRequest) -> Result<VolumeChange> {
        let RemoveLocalVolumeRequest { name, node_id, forget, dry_run, purge } = request;
        let hostname = hostname(&self.store.view(), node_id).to_owned();
        if pins::is_pinned_on(&self.store.view(), name, node_id) {
            // The right data may have returned since the last check.
            if self.check_data(name, node_id).await? == Checked::NoAnswer && !forget {
                return refuse(format!(
                    "volume {name} is pinned on {hostname}, which has not identified its data"
                ));
            }
        }
        check_unused(&self.store.view(), name, node_id)?;
        let exists = if *forget {
            copies::get(&self.store.view(), name, node_id) != Ok(None)
        } else {
            let facts = self.inspect(node_id, name).await?;
            facts.exists || *purge && !facts.kept.is_empty()
        };
        if !exists {
            let shown = format!("{name} on {hostname}");
            return Err(VolumeError::not_found(&self.store.view(), name, shown));
        }
        let mut kept = None;
        if !dry_run {
            // The inspection may have taken long. This write also proves that the state is current.
            let begin = |tx: &mut Tx| -> Result<()> {
                check_unused(tx, name, node_id)?;
                // An old copy must stay one if the removal fails. Any other must attract no task.
                if !copies::is_old(tx, name, node_id)? {
                    copies::remove(tx, name, node_id)?;
                }
                Ok(())
            };
            self.store.update(begin).await?;
            if !forget {
                kept = self.remove_on_node(node_id, name, *purge).await?;
            }
            let finish = |tx: &mut Tx| -> Result<()> {
                copies::remove(tx, name, node_id)?;
                // A new replica may wait for the removal of an old copy.
                Ok(update_waiting_tasks(tx, std::slice::from_ref(name))?)
            };
            self.store.update(finish).await?;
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
    if pins::get(tables, name, node_id)?.is_some_and(|pin| !is_wrong(&pin)) {
        return refuse(format!(
            "volume {name} is pinned on {host}; to delete its data, unpin it first"
        ));
    }
    Ok(())
}
