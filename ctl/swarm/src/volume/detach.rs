//! `skep volume detach`.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    resolve::resolve_node,
    session::Session,
    wait::{Progress, Stop, Wait},
};
use skep_input::duration::duration;
use skep_proto::{
    skep::DetachVolumeRequest,
    swarmkit::{
        ListVolumesRequest, VolumePublishStatus, list_volumes_request::Filters,
        volume_publish_status::State,
    },
};

use super::pin::print;

/// Take a cluster volume from a node that is down, so that another node can have it
///
/// Make sure that the machine is off. If its containers still run, they can damage the data.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep volume detach --node node-2 shop_db")]
pub struct Detach {
    /// Node that has the volume
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: String,
    /// Do not call the plugin, because you have detached it in the storage system
    #[arg(long)]
    forget: bool,
    /// Timeout for the plugin; exit code 3 on timeout [default: that of --timeout]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,
    /// Name of the cluster volume
    volume: String,
}

impl Detach {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Detach { node, forget, wait, volume }, connection) = (self, &session.connection);
        let node_id = match resolve_node(connection, &node).await {
            // A removed node is listed by its ID.
            Err(Failure::NotFound { .. }) => node,
            found => found?.id,
        };
        let request = DetachVolumeRequest { name: volume.clone(), node_id, forget };
        let reply = connection.volumes().detach_volume(connection.request(request.clone())).await;
        let change = reply.map_err(Failure::call(format!("detach {volume}")))?;

        let mut cause = "the plugin has not answered".to_owned();
        let poll = async || {
            let Some(status) = pending(connection, &request).await? else {
                return Ok(Progress::Done(()));
            };
            if !status.message.is_empty() {
                cause = one_line(&status.message);
            }
            Ok(Progress::Running(String::new()))
        };
        let mut wait = Wait::new(wait, false).with_default_timeout(connection.timeout());
        wait.poll(poll).await.map_err(|stop| {
            let advice = "check 'skep volume ls' later, or see --forget";
            let text = format!("{volume} is not detached yet: {cause}; {advice}");
            match stop {
                Stop::TimedOut(_) => Failure::Rollout(text),
                Stop::Interrupted => Failure::Paused(format!("interrupted; {text}")),
                Stop::Failed(failure) => failure,
            }
        })?;
        let done = if forget { "forgotten on" } else { "detached from" };
        print(&mut session, &volume, false, done, change.get_ref())
    }
}

/// Fetches the volume's publish status on the node. Returns `None` once the plugin has detached it.
async fn pending(
    connection: &Connection,
    asked: &DetachVolumeRequest,
) -> Result<Option<VolumePublishStatus>, Failure> {
    let filters = Some(Filters { names: vec![asked.name.clone()], ..Default::default() });
    let reply =
        connection.control().list_volumes(connection.request(ListVolumesRequest { filters })).await;
    let volumes = reply.map_err(Failure::call("wait for the plugin"))?.into_inner().volumes;
    let mut statuses = volumes.into_iter().flat_map(|volume| volume.publish_status);
    Ok(statuses.find(|status| {
        status.node_id == asked.node_id && status.state() == State::PendingUnpublish
    }))
}
