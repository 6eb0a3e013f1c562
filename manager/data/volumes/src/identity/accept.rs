//! `skep volume accept`: the operator declares what a node has to be the data of a pinned volume.

use skep_objects::task::id;
use skep_placement::{
    pinned_data::{obstacle, raised},
    pins,
};
use skep_proto::{
    skep::{AcceptVolumeRequest, FoundData, VolumeChange, VolumePin, pinned_data::State},
    swarmkit::Node,
};
use skep_records::{backups::status_of, volumes::hostname};
use skep_store::{Tables, Tx};

use super::set_data;
use crate::{
    Volumes,
    error::{Result, refuse},
    operation::transitions::reject_tasks,
    pins::check_idle,
    users::{self, User, requested_node, service_names},
};

impl Volumes {
    /// Lets tasks start on the volume as it is. No task is stopped, and no file changes.
    pub async fn accept(&self, request: &AcceptVolumeRequest) -> Result<VolumeChange> {
        let AcceptVolumeRequest { name, empty, dry_run, .. } = request;
        let node_id = &requested_node(&self.store.view(), name, &request.node_id)?;
        // The volume may have been removed since the node's last report.
        self.check_data(name, node_id).await?;
        let pin = idle_pin(&self.store.view(), name, node_id)?;
        let mut change = VolumeChange { hostname: pin.hostname.clone(), ..Default::default() };
        if obstacle(&pin).is_none() {
            change
                .warnings
                .push(format!("nothing keeps tasks from volume {name}, so it stays as it is"));
            return Ok(change);
        }
        match self.identify(node_id, name).await {
            Ok(found) => check_files(&pin, &found, *empty)?,
            Err(error) => change.warnings.push(format!("the volume was not looked at: {error}")),
        }
        let jobs = backups(&self.store.view(), name, node_id);
        change.warnings.extend(service_names(&jobs).into_iter().map(|job| {
            format!(
                "the next run of {job} saves this data as the latest backup; if you still want to \
                 restore an earlier one, run 'skep service update --cron-suspend {job}'"
            )
        }));
        let status = status_of(&self.store.view(), &pin);
        if status.is_some_and(|status| status.last.is_some() && !status.schedule.is_empty()) {
            change.warnings.push(format!(
                "the next backup saves this data as the newest; 'skep backup ls {name}' lists the earlier ones"
            ));
        }
        if !dry_run {
            let state = if *empty { State::AcceptedEmpty } else { State::Accepted };
            let accept = |tx: &mut Tx| {
                let pin = idle_pin(tx, name, node_id)?;
                set_data(tx, &pin, raised(pin.data.as_ref(), state, tx.now()))?;
                pins::note_replacement(tx, name)?;
                fail_waiting_backups(tx, name, node_id)
            };
            self.store.update(accept).await?;
        }
        Ok(change)
    }
}

fn backups(tables: &Tables, name: &str, node_id: &str) -> Vec<User> {
    let mut users = users::of_volumes(tables, &[name.to_owned()], node_id);
    users.retain(|user| user.backs_up(name));
    users
}

/// Rejects the backup tasks that are waiting for the volume. A run that waited for the lost data
/// must not immediately save its replacement.
fn fail_waiting_backups(tx: &mut Tx, name: &str, node_id: &str) -> Result<()> {
    let mut waiting = backups(tx, name, node_id);
    waiting.retain(|user| user.task.meta.is_some() && !user.is_active());
    let ids = Vec::from_iter(waiting.iter().filter_map(|user| id(&user.task)));
    reject_tasks(tx, &ids, format!("volume {name} did not have its data"))
}

fn idle_pin(tables: &Tables, name: &str, node_id: &str) -> Result<VolumePin> {
    check_idle(tables, name)?;
    let Some(pin) = pins::get(tables, name, node_id)? else {
        let host = hostname(tables, node_id);
        return refuse(format!(
            "volume {name} is not pinned on {host}; see 'skep volume pin --help'"
        ));
    };
    if tables.get_text::<Node>(node_id).is_none() {
        return refuse(format!(
            "node {} was removed; name another node with 'skep volume pin --force --node NODE {name}'",
            pin.hostname
        ));
    }
    Ok(pin)
}

/// Checks that `--empty` is given exactly if the volume has no files, so that the operator knows
/// whether tasks will start with data.
fn check_files(pin: &VolumePin, found: &FoundData, empty: bool) -> Result<()> {
    let VolumePin { name, hostname, .. } = pin;
    match (found.exists && !found.is_empty, empty) {
        (false, false) => refuse(format!(
            "volume {name} has no files on {hostname}; add --empty to start its tasks without data"
        )),
        (true, true) => refuse(format!(
            "volume {name} has files on {hostname}; leave out --empty to use them, or first remove \
             them with 'skep volume rm --node {hostname} {name}'"
        )),
        _ => Ok(()),
    }
}
