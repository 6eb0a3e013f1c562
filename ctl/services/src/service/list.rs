//! `skep service ls` and `ps`.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_ctl_base::{
    errors::Failure,
    name_arg::NameArg,
    objects::Stored as _,
    order::natural,
    output::{Format, ListOptions, short_id},
    session::Session,
    stored::{self, Shown as _},
};
use skep_ctl_operations::task::{self, Listing, without_digest};
use skep_docker_json as shapes;
use skep_objects::service::update_phase::UpdatePhase;
use skep_proto::swarmkit::{
    ListServiceStatusesRequest, Service, list_service_statuses_response::ServiceStatus,
    list_tasks_request::Filters, service_spec::Mode,
};

use super::old_images::OldImages;

/// List services
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep service ls --filter mode=global --format name,image")]
pub struct List {
    /// Filter: id=PREFIX, name=PREFIX, label=KEY[=VALUE] or
    /// mode=replicated|global|replicated-job|global-job
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not truncate IDs and images
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    options: ListOptions,
}

/// List the tasks of services
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep service ps --filter desired-state=running web")]
pub struct Tasks {
    #[command(flatten)]
    listing: Listing,
    /// IDs, ID prefixes or names
    #[arg(required = true, add = NameArg::OF_GROUP)]
    services: Vec<String>,
}

impl List {
    /// Prints a row for each service, with how many of its tasks run.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        self.run_for(session, BTreeMap::new()).await
    }

    /// Lists the services with these labels.
    pub async fn run_for(
        self,
        mut session: Session,
        labels: BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let mode = |filter: &String| filter.strip_prefix("mode=").map(str::to_owned);
        let modes: Vec<String> = self.filter.iter().filter_map(mode).collect();
        let others: Vec<String> =
            self.filter.iter().filter(|f| mode(f).is_none()).cloned().collect();
        let mut selection = stored::selection(&others)?;
        selection.labels.extend(labels);
        let services = Service::list(&session.connection, selection).await;
        let mut services = services.map_err(Failure::call("list services"))?;
        let word = |s: &Service| shapes::words::mode(s.spec.as_ref().and_then(|s| s.mode.as_ref()));
        services
            .retain(|s| modes.is_empty() || modes.iter().any(|m| m.eq_ignore_ascii_case(word(s))));
        services.sort_by_cached_key(|service| (natural(service.name()), service.id().to_owned()));
        let statuses = self.statuses(&session, &services).await?;
        let listed = if self.options.quiet { &[] } else { &services[..] };
        let old_images = OldImages::of(&session.connection, listed).await?;
        let row = |service: &Service| self.row(service, &statuses, old_images.get(&service.id));
        let rows = Vec::from_iter(services.iter().map(row));
        session.output.list(Service::COLUMNS, &rows, &self.options)
    }

    /// Builds a service's row. Only tables get notes and truncated values, because scripts parse
    /// the other formats.
    fn row(&self, service: &Service, statuses: &[ServiceStatus], old: Option<&OldImages>) -> Value {
        let mut row = service.row();
        let replicas = running(service, statuses);
        row["Replicas"] = replicas.as_str().into();
        row["OldImages"] = old.map(OldImages::names).unwrap_or_default().into();
        if self.options.format != Format::Table || self.options.quiet {
            return row;
        }
        row["Replicas"] = match UpdatePhase::of(service) {
            _ if awaits_next_run(service, statuses) => "scheduled".into(),
            UpdatePhase::Failed => format!("{replicas} (update paused)").into(),
            UpdatePhase::RollbackFailed => format!("{replicas} (rollback paused)").into(),
            _ => replicas.into(),
        };
        let wanted = row["Image"].as_str().unwrap_or_default().to_owned();
        let image = if self.no_trunc { &wanted } else { without_digest(&wanted) };
        row["Image"] = match old {
            Some(old) => format!("{image} ({})", old.note(&wanted, !self.no_trunc)).into(),
            None => image.into(),
        };
        if !self.no_trunc {
            row["ID"] = short_id(&service.id).into();
        }
        row
    }

    async fn statuses(
        &self,
        session: &Session,
        services: &[Service],
    ) -> Result<Vec<ServiceStatus>, Failure> {
        if services.is_empty() || self.options.quiet {
            return Ok(Vec::new());
        }
        let ids = services.iter().map(|s| s.id.clone()).collect();
        let request = session.connection.request(ListServiceStatusesRequest { services: ids });
        let reply = session.connection.control().list_service_statuses(request).await;
        Ok(reply.map_err(Failure::call("count the tasks of services"))?.into_inner().statuses)
    }
}

impl Tasks {
    /// Prints a row for each task of the services. One that does not exist does not keep the
    /// others.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        let mut filters = Filters::default();
        let mut failures = Vec::new();
        for given in &self.services {
            match super::find_service(&session.connection, given).await {
                Ok(service) => filters.service_ids.push(service.id),
                Err(failure) => failures.push(failure),
            }
        }
        if !filters.service_ids.is_empty() {
            task::print(filters, self.listing, session).await?;
        }
        stored::all_done(failures)
    }
}

fn awaits_next_run(service: &Service, statuses: &[ServiceStatus]) -> bool {
    let is_running =
        |status: &ServiceStatus| status.service_id == service.id && status.running_tasks > 0;
    skep_objects::service::cron::is_scheduled(service) && !statuses.iter().any(is_running)
}

/// `2/3`, of a job with how many are done, and with the limit for one node.
fn running(service: &Service, statuses: &[ServiceStatus]) -> String {
    let status = statuses.iter().find(|s| s.service_id == service.id).cloned().unwrap_or_default();
    let spec = service.spec.as_ref();
    let of = |asked: u64| format!("{}/{asked}", status.running_tasks);
    let limit = spec.and_then(|s| s.task.as_ref()).and_then(|t| t.placement.as_ref());
    let limit = match limit.map_or(0, |p| p.max_replicas) {
        0 => String::new(),
        most => format!(" (max {most} per node)"),
    };
    match spec.and_then(|s| s.mode.as_ref()) {
        Some(Mode::Replicated(replicated)) => of(replicated.replicas) + &limit,
        Some(Mode::ReplicatedJob(job)) => {
            let (done, total) = (status.completed_tasks, job.total_completions);
            format!("{} ({done}/{total} completed)", of(job.max_concurrent)) + &limit
        }
        Some(Mode::GlobalJob(_)) => {
            let all = status.desired_tasks.max(status.completed_tasks);
            format!("{} ({}/{all} completed)", of(status.desired_tasks), status.completed_tasks)
        }
        _ => of(status.desired_tasks),
    }
}
