//! `skep stop`, `start` and `restart`. A stopped service has no replicas.

use skep_ctl_base::{
    concurrent::concurrently,
    connect::Connection,
    console::was_interrupted,
    errors::{Failure, one_line},
    objects::Stored as _,
    resolve::resolve,
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::{
    change::change,
    task,
    wait::{Until, WaitOptions},
};
use skep_deployer::content::name;
use skep_objects::{
    service::{
        autoscale::replicas,
        cron::{is_scheduled, is_suspended},
        is_job,
        update_phase::UpdatePhase,
    },
    task::{
        holder::{needs_owner, owner_of},
        is_alive,
    },
};
use skep_proto::{
    skep::{StackService, StopServiceRequest},
    swarmkit::{Service, ServiceSpec, Task, list_tasks_request::Filters, service_spec::Mode},
};
use tonic::Code;

use super::choice::{Chosen, ServiceChoice, key};
use crate::stack::{list, order, verdict};

/// Stop the services of a project, and keep their settings and data
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep stop\n  skep stop worker")]
pub struct Stop {
    #[command(flatten)]
    options: Options,
}

/// Start the services of a project that were stopped, or whose tasks have ended
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep start\n  skep start worker")]
pub struct Start {
    #[command(flatten)]
    options: Options,
}

/// Replace the containers of a project's services, as their update settings say
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep restart\n  skep restart web")]
pub struct Restart {
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
struct Options {
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    choice: ServiceChoice,
}

#[derive(Clone, Copy, PartialEq)]
enum Verb {
    Stop,
    Start,
    Restart,
}

/// The chosen services that have failed so far, and those that are held back for that.
#[derive(Default)]
struct Outcomes {
    /// Each error, with the name of its service.
    failures: Vec<(String, Failure)>,
    /// The services that are left as they are, because one before them has not finished.
    held_back: Vec<Service>,
}

impl Stop {
    /// Stops services before those that they depend on.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        self.options.run(session, Verb::Stop).await
    }
}

impl Start {
    /// Starts services after those that they depend on.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        self.options.run(session, Verb::Start).await
    }
}

impl Restart {
    /// Restarts services after those that they depend on. A stopped one is started.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        // In Compose, a restart is enough for a changed file of a bind mount.
        if !self.options.wait.is_quiet() {
            eprintln!("Note: a restart keeps the deployed files; 'skep up' deploys changed ones");
        }
        self.options.run(session, Verb::Restart).await
    }
}

impl Options {
    async fn run(mut self, mut session: Session, verb: Verb) -> Result<(), Failure> {
        // A project may have a service that runs once, as in `skep up`.
        self.wait.accepts_completion = true;
        let Chosen { stack, mut services, is_named } =
            self.choice.find(&session.connection).await?;
        let deployed = order::last_deployed(&session.connection, &stack).await?;
        if !is_named {
            let jobs = Vec::from_iter(services.extract_if(.., |service| is_job(service)));
            if verb == Verb::Stop {
                warn_of_schedules(&jobs);
            }
        } else if verb == Verb::Restart {
            let all = list::services(&session.connection, &stack).await?;
            add_dependents(&mut services, all, &deployed);
        } else if verb == Verb::Start {
            let all = list::services(&session.connection, &stack).await?;
            services.extend(stopped_dependencies(&services, &all, &deployed));
            services.extend(waiting_guests(&session.connection, &services, all).await?);
        }
        refuse_obstacles(&stack, &services, verb)?;
        if verb != Verb::Stop {
            let names = Vec::from_iter(services.iter().map(|service| service.name()));
            verdict::refuse_second_writers(&session.connection, &stack, &names).await?;
        }

        let mut waves = order::waves(&deployed, services);
        if verb == Verb::Stop {
            waves.reverse();
        }
        let (mut outcomes, mut watched) = (Outcomes::default(), Vec::new());
        let wave_count = waves.len();
        for (number, wave) in (1..).zip(waves) {
            let wave = outcomes.without_held_back(wave, verb, &deployed);
            let connection = &session.connection;
            let changes =
                wave.iter().map(|service| self.apply(connection, verb, service, &deployed));
            let mut changed = outcomes.note(&wave, concurrently(changes).await);

            // The next wave needs this one to run. All are watched together at the end.
            if number < wave_count {
                changed = self.await_all(connection, changed, Until::Running, &mut outcomes).await;
            }
            watched.extend(changed);
        }

        for service in
            self.await_all(&session.connection, watched, Until::Stable, &mut outcomes).await
        {
            session.output.line(one_line(key(&stack, service.name())))?;
        }
        outcomes.into_result(&stack, verb)
    }

    /// Stops, starts or restarts one service, and returns it as it is stored then.
    async fn apply(
        &self,
        connection: &Connection,
        verb: Verb,
        service: &Service,
        deployed: &[StackService],
    ) -> Result<Service, Failure> {
        if verb == Verb::Stop
            && let Some(stopped) = self.stop(connection, service).await?
        {
            return Ok(stopped);
        }

        let edit = async |current: &Service, spec: &mut ServiceSpec| {
            let has_ended =
                verb == Verb::Start && !tasks(connection, current).await?.iter().any(is_alive);
            // Only an update starts tasks that their restart policy has given up.
            let verb = if has_ended { Verb::Restart } else { verb };
            verb.apply(spec, former_replicas(current, deployed));
            Ok(())
        };
        change(connection, &service.id, edit).await
    }

    /// Returns the services whose wait has succeeded, and notes the errors of the others.
    async fn await_all(
        &self,
        connection: &Connection,
        services: Vec<Service>,
        until: Until,
        outcomes: &mut Outcomes,
    ) -> Vec<Service> {
        let waits = self.wait.wait_for_all(connection, &services, until).await;
        let results = services.iter().zip(waits).map(|(one, wait)| wait.map(|()| one.clone()));
        outcomes.note(&services, results.collect())
    }

    /// Returns the stopped service; `None` under a stock leader, where it must be scaled.
    async fn stop(
        &self,
        connection: &Connection,
        service: &Service,
    ) -> Result<Option<Service>, Failure> {
        let name = one_line(service.name());
        let call = async || {
            let request = connection.request(StopServiceRequest { service_id: service.id.clone() });
            match connection.deployments().stop_service(request).await {
                Ok(reply) => Ok(Some(reply.into_inner())),
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                Err(status) => Err(Failure::call(format!("stop service {name}"))(status)),
            }
        };
        let Some(reply) = self.wait.start().retry(call).await? else { return Ok(None) };
        if reply.has_reverted {
            eprintln!(
                "Note: the last update of {name} has not succeeded, so 'skep start' runs the revision before it"
            );
        }
        resolve(connection, &service.id).await.map(Some)
    }
}

impl Outcomes {
    /// Returns the services that can be changed now, and notes the others. After Ctrl-C, none can.
    fn without_held_back(
        &mut self,
        mut wave: Vec<Service>,
        verb: Verb,
        deployed: &[StackService],
    ) -> Vec<Service> {
        let failed = Vec::from_iter(self.failures.iter().map(|(name, _)| name.as_str()));
        let needed_by_failed = order::needed_by(deployed, &failed);
        let follows_failure = |service: &Service| match verb {
            Verb::Stop => needed_by_failed.contains(service.name()),
            Verb::Start | Verb::Restart => {
                order::needed_by(deployed, &[service.name()]).iter().any(|it| failed.contains(it))
            }
        };
        self.held_back
            .extend(wave.extract_if(.., |service| was_interrupted() || follows_failure(service)));
        wave
    }

    /// Notes the errors of a step for these services, and returns the other results.
    fn note(
        &mut self,
        services: &[Service],
        results: Vec<Result<Service, Failure>>,
    ) -> Vec<Service> {
        let mut succeeded = Vec::new();
        for (service, result) in services.iter().zip(results) {
            match result {
                Ok(changed) => succeeded.push(changed),
                Err(failure) => self.failures.push((service.name().to_owned(), failure)),
            }
        }
        succeeded
    }

    fn into_result(self, stack: &str, verb: Verb) -> Result<(), Failure> {
        let failures = Vec::from_iter(self.failures.into_iter().map(|(_, failure)| failure));
        if self.held_back.is_empty() {
            return all_done(failures);
        }

        let keys = Vec::from_iter(self.held_back.iter().map(|service| key(stack, service.name())));
        let (verb, listed, keys) = (verb.as_str(), keys.join(", "), keys.join(" "));
        let advice = one_line(&format!(
            "the {verb} has not reached {listed}; to continue, run 'skep {verb} -p {stack} {keys}'"
        ));
        if failures.is_empty() {
            return Err(Failure::Paused(format!("interrupted; {advice}")));
        }
        eprintln!("Note: {advice}");
        all_done(failures)
    }
}

/// Returns the other services that the `chosen` need, and that are stopped.
fn stopped_dependencies(
    chosen: &[Service],
    all: &[Service],
    deployed: &[StackService],
) -> Vec<Service> {
    let names = Vec::from_iter(chosen.iter().map(|service| service.name()));
    let needed = order::needed_by(deployed, &names);
    let is_missing = |other: &&Service| {
        needed.contains(other.name())
            && !names.contains(&other.name())
            && !is_job(other)
            && other.spec.as_ref().and_then(replicas) == Some(0)
    };
    all.iter().filter(is_missing).cloned().collect()
}

/// Returns the other services that use the network of one of the `chosen`, and lack only that.
async fn waiting_guests(
    connection: &Connection,
    chosen: &[Service],
    all: Vec<Service>,
) -> Result<Vec<Service>, Failure> {
    let is_chosen = |name: &str| chosen.iter().any(|service| service.name() == name);
    let mut guests = Vec::new();
    for other in all {
        if owner_of(&other).is_some_and(|owner| is_chosen(&owner))
            && !is_chosen(other.name())
            && is_meant_to_run(&other)
            && needs_owner(&tasks(connection, &other).await?)
        {
            guests.push(other);
        }
    }
    Ok(guests)
}

fn is_meant_to_run(service: &Service) -> bool {
    !is_job(service) && service.spec.as_ref().and_then(replicas) != Some(0)
}

/// Adds the running services that depend on one of the `chosen` with `restart: true`.
fn add_dependents(chosen: &mut Vec<Service>, mut others: Vec<Service>, deployed: &[StackService]) {
    others.retain(|other| {
        is_meant_to_run(other) && chosen.iter().all(|service| service.id != other.id)
    });
    let mut next = 0;
    while let Some(restarted) = chosen.get(next).map(|service| service.name().to_owned()) {
        chosen.extend(others.extract_if(.., |other| {
            let revision =
                deployed.iter().filter(|revision| name(revision.spec.as_ref()) == other.name());
            revision
                .flat_map(|revision| &revision.after)
                .any(|after| after.restart && after.service == restarted)
        }));
        next += 1;
    }
}

fn warn_of_schedules(services: &[Service]) {
    for service in services {
        if is_scheduled(service) && !service.spec.as_ref().is_some_and(is_suspended) {
            let name = one_line(service.name());
            eprintln!(
                "Warning: {name} still runs on its schedule; to hold it, run 'skep service update --cron-suspend {name}'"
            );
        }
    }
}

impl Verb {
    fn as_str(self) -> &'static str {
        match self {
            Verb::Stop => "stop",
            Verb::Start => "start",
            Verb::Restart => "restart",
        }
    }

    fn apply(self, spec: &mut ServiceSpec, former_replicas: u64) {
        match &mut spec.mode {
            Some(Mode::Replicated(mode)) if self == Verb::Stop => mode.replicas = 0,
            Some(Mode::Replicated(mode)) if mode.replicas == 0 => mode.replicas = former_replicas,
            _ if self == Verb::Restart => {
                let task = spec.task.get_or_insert_default();
                task.force_update = task.force_update.wrapping_add(1);
            }
            _ => {}
        }
    }
}

/// Fails if the verb cannot apply to one of the services, so that a project is not left half
/// changed. The error has the command for the others.
fn refuse_obstacles(stack: &str, services: &[Service], verb: Verb) -> Result<(), Failure> {
    let obstacles = Vec::from_iter(services.iter().filter_map(|service| obstacle(service, verb)));
    if obstacles.is_empty() {
        return Ok(());
    }

    let mut text = obstacles.join(". ");
    let others = services.iter().filter(|service| obstacle(service, verb).is_none());
    let others = Vec::from_iter(others.map(|service| key(stack, service.name()))).join(" ");
    if !others.is_empty() {
        let verb = verb.as_str();
        text += &format!(
            ". Nothing was changed; to {verb} the others, run 'skep {verb} -p {stack} {others}'"
        );
    }
    Err(Failure::Invalid(one_line(&text)))
}

fn obstacle(service: &Service, verb: Verb) -> Option<String> {
    let name = service.name();
    if is_job(service) {
        Some(format!(
            "{name} is a job; 'skep service run {name}' runs it, and 'skep service update --cron-suspend {name}' pauses its schedule"
        ))
    } else if verb == Verb::Restart && UpdatePhase::of(service).is_canary_step() {
        Some(format!(
            "{name} has a canary, so its other tasks would stay; first run 'skep service promote {name}' or 'skep service abort {name}'"
        ))
    } else {
        (verb == Verb::Stop && service.spec.as_ref().and_then(replicas).is_none()).then(|| {
            format!("{name} is global, and runs until it is removed: 'skep service rm {name}'")
        })
    }
}

async fn tasks(connection: &Connection, service: &Service) -> Result<Vec<Task>, Failure> {
    let filters = Filters { service_ids: vec![service.id.clone()], ..Filters::default() };
    task::list(connection, filters).await
}

/// Returns the number of replicas to start: the count before the stop, or else that of the file,
/// which may be 0.
fn former_replicas(service: &Service, deployed: &[StackService]) -> u64 {
    let mut specs = deployed.iter().filter_map(|deployed| deployed.spec.as_ref());
    let in_file = specs.find(|spec| name(Some(spec)) == service.name()).and_then(replicas);
    let previous = service.previous_spec.as_ref().and_then(replicas);
    previous.filter(|count| *count > 0 && in_file != Some(0)).or(in_file).unwrap_or(1)
}
