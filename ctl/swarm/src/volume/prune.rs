//! `skep volume prune`.

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Column, bytes, column},
    question::confirm,
    session::Session,
    stored,
};
use skep_diagnosis::finding::{counted, shortened};
use skep_proto::skep::{
    ListUnusedVolumesRequest, PruneStickySlotsRequest, RemoveLocalVolumeRequest, UnusedVolume,
    UnusedVolumes,
};
use tonic::Code;

use super::{kept, pin::print, slow_request};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Node", "NODE"),
    column("Size", "SIZE"),
    column("Owner", "LEFT BY"),
    column("Problem", "PROBLEM"),
];

/// Remove the volumes and pins that removed services have left
///
/// A volume stays if a service, an operation or a container uses it, or if Skep does not know that
/// it is from a service. The command shows the list first, and asks.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep volume prune --dry-run\n  skep volume prune --stack shop"
)]
pub struct Prune {
    /// Only the volumes of this stack, also those without a pin
    #[arg(long, value_name = "STACK", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    stack: Option<String>,
    /// Remove the pin also if the node cannot delete the volume, such as one without skepd
    #[arg(long)]
    forget: bool,
    /// Only show the list
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Prune {
    /// Continues with the other volumes if one cannot be removed.
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let stack = self.stack.as_deref().unwrap_or_default();
        let UnusedVolumes { volumes, service_names } = unused(&session.connection, stack).await?;
        if volumes.is_empty() && service_names.is_empty() {
            eprintln!("No volume is unused.");
            return Ok(());
        }
        session.output.table(COLUMNS, volumes.iter().map(row))?;
        if !service_names.is_empty() {
            let names = one_line(&shortened(&service_names));
            session.output.line(format!("Sticky slots of removed services: {names}"))?;
        }
        if self.dry_run {
            return Ok(());
        }
        if !self.yes {
            let count = counted(volumes.len(), "volume");
            confirm(&format!("Remove all of this, with {count}?"), "nothing was removed")?;
        }

        let mut failures = Vec::new();
        for UnusedVolume { name, node_id, hostname, .. } in volumes {
            let doing = format!("remove {name} from {hostname}");
            let request = RemoveLocalVolumeRequest {
                name: name.clone(),
                node_id,
                forget: self.forget,
                ..Default::default()
            };
            let request = slow_request(&session.connection, request);
            let reply = session.connection.volumes().prune_volume(request).await;
            match reply {
                Ok(change) => {
                    print(&mut session, &name, false, "removed from", change.get_ref())?;
                    change.get_ref().kept.iter().for_each(kept::print_hint);
                }
                Err(status) => {
                    // Without a leader, each further call would wait for its timeout.
                    let is_outage = status.code() == Code::Unavailable;
                    failures.push(Failure::call(doing)(status));
                    if is_outage {
                        return stored::all_done(failures);
                    }
                }
            }
        }
        failures.extend(prune_slots(&mut session, service_names).await.err());
        stored::all_done(failures)
    }
}

/// Lists the volumes that the command would remove. An empty `stack` means all stacks.
pub(super) async fn unused(connection: &Connection, stack: &str) -> Result<UnusedVolumes, Failure> {
    let request = slow_request(connection, ListUnusedVolumesRequest { stack: stack.to_owned() });
    let reply = connection.volumes().list_unused_volumes(request).await;
    Ok(reply.map_err(Failure::call("list unused volumes"))?.into_inner())
}

fn row(volume: &UnusedVolume) -> Value {
    json!({
        "Name": volume.name,
        "Node": volume.hostname,
        "Size": volume.size_bytes.map(bytes).unwrap_or_default(),
        "Owner": volume.owner,
        "Problem": volume.problem,
    })
}

async fn prune_slots(session: &mut Session, service_names: Vec<String>) -> Result<(), Failure> {
    if service_names.is_empty() {
        return Ok(());
    }
    let request = slow_request(&session.connection, PruneStickySlotsRequest { service_names });
    let reply = session.connection.volumes().prune_sticky_slots(request).await;
    let removed = reply.map_err(Failure::call("remove sticky slots"))?.into_inner().service_names;
    session
        .output
        .line(format!("Removed the sticky slots of {}", counted(removed.len(), "service")))
}
