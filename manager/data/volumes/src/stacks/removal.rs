//! `skep down --volumes`.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{
    labels::{COMPOSE_PROJECT, STACK},
    node::has_no_engine,
    task::{is_on_lost_node, is_on_worker},
};
use skep_placement::{existing, sticky_slots};
use skep_proto::{
    skep::{RemoveStackVolumesRequest, RemoveStackVolumesResponse, UnusedVolume},
    swarmkit::{Node, Task},
};
use skep_records::{projects, volumes::hostname};
use skep_store::{Tables, Tx};
use tokio::time::{sleep, timeout};

use super::{files::forget_removed, keys};
use crate::{
    Volumes,
    error::{Result, VolumeError},
    rights::Rights,
    unused::{Uses, is_removed},
};

/// How long the tasks of removed services may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of trying to remove one volume of a stack.
enum Outcome {
    Removed(Option<u64>),
    /// The volume was kept, although the user may expect its removal.
    Kept(String),
    /// The volume does not belong to the stack.
    Foreign,
}

impl Volumes {
    /// Removes the volumes that the stack has created, their pins, and the slots that they kept.
    /// It spares those that its last deployment declares as external, and continues after a volume
    /// that cannot be removed.
    pub async fn remove_of_stack(
        &self,
        request: &RemoveStackVolumesRequest,
        owns: impl Fn(&Tables, &str) -> bool,
        rights: Option<&dyn Rights>,
    ) -> Result<RemoveStackVolumesResponse> {
        let stopped = async {
            while !request.dry_run && has_stopping_tasks(&self.store.view(), &request.stack) {
                sleep(POLL_INTERVAL).await;
            }
        };
        // A task that takes longer is reported with its volume.
        let _ = timeout(STOP_TIMEOUT, stopped).await;
        let record = projects::record(&self.store.view(), &request.stack)?.unwrap_or_default();
        let is_meant = |tables: &Tables, name: &str| {
            (owns(tables, name) || request.own_names.iter().any(|one| one == name))
                && request
                    .external_names
                    .iter()
                    .chain(&record.external_volumes)
                    .all(|one| one != name)
        };
        let mut response = RemoveStackVolumesResponse::default();
        let keys = keys(&self.store.view(), is_meant);
        for [name, node_id] in keys {
            let has_own_name = owns(&self.store.view(), &name);
            let hostname = hostname(&self.store.view(), &node_id).to_owned();
            let outcome = self.remove_copy(request, &name, &node_id, has_own_name, rights).await;
            let volume = UnusedVolume { name, node_id, hostname, ..Default::default() };
            match outcome {
                Ok(Outcome::Removed(size_bytes)) => {
                    response.volumes.push(UnusedVolume { size_bytes, ..volume });
                }
                Ok(Outcome::Kept(warning)) => response.warnings.push(warning),
                Ok(Outcome::Foreign) => {}
                Err(error) => {
                    response.volumes.push(UnusedVolume { problem: error.to_string(), ..volume });
                }
            }
        }
        if !request.dry_run {
            let names = services_without_data(&self.store.view(), &owns);
            self.prune_slots(&names).await?;
            self.store.update(|tx| forget_removed(tx, &request.stack, &owns)).await?;
        }
        Ok(response)
    }

    /// Removes a volume's copy on one node if it belongs to the stack. The volume's labels decide
    /// that, because the name alone could be that of an external volume.
    async fn remove_copy(
        &self,
        request: &RemoveStackVolumesRequest,
        name: &str,
        node_id: &str,
        has_own_name: bool,
        rights: Option<&dyn Rights>,
    ) -> Result<Outcome> {
        let node = self.store.view().get_text::<Node>(node_id).cloned();
        let facts = match node {
            // A removed or simulated node has only records.
            None => Default::default(),
            Some(node) if has_no_engine(node.description.as_ref()) => Default::default(),
            Some(_) => match self.inspect(node_id, name).await {
                Err(_) if !has_own_name => return Ok(Outcome::Foreign),
                facts => facts?,
            },
        };
        let has_label = |label: &str| facts.labels.get(label) == Some(&request.stack);
        let is_adopted = has_own_name && has_label(COMPOSE_PROJECT);
        if is_adopted && request.own_names.iter().all(|one| one != name) {
            return Ok(Outcome::Kept(format!(
                "volume {name} stays, because docker compose has created it; an administrator can unpin and remove it"
            )));
        }
        if !(has_label(STACK) || is_adopted || has_own_name && !facts.exists) {
            return Ok(Outcome::Foreign);
        }
        // An exception lets a stack mount a volume, which then may get its label.
        if rights.is_some_and(|user| user.check_volume_change(&self.store.view(), name).is_err()) {
            return Ok(Outcome::Kept(format!(
                "volume {name} stays, because it is not only the stack's; an administrator can remove it"
            )));
        }
        let removed = Outcome::Removed(facts.exists.then_some(facts.size_bytes));
        if request.dry_run {
            return Ok(removed);
        }
        let check = |tx: &mut Tx| Uses::of(tx).check(tx, name, node_id).map(drop);
        self.store.update(check).await?;
        if facts.exists {
            self.remove_on_node(node_id, name, false).await?;
        }
        let remove_records = |tx: &mut Tx| {
            check(tx)?;
            Ok::<_, VolumeError>(existing::forget(tx, name, node_id)?)
        };
        self.store.update(remove_records).await?;
        Ok(removed)
    }
}

fn has_stopping_tasks(tables: &Tables, stack: &str) -> bool {
    tables.all::<Task>().filter(|task| is_on_worker(task)).any(|task| {
        task.service_annotations.as_ref().is_some_and(|service| {
            service.labels.get(STACK).is_some_and(|label| label == stack)
                && is_removed(tables, &service.name)
                && !is_on_lost_node(tables, task)
        })
    })
}

/// Returns the stack's sticky services that have no host paths. A service with host paths keeps its
/// slot records, to find the paths again.
fn services_without_data(tables: &Tables, owns: impl Fn(&Tables, &str) -> bool) -> Vec<String> {
    let slots = sticky_slots::readable(tables).filter(|slot| owns(tables, &slot.service_name));
    let mut names = BTreeSet::from_iter(slots.map(|slot| slot.service_name));
    names.retain(|name| match sticky_slots::list(tables, name) {
        Ok(slots) => slots.iter().all(|slot| slot.host_paths.is_empty()),
        Err(_) => false,
    });
    names.into_iter().collect()
}
