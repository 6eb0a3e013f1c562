//! All commands, and how they are dispatched.

use std::{path::PathBuf, time::Duration};

use clap::{CommandFactory as _, Parser, Subcommand, builder::StyledStr};
use skep_ctl_backup as backup;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    output::Output,
    remote,
    session::Session,
    target::{Choice, Target},
};
use skep_ctl_images as image;
use skep_ctl_projects::{project, proxy, stack};
use skep_ctl_services::{certificate, config, container, secret, service, stats, task};
use skep_ctl_swarm::{
    audit, docker_context, doctor, events, info, network, node, notify, raft, status,
    support_bundle, swarm, user, version, volume,
};
use skep_ctl_takeover as takeover;
use skep_proto::skep::GetStatusRequest;

use crate::{completion, dashboard};

/// Manage a swarm through the control socket of a node, or from another machine
///
/// Exit codes: 0 success; 1 failure; 2 usage error; 3 the request was accepted, but did not take
/// effect in time; 4 skep doctor found problems; 10 a dry run of a stack found changes; 125 skep
/// exec or skep run failed itself.
#[derive(Debug, Parser)]
#[command(name = "skep", version, max_term_width = 100, disable_help_flag = true)]
pub struct Arguments {
    /// Control socket of the daemon
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "SKEP_SOCKET",
        value_name = "PATH",
        default_value = remote::ssh::DEFAULT_SOCKET
    )]
    socket: PathBuf,
    /// Remote managers, with commas, in place of the socket, for SKEP_TOKEN; or ssh://USER@HOST
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "SKEP_HOST",
        value_name = "HOST[:PORT]"
    )]
    address: Option<String>,
    /// Context of 'skep login' in place of the current one
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "SKEP_CONTEXT",
        value_name = "NAME"
    )]
    context: Option<String>,
    /// Which of the options above counts.
    #[arg(skip)]
    pub choice: Choice,
    /// Timeout for a request, such as 30s or 2m
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "SKEP_TIMEOUT",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = skep_input::duration::duration
    )]
    timeout: Duration,
    /// Print help
    #[arg(
        id = "help",
        short = 'h',
        long = "help",
        global = true,
        help_heading = "Global options",
        action = clap::ArgAction::Help
    )]
    _help: Option<bool>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Up(project::Up),
    Down(project::Down),
    Ps(project::Ps),
    Logs(project::Logs),
    Restart(project::Restart),
    Stop(project::Stop),
    Start(project::Start),
    /// Keep the variables of a project in the swarm, so that no checkout needs .env
    #[command(subcommand)]
    Env(project::env::Command),
    /// Initialize, join, leave and manage the swarm
    #[command(subcommand)]
    Swarm(swarm::Command),
    /// Manage nodes
    #[command(subcommand)]
    Node(node::Command),
    /// Manage services
    #[command(subcommand)]
    Service(service::Command),
    /// List and inspect tasks
    #[command(subcommand)]
    Task(task::Command),
    /// Manage secrets
    #[command(subcommand)]
    Secret(secret::Command),
    /// Manage configs
    #[command(
        subcommand,
        after_help = "'skep up --dry-run' checks a Compose project, and 'skep stack config' prints its merged file."
    )]
    Config(config::Command),
    /// Manage networks
    #[command(subcommand)]
    Network(network::Command),
    /// List, pin, move, export, import and restore the local volumes of all nodes
    #[command(subcommand)]
    Volume(volume::Command),
    /// Deploy and manage stacks: services of Compose files, together
    #[command(subcommand)]
    Stack(stack::Command),
    /// Update the images of services, or send images to the managers
    #[command(subcommand)]
    Image(image::Command),
    /// Deploy Traefik, which serves HTTPS for services with the label skep.https
    #[command(subcommand)]
    Proxy(proxy::Command),
    /// Manage the HTTPS certificates of services
    #[command(subcommand)]
    Certificate(certificate::Command),
    /// Send problems to a chat room, a phone or a webhook
    #[command(subcommand)]
    Notify(notify::Command),
    /// Replace the managers of a running Docker Swarm, or restore them
    #[command(subcommand)]
    Takeover(takeover::Command),
    /// Back up the swarm and its volumes, and restore the swarm or single objects of it
    #[command(subcommand)]
    Backup(backup::Command),
    /// Inspect the raft group and transfer leadership
    #[command(subcommand)]
    Raft(raft::Command),
    /// Point the docker command of this machine at Skep, or back
    #[command(subcommand)]
    DockerContext(docker_context::Command),
    /// Manage users, their roles and their credentials
    #[command(subcommand)]
    User(user::Command),
    /// Choose among the swarms that you have signed in to
    #[command(subcommand)]
    Context(remote::commands::Command),
    Login(remote::login::Login),
    Logout(remote::commands::Logout),
    Whoami(remote::commands::Whoami),
    Exec(container::Exec),
    Run(project::Run),
    Cp(container::Copy),
    PortForward(container::PortForward),
    Stats(stats::Stats),
    Audit(audit::Audit),
    Dashboard(dashboard::Dashboard),
    Events(events::Events),
    Status(status::StatusCommand),
    Doctor(doctor::Doctor),
    SupportBundle(support_bundle::SupportBundle),
    Info(info::Info),
    Version(version::Version),
    Completion(completion::Completion),
    #[command(name = "__complete", hide = true)]
    Complete(completion::Complete),
    /// Connect the standard streams to the control socket, for an address with ssh://
    #[command(hide = true)]
    DialStdio,
}

impl Command {
    /// Whether the command changes the daemon's state, so that the refusal itself says what is
    /// wrong with it.
    fn is_about_state(&self) -> bool {
        use swarm::Command as Swarm;
        match self {
            Command::Swarm(command) => matches!(
                command,
                Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave(_) | Swarm::Unlock(_)
            ),
            Command::Backup(command) => command.is_about_state(),
            _ => false,
        }
    }
}

/// Runs the command that `arguments` say.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { socket, choice, timeout, command, .. } = arguments;
    let target = || choice.target();
    match command {
        Command::Completion(completion) => completion.run(Arguments::command()),
        Command::Complete(complete) => {
            complete.run(skep_input::without_empty_variables(Arguments::command())).await
        }
        Command::DialStdio => remote::ssh::dial_stdio(&socket).await,
        Command::Stack(stack::Command::Config(config)) => config.run(),

        Command::Backup(backup::Command::Inspect(inspect)) => inspect.run(),
        Command::Backup(backup::Command::Verify(verify)) => verify.run(),
        Command::Backup(backup::Command::List(list)) if list.is_direct() => list.run_direct().await,
        Command::Context(command) => remote::commands::run(command),
        Command::Login(login) => login.run(timeout).await,
        Command::Logout(logout) => logout.run(&target()?, timeout).await,
        Command::Status(status) => status.run(&target()?, timeout).await,
        Command::Doctor(doctor) => doctor.run(&target()?, timeout).await,
        Command::SupportBundle(bundle) => bundle.run(&target()?, timeout).await,
        Command::Dashboard(dashboard) => dashboard.run(&target()?, timeout).await,
        Command::Info(info) => info.run(&target()?, timeout).await,
        Command::Version(version) => version.run(&target()?, timeout).await,
        Command::DockerContext(command) => docker_context::run(command, target()?.socket()?),
        Command::Swarm(swarm::Command::Init(init)) if init.is_over_ssh() => {
            init.run_over_ssh(timeout).await
        }
        Command::Swarm(swarm::Command::Upgrade(upgrade)) => upgrade.run(&target()?, timeout).await,
        Command::Node(node::Command::Add(add)) => add.run(&target()?, timeout).await,
        Command::Takeover(command) => {
            takeover::run(command, target()?.socket_of_root()?, timeout).await
        }
        command => {
            let target = target()?;
            // Any manager of a remote swarm could be the one that answers. An unlock over SSH names
            // its machine, and can do no harm on another.
            let is_unlock = matches!(
                (&command, &target),
                (Command::Swarm(swarm::Command::Unlock(_)), Target::Ssh(_))
            );
            if command.is_about_state() && !is_unlock {
                target.socket()?;
            }
            let is_exec = matches!(command, Command::Exec(_) | Command::Run(_));
            let outcome = async { run_connected(command, target.open(timeout).await?).await }.await;
            outcome.map_err(|failure| if is_exec { failure.into_exec_failure() } else { failure })
        }
    }
}

/// Runs the command on a connection that is open already. It must be one that needs nothing else.
pub async fn run_on(arguments: Arguments, connection: Connection) -> Result<(), Failure> {
    run_connected(arguments.command, connection).await
}

async fn run_connected(command: Command, connection: Connection) -> Result<(), Failure> {
    let session = Session { connection: connection.clone(), output: Output::stdout() };
    let about_state = command.is_about_state();
    match execute(command, session).await {
        Err(failure) if failure.may_be_state() && !about_state => {
            Err(explained(failure, &connection).await)
        }
        outcome => outcome,
    }
}

/// Renders the help of the command group that `words` name, for a command line that ends at that
/// group.
pub fn help_of(mut command: clap::Command, words: impl Iterator<Item = String>) -> StyledStr {
    command.build();
    let mut named = command;
    for word in words {
        if let Some(inner) = named.find_subcommand(&word).cloned() {
            named = inner;
        }
    }
    named.render_help()
}

async fn execute(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Up(up) => up.run(session).await,
        Command::Down(down) => down.run(session).await,
        Command::Ps(ps) => ps.run(session).await,
        Command::Logs(logs) => logs.run(session).await,
        Command::Restart(restart) => restart.run(session).await,
        Command::Stop(stop) => stop.run(session).await,
        Command::Start(start) => start.run(session).await,
        Command::Env(command) => project::env::run(command, session).await,
        Command::Swarm(command) => swarm::run(command, session).await,
        Command::Node(command) => node::run(command, session).await,
        Command::Service(command) => service::run(command, session).await,
        Command::Task(command) => task::run(command, session).await,
        Command::Secret(command) => secret::run(command, session).await,
        Command::Config(command) => config::run(command, session).await,
        Command::Network(command) => network::run(command, session).await,
        Command::Volume(command) => volume::run(command, session).await,
        Command::Stack(command) => stack::run(command, session).await,
        Command::Backup(command) => backup::run(command, session).await,
        Command::Proxy(command) => proxy::run(command, session).await,
        Command::Image(command) => image::run(command, session).await,
        Command::Certificate(command) => certificate::run(command, session).await,
        Command::Notify(command) => notify::run(command, session).await,
        Command::Raft(command) => raft::run(command, session).await,
        Command::Events(events) => events.run(session).await,
        Command::User(command) => user::run(command, session).await,
        Command::Whoami(whoami) => whoami.run(session).await,
        Command::Exec(exec) => exec.run(session).await,
        Command::Run(run) => run.run(session).await,
        Command::Cp(copy) => copy.run(session).await,
        Command::PortForward(forward) => forward.run(session).await,
        Command::Stats(stats) => stats.run(session).await,
        Command::Audit(audit) => audit.run(session).await,
        // These need no connection, or open it themselves.
        Command::Status(_)
        | Command::Context(_)
        | Command::Login(_)
        | Command::Logout(_)
        | Command::Doctor(_)
        | Command::SupportBundle(_)
        | Command::Dashboard(_)
        | Command::DockerContext(_)
        | Command::Info(_)
        | Command::Version(_)
        | Command::Takeover(_)
        | Command::DialStdio
        | Command::Completion(_)
        | Command::Complete(_) => Ok(()),
    }
}

/// A refusal often has its reason in the daemon's state, which the refusing service may not know.
async fn explained(failure: Failure, connection: &Connection) -> Failure {
    let request = connection.request_within(GetStatusRequest {}, STATUS_TIMEOUT);
    match connection.daemon().get_status(request).await {
        Ok(daemon) => failure.with_state(daemon.get_ref()),
        Err(_) => failure,
    }
}

/// The daemon answers this from memory, so 1 s is enough.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
#[path = "commands_tests.rs"]
mod tests;
