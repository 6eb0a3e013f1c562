//! Brings back the data that a node has kept.

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
};
use skep_proto::skep::{RestoreVolumeRequest, RestoreVolumeResponse};

use super::Restore;
use crate::volume::{
    follow::{downtime, until_done},
    kept, slow_request,
};

/// Restores one volume after the other, and stops at the first failure.
pub async fn restore(session: &mut Session, options: &Restore) -> Result<(), Failure> {
    let Session { connection, output } = session;
    let node_id = options.node_id(connection).await?;
    for volume in &options.volumes {
        let request = RestoreVolumeRequest {
            name: volume.clone(),
            node_id: node_id.clone(),
            kept_id: options.id.clone().unwrap_or_default(),
            stop: options.stop,
            dry_run: options.dry_run,
        };
        let reply = connection.volumes().restore_volume(slow_request(connection, request)).await;
        let doing = format!("restore the kept data of {volume}");
        let RestoreVolumeResponse { operation, restored } =
            reply.map_err(Failure::call(doing))?.into_inner();
        let (mut operation, restored) =
            (operation.unwrap_or_default(), restored.unwrap_or_default());

        let verb = if options.dry_run {
            "would be restored"
        } else if options.wait.is_detached() {
            "is being restored"
        } else {
            operation = until_done(connection, &operation, &options.wait).await?;
            "restored"
        };
        output.line(one_line(&format!(
            "{volume} {verb} on {} from {} ({}){}",
            operation.hostname,
            restored.id,
            kept::age(&restored),
            downtime(&operation)
        )))?;
    }
    Ok(())
}
