//! `skep ps`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    output::{Column, Format, ListOptions, column, without_empty_last},
    ports,
    session::Session,
};
use skep_ctl_operations::{
    repository::{self, rows::age},
    task::{self, Names, without_digest},
};
use skep_ctl_services::service::old_images::OldImages;
use skep_objects::{
    backups::{Unsaved, WrittenData, is_declined},
    images::auto_update::has_data,
    service::is_job,
    task::containers::is_running,
};
use skep_proto::{
    skep::{
        BackupFailure, BackupStatus, HealthVerdict, ListServiceHealthRequest,
        ListServiceHealthResponse, ServiceHealth, SiteHealth, backup_run::Kind,
        backup_status::Verdict, health_verdict, service_health::Level,
    },
    swarmkit::{PortConfig, Service, Task, list_tasks_request::Filters},
};
use skep_records::image_updates::image_of;

use super::choice::{Chosen, ServiceChoice, key};

const COLUMNS: &[Column] = &[
    column("Service", "SERVICE"),
    column("Image", "IMAGE"),
    column("Status", "STATUS"),
    column("Nodes", "NODES"),
    column("Ports", "PORTS"),
    column("Sites", "SITES"),
    column("Backup", "BACKUP"),
    column("Updates", "UPDATES"),
];
/// The maximum number of nodes that are named for a service. Further ones are only counted.
const NODES_MAX: usize = 3;

/// Show what runs of a project, its sites and its backups
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep ps\n  skep ps -p shop --format json")]
pub struct Ps {
    #[command(flatten)]
    options: ListOptions,
    /// Accepted for scripts of Compose; stopped services are listed anyway
    #[arg(short, long, hide = true)]
    all: bool,
    #[command(flatten)]
    choice: ServiceChoice,
}

impl Ps {
    /// Prints a row for each service.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let connection = &session.connection;
        let Chosen { stack, services, .. } = self.choice.find(connection).await?;
        let service_ids = services.iter().map(|service| service.id.clone()).collect();
        let (health, tasks, old_images) = tokio::try_join!(
            health(connection, &stack),
            task::list(connection, Filters { service_ids, ..Filters::default() }),
            OldImages::of(connection, &services),
        )?;
        let names = Names::of_tasks(connection, &tasks).await?;
        // Without a repository, the call fails.
        let backups = repository::summary(connection).await.ok().map(|summary| summary.statuses);
        let row = |service: &Service| {
            let health = health.services.iter().find(|health| health.service_id == service.id);
            let health = health.cloned().unwrap_or_default();
            let wanted = image_of(service.task_spec());
            let old = old_images.get(&service.id);
            let mut image = without_digest(wanted).to_owned();
            if let Some(old) = old.filter(|_| self.options.format == Format::Table) {
                image += &format!(" ({})", old.note(wanted, true));
            }
            json!({
                "ID": service.id,
                "Name": service.name(),
                "Service": key(&stack, service.name()),
                "Image": image,
                "OldImages": old.map(OldImages::names).unwrap_or_default(),
                "Status": status(service, &health),
                "Verdict": verdict_word(&health),
                "Nodes": nodes(service, &tasks, &names),
                "Ports": shown_ports(service),
                "Sites": Vec::from_iter(health.sites.iter().map(site)).join(", "),
                "Backup": backup(service, backups.as_deref()),
                "Updates": health.updates,
            })
        };
        let rows: Vec<Value> = services.iter().map(row).collect();
        session.output.list(without_empty_last(COLUMNS, &rows), &rows, &self.options)?;
        if self.options.format == Format::Table && !self.options.quiet {
            point_to_causes(&stack, &services, &health);
        }
        Ok(())
    }
}

pub async fn health(
    connection: &Connection,
    stack: &str,
) -> Result<ListServiceHealthResponse, Failure> {
    let request = connection.request(ListServiceHealthRequest { stack: stack.to_owned() });
    let reply = connection.diagnosis().list_service_health(request).await;
    Ok(reply.map_err(Failure::call("read the state of the services"))?.into_inner())
}

fn verdict_word(health: &ServiceHealth) -> String {
    let level = health.verdict.as_ref().map(HealthVerdict::level).unwrap_or_default();
    level.as_str_name().trim_start_matches("LEVEL_").to_lowercase()
}

/// Prints a note for each service that is not as it should be, and for a failed deployment.
fn point_to_causes(stack: &str, services: &[Service], all: &ListServiceHealthResponse) {
    let mut has_warning = false;
    for service in services {
        let own = all.services.iter().find(|health| health.service_id == service.id);
        let Some(health) = own else { continue };
        let name = one_line(service.name());
        let state = if let Some(writer) = health.foreign_writers.first() {
            format!("has a problem: {}", one_line(writer))
        } else if health.level() == Level::Problem {
            "has a problem".to_owned()
        } else if let Some(warning) = warning(&health.verdict) {
            has_warning = true;
            format!("has a warning: {warning}")
        } else if health.running_tasks < health.desired_tasks
            && health.level() != Level::Idle
            && !is_job(service)
        {
            "lacks tasks".to_owned()
        } else {
            continue;
        };
        eprintln!("Note: {name} {state}; see 'skep service explain {name}' and 'skep doctor'");
    }

    let own = all.stacks.iter().find(|health| health.name == stack);
    if !has_warning && let Some(warning) = own.and_then(|health| warning(&health.verdict)) {
        eprintln!("Note: {} has a warning: {warning}; see 'skep doctor'", one_line(stack));
    }
}

fn warning(verdict: &Option<HealthVerdict>) -> Option<String> {
    let verdict = verdict.as_ref().filter(|it| it.level() == health_verdict::Level::Warning)?;
    Some(one_line(&verdict.summary))
}

pub fn status(service: &Service, health: &ServiceHealth) -> String {
    let ServiceHealth { summary, running_tasks, desired_tasks, .. } = health;
    if is_job(service) || *desired_tasks == 0 {
        summary.clone()
    } else {
        format!("{summary} ({running_tasks}/{desired_tasks})")
    }
}

fn shown_ports(service: &Service) -> String {
    let local = skep_objects::network::local_ports::of_service(service).into_iter().map(|port| {
        format!("{}->{}/{}", port.address, port.target, if port.is_udp { "udp" } else { "tcp" })
    });
    let published = Some(ports::shown(published(service))).filter(|text| !text.is_empty());
    Vec::from_iter(published.into_iter().chain(local)).join(", ")
}

/// Returns a service's published ports, including those in mode `host`, which `service ls` omits.
fn published(service: &Service) -> impl Iterator<Item = &PortConfig> {
    let ports = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.published_port != 0)
}

fn nodes(service: &Service, tasks: &[Task], names: &Names) -> String {
    let running = tasks.iter().filter(|task| task.service_id == service.id && is_running(task));
    let nodes = BTreeSet::from_iter(running.map(|task| names.of(&task.node_id)));
    match nodes.len() {
        ..=NODES_MAX => Vec::from_iter(nodes).join(", "),
        count => format!("{count} nodes"),
    }
}

fn site(site: &SiteHealth) -> String {
    let SiteHealth { name, path, summary, .. } = site;
    let state =
        if site.level() == Level::Running { String::new() } else { format!(" ({summary})") };
    format!("https://{name}{path}{state}")
}

/// Describes the worst state among the service's backups or, if all are fine, the age of the
/// oldest. Also names the data that they lack. `statuses` is `None` without a repository.
fn backup(service: &Service, statuses: Option<&[BackupStatus]>) -> String {
    let Some(spec) = &service.spec else { return String::new() };
    let own = statuses
        .into_iter()
        .flatten()
        .filter(|status| status.kind() == Kind::Volumes && status.service_name == service.name());
    let left_out = own.clone().filter(|status| status.failure() == BackupFailure::LeftOut);
    let mut unsaved = Vec::from_iter(left_out.map(|status| one_line(&status.volume)));
    if statuses.is_some() {
        unsaved.extend(Unsaved::of(spec).data.iter().map(WrittenData::short_name));
    }
    let unsaved = unsaved.join(", ");

    let state = match own.max_by_key(|status| (status.verdict(), -status.succeeded_at)) {
        Some(status) if status.verdict() == Verdict::Ok => age(status.succeeded_at),
        Some(status) => status.verdict().word().to_owned(),
        None if !unsaved.is_empty() => return format!("not saved: {unsaved}"),
        None if has_data(spec) && !is_declined(spec) => return "none".to_owned(),
        None => return String::new(),
    };
    if unsaved.is_empty() { state } else { format!("{state}, without {unsaved}") }
}
