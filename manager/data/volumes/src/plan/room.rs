//! Asks the nodes whether the data can be copied.

use skep_proto::skep::{VolumeFacts, VolumeOperation, volume_operation::Kind};

use crate::{
    Volumes,
    error::{Result, refuse},
};

const MIB: u64 = 1 << 20;

pub fn total_bytes(volumes: &[VolumeFacts]) -> u64 {
    volumes.iter().fold(0, |sum, volume| sum.saturating_add(volume.size_bytes))
}

impl Volumes {
    /// Returns what the source says about each volume.
    pub async fn check_nodes(&self, operation: &VolumeOperation) -> Result<Vec<VolumeFacts>> {
        let mut sources = Vec::new();
        for name in &operation.volumes {
            let source = self.inspect(&operation.node_id, name).await?;
            let target = if operation.changes_node() {
                self.inspect(&operation.to_node_id, name).await?
            } else {
                source.clone()
            };
            check_volume(operation, name, &source, &target)?;
            crate::anonymous::check(&self.store.view(), operation, &source.anonymous_volumes)?;
            sources.push(source);
            if operation.kind() != Kind::Import {
                check_room(operation, &sources, &target)?;
            }
        }
        Ok(sources)
    }
}

fn check_volume(
    operation: &VolumeOperation,
    name: &str,
    source: &VolumeFacts,
    target: &VolumeFacts,
) -> Result<()> {
    let VolumeOperation { hostname, to_hostname, .. } = operation;
    if !source.exists && operation.kind() != Kind::Import {
        if let Some(path) = skep_objects::backups::data_names::path(name) {
            let path = path.display();
            return refuse(format!("node {hostname} lacks the host path {path}; mount its disk"));
        }
        return refuse(format!(
            "node {hostname} has no volume {name}; if it is not needed, unpin it"
        ));
    }

    for (facts, host) in [(source, hostname), (target, to_hostname)] {
        if let Some(container) = facts.other_containers.first() {
            return refuse(format!(
                "container {container} on {host} uses volume {name}, and is not a task; stop it"
            ));
        }
    }

    if target.files > 0 && !operation.may_replace && operation.kind() != Kind::Snapshot {
        return refuse(format!(
            "volume {name} on {to_hostname} has data; --replace replaces that data, and the node keeps it for 'skep volume restore --kept'"
        ));
    }

    if source.id_mapping != target.id_mapping {
        return refuse(format!(
            "the engines on {hostname} and {to_hostname} differ in userns-remap, so the files would get wrong owners"
        ));
    }
    Ok(())
}

/// Checks whether copies of `sources` fit on the target. If not, returns the end of the sentence
/// "it has room for …".
pub fn lack_of_room(sources: &[VolumeFacts], target: &VolumeFacts) -> Option<String> {
    let bytes = total_bytes(sources);
    if bytes > target.free_bytes {
        let free = target.free_bytes / MIB;
        return Some(format!("{free} MiB, and the copy needs {} MiB", bytes.div_ceil(MIB)));
    }
    let files = sources.iter().fold(0_u64, |sum, volume| sum.saturating_add(volume.files));
    if files > target.free_files {
        return Some(format!("{} files, and the copy has {files}", target.free_files));
    }
    None
}

fn check_room(
    operation: &VolumeOperation,
    sources: &[VolumeFacts],
    target: &VolumeFacts,
) -> Result<()> {
    let Some(lack) = lack_of_room(sources, target) else { return Ok(()) };
    let advice = match operation.kind() {
        Kind::Snapshot if !operation.is_for_backup => {
            "scale its services to 0, and export it without --stop"
        }
        _ => "free some space there",
    };
    refuse(format!("{} has room for {lack}; {advice}", operation.to_hostname))
}
