//! Restores single objects of a backup in the running swarm, through the Control API.
//!
//! IDs differ between the backup and the swarm, so services are compared and restored by the names
//! of what they use.

use skep_ctl_base::{
    errors::{Failure, one_line},
    objects::Selection,
    resolve::named,
    session::Session,
};
use skep_ctl_operations::{
    change, cluster::pinned_volumes, directory::directory, dry_run, payloads,
};
use skep_deployer::{
    payload::{self, Payload},
    references::{Directory, by_id, without_missing},
};
use skep_proto::{
    skep::{SpecChange, VolumePin},
    swarmkit::{
        CreateNetworkRequest, CreateServiceRequest, NetworkSpec, Service, ServiceSpec,
        StoreSnapshot,
    },
};

use crate::{
    saved::Saved,
    selector::{Kind, Selector},
    volumes,
};

/// Options of a restore of single objects.
pub struct Options {
    /// The objects to restore.
    pub wanted: Vec<Selector>,
    /// Whether to also restore missing objects that the services refer to.
    pub with_missing: bool,
    /// Whether to only print what would change.
    pub dry_run: bool,
}

/// Restores objects, and prints a line for each.
pub async fn restore(
    session: &mut Session,
    objects: StoreSnapshot,
    options: Options,
) -> Result<(), Failure> {
    let pins = volumes::pins(&objects);
    let saved = Saved::new(objects);
    let mut live = directory(&session.connection).await?;
    let wanted = saved.with_references(options.wanted, options.with_missing, &live)?;

    for selector in wanted {
        let outcome = match selector.kind {
            Kind::Network => {
                let spec = saved.network(&selector.name)?;
                restore_network(session, spec, &mut live, options.dry_run).await?
            }
            Kind::Secret | Kind::Config => {
                let payload = saved.payload(&selector)?;
                restore_payload(session, payload, &mut live, options.dry_run).await?
            }
            Kind::Service => {
                let spec = saved.service(&selector.name)?;
                if let Some(warning) = saved.service_warning(&selector.name) {
                    eprintln!("Warning: {warning}");
                }
                warn_about_volumes(session, &spec, &pins).await?;
                if options.dry_run {
                    session.output.line(format!("{selector}:"))?;
                    show_service(session, spec, &live).await?;
                    continue;
                }
                restore_service(session, by_id(&spec, &live)?).await?
            }
        };
        session.output.line(format!("{selector}: {outcome}"))?;
    }
    Ok(())
}

async fn warn_about_volumes(
    session: &Session,
    spec: &ServiceSpec,
    pins: &[VolumePin],
) -> Result<(), Failure> {
    let live = named::<Service>(&session.connection, &name_of(spec)).await?;
    let live = live.and_then(|service| service.spec);
    let pinned_now =
        if pins.is_empty() { Vec::new() } else { pinned_volumes(&session.connection).await? };
    for warning in volumes::of_service(spec, live.as_ref(), pins, &pinned_now) {
        eprintln!("Warning: {}", one_line(&warning));
    }
    Ok(())
}

async fn restore_network(
    session: &Session,
    spec: NetworkSpec,
    live: &mut Directory,
    dry_run: bool,
) -> Result<&'static str, Failure> {
    let name = spec.annotations.as_ref().map(|a| a.name.clone()).unwrap_or_default();
    if live.networks.contains_key(&name) {
        return Ok("exists; networks cannot be changed");
    }
    if dry_run {
        live.networks.insert(name, String::new());
        return Ok("would be created");
    }
    let doing = format!("create network {name}");
    let request = session.connection.request(CreateNetworkRequest { spec: Some(spec) });
    let reply = session.connection.control().create_network(request).await;
    let network = reply.map_err(Failure::call(doing.clone()))?.into_inner().network;
    let network = network.ok_or(Failure::Incomplete { doing, missing: "network" })?;
    live.networks.insert(name, network.id);
    Ok("created")
}

/// Creates a secret or config. If it exists, only its labels are updated, because managers refuse
/// other data.
async fn restore_payload(
    session: &Session,
    payload: Payload,
    live: &mut Directory,
    dry_run: bool,
) -> Result<&'static str, Failure> {
    let Session { connection, .. } = session;
    let (kind, name) = (payload.kind, payload.name.clone());
    let ids = match kind {
        payload::Kind::Secret => &mut live.secrets,
        payload::Kind::Config => &mut live.configs,
    };

    if !ids.contains_key(&name) {
        if dry_run {
            ids.insert(name, String::new());
            return Ok("would be created");
        }
        let failed = Failure::call(format!("create {} {name}", kind.noun()));
        ids.insert(name, payloads::create(connection, &payload).await.map_err(failed)?);
        return Ok("created");
    }

    if dry_run {
        return Ok("exists; its labels would be updated, its data cannot change");
    }

    let selection = Selection { names: vec![name.clone()], ..Selection::default() };
    let stored = payloads::list(connection, kind, selection).await?;
    let stored = stored.into_iter().find(|stored| stored.payload.name == name);
    let noun = kind.noun();
    let stored = stored.ok_or_else(|| Failure::NotFound { noun, name: name.clone() })?;
    match payloads::update(connection, &stored, payload.labels, payload.data).await {
        Ok(_) => Ok("exists; labels updated"),
        Err(status) if status.code() == tonic::Code::InvalidArgument => {
            Err(Failure::Invalid(format!(
                "{noun} {} exists with other data, which cannot be replaced; remove it first with 'skep {noun} rm'",
                one_line(&name)
            )))
        }
        Err(status) => Err(Failure::call(format!("update {noun} {name}"))(status)),
    }
}

async fn show_service(
    session: &mut Session,
    spec: ServiceSpec,
    live: &Directory,
) -> Result<(), Failure> {
    let name = name_of(&spec);
    let service: Option<Service> = named(&session.connection, &name).await?;
    // Objects that a dry run would create have no ID yet.
    let mut there = live.clone();
    for ids in [&mut there.networks, &mut there.secrets, &mut there.configs] {
        ids.retain(|_, id| !id.is_empty());
    }
    let mut spec = by_id(&without_missing(&spec, &there), &there)?;
    keep_forced_updates(&mut spec, service.as_ref().and_then(|service| service.spec.as_ref()));
    dry_run::show(session, service.as_ref(), &spec, SpecChange::Update).await
}

async fn restore_service(session: &Session, spec: ServiceSpec) -> Result<&'static str, Failure> {
    let connection = &session.connection;
    let name = name_of(&spec);
    let Some(service) = named::<Service>(connection, &name).await? else {
        let request = connection.request(CreateServiceRequest { spec: Some(spec) });
        let reply = connection.control().create_service(request).await;
        reply.map_err(Failure::call(format!("create service {name}")))?;
        return Ok("created");
    };
    let changed = change::change(connection, &service.id, async |_, live| {
        let mut spec = spec.clone();
        keep_forced_updates(&mut spec, Some(live));
        *live = spec;
        Ok(())
    });
    if changed.await?.spec == service.spec { Ok("unchanged") } else { Ok("updated") }
}

/// Another count of forced updates alone would replace all tasks.
fn keep_forced_updates(spec: &mut ServiceSpec, live: Option<&ServiceSpec>) {
    let live = live.and_then(|live| live.task.as_ref()).map(|task| task.force_update);
    if let (Some(task), Some(count)) = (&mut spec.task, live) {
        task.force_update = count;
    }
}

fn name_of(spec: &ServiceSpec) -> String {
    spec.annotations.as_ref().map(|annotations| annotations.name.clone()).unwrap_or_default()
}
