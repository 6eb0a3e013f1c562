//! Submits a deployment, prints what it does, and waits for its outcome.

use std::{collections::BTreeSet, time::Duration};

use skep_ctl_base::{
    connect::Connection,
    console::is_captured,
    errors::{Failure, one_line},
    input::wire_duration,
    output::Output,
    question,
    resolve::resolve,
    session::Session,
    wait::{self, Stop},
};
use skep_ctl_operations::{
    dry_run::DryRun,
    fallback,
    wait::{Display, WaitOptions},
};
use skep_ctl_services::certificate;
use skep_deployer::{
    content::listed,
    convergence::{Progress, SlotProgress},
    describe,
    history::{History, is_unfinished},
};
use skep_input::duration::duration;
use skep_objects::{
    https::{is_routed, project_networks},
    service::update_phase::UpdatePhase,
};
use skep_proto::{
    canary::STEP_MESSAGE,
    skep::{
        ChangeAction, Deployment, DeploymentPlan, DeploymentRequest, DeploymentState, ServiceChange,
    },
    swarmkit::Service,
};
use tokio::time::Instant;

use super::{
    causes::Causes,
    deployments::{self, Follower},
    list,
    messages::Messages,
    ports,
    show::{self, Values},
    silent_nodes, steps, verdict,
};

/// More configs and secrets than this share one line. A mounted folder has one for each file.
pub const PAYLOAD_LINES_MAX: usize = 5;

/// The options of commands that start a deployment.
#[derive(Debug, clap::Args)]
pub struct RolloutOptions {
    #[command(flatten)]
    wait: WaitOptions,
    /// Fail the deployment after this time without progress; 0 for never [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    progress_deadline: Option<Duration>,
    #[command(flatten)]
    dry_run: DryRun,
    /// Let --dry-run print the values of variables, also those from .env and env_file
    #[arg(long, requires = "dry_run")]
    show_values: bool,
    /// Do not ask: give data a new or an older image, and accept the differences of an adoption
    #[arg(short, long)]
    yes: bool,
    /// The services that the user has left out on purpose.
    #[arg(skip)]
    left_out: BTreeSet<String>,
    #[arg(skip)]
    pub(crate) messages: Messages,
}

impl RolloutOptions {
    /// Returns the options of a command that translates a project without deploying it.
    pub(crate) fn without_deployment(yes: bool) -> RolloutOptions {
        RolloutOptions {
            wait: WaitOptions::attached(None, true),
            progress_deadline: None,
            dry_run: DryRun::default(),
            show_values: false,
            yes,
            left_out: BTreeSet::new(),
            messages: Messages::default(),
        }
    }

    /// Shows what a request would change, or submits it and waits.
    pub(crate) async fn run(
        &self,
        session: &mut Session,
        mut request: DeploymentRequest,
    ) -> Result<(), Failure> {
        if self.dry_run.is_asked() {
            let plan = self.summarize(session, &request).await?;
            return self.show_details(session, &request, plan).await;
        }
        steps::check_leader(&session.connection, &request).await?;
        request.progress_deadline = self.progress_deadline.map(wire_duration);
        // The plan of a submitted deployment has no specs.
        let mut before =
            list::services(&session.connection, &request.stack).await.unwrap_or_default();
        before.retain(|service| service.spec.as_ref().is_some_and(is_routed));
        let mut plan =
            deployments::submit(&session.connection, &request, &self.wait.start()).await?;
        plan.left.retain(|name| !self.left_out.contains(name));
        self.messages.warn_of_all(show::warnings(&request, &plan));
        print_objects(&mut session.output, &plan)?;
        let number = plan.deployment.as_ref().map_or(0, |deployment| deployment.number);
        if plan.waits_for != 0 {
            let earlier = plan.waits_for;
            let stack = one_line(&request.stack);
            eprintln!(
                "Deployment {number} starts when deployment {earlier} has ended; see 'skep stack status {stack}'"
            );
            if self.wait.is_detached()
                && Follower::new(&session.connection, &request.stack, number)
                    .has_controller()
                    .await?
            {
                return Ok(());
            }
        }
        follow(session, &request.stack, number, &plan, &self.wait).await?;
        if !self.wait.is_detached() {
            silent_nodes::warn(&session.connection, &request.stack).await;
            ports::check(&session.connection, &request.stack, &plan).await;
        }
        certificate::report::of_stack(&session.connection, &request.stack, &self.wait).await;
        if before.is_empty() {
            return Ok(());
        }
        let after = list::services(&session.connection, &request.stack).await?;
        let changes = after.iter().filter_map(|new| {
            before.iter().find(|old| old.id == new.id)?.spec.as_ref().zip(new.spec.as_ref())
        });
        certificate::report::confirm_restriction(&session.connection, changes, &self.wait).await
    }

    /// Asks before data gets an older image.
    pub(crate) async fn confirm(
        &self,
        connection: &Connection,
        request: &DeploymentRequest,
    ) -> Result<(), Failure> {
        if !self.may_ask() {
            return Ok(());
        }
        let plan = deployments::plan(connection, request).await?;
        plan.older_images.iter().try_for_each(|warning| question::confirm_warning(warning))
    }

    /// Returns the answer to a question, or in a dry run the answer that it can get.
    pub(crate) fn accepts(&self, question: &str) -> Result<bool, Failure> {
        if self.may_ask() {
            return question::is_accepted(question);
        }
        Ok(self.yes || question::can_be_accepted())
    }

    pub(crate) fn is_yes(&self) -> bool {
        self.yes
    }

    pub(crate) fn may_ask(&self) -> bool {
        !self.yes && !self.is_dry_run()
    }

    /// Plans the deployment and prints its summary, as the first part of a dry run.
    pub(crate) async fn summarize(
        &self,
        session: &Session,
        request: &DeploymentRequest,
    ) -> Result<DeploymentPlan, Failure> {
        steps::check_leader(&session.connection, request).await?;
        let mut plan = deployments::plan(&session.connection, request).await?;
        plan.left.retain(|name| !self.left_out.contains(name));
        show::summarize(&request.stack, &plan);
        Ok(plan)
    }

    /// Prints the changes field by field, as the second part of a dry run.
    pub(crate) async fn show_details(
        &self,
        session: &mut Session,
        request: &DeploymentRequest,
        plan: DeploymentPlan,
    ) -> Result<(), Failure> {
        // The dashboard shows its review to somebody who may read the specs.
        let values = if self.show_values || is_captured() { Values::All } else { Values::OfFiles };
        show::dry_run(session, request, plan, values).await
    }

    /// Gives no warning that these services are missing from the file.
    pub(crate) fn leaving(self, left_out: BTreeSet<String>) -> RolloutOptions {
        RolloutOptions { left_out, ..self }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.wait.is_quiet()
    }

    /// Whether the command ends while the deployment may still run.
    pub(crate) fn is_detached(&self) -> bool {
        self.wait.is_detached() && !self.is_dry_run()
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run.is_asked()
    }
}

/// Waits for a deployment as `wait` says. Prints a line for each service of `plan` that it changes.
pub async fn follow(
    session: &mut Session,
    stack: &str,
    number: u64,
    plan: &DeploymentPlan,
    wait: &WaitOptions,
) -> Result<(), Failure> {
    let mut follower = Follower::new(&session.connection, stack, number);
    let mut display = Display::on_stderr(wait.is_quiet() || wait.is_detached());
    let mut lines = Lines { plan, applied: 0, removed: 0, file_reports: 0, warnings: 0 };
    let mut last = Deployment::default();
    let mut lost_data = wait.lost_data();
    let mut causes = Causes::default();

    let poll = async || {
        last = follower.next().await.inspect_err(|_| display.end())?;
        lines.print(&mut session.output, &mut display, &last)?;
        if !is_unfinished(&last) {
            return Ok(wait::Progress::Done(()));
        }
        if last.state() == DeploymentState::Queued {
            return Ok(wait::Progress::Streaming);
        }

        display.show(&progress(&last), None, Instant::now());
        if !wait.is_quiet() && !wait.is_detached() {
            causes.show_new(&session.connection, &last, &mut display).await;
        }

        // End the wait early at canaries that need a decision, when detached, or if data is
        // missing.
        if let Some(news) = held_canaries(&session.connection, &last).await {
            display.end();
            news.iter().for_each(|line| eprintln!("{line}"));
            let stack = one_line(stack);
            eprintln!(
                "Deployment {number} waits for your decision: 'skep stack promote {stack}' continues it, and 'skep stack abort {stack}' undoes it."
            );
            return Ok(wait::Progress::Done(()));
        }
        if wait.is_detached()
            && (!follower.runs_here() || last.applied.len() == deployed_services(&last))
        {
            return Ok(wait::Progress::Done(()));
        }
        let pending = last.progress.iter().filter(|service| !service.has_converged);
        let troubles = pending.map(|service| service.trouble.as_str());
        if let Some(trouble) = lost_data.check(troubles, Instant::now()) {
            display.end();
            return Err(Failure::Paused(one_line(&format!(
                "a task is {trouble}. Deployment {number} continues: see 'skep stack status {stack}'"
            ))));
        }
        Ok(wait::Progress::Streaming)
    };

    let why = match wait.start().poll(poll).await {
        Ok(()) => {
            if !is_unfinished(&last) {
                outcome(&session.connection, &last, &mut causes, &mut display).await?;
            }
            return check_ports(&session.connection, stack, wait).await;
        }
        Err(Stop::Failed(failure)) => return Err(failure),
        Err(Stop::Interrupted) => "interrupted".to_owned(),
        Err(Stop::TimedOut(limit)) => {
            display.end();
            causes.show_rest(&session.connection, &last, &mut display).await;
            let limit = humantime::format_duration(limit);
            format!("stack {} did not converge: not within {limit}", one_line(stack))
        }
    };

    // The deployment is unfinished. Say what is pending, and how to continue or cancel it.
    let pending = last
        .progress
        .iter()
        .filter(|service| !service.has_converged && !service.summary.is_empty());
    let pending = listed(pending.map(describe).collect(), "; ");
    let stack = one_line(stack);
    let next = if follower.runs_here() {
        format!(
            "deployment {number} pauses, because the leader does not run deployments: 'skep stack status --follow {stack}' continues it"
        )
    } else {
        format!("deployment {number} continues: see 'skep stack status {stack}'")
    };
    let separator = if pending.is_empty() { "" } else { ": " };
    Err(Failure::Deployment {
        cause: format!("{why}{separator}{}", one_line(&pending)),
        advice: format!("; {next}, or end it with 'skep stack cancel {stack}'"),
    })
}

/// Whether canaries wait for the operator, and all other services have converged or wait for them.
/// If so, returns the status lines that its progress does not have yet.
async fn held_canaries(connection: &Connection, deployment: &Deployment) -> Option<Vec<String>> {
    let underway = || {
        let services = deployment.progress.iter();
        services.filter(|service| !service.has_converged && !service.summary.is_empty())
    };
    if !underway().all(|service| service.summary.starts_with(STEP_MESSAGE)) {
        return None;
    }
    let mut news = Vec::new();
    // The progress of a deployment lags behind a promotion, so this checks the services.
    for canary in underway() {
        let service = resolve::<Service>(connection, &canary.name).await.ok()?;
        if UpdatePhase::of(&service) != UpdatePhase::AwaitsPromotion {
            return None;
        }
        let message = service.update_status?.message;
        if !canary.summary.contains(&message) {
            news.push(one_line(&format!("{}: {message}", canary.name)));
        }
    }
    underway().next().map(|_| news)
}

/// Returns an error if no node can serve an ingress port of the stack.
async fn check_ports(
    connection: &Connection,
    stack: &str,
    options: &WaitOptions,
) -> Result<(), Failure> {
    if options.is_detached() {
        return Ok(());
    }
    let wait = options.start();
    let services = wait.retry(async || list::services(connection, stack).await).await?;
    skep_ctl_operations::wait::check_ports(connection, &services, &wait).await
}

/// Reports how a deployment has ended.
async fn outcome(
    connection: &Connection,
    deployment: &Deployment,
    causes: &mut Causes,
    display: &mut Display,
) -> Result<(), Failure> {
    let stack = one_line(&deployment.stack);
    if deployment.state() == DeploymentState::Complete {
        display.converged(&progress(deployment), &format!("stack {stack}"), Instant::now());
        let (kills, problems) = tokio::join!(
            verdict::kills(connection, deployment),
            verdict::problems(connection, &deployment.stack)
        );
        for warning in kills.into_iter().chain(problems.iter().map(ToString::to_string)) {
            eprintln!("Warning: {warning}");
        }
        return Ok(());
    }
    display.show(&progress(deployment), None, Instant::now());
    display.end();
    if deployment.state() == DeploymentState::Failed {
        causes.show_rest(connection, deployment, display).await;
    }
    let tables = fallback::read::history(connection, &deployment.stack).await.unwrap_or_default();
    let records = match History::read(&tables, &deployment.stack) {
        Ok(history) => history.records,
        // The history only chooses the hint, and must not hide the deployment's error.
        Err(_) => Vec::new(),
    };
    let is_way_back =
        |other: &Deployment| other.has_worked && other.content_digest != deployment.content_digest;
    let hint = match records.first() {
        Some(newest) if newest.deployment.number != deployment.number => {
            format!("see 'skep stack status {stack}'")
        }
        _ if records.iter().any(|record| is_way_back(&record.deployment)) => {
            format!("'skep stack rollback {stack}' goes back")
        }
        Some(_) if !deployment.has_worked && deployment.state() == DeploymentState::Failed => {
            "correct that, and deploy again".to_owned()
        }
        _ => format!("see 'skep stack ps {stack}'"),
    };
    let applied = deployment.progress.iter().filter(|service| !service.summary.is_empty());
    let unconverged = applied.filter(|service| !service.has_converged);
    let failed = unconverged.min_by_key(|service| service.trouble.is_empty());
    let tasks = failed
        .map(|service| format!(" ('skep service ps {}' shows its tasks)", one_line(&service.name)));
    Err(Failure::Deployment {
        cause: format!("stack {stack} did not converge: {}", one_line(&deployment.error)),
        advice: format!("{}; {hint}", tasks.unwrap_or_default()),
    })
}

/// Counts the services that a deployment applies.
pub fn deployed_services(deployment: &Deployment) -> usize {
    (deployment.services as usize).saturating_sub(deployment.left.len())
}

fn progress(deployment: &Deployment) -> Progress {
    let Deployment { stack, converged, progress, .. } = deployment;
    let slot = |service: &skep_proto::skep::ServiceProgress| SlotProgress {
        label: service.name.clone(),
        state: service.state.map(|_| service.state()),
        // A canary step says what it waits for.
        trouble: if service.trouble.is_empty() && service.summary.starts_with(STEP_MESSAGE) {
            service.summary.clone()
        } else {
            service.trouble.clone()
        },
    };
    Progress {
        headline: format!(
            "stack {}: {converged} out of {} services converged",
            one_line(stack),
            deployed_services(deployment)
        ),
        slots: progress.iter().map(slot).collect(),
        ..Progress::default()
    }
}

fn print_objects(output: &mut Output, plan: &DeploymentPlan) -> Result<(), Failure> {
    if plan.rollback_to != 0 {
        output.line(format!("Rolling back to deployment {}", plan.rollback_to))?;
    }

    let created = plan.networks.iter().filter(|change| change.action() == ChangeAction::Create);
    let (for_projects, others): (Vec<&str>, Vec<&str>) =
        created.map(show::network_name).partition(|name| project_networks::is_name(name));
    for name in others {
        output.line(format!("Creating network {}", one_line(name)))?;
    }
    if !for_projects.is_empty() {
        output.line(format!(
            "Creating {} network{} for projects",
            for_projects.len(),
            if for_projects.len() == 1 { "" } else { "s" }
        ))?;
    }

    let changed = plan.payloads.iter().filter(|change| change.new.is_some()).count();
    if changed > PAYLOAD_LINES_MAX {
        return output.line(format!("Creating {changed} configs and secrets"));
    }
    for change in &plan.payloads {
        let Some(new) = &change.new else { continue };
        let doing = if change.action() == ChangeAction::Update { "Updating" } else { "Creating" };
        output.line(format!("{doing} {} {}", show::noun(change), one_line(&new.name)))?;
    }
    Ok(())
}

/// Prints what a deployment has done with files and services, and its warnings, each line once.
struct Lines<'s> {
    plan: &'s DeploymentPlan,
    /// How many entries of these fields of the deployment were seen.
    applied: usize,
    removed: usize,
    file_reports: usize,
    warnings: usize,
}

impl Lines<'_> {
    fn print(
        &mut self,
        output: &mut Output,
        display: &mut Display,
        deployment: &Deployment,
    ) -> Result<(), Failure> {
        if deployment.state() == DeploymentState::Queued {
            return Ok(());
        }

        // The counters in `self` skip the entries that earlier calls have printed.
        let new = deployment.warnings.iter().skip(self.warnings);
        for warning in new.filter(|warning| !self.plan.warnings.contains(warning)) {
            display.end();
            eprintln!("Warning: {}", one_line(warning));
        }
        self.warnings = deployment.warnings.len();

        if self.plan.services.is_empty() && deployment.services > 0 {
            return Ok(());
        }
        for report in deployment.file_reports.iter().skip(self.file_reports) {
            display.end();
            output.line(one_line(report))?;
        }
        self.file_reports = deployment.file_reports.len();

        let removed = deployment.removed.iter().skip(self.removed);
        let mut lines = Vec::from_iter(removed.map(|name| ("Removing", name.as_str())));
        for applied in deployment.applied.iter().skip(self.applied) {
            let Some(ServiceChange { name, .. }) = self.plan.services.get(applied.index as usize)
            else {
                continue;
            };
            let doing: &[&str] = match applied.action() {
                ChangeAction::Create => &["Creating"],
                ChangeAction::Update => &["Updating"],
                ChangeAction::Replace => &["Removing", "Creating"],
                ChangeAction::Remove => &["Removing"],
                ChangeAction::Keep => &[],
            };
            lines.extend(doing.iter().map(|doing| (*doing, name.as_str())));
        }
        (self.applied, self.removed) = (deployment.applied.len(), deployment.removed.len());

        for (doing, name) in lines {
            display.end();
            output.line(format!("{doing} service {}", one_line(name)))?;
        }
        Ok(())
    }
}
