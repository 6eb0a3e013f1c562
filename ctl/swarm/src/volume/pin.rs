//! `skep volume pin` and `unpin`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
};
use skep_proto::skep::{PinVolumeRequest, UnpinVolumeRequest, VolumeChange};

use super::{NodeOption, warn};

/// Run all tasks that mount a volume on the node that has it
///
/// No task is restarted, and no data is copied. A pin on another node is replaced.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep volume pin shop_db\n  skep volume pin --node node-2 shop_db"
)]
pub struct Pin {
    #[command(flatten)]
    node: NodeOption,
    /// Keep the pins on other nodes, for tasks that have a volume of this name each
    #[arg(long)]
    add: bool,
    /// Pin it also on a node that does not have its data; if it had data, tasks wait for a restore
    #[arg(long)]
    force: bool,
    /// Only check the request
    #[arg(long)]
    dry_run: bool,
    /// Name of the volume
    volume: String,
}

/// Let tasks that mount a volume start on any node, without its data
#[derive(Debug, clap::Args)]
pub struct Unpin {
    #[command(flatten)]
    node: NodeOption,
    /// Only check the request
    #[arg(long)]
    dry_run: bool,
    /// Name of the volume
    volume: String,
}

impl Pin {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Pin { node, add, force, dry_run, volume }, connection) = (self, &session.connection);
        let request = PinVolumeRequest {
            name: volume.clone(),
            node_id: node.id(connection).await?,
            add,
            force,
            dry_run,
        };
        let reply = connection.volumes().pin_volume(connection.request(request)).await;
        let change = reply.map_err(Failure::call(format!("pin {volume}")))?;
        print(&mut session, &volume, dry_run, "pinned on", change.get_ref())
    }
}

impl Unpin {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (Unpin { node, dry_run, volume }, connection) = (self, &session.connection);
        let node_id = match node.id(connection).await {
            // The pin has the name of a removed node.
            Err(Failure::NotFound { name, .. }) => name,
            id => id?,
        };
        let request = UnpinVolumeRequest { name: volume.clone(), node_id, dry_run };
        let reply = connection.volumes().unpin_volume(connection.request(request)).await;
        let change = reply.map_err(Failure::call(format!("unpin {volume}")))?;
        print(&mut session, &volume, dry_run, "unpinned from", change.get_ref())
    }
}

pub(super) fn print(
    session: &mut Session,
    volume: &str,
    dry_run: bool,
    done: &str,
    change: &VolumeChange,
) -> Result<(), Failure> {
    let would = if dry_run { "would be " } else { "" };
    session.output.line(one_line(&format!("{volume} {would}{done} {}", change.hostname)))?;
    change.warnings.iter().for_each(|text| warn(text));
    Ok(())
}
