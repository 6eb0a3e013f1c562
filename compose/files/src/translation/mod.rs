//! Translates a Compose project to swarm objects that mean what it means to `docker compose`.
//!
//! First `fields`, `networks`, `ports` and `restart` rewrite the files to what `stack deploy` would
//! need. From the specs of those files, `volumes`, `binds` or `in_place`, `aliases` and `groups`
//! then make the final ones, and `starts`, `servers`, `payload_modes`, `updates` and `engines` add
//! what a swarm needs to behave like Compose. `ipvs` and `traefik` adapt services to the swarm's
//! kernels and to its proxy.
//! `holders` stores the fields that a task cannot have, and `addresses` the fixed addresses.
//! `record` and `inputs` compare the project with its last deployment.
//! `report` collects what each step has to say, so a user sees all causes at once.

mod addresses;
mod aliases;
mod anonymous;
mod binds;
mod draft;
mod edit;
mod engines;
mod fields;
mod groups;
mod holders;
mod images;
mod in_place;
mod inputs;
mod ipvs;
mod losses;
mod networks;
mod payload_modes;
mod ports;
mod record;
mod report;
mod restart;
mod servers;
mod starts;
mod traefik;
mod updates;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use skep_objects::{
    labels::{self, COMPOSE},
    task::host_names::HostNames,
};
use skep_proto::{
    skep::{IpvsSupport, ProjectNetwork, ProjectRecord, VolumeFiles, project_record::Folder},
    swarmkit::{ContainerSpec, ServiceSpec},
};

pub(crate) use self::inputs::salted_digest;
pub use self::{
    binds::{Checkout, FileMerge, MergeBase, shell_option, shell_word},
    groups::common_platforms,
    images::{Image, Pull},
    starts::START_PERIOD,
};
use self::{draft::Draft, record::Earlier, report::Report};
use crate::{
    Error, Note, Objects, Project,
    forms::Entry,
    names,
    objects::{self, Stack},
    tree::Node,
};

/// A project that was read as `docker compose` reads it.
#[derive(Clone)]
pub struct ComposeProject {
    pub(crate) project: Project,
    pub(crate) name: String,
    /// The project's folder. This path and those in the following fields are absolute.
    pub(crate) folder: PathBuf,
    pub(crate) working_folder: PathBuf,
    /// The sources of bind mounts that belong to the project, and not to a node.
    pub(crate) own_paths: BTreeSet<PathBuf>,
    /// The sources of bind mounts that are written with `~` or `$HOME`.
    pub(crate) home_paths: BTreeSet<PathBuf>,
}

/// The inputs of a translation other than the project itself.
#[derive(Clone, Default)]
pub struct Context {
    /// The names of the fields whose loss the user accepts.
    pub ignored: Vec<String>,
    /// The paths that the user wants copied into volumes.
    pub seeded: Vec<PathBuf>,
    /// The paths for which the user wants what the swarm has, and those for which the user wants
    /// what the checkout has.
    pub kept: Vec<PathBuf>,
    pub replaced: Vec<PathBuf>,
    /// The paths that take the data of their former names. Here and in `replaced`, an anonymous
    /// volume is named `SERVICE:/PATH`. `replaced` may also have the names of variables.
    pub renamed: Vec<PathBuf>,
    /// The paths that the user has declared as code, and as data.
    pub code: Vec<PathBuf>,
    pub data: Vec<PathBuf>,
    pub checkout: Checkout,
    /// Whether the caller gets the user's consent for [`Translation::unconfirmed`]. Otherwise such
    /// changes are refused.
    pub may_overwrite: bool,
    /// The volumes of the stack that have or had data.
    pub volumes: BTreeSet<String>,
    /// The volumes that were removed, but whose data a node still keeps.
    pub removed_volumes: BTreeSet<String>,
    /// The record that the last deployment stored about its translation of the project.
    pub record: ProjectRecord,
    /// The files that each volume has received from the project; `None` if the leader cannot merge
    /// files.
    pub volume_files: Option<BTreeMap<String, VolumeFiles>>,
    /// Whether some nodes can get no files.
    pub has_plain_workers: bool,
    /// The major version of the newest engine, if that is known.
    pub newest_engine: Option<u32>,
    /// How many nodes lack IPVS.
    pub ipvs: IpvsSupport,
    /// The running services whose tasks are replaced anyway.
    pub restarting: BTreeSet<String>,
    /// The services of the stack, by name.
    pub running: BTreeMap<String, ServiceSpec>,
    /// The paths that images declare as volumes, by the name of the service. A service without an
    /// entry keeps those that it has.
    pub image_volumes: BTreeMap<String, BTreeSet<String>>,
    /// Whether the image has a health check with less than [`START_PERIOD`], by the name of the
    /// service. A service without an entry keeps its start period.
    pub image_checks: BTreeMap<String, bool>,
    /// The names of the swarm's internal networks.
    pub internal_networks: BTreeSet<String>,
    /// Whether the network of Skep's proxy exists.
    pub has_proxy: bool,
    /// The network on which that proxy reaches the sites of this project, and no other.
    pub project_network: ProjectNetwork,
    /// Whether a stock manager may lead. It would ignore holders, and ports on one address.
    pub has_stock_managers: bool,
    /// The folder whose paths the services mount, if they are not copied.
    pub in_place: Option<Folder>,
    /// The host names that containers have now, by the name of the service: those of Compose, or
    /// of tasks that have none from Skep.
    pub host_names: BTreeMap<String, HostNames>,
    /// Set if the deployment takes over the containers of Compose: their anonymous volumes.
    pub adopted: Option<Vec<AdoptedVolume>>,
}

/// An anonymous volume of a container of Compose.
#[derive(Clone, Debug)]
pub struct AdoptedVolume {
    /// The name of the service in the swarm.
    pub service: String,
    pub slot: u64,
    pub target: String,
    /// The folder in which this machine's engine keeps the volume's files.
    pub folder: PathBuf,
}

impl Context {
    /// Returns the spec of a running service, if it was translated from a Compose project.
    pub fn translated(&self, service: &str) -> Option<&ServiceSpec> {
        self.running.get(service).filter(|spec| labels::text(spec, COMPOSE).is_some())
    }

    /// Returns the names of the containers of Compose that a service has replaced.
    fn adopted_containers(&self, service: &str) -> &[String] {
        let found = self.record.adoption.as_ref().and_then(|it| it.containers.get(service));
        found.map_or(&[], |containers| &containers.names)
    }

    /// Returns the list of what a volume has got from the project.
    fn files_of(&self, volume: &str) -> Option<&VolumeFiles> {
        self.volume_files.as_ref()?.get(volume)
    }

    /// Returns the container spec of a running service, if it was translated from a Compose
    /// project.
    fn container(&self, service: &str) -> Option<&ContainerSpec> {
        self.translated(service)?.container()
    }
}

/// A translated project. Its notes are sorted by file and line.
#[derive(Default)]
pub struct Translation {
    pub objects: Objects,
    /// Notes on how the fields that a swarm lacks were translated.
    pub changes: Vec<Note>,
    /// Notes on things that are correct, but that the user should read once.
    pub notes: Vec<Note>,
    /// Problems that need the user's attention.
    pub warnings: Vec<Note>,
    /// Says which variables, secrets and mounted files change or go; empty if none do.
    pub changed_inputs: String,
    /// The changes of them that need the user's consent.
    pub unconfirmed: Vec<String>,
    /// The paths whose data under `docker compose` no new volume gets, as `SERVICE:PATH`.
    pub empty_paths: Vec<String>,
    /// One merge for each volume that holds files of the project.
    pub merges: Vec<FileMerge>,
    /// The record of this translation, which the next one needs.
    pub record: ProjectRecord,
    /// The running services that lack a newer default, because it would restart them.
    pub postponed: BTreeSet<String>,
}

impl ComposeProject {
    /// Returns the name of the project, which is also the name of its stack.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the merged Compose files.
    pub fn files(&self) -> &Project {
        &self.project
    }

    /// Returns the merged files mutably, so that their images can be changed.
    pub fn files_mut(&mut self) -> &mut Project {
        &mut self.project
    }

    /// Returns the folder against which relative paths in the files are resolved.
    pub fn folder(&self) -> &std::path::Path {
        &self.folder
    }

    /// Whether the file has this service, and its profile is active.
    pub fn has_service(&self, key: &str) -> bool {
        self.services().is_ok_and(|all| all.iter().any(|(other, _)| *other == key))
    }

    /// Returns the profiles of each active service, by its key.
    pub fn profiles(&self) -> BTreeMap<String, Vec<String>> {
        let profiles = |(key, service): (&str, Entry)| {
            (key.to_owned(), service.read_or_default("profiles", Entry::texts).unwrap_or_default())
        };
        self.services().unwrap_or_default().into_iter().map(profiles).collect()
    }

    /// Returns the mounted paths that are written with `~` or `$HOME`.
    pub fn home_paths(&self) -> impl Iterator<Item = &std::path::Path> {
        self.home_paths.iter().map(PathBuf::as_path)
    }

    /// Returns the paths of the project that services mount.
    pub fn own_paths(&self) -> impl Iterator<Item = &std::path::Path> {
        self.own_paths.iter().map(PathBuf::as_path)
    }

    /// Whether a service mounts a path of the project.
    pub fn has_own_paths(&self) -> bool {
        !self.own_paths.is_empty()
    }

    /// Whether one of Compose's own variables, such as `COMPOSE_REMOVE_ORPHANS`, is turned on.
    pub fn is_switched_on(&self, variable: &str) -> bool {
        self.project.variables.peek(variable).is_some_and(crate::source::is_true)
    }

    /// Returns the swarm name of the service with this key.
    pub fn service_name(&self, key: &str) -> String {
        names::dns_label(&self.name, key)
    }

    /// Returns the swarm names of the services whose profiles are not active.
    pub fn inactive_services(&self) -> BTreeSet<String> {
        self.project.left_out(&self.name).into_iter().collect()
    }

    /// Returns the names of the volumes that the files declare as external, mounted or not.
    pub fn external_volumes(&self) -> Result<Vec<String>, Error> {
        let root = Entry::root(&self.project.tree);
        let Some(volumes) = root.get("volumes") else { return Ok(Vec::new()) };
        let names = volumes.entries()?.map(|(key, volume)| objects::external_name(key, &volume));
        names.filter_map(Result::transpose).collect()
    }

    /// Builds the objects, or says all that prevents it.
    pub fn translate(&self, context: &Context) -> Result<Translation, Vec<Error>> {
        let mut report = Report::new(context);
        losses::check(&self.project.tree, &mut report);
        let objects = self.rewritten(context, &mut report).and_then(|tree| {
            objects::make_with(&self.project, &tree, &self.name, |stack, services, objects| {
                self.finish(stack, services, objects, context, &mut report)
            })
        });
        report.into_translation(objects)
    }

    /// Whether it is an edit or lacks services, and so does not read all that the project has.
    fn is_partial(&self) -> bool {
        self.project.file_system.edit().is_some() || !self.project.inactive_services.is_empty()
    }

    fn services(&self) -> Result<Vec<(&str, Entry<'_>)>, Error> {
        let Some(services) = Entry::root(&self.project.tree).get("services") else {
            return Ok(Vec::new());
        };
        let all = services.entries()?.filter(|(_, service)| service.node.as_map().is_some());
        Ok(all.collect())
    }

    fn rewritten(&self, context: &Context, report: &mut Report) -> Result<Node, Error> {
        let (root, services) = (Entry::root(&self.project.tree), self.services()?);
        if root.node.get("services").and_then(Node::as_map).is_none_or(|all| all.is_empty()) {
            let advice = "add one, or activate a profile with --profile";
            return Err(root.refuse(format_args!("the project has no service: {advice}")));
        }
        let mut tree = root.node.clone();
        let awaited = restart::awaited(&services);
        networks::rewrite_declared(&self.name, &root, &mut tree, report)?;
        for (key, service) in &services {
            networks::rewrite_mode(&self.name, key, service, &mut tree, report)?;
            let Some(node) = edit::get_mut(&mut tree, &["services", key]) else { continue };
            fields::rewrite(service, node, report)?;
            let reach = networks::reach(&root, service, context)?;
            ports::rewrite(service, reach, node, context, report)?;
            restart::rewrite(service, awaited.contains(key), node, report)?;
        }
        fields::remove_unused_payloads(&services, &mut tree);
        Ok(tree)
    }

    fn finish(
        &self,
        stack: &Stack,
        services: &[(&str, Entry)],
        objects: &mut Objects,
        context: &Context,
        report: &mut Report,
    ) -> Result<(), Error> {
        let mut drafts = Vec::new();
        for ((key, entry), service) in services.iter().zip(std::mem::take(&mut objects.services)) {
            drafts.push(Draft::new(key, entry.clone(), service));
        }
        report.inputs.add_declared_files(self, objects);
        let earlier = Earlier::new(self, &drafts, context);

        for draft in &mut drafts {
            draft.labels().insert(COMPOSE.into(), "true".into());
            fields::finish(draft);
            ports::close_those_of_protected_sites(draft, report);
            ports::keep_in_place(draft);
            payload_modes::keep(stack, draft, context, report);
            anonymous::name(stack, draft, &earlier, context, report);
            volumes::check_host_paths(self, stack, draft, &earlier, context, report);
        }

        holders::assign(self, &mut drafts, context, report)?;

        // Translate the mounts.
        volumes::inherit(&mut drafts, report)?;
        in_place::mount(self, &mut drafts, &earlier, context, report);
        binds::translate(self, stack, &mut drafts, objects, &earlier, context, report);
        objects.seeds.extend(anonymous::adopted_seeds(stack.name, &drafts, context));
        report.record.mounts = earlier.next_mounts(&drafts, &report.paths_of_volumes);
        report.record.external_volumes = self.external_volumes()?;
        drafts.iter().for_each(|draft| volumes::check_replaced(draft, context, report));

        // Adapt the networks.
        addresses::keep_subnets(&mut objects.networks, context);
        addresses::fix(self, stack, &mut drafts, objects, context, report)?;
        aliases::add(&mut drafts, &objects.external_networks, context, report)?;
        networks::join_proxy(&mut drafts, objects, context, report);
        traefik::copy_labels(&mut drafts, context, report)?;
        ipvs::adapt(&mut drafts, objects, context, report)?;
        drafts.iter_mut().for_each(addresses::resolve_to_tasks);

        // Keep services that share data on one node.
        groups::keep_on_adopted_machine(&mut drafts, context);
        groups::join_left_out(&mut drafts, &self.inactive_services(), context);
        groups::assign(&mut drafts, report);

        // Decide how each service starts and is updated.
        for draft in &mut drafts {
            let host_names = servers::host_names(draft, context);
            starts::prepare(draft, objects, host_names.as_ref(), context, report);
            servers::prepare(draft, host_names, context, report);
            updates::start_first(draft, report);
            engines::require(draft, context, report);
        }
        let (written, needed) = (self.services()?, &self.project.needed_services);
        restart::mark_one_shots(&written, needed, &mut drafts, context, report);

        inputs::check(self, &drafts, context, report);
        binds::allow_empty_payloads(stack, objects);
        objects.services = drafts.into_iter().map(Draft::into_service).collect();
        Ok(())
    }
}
