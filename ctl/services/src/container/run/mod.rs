//! `skep run`. `job` creates and follows the task, and `output` carries what it writes. `piped`
//! runs a command that gets input.

mod job;
mod output;
mod piped;

use std::{
    io::{self, IsTerminal as _},
    pin::{Pin, pin},
};

use skep_ctl_base::{
    connect::Connection,
    console::interrupted,
    errors::{Failure, one_line},
    name_arg::NameArg,
    resolve::resolve,
    session::Session,
};
use skep_objects::task::has_ended;
use skep_proto::{
    skep::{OneOffOptions, one_off_options::Entrypoint},
    swarmkit::{Task, TaskState, task_status::RuntimeStatus},
};
use tokio::signal::unix::{SignalKind, signal};

pub use self::job::Origin;
use self::{job::Job, output::Output, piped::Outcome};
use super::{
    project,
    stdio::Printer,
    terminal::{self, RawMode},
    variables,
};

/// The options of `skep run` that concern its task.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Run {
    /// Pass standard input to the command [default: true for a pipe or a file]
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    interactive: Option<bool>,
    /// Give the command a terminal; in a project's folder, the default if you have one
    #[arg(short, long)]
    tty: bool,
    /// Give the command no terminal
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with = "tty")]
    no_tty: bool,
    /// Accepted for scripts of Compose; the task is always removed
    #[arg(long, hide = true)]
    rm: bool,
    /// Accepted for scripts of Compose; no other service is started anyway
    #[arg(long, hide = true)]
    no_deps: bool,
    /// User in the container
    #[arg(short, long, value_name = "NAME|UID[:GROUP]")]
    user: Option<String>,
    /// Set an environment variable; without a value, to the one that it has here
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    env: Vec<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    /// Entrypoint in place of that of the service and the image; '' for none
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    #[command(flatten)]
    project: project::ProjectChoice,
    /// The service; then the command and its arguments [default: those of the service]
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_names = ["SERVICE", "COMMAND"], add = NameArg::SERVICE)]
    words: Vec<String>,
}

impl Run {
    /// Returns the options that name the project, and the name of the service as it was given.
    pub fn choice(&self) -> (&project::ProjectChoice, &str) {
        (&self.project, &self.words[0])
    }

    /// Runs the command, and ends with its exit code. `find_revision` returns what the project's
    /// file has for the service, unless that is deployed.
    pub async fn run(
        mut self,
        mut session: Session,
        find_revision: impl AsyncFnOnce(&Run, &mut Session) -> Result<Option<Origin>, Failure>,
    ) -> Result<(), Failure> {
        let mut options = self.options()?;
        let mut of_project = find_revision(&self, &mut session).await?;
        let connection = &session.connection;
        let deployed = |service| Origin { service, revision: None };
        if of_project.is_none() {
            of_project = self.project.service(connection, &self.words[0]).await?.map(deployed);
        }
        if of_project.is_some()
            && !self.no_tty
            && self.interactive.is_none()
            && terminal::is_attached()
        {
            (self.tty, options.tty, options.stdin) = (true, true, true);
        }
        let origin = match of_project {
            Some(origin) => origin,
            None => deployed(resolve(connection, &self.words[0]).await?),
        };

        let mut stopped = pin!(stop_signal()?);
        if !self.tty && self.interactive.unwrap_or_else(piped::has_input) {
            match run_piped(connection, &origin, &options, stopped.as_mut()).await? {
                Outcome::Exited(0) => return Ok(()),
                Outcome::Exited(code) => return Err(Failure::Exited(code)),
                Outcome::Impossible(why) if self.interactive.is_some() => {
                    return Err(Failure::Invalid(format!("the command can get no input: {why}")));
                }
                Outcome::Impossible(why) if super::stdio::has_bytes() => {
                    eprintln!("Warning: the command gets no input: {why}");
                }
                Outcome::Impossible(_) => {}
            }
        }
        let has_keys = options.stdin;
        let job = Job::create(connection, &origin, options).await?;
        let (printer, mut mode) = (Printer::start()?, None);
        let outcome = tokio::select! {
            biased;
            // The reader of the output may be what the user is waiting for.
            code = &mut stopped => {
                drop(mode);
                job.remove().await;
                return Err(Failure::Exited(code));
            }
            outcome = self.follow(&job, has_keys, &printer, &mut mode) => outcome,
        };
        job.remove().await;
        let printed = printer.finish().await;
        drop(mode);
        printed?;
        result(&outcome?)
    }

    /// Returns the task when it has ended, and its output is complete.
    async fn follow(
        &self,
        job: &Job<'_>,
        has_keys: bool,
        printer: &Printer,
        mode: &mut Option<RawMode>,
    ) -> Result<Task, Failure> {
        let task = job.prepared().await?;
        if job::is_over(&task) {
            return Ok(task);
        }
        let output =
            Output::open(job, &task.id, self.tty, has_keys, self.interactive.is_some()).await?;
        if has_keys && output.is_attached() {
            *mode = Some(RawMode::enter()?);
        }
        job.start().await?;
        output.print(job, printer).await
    }

    fn options(&self) -> Result<OneOffOptions, Failure> {
        let has_keys = self.tty && self.interactive == Some(true);
        if has_keys && !io::stdin().is_terminal() {
            return Err(Failure::Usage("standard input is not a terminal; leave out -t".into()));
        }
        let after_dashes = self.words[1..].strip_prefix(&["--".to_owned()]);
        let command = after_dashes.unwrap_or(&self.words[1..]);
        // Options are arguments for an entrypoint, but more often they are misplaced.
        if after_dashes.is_none()
            && self.entrypoint.is_none()
            && command.first().is_some_and(|word| word.starts_with('-'))
        {
            return Err(Failure::Usage(
                "write options before the service (skep run -it web sh), or -- before arguments that begin with a dash"
                    .into(),
            ));
        }
        let (entrypoint, command) = match (self.entrypoint.as_deref(), command) {
            (Some(""), []) => return Err(Failure::Usage("--entrypoint '' needs a command".into())),
            // A spec cannot clear the entrypoint of its image, only replace it.
            (Some(""), [program, arguments @ ..]) => (Some(program.as_str()), arguments),
            given => given,
        };
        Ok(OneOffOptions {
            command: command.to_vec(),
            entrypoint: entrypoint.map(|program| Entrypoint { words: vec![program.to_owned()] }),
            env: variables(&self.env),
            user: self.user.clone(),
            working_dir: self.workdir.clone(),
            tty: self.tty,
            stdin: has_keys,
        })
    }
}

async fn run_piped(
    connection: &Connection,
    origin: &Origin,
    options: &OneOffOptions,
    stopped: Pin<&mut impl Future<Output = u8>>,
) -> Result<Outcome, Failure> {
    let job = Job::create(connection, origin, piped::of_shell(options)).await?;
    let printer = Printer::start()?;
    let outcome = tokio::select! {
        biased;
        code = stopped => {
            job.remove().await;
            return Ok(Outcome::Exited(code));
        }
        outcome = piped::run(&job, &origin.service, options, &printer) => outcome,
    };
    job.remove().await;
    printer.finish().await?;
    outcome
}

/// Resolves with the exit code for the first signal that asks this process to end.
fn stop_signal() -> io::Result<impl Future<Output = u8>> {
    let (mut terminated, mut hung_up) =
        (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    Ok(async move {
        let kind = tokio::select! {
            () = interrupted() => SignalKind::interrupt(),
            _ = terminated.recv() => SignalKind::terminate(),
            _ = hung_up.recv() => SignalKind::hangup(),
        };
        128 + kind.as_raw_value() as u8
    })
}

fn result(task: &Task) -> Result<(), Failure> {
    let status = task.status.clone().unwrap_or_default();
    let code = match &status.runtime_status {
        Some(RuntimeStatus::Container(container)) => container.exit_code,
        None => 0,
    };
    match status.state() {
        TaskState::Complete => Ok(()),
        TaskState::Failed if code > 0 && job::has_run(task) => {
            Err(Failure::Exited(code.try_into().unwrap_or(u8::MAX)))
        }
        _ if has_ended(task) && !status.err.is_empty() => {
            Err(Failure::Invalid(format!("the task has failed: {}", one_line(&status.err))))
        }
        _ => Err(Failure::Invalid(
            "the task was stopped, as when its node is lost or drained; the command may have done a part of its work"
                .into(),
        )),
    }
}
