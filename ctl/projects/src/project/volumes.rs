//! The volumes of a project on the nodes: which exist, what stands in their way, and their removal.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_compose::{is_anonymous_volume, is_path_volume};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
    stored,
};
use skep_objects::{
    backups::{BackupPolicy, CANNOT_SAVE},
    labels::{STACK, VOLUME_BACKUP_ONLY},
    volumes::{
        data_group::DataGroup,
        host_paths::{self, is_compose},
        mounts, spec_name, sticky,
        writers::mounted_volumes,
    },
};
use skep_proto::{
    skep::{
        ListStackObstaclesRequest, ListStackObstaclesResponse, ListStackVolumesRequest,
        ListStackVolumesResponse, RemoveStackVolumesRequest, StackFile, UnusedVolume,
    },
    swarmkit::{Service, ServiceSpec},
};
use tonic::{Code, Request, Status};

use super::stored_project::StoredProject;
use crate::stack::{list, steps::knows_projects};

/// The leader asks nodes, and a node that hangs takes this long to be given up.
const CHECK_TIMEOUT_MIN: Duration = Duration::from_secs(2 * 60);
/// A slow disk needs this long for millions of files.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60 * 60);
const STOCK_LEADER: &str = "the leader is a stock manager";

/// Lists the stack's local volumes that have or had data. A stock leader reports none, and does not
/// accept a seed either.
pub async fn list(
    connection: &Connection,
    stack: &str,
) -> Result<ListStackVolumesResponse, Failure> {
    let request = slow_request(connection, ListStackVolumesRequest { stack: stack.to_owned() });
    match connection.volumes().list_stack_volumes(request).await {
        Ok(reply) => Ok(reply.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => Ok(Default::default()),
        Err(status) => Err(Failure::call(format!("list the volumes of {stack}"))(status)),
    }
}

/// Lists the stack's volumes that replace paths of the project or anonymous volumes. Compose would
/// not use them.
pub async fn copies(connection: &Connection, stack: &str) -> Result<Vec<String>, Failure> {
    let mut names = list(connection, stack).await?.names;
    names.retain(|name| is_copy(stack, name));
    Ok(names)
}

pub fn is_copy(stack: &str, name: &str) -> bool {
    is_path_volume(stack, name) || is_anonymous_volume(stack, name)
}

/// Removes the [`copies`] of a stack that has no services, apart from the `kept` ones.
pub async fn remove_copies(
    session: &mut Session,
    stack: &str,
    kept: &[String],
) -> Result<(), Failure> {
    let names = list(&session.connection, stack).await?.names;
    if !names.iter().any(|name| is_copy(stack, name)) {
        return Ok(());
    }
    let stored_project = StoredProject::read(&session.connection, stack, "").await?;
    let mounts = stored_project.record().into_iter().flat_map(|record| &record.mounts);
    let mounted = mounts.filter(|mount| !mount.is_bind).map(|mount| mount.source.clone());
    let spared = names.into_iter().chain(mounted).filter(|name| !is_copy(stack, name));
    remove(session, stack, &[], spared.chain(kept.iter().cloned()).collect(), false).await
}

/// Fetches the digests that these images have on the nodes where Compose has run the project.
pub async fn images_of_compose(
    connection: &Connection,
    stack: &str,
    image_names: Vec<String>,
    has_run: bool,
) -> Result<BTreeMap<String, String>, Failure> {
    if image_names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = ListStackObstaclesRequest {
        stack: stack.to_owned(),
        image_names,
        has_run,
        ..Default::default()
    };
    Ok(leftovers(connection, request).await?.image_digests)
}

/// Returns the paths of `VOLUME`, by those of the images that a node has.
pub async fn declared_on_nodes(
    connection: &Connection,
    stack: &str,
    image_names: Vec<String>,
) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    if image_names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request =
        ListStackObstaclesRequest { stack: stack.to_owned(), image_names, ..Default::default() };
    let found = leftovers(connection, request).await?.image_volumes;
    Ok(found.into_iter().map(|(name, volumes)| (name, volumes.paths)).collect())
}

async fn leftovers(
    connection: &Connection,
    request: ListStackObstaclesRequest,
) -> Result<ListStackObstaclesResponse, Failure> {
    let doing = format!("check the volumes of {}", request.stack);
    match connection.volumes().list_stack_obstacles(slow_request(connection, request)).await {
        Ok(reply) => Ok(reply.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => Ok(Default::default()),
        Err(status) => Err(Failure::call(doing)(status)),
    }
}

/// Asks the nodes what `docker compose` still has of a project. Refuses a project whose data the
/// leader would not keep with its services.
pub async fn obstacles(
    connection: &Connection,
    stack: &str,
    file: &StackFile,
) -> Result<ListStackObstaclesResponse, Failure> {
    let specs = Vec::from_iter(file.services.iter().filter_map(|service| service.spec.as_ref()));
    check_leader(connection, stack, &specs).await?;
    let networks = file.networks.iter().filter_map(|network| network.annotations.as_ref());
    let (own, mut external) = volume_names(stack, &specs);
    let saved = BTreeSet::from_iter(specs.iter().flat_map(|spec| saved_files(spec)));
    external.retain(|name| saved.contains(name));
    let request = ListStackObstaclesRequest {
        stack: stack.to_owned(),
        volume_names: own,
        saved_external_names: external,
        network_names: networks.map(|network| network.name.clone()).collect(),
        ..Default::default()
    };
    leftovers(connection, request).await
}

/// Returns the volumes and host paths that the backups of a service save as files.
fn saved_files(spec: &ServiceSpec) -> Vec<String> {
    let policy = BackupPolicy::with_repository(spec);
    policy.map_or_else(Vec::new, |it| it.select(spec.task.as_deref(), spec_name(spec), 1).files)
}

/// Returns the warning for an external volume that no backup can have.
pub fn unsupported_warning(name: &str) -> String {
    format!(
        "{CANNOT_SAVE} {name} (an external volume with a driver or options); mount its path \
         instead, or save that data in another way and list the other mounts of its service in \
         the label {VOLUME_BACKUP_ONLY}"
    )
}

/// Refuses a project that still runs under `docker compose`. `empty_paths` are those that would get
/// no data from there.
pub fn refuse_obstacles(obstacles: &[String], empty_paths: &[String]) -> Result<(), Failure> {
    if obstacles.is_empty() {
        return Ok(());
    }
    let loss = if empty_paths.is_empty() {
        String::new()
    } else {
        format!(", but these paths would start empty: {}", empty_paths.join(", "))
    };
    Err(Failure::Invalid(one_line(&format!(
        "{}. If the project is from Docker Compose, run 'skep up --adopt' as root in its folder there, which takes over all its data. Or run 'docker compose down' there, without --volumes; the stack then gets its named volumes{loss}",
        obstacles.join("; ")
    ))))
}

/// Refuses if [`remove`] would fail after the services are gone.
pub async fn check_removable(connection: &Connection, stack: &str) -> Result<(), Failure> {
    if knows_projects(connection).await? {
        return Ok(());
    }
    Err(Failure::Invalid(one_line(&format!(
        "cannot remove the volumes of {stack}: {STOCK_LEADER}; finish the takeover, or leave out --volumes"
    ))))
}

/// Returns the volumes that the `services` of a stack mount, or that its last deployment has
/// recorded, including external ones.
pub fn of_last_deployment(
    stack: &str,
    services: &[Service],
    stored_project: &StoredProject,
) -> BTreeSet<String> {
    let specs = Vec::from_iter(services.iter().filter_map(|service| service.spec.as_ref()));
    let (own, external) = volume_names(stack, &specs);
    let mut names = BTreeSet::from_iter(own.into_iter().chain(external));
    if let Some(record) = stored_project.record() {
        names.extend(record.mounts.iter().map(|mount| mount.source.clone()));
        names.extend(record.external_volumes.iter().cloned());
    }
    names
}

/// Removes the volumes of a stack that had these `services`, apart from the `spared` ones. Their
/// nodes keep the data for a week.
pub async fn remove(
    session: &mut Session,
    stack: &str,
    services: &[Service],
    spared: Vec<String>,
    dry_run: bool,
) -> Result<(), Failure> {
    let Session { connection, output } = session;
    let specs = Vec::from_iter(services.iter().filter_map(|service| service.spec.as_ref()));
    let (own_names, mut external_names) = volume_names(stack, &specs);
    external_names.extend(spared);

    let request =
        RemoveStackVolumesRequest { stack: stack.to_owned(), own_names, external_names, dry_run };
    let request = connection.request_within(request, REMOVAL_TIMEOUT);
    let reply = connection.volumes().remove_stack_volumes(request).await;
    let reply = reply.map_err(failed(format!("remove the volumes of {stack}")))?.into_inner();
    reply.warnings.iter().for_each(|warning| eprintln!("Warning: {}", one_line(warning)));

    let mut failures = Vec::new();
    let mut had_files = false;
    for UnusedVolume { name, hostname, problem, size_bytes, .. } in reply.volumes {
        if problem.is_empty() {
            had_files |= !dry_run && size_bytes.is_some_and(|bytes| bytes > 0);
            let verb = if dry_run { "Would remove" } else { "Removed" };
            output.line(one_line(&format!("{verb} volume {name} from {hostname}")))?;
        } else {
            let text = format!("cannot remove volume {name} from {hostname}: {problem}");
            failures.push(Failure::Invalid(one_line(&text)));
        }
    }

    if had_files {
        eprintln!("Nodes with room keep the data for 7 days; see 'skep volume ls --kept'");
    }
    stored::all_done(failures)
}

/// Converts an error like [`Failure::call`], and adds advice if the leader lacks the method.
pub(super) fn failed(doing: String) -> impl FnOnce(Status) -> Failure {
    move |status| match status.code() {
        Code::Unimplemented => Failure::Invalid(one_line(&format!(
            "cannot {doing}: {STOCK_LEADER}; finish the takeover"
        ))),
        _ => Failure::call(doing)(status),
    }
}

/// A stock leader ignores the labels, and does not know the kinds of stacks.
async fn check_leader(
    connection: &Connection,
    stack: &str,
    specs: &[&ServiceSpec],
) -> Result<(), Failure> {
    if knows_projects(connection).await? {
        return Ok(());
    }
    let has_data = |spec: &&&ServiceSpec| {
        DataGroup::of(spec).is_some()
            || !host_paths::of_spec(spec).is_empty()
            || sticky::label(spec) == Some(true)
    };
    let live = list::services(connection, stack).await?;
    let mut kinds = live.iter().filter_map(|service| service.spec.as_ref()).map(is_compose);
    let why = match specs.iter().find(has_data) {
        Some(spec) => format!("could start {} on a node without its data", spec_name(spec)),
        None if !live.is_empty() && !kinds.any(|is_compose| is_compose) => {
            format!("cannot convert stack {stack}, which is from 'stack deploy'")
        }
        None => return Ok(()),
    };
    Err(Failure::Invalid(one_line(&format!("{STOCK_LEADER}, and {why}; finish the takeover"))))
}

/// Returns the names of the local volumes that the specs create for the stack, and of the external
/// ones.
fn volume_names(stack: &str, specs: &[&ServiceSpec]) -> (Vec<String>, Vec<String>) {
    let all = specs.iter().flat_map(|spec| mounts(spec.task.as_deref()));
    let external = all.filter(|mount| {
        let label = mount.volume_options.as_ref().and_then(|options| options.labels.get(STACK));
        label.is_none_or(|label| label != stack)
    });
    let external = BTreeSet::from_iter(external.map(|mount| &mount.source));
    let local = specs.iter().flat_map(|spec| mounted_volumes(spec)).map(|volume| volume.name);
    BTreeSet::from_iter(local).into_iter().partition(|name| !external.contains(name))
}

/// Builds a request with a longer timeout, for a call in which the leader contacts nodes.
pub(super) fn slow_request<T>(connection: &Connection, message: T) -> Request<T> {
    connection.request_within(message, connection.timeout().max(CHECK_TIMEOUT_MIN))
}
