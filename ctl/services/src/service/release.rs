//! `skep service release`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::Stored as _,
    resolve::{named, resolve_node},
    session::Session,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_proto::{skep::ReleaseSlotsRequest, swarmkit::Service};

/// Let sticky slots start on another node, without their data
///
/// Without a slot it frees those whose tasks wait for their node, or all of a service that has
/// no tasks or was removed. No volume is deleted.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep service release db.1\n  skep service release --to node-2 db"
)]
pub struct Release {
    /// Keep the slots on this node, which has their data now
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    to: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
    /// Name of the service, with the number of a slot
    #[arg(value_name = "SERVICE[.SLOT]", add = NameArg::OF_GROUP)]
    slots: String,
}

impl Release {
    /// Prints a line for each slot.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let split = self
            .slots
            .rsplit_once('.')
            .and_then(|(name, slot)| Some((name, Some(slot.parse().ok()?))));
        let (name, slot) = split.unwrap_or((&self.slots, None));
        // The name of a removed service must not be taken for the beginning of an ID.
        let service =
            named::<Service>(connection, name).await?.filter(|service| service.id == name);
        let service_name = service.as_ref().map_or(name, |service| service.name()).to_owned();
        let to = match &self.to {
            Some(given) => Some(resolve_node(connection, given).await?),
            None => None,
        };
        let to_node_id = to.as_ref().map(|node| node.id.clone()).unwrap_or_default();
        let request = connection.request(ReleaseSlotsRequest { service_name, slot, to_node_id });
        let (reply, verb) = if self.dry_run.is_asked() {
            (connection.workloads().plan_release(request).await, "would be released")
        } else {
            (connection.workloads().release_slots(request).await, "released")
        };
        for slot in
            reply.map_err(Failure::call(format!("release {}", self.slots)))?.into_inner().slots
        {
            let from = if slot.hostname.is_empty() {
                String::new()
            } else {
                format!(" from {}", slot.hostname)
            };
            let to = to.as_ref().map(|node| format!(" to {}", node.name())).unwrap_or_default();
            output
                .line(one_line(&format!("{}.{} {verb}{from}{to}", slot.service_name, slot.slot)))?;
        }
        Ok(())
    }
}
