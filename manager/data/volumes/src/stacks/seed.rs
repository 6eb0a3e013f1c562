//! Creates a volume with the content of a client's folder.
//!
//! The node unpacks the archive beside the volume and commits it in one step, as in an import. The
//! pin comes last, and no operation is stored, so an interrupted seed leaves nothing in the store.

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use skep_objects::{
    labels::STACK,
    node::has_no_engine,
    quote::bare,
    volumes::{is_valid_name, mounts},
};
use skep_placement::{
    Members, Subject, copies,
    existing::nodes_in_use,
    locate,
    paths::rules::{self, Answer, Verdict},
    pins, update_waiting_tasks,
};
use skep_proto::{
    skep::{SeedVolumeRequest, VolumeChange, VolumeCommand, volume_command::Action},
    swarmkit::Node,
};
use skep_records::volumes;
use skep_scheduler::{
    candidates::{Candidate, for_services},
    placement::node_accepts_tasks,
};
use skep_store::{Tables, Tx};

use super::keys;
use crate::{
    Data, Volumes,
    error::{Result, refuse},
    nodes::check_reachable,
    pins::check_idle,
    questions::survey::Survey,
};

/// The limit on seeded volumes, whose records a user can create without any service.
const VOLUMES_MAX: usize = 1_000;
/// The maximum length of a list in a seed request. It bounds the work of choosing a node, and the
/// size of the node's command.
const LIST_MAX: usize = 1_000;

impl Volumes {
    /// Fills a new volume from `archive`. Never replaces existing data. `archive` must end with an
    /// error if it is incomplete.
    pub async fn seed(
        &self,
        request: &SeedVolumeRequest,
        transfer_id: u64,
        archive: Data,
    ) -> Result<VolumeChange> {
        let SeedVolumeRequest { stack, name, services, folders, .. } = request;
        if !is_valid_name(name) {
            return refuse(format!("{} is not a valid name of a volume", bare(name)));
        }
        let prefix = format!("{stack}_");
        if keys(&self.store.view(), |_, name| name.starts_with(&prefix)).len() >= VOLUMES_MAX
            || services.len().max(folders.len()) > LIST_MAX
        {
            return refuse("the stack has too many volumes or mounts; see 'skep volume prune'");
        }
        if !self.with_data(|_, other| other == name).await.is_empty() {
            return refuse("it has data already; 'skep volume import --replace' replaces that");
        }
        let members = Members::new(services.iter().cloned());
        let required = locate(&self.store.view(), Subject::Services(&members));
        let node_id = &match required {
            Ok(Some(node)) => node.to_string(),
            Ok(None) => self.choose_first_node(&members).await?,
            Err(wait) => return refuse(wait.cause()),
        };
        let node = self.store.view().get_text::<Node>(node_id).cloned();
        if node.is_some_and(|node| has_no_engine(node.description.as_ref())) {
            // A simulated node has no files.
            let read = archive.try_for_each(|_| async { Ok(()) }).await;
            read.or_else(|status| refuse(status.message()))?;
        } else {
            let filled = self.fill(request, node_id, transfer_id, archive).await;
            let discard = VolumeCommand::new(Action::Discard, name, transfer_id);
            // A node that is away cleans up by itself.
            let _ = self.ask_at_once(node_id, discard).await;
            filled?;
        }
        let pin = |tx: &mut Tx| -> Result<()> {
            check_pin(tx, name, node_id)?;
            let pin = members.new_pin(tx, name, node_id);
            pins::add(tx, &pin)?;
            copies::record(tx, name, node_id)?;
            Ok(update_waiting_tasks(tx, std::slice::from_ref(name))?)
        };
        self.store.update(pin).await?;
        let hostname = volumes::hostname(&self.store.view(), node_id).to_owned();
        Ok(VolumeChange { hostname, ..Default::default() })
    }

    async fn fill(
        &self,
        request: &SeedVolumeRequest,
        node_id: &str,
        transfer_id: u64,
        archive: Data,
    ) -> Result<()> {
        let name = &request.name;
        let command = |action| VolumeCommand::new(action, name, transfer_id);
        self.ask(node_id, command(Action::Begin)).await?;
        let unpack =
            VolumeCommand { paths: request.folders.clone(), ..command(Action::UnpackPlain) };
        self.execute(node_id, unpack, archive).await?;
        // The upload may have taken long. This transaction also proves that the state is current.
        let check = |tx: &mut Tx| {
            check_idle(tx, name)?;
            check_pin(tx, name, node_id)?;
            if nodes_in_use(tx, name).is_empty() { Ok(()) } else { refuse("a task uses it now") }
        };
        self.store.update(check).await?;
        let labels = labels(request);
        let commit = VolumeCommand { labels, refuse_if_lost: true, ..command(Action::Commit) };
        self.ask(node_id, commit).await.map(drop)
    }

    /// Chooses a node for services without any data: one with their host paths and the most room.
    async fn choose_first_node(&self, members: &Members) -> Result<String> {
        let specs = members.specs().to_vec();
        let mut nodes = self.compute(move |tables| for_services(tables, &specs)).await?;
        let samples = self.reports.samples();
        nodes.sort_by_cached_key(|Candidate { node, fits, tasks: _ }| {
            let disk = samples.of_node(node).and_then(|report| report.disk.as_ref());
            (!fits, std::cmp::Reverse(disk.map_or(0, |disk| disk.free_bytes)))
        });
        let is_simulated = |node: &Node| has_no_engine(node.description.as_ref());
        let first = nodes.iter().map(|candidate| &candidate.node).find(|node| {
            node_accepts_tasks(node)
                && (is_simulated(node) || check_reachable(&samples, node).is_ok())
        });
        let Some(first) = first.cloned() else {
            return refuse(
                "no active node that its services may run on has skepd; install it there",
            );
        };
        let paths = members.host_paths();
        if paths.is_empty() || is_simulated(&first) {
            return Ok(first.id.clone());
        }
        let mut hosts = Survey::new(self, &paths).hosts(&nodes).await;
        // A node that cannot be asked cannot take the archive either.
        hosts.retain(|host| host.answer != Answer::Unknown);
        match rules::choose(&paths, &hosts) {
            Verdict::Run { node_id, .. } | Verdict::Try { node_id } => Ok(node_id),
            Verdict::Wait(why) => refuse(format!("its services need the host path {why}")),
        }
    }
}

fn check_pin(tables: &Tables, name: &str, node_id: &str) -> Result<()> {
    if pins::is_pinned(tables, name) && !pins::is_pinned_on(tables, name, node_id) {
        return refuse("it has been pinned on another node meanwhile");
    }
    Ok(())
}

/// Returns the labels for the new volume: those of its mount, and the stack's name.
fn labels(request: &SeedVolumeRequest) -> BTreeMap<String, String> {
    let mut all = request.services.iter().flat_map(|spec| mounts(spec.task.as_deref()));
    let options = all
        .find(|mount| mount.source == request.name)
        .and_then(|mount| mount.volume_options.as_ref());
    let mut labels = options.map(|options| options.labels.clone()).unwrap_or_default();
    labels.insert(STACK.to_owned(), request.stack.clone());
    labels
}
