//! Keeps services with their data, and those that share data on one node.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use skep_objects::{
    labels::{self, DATA_GROUP, STICKY},
    volumes::{host_paths, mounts, sticky},
};
use skep_proto::{
    local_data::{is_disposable, is_local_data},
    swarmkit::{Mount, Platform, mount::Type, port_config::PublishMode, service_spec::Mode},
};

use super::{
    Context,
    draft::Draft,
    networks::is_on_host,
    report::Report,
    volumes::{FIRST_SLOT, SLOT},
};
use crate::source::cleaned;

/// Files often mount these without `:ro`, but every node has its own, and they hold no data.
const SYSTEM_PATHS: [&str; 7] = [
    "/etc/localtime",
    "/etc/timezone",
    "/etc/machine-id",
    "/usr/share/zoneinfo",
    "/lib/modules",
    "/proc",
    "/sys",
];

/// Storage that two services can share only if they run on the same node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Storage {
    Volume(String),
    Path(PathBuf),
    /// A group that the file names.
    Group(String),
    /// The network of the service with this name, which it shares with its guests.
    Network(String),
}

/// The services that use some storage.
#[derive(Default)]
struct Users {
    services: Vec<usize>,
    has_writer: bool,
}

/// Sets the labels `skep.sticky` and `skep.data-group`, unless the file does.
pub fn assign(drafts: &mut [Draft], report: &mut Report) {
    for members in components(drafts) {
        if members.len() > 1 || members.iter().any(|index| needs_one_node(&drafts[*index])) {
            form_group(drafts, &members, report);
        }
    }
    for draft in drafts.iter_mut().filter(|draft| !is_global(draft) && !has_opted_out(draft)) {
        if draft.label(STICKY).is_some() {
            continue;
        }
        let mut local = draft.mounts.iter().filter(|mounted| is_local_data(&mounted.mount));
        if let Some(written) = local.clone().find(|mounted| writes_data(&mounted.mount)) {
            report.change(&written.entry, "the service stays on the node that has its data");
            draft.labels().insert(STICKY.into(), "true".into());
        } else if local.clone().next().is_some() && local.all(|mounted| is_system(&mounted.mount)) {
            // The leader would warn that it may lose data.
            draft.labels().insert(STICKY.into(), "false".into());
        }
    }
}

/// Keeps each service in the group of a running one that is `left_out` and shares data with it.
pub fn join_left_out(drafts: &mut [Draft], left_out: &BTreeSet<String>, context: &Context) {
    for other in left_out.iter().filter_map(|name| context.translated(name)) {
        let Some(group) = labels::text(other, DATA_GROUP) else { continue };
        let mut shared = Vec::from_iter(mounts(other.task.as_deref()).iter().filter_map(storage));
        shared.retain(|storage| matches!(storage, Storage::Volume(_)));
        for draft in drafts.iter_mut().filter(|draft| !is_spread(draft) && !has_opted_out(draft)) {
            if draft
                .mounts
                .iter()
                .filter_map(|it| storage(&it.mount))
                .any(|it| shared.contains(&it))
            {
                draft.labels().entry(DATA_GROUP.into()).or_insert_with(|| group.to_owned());
            }
        }
    }
}

/// During an adoption, starts each service on the machine that has the containers. That has their
/// host paths and images. From the next deployment on, only sticky services stay there, which
/// include those that visitors reach at the address of the machine.
pub fn keep_on_adopted_machine(drafts: &mut [Draft], context: &Context) {
    for draft in drafts.iter_mut().filter(|draft| !is_spread(draft) && !has_opted_out(draft)) {
        let mut ports = draft.spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let has_address =
            is_on_host(&draft.entry) || ports.any(|port| port.publish_mode() == PublishMode::Host);
        if has_address && !context.adopted_containers(draft.name()).is_empty() {
            draft.labels().entry(STICKY.into()).or_insert_with(|| "true".into());
        }
    }

    let adoption = context.record.adoption.as_ref().filter(|adoption| adoption.is_under_way);
    let Some(folder) = adoption.and_then(|adoption| adoption.folder.as_ref()) else { return };
    if context.ipvs.nodes == 1 {
        return;
    }

    let constraint = format!("node.hostname=={}", folder.hostname);
    for draft in drafts.iter_mut().filter(|draft| !is_spread(draft)) {
        let constraints = &mut draft.task.placement.get_or_insert_default().constraints;
        if !constraints.contains(&constraint) {
            constraints.push(constraint.clone());
        }
    }
}

/// Returns the sets of services that are connected by shared storage.
fn components(drafts: &[Draft]) -> Vec<Vec<usize>> {
    let mut users: BTreeMap<Storage, Users> = BTreeMap::new();
    let candidates = || drafts.iter().enumerate().filter(|(_, draft)| !is_spread(draft));
    for (index, draft) in candidates() {
        let mounts = draft.mounts.iter().map(|mounted| &mounted.mount);
        let mounted = mounts.filter_map(|mount| Some((storage(mount)?, !mount.readonly)));
        let named = draft.label(DATA_GROUP).map(|name| (Storage::Group(name.into()), false));
        let owners = [Some(draft.name().to_owned()), draft.network_of()].into_iter().flatten();
        let networks = owners.map(|owner| (Storage::Network(owner), false));
        for (storage, writes) in mounted.chain(named).chain(networks) {
            let users = users.entry(storage).or_default();
            users.services.push(index);
            users.has_writer |= writes;
        }
    }

    // Union-find. Volumes, networks and named groups always connect their users. Equal or nested
    // host paths do so only if one of the users writes.
    let mut parents = Vec::from_iter(0..drafts.len());
    for (storage, these) in &users {
        let Storage::Path(path) = storage else {
            join(&mut parents, these.services.iter());
            continue;
        };
        for those in path.ancestors().filter_map(|above| users.get(&Storage::Path(above.into()))) {
            if these.has_writer || those.has_writer {
                join(&mut parents, these.services.iter().chain(&those.services));
            }
        }
    }

    let mut components: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, _) in candidates() {
        components.entry(root(&mut parents, index)).or_default().push(index);
    }
    components.into_values().collect()
}

fn root(parents: &mut [usize], mut index: usize) -> usize {
    while parents[index] != index {
        parents[index] = parents[parents[index]];
        index = parents[index];
    }
    index
}

fn join<'i>(parents: &mut [usize], mut indexes: impl Iterator<Item = &'i usize>) {
    let Some(first) = indexes.next().map(|first| root(parents, *first)) else { return };
    for index in indexes {
        let other = root(parents, *index);
        parents[other] = first;
    }
}

fn form_group(drafts: &mut [Draft], members: &[usize], report: &mut Report) {
    let all = || members.iter().map(|index| &drafts[*index]);
    let named = all().find_map(|draft| draft.label(DATA_GROUP));
    let name = named.or(all().map(|draft| draft.name()).min()).unwrap_or_default().to_owned();

    // The members run on one node, so each gets the constraints and platforms of the whole group.
    let placements = || all().filter_map(|draft| draft.task.placement.as_ref());
    let constraints: BTreeSet<String> =
        placements().flat_map(|placement| placement.constraints.clone()).collect();
    let platforms = common_platforms(placements().map(|placement| &placement.platforms[..]));
    let contradiction = contradiction(&constraints);

    for index in members {
        let draft = &mut drafts[*index];
        draft.labels().entry(DATA_GROUP.into()).or_insert_with(|| name.clone());
        if members.len() == 1 {
            continue;
        }

        let what =
            format!("shares data, and so one node, with the other services of the group {name}");
        match (&contradiction, &platforms) {
            (Some(key), _) => {
                report.refuse(
                    &draft.entry,
                    format_args!("{what}: give them the same constraint on {key}"),
                );
            }
            (None, None) => {
                report.refuse(&draft.entry, format_args!("{what}: give them the same platform"))
            }
            (None, Some(platforms)) => {
                report.change(&draft.entry, what);
                let placement = draft.task.placement.get_or_insert_default();
                placement.constraints = Vec::from_iter(constraints.iter().cloned());
                placement.platforms.clone_from(platforms);
            }
        }
    }
}

/// A key that must be equal to two values.
fn contradiction(constraints: &BTreeSet<String>) -> Option<String> {
    let mut required = BTreeMap::new();
    for (key, value) in constraints.iter().filter_map(|constraint| constraint.split_once("==")) {
        let (key, value) = (key.trim(), value.trim());
        // An address can be in two networks.
        if key != "node.ip" && !required.entry(key).or_insert(value).eq_ignore_ascii_case(value) {
            return Some(key.to_owned());
        }
    }
    None
}

/// Returns the platforms that all lists allow, or `None` if they have none in common. An empty list
/// or field allows any platform.
pub fn common_platforms<'p>(lists: impl Iterator<Item = &'p [Platform]>) -> Option<Vec<Platform>> {
    fn narrower<'t>(a: &'t str, b: &'t str) -> Option<&'t str> {
        let usual = |name: &'t str| match name {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        match (usual(a), usual(b)) {
            ("", name) | (name, "") => Some(name),
            (a, b) => (a == b).then_some(a),
        }
    }
    let mut lists = lists.filter(|list| !list.is_empty()).peekable();
    if lists.peek().is_none() {
        return Some(Vec::new());
    }
    let mut common = BTreeSet::from([("", "")]);
    for list in lists {
        let pairs = common.iter().flat_map(|known| list.iter().map(move |other| (*known, other)));
        common = BTreeSet::from_iter(pairs.filter_map(|((os, architecture), other)| {
            Some((narrower(os, &other.os)?, narrower(architecture, &other.architecture)?))
        }));
    }
    // Registries list attestations under this name.
    common.retain(|(os, _)| *os != "unknown");
    let platform = |(os, architecture): (&str, &str)| Platform {
        os: os.into(),
        architecture: architecture.into(),
    };
    Some(Vec::from_iter(common.into_iter().map(platform))).filter(|common| !common.is_empty())
}

/// Whether the tasks of a service share data with each other, also those that scaling adds.
fn needs_one_node(draft: &Draft) -> bool {
    let is_shared = |mount: &Mount| match storage(mount) {
        Some(Storage::Path(_)) => !mount.readonly,
        storage => storage.is_some() && !mount.source.contains(SLOT),
    };
    !has_opted_out(draft) && draft.mounts.iter().any(|mounted| is_shared(&mounted.mount))
}

fn storage(mount: &Mount) -> Option<Storage> {
    if let Some(path) = host_paths::source(mount) {
        let is_data = !is_system(mount) && !path.ends_with(".sock");
        return is_data.then(|| Storage::Path(cleaned(Path::new(path))));
    }
    // A volume in memory has no data to keep, but exists on one node all the same.
    let driver = mount.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
    let kind = driver.and_then(|driver| driver.options.get("type"));
    let is_local = is_local_data(mount) || kind.is_some_and(|kind| kind == "tmpfs");
    let name = mount.source.replace(SLOT, FIRST_SLOT);
    (is_local && !name.is_empty() && !name.contains("{{")).then_some(Storage::Volume(name))
}

pub fn writes_data(mount: &Mount) -> bool {
    !mount.readonly && !mount.source.is_empty() && !is_system(mount)
}

pub fn is_system(mount: &Mount) -> bool {
    mount.r#type() == Type::Bind
        && SYSTEM_PATHS.iter().any(|path| Path::new(&mount.source).starts_with(path))
}

pub fn has_opted_out(draft: &Draft) -> bool {
    is_disposable(draft.spec.annotations.as_ref()) || sticky::label(&draft.spec) == Some(false)
}

fn is_global(draft: &Draft) -> bool {
    matches!(draft.spec.mode, Some(Mode::Global(_) | Mode::GlobalJob(_)))
}

/// Returns whether the file asks for tasks on several nodes: the service is global, or has more
/// replicas than it allows on one node.
pub fn is_spread(draft: &Draft) -> bool {
    let per_node = draft.task.placement.as_ref().map_or(0, |placement| placement.max_replicas);
    is_global(draft)
        || matches!(draft.spec.mode, Some(Mode::Replicated(mode)) if per_node > 0 && mode.replicas > per_node)
}
