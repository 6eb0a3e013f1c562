//! `skep service update`, `scale` and `rollback`.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    question,
    resolve::resolve,
    session::Session,
    stored,
};
use skep_ctl_operations::{
    change::{change, check_scaling, roll_back},
    dry_run::{self, DryRun},
    wait::{Operation, Until, WaitOptions},
};
use skep_input::InvalidValue;
use skep_proto::{
    skep::SpecChange,
    swarmkit::{ContainerSpec, Service, ServiceSpec, service_spec::Mode},
};

use super::{
    lists::{ListChanges, Resolved, UpdateLists},
    options::{CommandLine, Options, command_line, container_of},
    registry::{NewImage, RegistryOptions},
    revisions, warnings,
};

/// Update a service
#[derive(Debug, clap::Args)]
#[command(
    next_display_order = 100,
    after_help = "Examples:
  skep service update --image nginx:1.28 web
  skep service update --env-add LOG_LEVEL=debug --publish-rm 80 --publish-add 8081:80 web
  skep service update --dry-run --update-order start-first --image nginx:1.28 web"
)]
pub struct Update {
    /// Arguments of the command; '' for those of the image
    #[arg(long, help_heading = "Container", value_name = "ARGUMENTS", value_parser = command_line, allow_hyphen_values = true)]
    args: Option<CommandLine>,
    #[command(flatten)]
    lists: UpdateLists,
    #[command(flatten)]
    wait: WaitOptions,
    /// Replace the tasks even if nothing changes; run a job again
    #[arg(long, display_order = 20)]
    force: bool,
    /// Image of the containers
    #[arg(long, display_order = 1)]
    image: Option<String>,
    /// Roll back to the previous spec
    #[arg(long, display_order = 21)]
    rollback: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    registry: RegistryOptions,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
    #[command(flatten)]
    options: Options,
}

/// Set the number of tasks of services
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep service scale web=5 api=3")]
pub struct Scale {
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// Services and their number of tasks
    #[arg(required = true, value_name = "SERVICE=REPLICAS", value_parser = target, add = NameArg::SERVICE_TO_SCALE)]
    targets: Vec<ScaleTarget>,
}

/// Roll a service back to its previous spec, or to a revision
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep service rollback --dry-run web\n  skep service rollback --to 3 web"
)]
pub struct RollBack {
    /// Number of the revision in 'skep service history'
    #[arg(long, value_name = "NUMBER")]
    to: Option<u64>,
    /// Do not ask before a service with data gets an older image
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
}

impl Update {
    /// Changes the service, prints it as it was named, and waits until it has converged.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let connection = session.connection.clone();
        if self.rollback {
            let service: Service = resolve(&connection, &self.service).await?;
            let mut spec = service.spec.clone().unwrap_or_default();
            self.edit(&connection, &mut spec).await?;
            if service.spec != Some(spec) {
                let text = "--rollback cannot be combined with options that change the spec";
                return Err(Failure::Usage(text.into()));
            }
            let Update { wait, dry_run, service, .. } = self;
            return RollBack { yes: false, to: None, wait, dry_run, service }.run(session).await;
        }
        let image = match (&self.image, self.registry.requester(&connection).await?) {
            (Some(name), Some(requester)) => {
                let current = self.login_source(&connection).await?;
                Some(NewImage::look_up(name, &requester, current.as_ref()).await)
            }
            _ => None,
        };
        // An update is edited again after a version conflict.
        let (mut has_warned, mut has_checked_writers) = (false, false);
        let mut edit = async |service: &Service, spec: &mut ServiceSpec| {
            let current = spec.clone();
            self.edit(&connection, spec).await?;
            if !std::mem::replace(&mut has_checked_writers, true) {
                warnings::print_removed_protection(&current, spec);
                warnings::print_second_writers(&connection, Some(service), spec).await;
            }
            let Some(image) = &image else { return Ok(()) };
            if let Some(warning) = image.apply(&current, spec, self.force)?
                && !std::mem::replace(&mut has_warned, true)
            {
                eprintln!("Warning: {warning}");
            }
            Ok(())
        };
        if self.dry_run.is_asked() {
            let service: Service = resolve(&connection, &self.service).await?;
            let mut spec = service.spec.clone().unwrap_or_default();
            edit(&service, &mut spec).await?;
            check_scaling(&self.service, &service, &spec)?;
            return dry_run::show(&mut session, Some(&service), &spec, SpecChange::Update).await;
        }
        // During a canary update, the previous spec is not the one that this replaces.
        let mut before = ServiceSpec::default();
        let edit = async |service: &Service, spec: &mut ServiceSpec| {
            before = service.spec.clone().unwrap_or_default();
            edit(service, spec).await
        };
        let service = change(&connection, &self.service, edit).await?;
        warnings::print(&connection, &service).await;
        session.output.line(&self.service)?;
        self.wait.wait(&connection, &service, Operation::Update).await?;
        crate::certificate::report::of_service(&connection, &service, &self.wait).await;
        let specs = service.spec.iter().map(|new| (&before, new));
        crate::certificate::report::confirm_restriction(&connection, specs, &self.wait).await
    }

    /// A browser has no `docker login`, so the dashboard uses the login of the service.
    async fn login_source(
        &self,
        connection: &Connection,
    ) -> Result<Option<ContainerSpec>, Failure> {
        if !skep_ctl_base::console::is_captured() {
            return Ok(None);
        }
        let service: Service = resolve(connection, &self.service).await?;
        let mut task = service.spec.and_then(|spec| spec.task).unwrap_or_default();
        Ok(Some(container_of(&mut task)?.clone()))
    }

    async fn edit(&self, connection: &Connection, spec: &mut ServiceSpec) -> Result<(), Failure> {
        let lists = self.lists();
        let found = lists.look_up(connection).await?;
        for option in lists.unmatched_removals(&found, spec) {
            let hint =
                if option == "--publish-rm" { "; it takes the container's port" } else { "" };
            eprintln!("Warning: a value of {option} matches nothing in the service{hint}");
        }
        self.edit_with(&lists, &found, spec)
    }

    pub(super) fn lists(&self) -> ListChanges {
        self.lists.lists().with_credentials(self.options.credential_config())
    }

    pub(super) fn edit_with(
        &self,
        lists: &ListChanges,
        found: &Resolved,
        spec: &mut ServiceSpec,
    ) -> Result<(), Failure> {
        self.options.apply(spec)?;
        lists.apply(found, spec)?;
        let task = spec.task.get_or_insert_default();
        if self.force {
            task.force_update = task.force_update.wrapping_add(1);
        }
        let container = container_of(task)?;
        if let Some(image) = &self.image {
            container.image.clone_from(image);
        }
        if let Some(CommandLine(words)) = &self.args {
            container.args.clone_from(words);
        }
        self.registry.apply(container)
    }
}

impl Scale {
    async fn preview(self, mut session: Session) -> Result<(), Failure> {
        for ScaleTarget { name, replicas } in &self.targets {
            let service: Service = resolve(&session.connection, name).await?;
            let mut spec = service.spec.clone().unwrap_or_default();
            set_replicas(name, &mut spec, *replicas)?;
            check_scaling(name, &service, &spec)?;
            warnings::print_resumed_update(&service);
            warnings::print_second_writers(&session.connection, Some(&service), &spec).await;
            session.output.line(format!("{name} would be scaled to {replicas}"))?;
            dry_run::show(&mut session, Some(&service), &spec, SpecChange::Update).await?;
        }
        Ok(())
    }

    /// Sets the number of tasks of each service, then waits for all of them.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        if self.dry_run.is_asked() {
            return self.preview(session).await;
        }

        let mut scaled = Vec::new();
        let mut failures = Vec::new();
        for ScaleTarget { name, replicas } in &self.targets {
            let (connection, mut has_warned) = (&session.connection, false);
            let edit = async |service: &Service, spec: &mut ServiceSpec| {
                set_replicas(name, spec, *replicas)?;
                if !std::mem::replace(&mut has_warned, true) {
                    warnings::print_resumed_update(service);
                    warnings::print_second_writers(connection, Some(service), spec).await;
                }
                Ok(())
            };
            let changed = change(connection, name, edit).await;
            match changed {
                Ok(service) => {
                    warnings::print_new(&service);
                    session.output.line(format!("{name} scaled to {replicas}"))?;
                    scaled.push(service);
                }
                Err(failure) => failures.push(failure),
            }
        }

        let outcomes = self.wait.wait_for_all(&session.connection, &scaled, Until::Stable).await;
        failures.extend(outcomes.into_iter().filter_map(Result::err));
        stored::all_done(failures)
    }
}

impl RollBack {
    /// Brings the previous spec back, prints the service as it was named, and waits until it has
    /// converged.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let service: Service = resolve(&session.connection, &self.service).await?;
        let target = match self.to {
            // The rollback itself reports a revision that cannot be read.
            Some(number) => revisions::spec(&session.connection, &service, number).await.ok(),
            None => service.previous_spec.clone(),
        };
        if let Some(target) = &target {
            warnings::print_losses(&service, target);
            warnings::print_second_writers(&session.connection, Some(&service), target).await;
            if let Some(warning) =
                warnings::of_older_image(&session.connection, &service, target).await
            {
                if !self.yes && !self.dry_run.is_asked() {
                    question::confirm_warning(&warning)?;
                }
                eprintln!("Warning: {}", one_line(&warning));
            }
        }
        if let Some(number) = self.to {
            if self.dry_run.is_asked() {
                return revisions::dry_run(&mut session, &service, number).await;
            }
            let restored = revisions::restore(&session.connection, &service, number).await?;
            return self.finish(&mut session, &service, &restored, Operation::Update).await;
        }
        warnings::print_second_rollback(&service);
        if self.dry_run.is_asked() {
            let Some(previous) = &service.previous_spec else {
                let text = format!("service {} does not have a previous spec", self.service);
                return Err(Failure::Invalid(text));
            };
            return dry_run::show(&mut session, Some(&service), previous, SpecChange::Rollback)
                .await;
        }
        let restored = roll_back(&session.connection, &self.service).await?;
        self.finish(&mut session, &service, &restored, Operation::Rollback).await
    }

    async fn finish(
        &self,
        session: &mut Session,
        before: &Service,
        restored: &Service,
        operation: Operation,
    ) -> Result<(), Failure> {
        session.output.line(&self.service)?;
        self.wait.wait(&session.connection, restored, operation).await?;
        let specs = before.spec.iter().zip(&restored.spec);
        crate::certificate::report::confirm_restriction(&session.connection, specs, &self.wait)
            .await
    }
}

fn set_replicas(name: &str, spec: &mut ServiceSpec, replicas: u64) -> Result<(), Failure> {
    match &mut spec.mode {
        Some(Mode::Replicated(replicated)) => replicated.replicas = replicas,
        Some(Mode::ReplicatedJob(job)) => {
            if job.max_concurrent == job.total_completions {
                job.max_concurrent = replicas;
            }
            job.total_completions = replicas;
        }
        _ => {
            let text = format!("service {name}: only replicated services can be scaled");
            return Err(Failure::Invalid(text));
        }
    }
    Ok(())
}

/// An argument of `service scale`: `SERVICE=REPLICAS`.
#[derive(Clone, Debug)]
struct ScaleTarget {
    name: String,
    replicas: u64,
}

fn target(text: &str) -> Result<ScaleTarget, InvalidValue> {
    let (name, replicas) =
        text.split_once('=').ok_or_else(|| InvalidValue::new("write SERVICE=REPLICAS"))?;
    let replicas = replicas
        .parse()
        .map_err(|_| InvalidValue::new(format!("invalid number of tasks '{replicas}'")))?;
    if name.is_empty() {
        Err(InvalidValue::new("write SERVICE=REPLICAS"))
    } else {
        Ok(ScaleTarget { name: name.into(), replicas })
    }
}
