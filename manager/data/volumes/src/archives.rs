//! The tar streams of exports and imports. Any manager passes them on.

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use skep_diagnosis::finding::shortened;
use skep_objects::backups::PAUSE_LIMIT;
use skep_proto::skep::{
    ExportVolumeRequest, ExportVolumeResponse, UploadVolumeRequest, UploadVolumeResponse,
    VolumeCommand, volume_command::Action,
};
use skep_records::{backups, volumes};
use skep_store::Tables;

use crate::{
    Data, Volumes,
    error::{Result, refuse},
    identity::refuse_if_wrong,
    nodes::no_input,
    plan::room::lack_of_room,
    users::{self, User, requested_node, service_names},
};

impl Volumes {
    /// Streams a volume or its snapshot as an archive. A snapshot can be read only once. A volume
    /// that tasks write to is first copied with a pause, in the transfer `new_id`.
    pub async fn export(
        &self,
        request: &ExportVolumeRequest,
        new_id: u64,
    ) -> Result<BoxStream<'static, Result<ExportVolumeResponse>>> {
        let ExportVolumeRequest { name, node_id, is_live, .. } = request;
        let node_id = requested_node(&self.store.view(), name, node_id)?;
        // With a node, the operator asks for that copy, and may have no quorum.
        let wrong = refuse_if_wrong(&self.store.view(), name, &node_id).err();
        if let Some(error) = wrong.clone().filter(|_| request.node_id.is_empty()) {
            return Err(error);
        }
        let users = users::of_volumes(&self.store.view(), std::slice::from_ref(name), &node_id);
        let writes = |user: &&User| {
            user.is_active()
                && user.volumes.iter().any(|mounted| mounted.name == *name && !mounted.is_read_only)
        };
        let writers = service_names(users.iter().filter(writes));
        let mut transfer_id = request.transfer_id;
        if transfer_id == 0 && !writers.is_empty() && !is_live {
            self.copy_paused(name, &node_id, new_id).await.or_else(|error| {
                refuse(format!(
                    "{} writes to it, and a consistent copy has failed: {error}. Use --stop, or \
                     --live for an archive that may be inconsistent",
                    shortened(&writers)
                ))
            })?;
            transfer_id = new_id;
        }

        let warnings = wrong.map(|error| {
            Ok(ExportVolumeResponse { warning: error.to_string(), ..Default::default() })
        });
        let archive = self
            .call(&node_id, VolumeCommand::new(Action::Pack, name, transfer_id), no_input())
            .await?;
        let parts = archive.map_ok(|data| ExportVolumeResponse { data, ..Default::default() });
        let end = Ok(ExportVolumeResponse { is_end: true, ..Default::default() });
        Ok(stream::iter(warnings).chain(parts).chain(stream::iter([end])).boxed())
    }

    /// Copies a volume on its node, which pauses the writers and resumes them by itself.
    async fn copy_paused(&self, name: &str, node_id: &str, transfer_id: u64) -> Result<()> {
        if is_being_copied(&self.store.view(), name) {
            return refuse("a backup or a move is copying it".to_owned());
        }
        let facts = self.inspect(node_id, name).await?;
        if let Some(lack) = lack_of_room(std::slice::from_ref(&facts), &facts) {
            return refuse(format!("its node has room for {lack}"));
        }

        let command = VolumeCommand {
            volume_names: vec![name.to_owned()],
            pause_limit_millis: PAUSE_LIMIT.as_secs() * 1000,
            ..VolumeCommand::new(Action::CopyPaused, name, transfer_id)
        };
        // The answer has only reports of the progress.
        let reports = self.call(node_id, command, no_input()).await?;
        reports.try_for_each(|_| std::future::ready(Ok(()))).await
    }

    /// Unpacks an archive into a temporary volume, which an import can then name by `transfer_id`.
    pub async fn upload(
        &self,
        request: &UploadVolumeRequest,
        transfer_id: u64,
        archive: Data,
    ) -> Result<UploadVolumeResponse> {
        let UploadVolumeRequest { name, node_id, from_folder, keep_top_folder, .. } = request;
        let node_id = requested_node(&self.store.view(), name, node_id)?;
        let command = |action| VolumeCommand::new(action, name, transfer_id);
        self.ask(&node_id, command(Action::Begin)).await?;
        let unpack = VolumeCommand {
            from_folder: from_folder.clone(),
            refuse_top_folder: !keep_top_folder,
            ..command(Action::Unpack)
        };
        self.execute(&node_id, unpack, archive).await?;
        Ok(UploadVolumeResponse { transfer_id })
    }
}

/// Returns whether a backup run or an operation is using the volume. A node has one transfer for
/// each volume, so a new one would abort theirs.
fn is_being_copied(tables: &Tables, name: &str) -> bool {
    let mut saved = backups::open_runs(tables).into_iter().flat_map(|run| run.names());
    saved.any(|other| other == name) || volumes::active_operation(tables, name).is_some()
}
