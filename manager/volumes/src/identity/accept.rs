//! `skep volume accept`: the operator declares what a node has to be the data of a pinned volume.

use skep_objects::pinned_data::{obstacle, raised};
use skep_proto::{
    skep::{AcceptVolumeRequest, FoundData, VolumeChange, VolumePin, pinned_data::State},
    swarmkit::Node,
};
use skep_resources::volumes::{self, hostname};
use skep_store::{Tables, Tx};

use super::set_data;
use crate::{
    Volumes,
    error::{Result, refuse},
    pins::check_idle,
    users::locate,
};

impl Volumes {
    /// Lets tasks start on the volume as it is. No task is stopped, and no file changes.
    pub async fn accept(&self, request: &AcceptVolumeRequest) -> Result<VolumeChange> {
        let AcceptVolumeRequest { name, empty, dry_run, .. } = request;
        let node_id = &locate(&self.store.view(), name, &request.node_id)?;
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
        if !dry_run {
            let state = if *empty { State::AcceptedEmpty } else { State::Accepted };
            let accept = |tx: &mut Tx| {
                let pin = idle_pin(tx, name, node_id)?;
                set_data(tx, &pin, raised(pin.data.as_ref(), state, tx.now()))
            };
            self.store.update(accept).await?;
        }
        Ok(change)
    }
}

fn idle_pin(tables: &Tables, name: &str, node_id: &str) -> Result<VolumePin> {
    check_idle(tables, name)?;
    let Some(pin) = volumes::pin(tables, name, node_id)? else {
        let host = hostname(tables, node_id);
        return refuse(format!("volume {name} is not pinned on {host}; see 'skep volume pin'"));
    };
    if tables.get_text::<Node>(node_id).is_none() {
        return refuse(format!(
            "node {} was removed; name another node with 'skep volume pin --force --node NODE {name}'",
            pin.hostname
        ));
    }
    Ok(pin)
}

/// The operator must know whether tasks start with files or without any.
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
