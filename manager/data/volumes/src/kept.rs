//! The data that nodes keep of replaced and removed volumes, and its restore.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use skep_diagnosis::finding::shortened;
use skep_objects::{node::machines, quote::bare};
use skep_placement::pins;
use skep_proto::skep::{
    ImportVolumeRequest, KeptData, RestoreVolumeRequest, RestoreVolumeResponse, VolumeCommand,
    VolumeFacts, volume_command::Action,
};
use skep_records::volumes::hostname;
use skep_resource_usage::Samples;
use skep_store::Tables;

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    pins::check_idle,
    rights::Rights,
    users::{self, User, requested_node, service_names},
};

/// Lists the kept data that nodes report for the volumes in `names`, or for all volumes if that is
/// empty. Each node's newest entry comes first.
pub fn list(tables: &Tables, samples: &Samples, names: &[String]) -> Vec<KeptData> {
    let mut all = Vec::new();
    for node in machines(tables) {
        let report = samples.of_node(node).and_then(|report| report.volumes.as_ref());
        for kept in report.into_iter().flat_map(|report| &report.kept) {
            if names.is_empty() || names.contains(&kept.name) {
                all.push(with_node(tables, &node.id, kept.clone()));
            }
        }
    }
    let users = if all.is_empty() { Vec::new() } else { users::all(tables) };
    let mut users_of: BTreeMap<&str, Vec<&User>> = BTreeMap::new();
    for user in &users {
        for volume in &user.volumes {
            users_of.entry(&volume.name).or_default().push(user);
        }
    }
    for kept in &mut all {
        let of_volume = users_of.get(kept.name.as_str()).cloned().unwrap_or_default();
        kept.service_names =
            service_names(of_volume.into_iter().filter(|user| user.may_be_on(&kept.node_id)));
    }
    all
}

impl Volumes {
    /// Starts an import whose data is kept data. The node keeps what that import replaces.
    pub async fn restore(
        &self,
        request: &RestoreVolumeRequest,
        transfer_id: u64,
        rights: Option<&dyn Rights>,
    ) -> Result<RestoreVolumeResponse> {
        let RestoreVolumeRequest { name, kept_id, stop, dry_run, .. } = request;
        let node_id = choose_node(&self.store.view(), &self.reports.samples(), request)?;
        let host = hostname(&self.store.view(), &node_id).to_owned();
        check_pin(&self.store.view(), name, &node_id)?;
        let mut facts = self.inspect(&node_id, name).await?;
        // The name alone could also be that of a removed stack's volume.
        facts.kept.retain(|kept| {
            rights.is_none_or(|user| user.may_use_backup(&self.store.view(), &kept.stack, name))
        });
        let kept = choose_data(facts, name, kept_id, &host)?;
        // A new transfer would end that of a running operation.
        check_idle(&self.store.view(), name)?;
        let command = |action| VolumeCommand::new(action, name, transfer_id);
        if !dry_run {
            let begin = VolumeCommand { kept_id: kept.id.clone(), ..command(Action::BeginRestore) };
            self.ask(&node_id, begin).await?;
        }
        let import = ImportVolumeRequest {
            name: name.clone(),
            node_id: node_id.clone(),
            transfer_id,
            replace: true,
            stop: *stop,
            dry_run: *dry_run,
        };
        let started = self.import(&import).await;
        // After other errors the operation may be stored. The node ends an unused transfer itself.
        if !dry_run && matches!(started, Err(VolumeError::Refused(_))) {
            let _ = self.ask(&node_id, command(Action::Discard)).await;
        }
        let restored = Some(with_node(&self.store.view(), &node_id, kept));
        Ok(RestoreVolumeResponse { operation: started?.operations.pop(), restored })
    }

    /// Removes a volume from a node, and returns what the node keeps of it.
    pub(crate) async fn remove_on_node(
        &self,
        node_id: &str,
        name: &str,
        purge: bool,
    ) -> Result<Option<KeptData>> {
        let command = VolumeCommand { purge, ..VolumeCommand::new(Action::Remove, name, 0) };
        let answer = self.ask(node_id, command).await?;
        let kept = KeptData::decode(&*answer).ok().filter(|kept| kept.name == name);
        Ok(kept.map(|kept| with_node(&self.store.view(), node_id, kept)))
    }
}

fn with_node(tables: &Tables, node_id: &str, kept: KeptData) -> KeptData {
    KeptData { node_id: node_id.to_owned(), hostname: hostname(tables, node_id).to_owned(), ..kept }
}

/// Chooses the node whose kept data is restored: the requested node, or the volume's node if it has
/// such data, or else the only node that does.
fn choose_node(
    tables: &Tables,
    samples: &Samples,
    request: &RestoreVolumeRequest,
) -> Result<String> {
    let RestoreVolumeRequest { name, node_id, kept_id, .. } = request;
    let located = requested_node(tables, name, node_id);
    if !node_id.is_empty() {
        return located;
    }
    let mut reported = list(tables, samples, std::slice::from_ref(name));
    reported.retain(|kept| is_meant(kept, kept_id));
    let keepers = BTreeSet::from_iter(reported.into_iter().map(|kept| kept.node_id));
    match (located, Vec::from_iter(keepers).as_slice()) {
        (Ok(located), keepers) if keepers.is_empty() || keepers.contains(&located) => Ok(located),
        (_, []) => refuse(format!(
            "no node reports such kept data of volume {}; see 'skep volume ls --kept'",
            bare(name)
        )),
        (_, [only]) => Ok(only.clone()),
        (_, keepers) => {
            let hosts = shortened(&Vec::from_iter(keepers.iter().map(|id| hostname(tables, id))));
            refuse(format!(
                "several nodes keep data of volume {name} ({hosts}); choose one with --node"
            ))
        }
    }
}

/// Refuses if the volume is pinned on another node. The import checks this too, but its error
/// cannot explain how to restore an old copy.
fn check_pin(tables: &Tables, name: &str, node_id: &str) -> Result<()> {
    if !pins::is_pinned(tables, name) || pins::is_pinned_on(tables, name, node_id) {
        return Ok(());
    }
    refuse(format!(
        "volume {name} is pinned on another node than {}; to use the kept data instead of the current data, scale its services to 0, and run 'skep volume unpin {name}' first",
        hostname(tables, node_id)
    ))
}

fn choose_data(facts: VolumeFacts, name: &str, id: &str, host: &str) -> Result<KeptData> {
    facts.kept.into_iter().find(|kept| is_meant(kept, id)).ok_or_else(|| {
        VolumeError::Refused(format!(
            "node {host} has no such kept data of volume {name}; see 'skep volume ls --kept'"
        ))
    })
}

fn is_meant(kept: &KeptData, id: &str) -> bool {
    id.is_empty() || kept.id == id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_data_is_restored_unless_an_id_is_given() {
        let kept = ["new", "old"].map(|id| KeptData { id: id.into(), ..Default::default() });
        let chosen = |id| {
            let facts = VolumeFacts { kept: kept.to_vec(), ..Default::default() };
            choose_data(facts, "data", id, "n1")
                .map_or_else(|error| error.to_string(), |kept| kept.id)
        };
        assert_eq!([chosen(""), chosen("old")], ["new", "old"]);
        assert!(chosen("other").contains("no such kept data"));
    }
}
