//! `skep exec`.

use std::{
    future::pending,
    io::{self, IsTerminal as _},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use serde::de::DeserializeOwned;
use skep_client::{
    backend::Backend,
    containers::{self, DETACH_KEYS, FrameReceiver},
    demux::Demux,
};
use skep_ctl_base::{
    console::Stream,
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::Stored as _,
    session::Session,
};
use skep_docker_types::{Created, Exec as ExecState};
use skep_proto::skep::{
    ContainerCall, ContainerOperation as Operation, ExecOptions, TaskContainer,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};
use tonic::Status;

use super::{
    Chosen, described, find, find_all,
    prefixed::Prefixed,
    project::ProjectChoice,
    stdio::{Printer, has_bytes, send_stdin},
    terminal::{self, RawMode},
    variables,
};

/// Tasks in which `--all` runs the command at the same time.
const PARALLEL_MAX: usize = 64;
/// How long after the end of the output the engine may take to report the exit code, and how often
/// it is polled.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the 5 s for which an engine waits until the command has started.
const RESIZE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a size that did not reach the engine is sent again.
const RESIZE_RETRY_DELAY: Duration = Duration::from_secs(1);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The exit code after SIGKILL.
const KILLED: u8 = 137;

/// Run a command in the container of a task, on whichever node it is
///
/// The exit code is that of the command, or 125 if skep itself fails.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep exec -it web sh
  skep exec -i shop_db.1 psql -U shop < dump.sql
  skep exec --all web nginx -s reload")]
pub struct Exec {
    /// Pass standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Give the command a terminal; in a project's folder, -it is the default if you have one
    #[arg(short, long)]
    tty: bool,
    /// Pass standard input without a terminal, as in Compose
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with_all = ["tty", "all"])]
    no_tty: bool,
    /// Run it in every task of the service, and prefix each line with the task
    #[arg(long, conflicts_with_all = ["interactive", "tty"])]
    all: bool,
    /// User in the container
    #[arg(short, long, value_name = "NAME|UID[:GROUP]")]
    user: Option<String>,
    /// Set an environment variable; without a value, to the one that it has here
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    env: Vec<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    #[command(flatten)]
    project: ProjectChoice,
    /// SERVICE, SERVICE.SLOT, SERVICE.NODE or TASK; then the command and its arguments
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["SERVICE[.SLOT]|TASK", "COMMAND"], add = NameArg::SERVICE_OR_TASK)]
    words: Vec<String>,
}

impl Exec {
    /// Runs the command, and ends with its exit code.
    pub async fn run(mut self, session: Session) -> Result<(), Failure> {
        self.interactive |= self.no_tty;
        let may_use_terminal = !(self.all || self.interactive) && terminal::is_attached();
        let key = self.words[0].split('.').next().unwrap_or_default().to_owned();
        if (may_use_terminal || self.project.is_given())
            && let Some(service) = self.project.service(&session.connection, &key).await?
        {
            self.interactive |= may_use_terminal;
            self.tty |= may_use_terminal;
            if self.project.is_given() {
                self.words[0].replace_range(..key.len(), service.name());
            }
        }
        let options = self.options()?;
        let (given, backend, printer) =
            (&self.words[0], session.connection.backend(), Printer::start()?);
        let (outcome, mode) = if self.all {
            (
                in_all(&backend, find_all(&session.connection, given).await?, &options, &printer)
                    .await,
                None,
            )
        } else {
            let Chosen { container, count } = find(&session.connection, given).await?;
            if count > 1 && Stream::Err.is_terminal() {
                eprintln!("Using {}, one of {count} tasks.", described(&container));
            }
            let command = Command::create(&backend, &container, &options).await?;
            let mode = (self.tty && self.interactive).then(RawMode::enter).transpose()?;
            (command.run(&printer, None).await, mode)
        };
        let printed = printer.finish().await;
        drop(mode);
        printed?;
        // Scripts rely on the input being left alone, but Compose would pass it.
        if outcome.is_ok()
            && !self.interactive
            && !self.all
            && !io::stdin().is_terminal()
            && has_bytes()
        {
            eprintln!("Warning: the command did not get the piped input; to pass it, add -i or -T");
        }
        match outcome? {
            0 => Ok(()),
            KILLED if !self.all => {
                eprintln!(
                    "The command was killed. Its task may have stopped, or run out of memory; see 'skep service ps SERVICE'."
                );
                Err(Failure::Exited(KILLED))
            }
            code => Err(Failure::Exited(code)),
        }
    }

    fn options(&self) -> Result<ExecOptions, Failure> {
        if self.tty && self.interactive && !io::stdin().is_terminal() {
            return Err(Failure::Usage("standard input is not a terminal; leave out -t".into()));
        }
        let command = self.words[1..].strip_prefix(&["--".to_owned()]).unwrap_or(&self.words[1..]);
        if command.first().is_none_or(|program| program.starts_with('-')) {
            return Err(Failure::Usage(
                "write options before the service, and the command after it: skep exec -it web sh"
                    .into(),
            ));
        }
        Ok(ExecOptions {
            command: command.to_vec(),
            env: variables(&self.env),
            user: self.user.clone().unwrap_or_default(),
            working_dir: self.workdir.clone().unwrap_or_default(),
            tty: self.tty,
            attach_stdin: self.interactive,
            attach_stdout: true,
            attach_stderr: true,
            detach_keys: DETACH_KEYS.to_owned(),
            console_size: terminal::size().filter(|_| self.tty).map(Vec::from).unwrap_or_default(),
            ..Default::default()
        })
    }
}

/// Runs the command in all containers, with a prefix on each line of output. Returns the highest
/// exit code.
async fn in_all(
    backend: &Backend,
    containers: Vec<TaskContainer>,
    options: &ExecOptions,
    printer: &Printer,
) -> Result<u8, Failure> {
    let label =
        |container: &TaskContainer| one_line(&format!("{}@{}", container.name, container.hostname));
    let width = containers.iter().map(|container| label(container).len()).max().unwrap_or(0);
    let one = async |container: &TaskContainer| {
        let prefix = format!("{:width$} | ", label(container));
        let code =
            Command::create(backend, container, options).await?.run(printer, Some(&prefix)).await?;
        if code != 0 {
            printer.print(Stream::Err, format!("{prefix}exited with code {code}\n").into()).await?;
        }
        Ok::<_, Failure>(code)
    };
    let results: Vec<_> = stream::iter(&containers)
        .map(|container| one(container))
        .buffer_unordered(PARALLEL_MAX)
        .collect()
        .await;
    let highest = results.iter().flatten().copied().max().unwrap_or(0);
    let failures: Vec<Failure> = results.into_iter().filter_map(Result::err).collect();
    if failures.is_empty() { Ok(highest) } else { Err(Failure::Several(failures)) }
}

/// An exec that the engine has created.
pub(super) struct Command<'c> {
    backend: &'c Backend,
    container: &'c TaskContainer,
    options: &'c ExecOptions,
    id: String,
}

impl<'c> Command<'c> {
    pub(super) async fn create(
        backend: &'c Backend,
        container: &'c TaskContainer,
        options: &'c ExecOptions,
    ) -> Result<Command<'c>, Failure> {
        let mut command = Command { backend, container, options, id: String::new() };
        let created = command
            .ask(ContainerCall {
                exec: Some(options.clone()),
                ..command.call(Operation::CreateExec)
            })
            .await;
        let created: Created = created
            .map_err(Failure::call(format!("run the command in {}", described(container))))?;
        command.id = created.id;
        Ok(command)
    }

    /// Returns the exit code.
    pub(super) async fn run(&self, printer: &Printer, prefix: Option<&str>) -> Result<u8, Failure> {
        let ExecOptions { tty, attach_stdin, console_size, .. } = self.options.clone();
        let call = ContainerCall {
            exec: Some(ExecOptions { tty, console_size, ..Default::default() }),
            ..self.call(Operation::StartExec)
        };
        let (sender, mut receiver) =
            containers::open(self.backend, call).await.map_err(self.broken())?;
        receiver.success().await.map_err(self.broken())?;
        tokio::select! {
            printed = self.print(receiver, printer, prefix) => printed?,
            failure = send_stdin(sender.clone()), if attach_stdin => return Err(failure),
            ended = self.follow_terminal(), if tty => return Ok(ended?),
        }
        self.exit_code().await.map_err(self.broken())
    }

    async fn print(
        &self,
        mut receiver: FrameReceiver,
        printer: &Printer,
        prefix: Option<&str>,
    ) -> Result<(), Failure> {
        let (mut demux, mut lines) =
            (Demux::default(), prefix.map(|prefix| [Prefixed::new(prefix), Prefixed::new(prefix)]));
        while let Some(mut data) = receiver.data().await.map_err(self.broken())? {
            if self.options.tty {
                printer.print(Stream::Out, data).await?;
                continue;
            }
            while let Some((stream, piece)) = demux.next(&mut data) {
                let stream = Stream::from(stream);
                let piece = lines.as_mut().map_or(piece.clone(), |lines| {
                    lines[usize::from(stream == Stream::Err)].lines(&piece)
                });
                printer.print(stream, piece).await?;
            }
        }
        for (stream, lines) in
            [Stream::Out, Stream::Err].into_iter().zip(lines.iter_mut().flatten())
        {
            printer.print(stream, lines.rest()).await?;
        }
        Ok(())
    }

    /// Passes each size of the terminal on. Returns at SIGTERM with its exit code, so that the
    /// terminal is restored.
    async fn follow_terminal(&self) -> io::Result<u8> {
        let (mut resized, mut terminated) =
            (signal(SignalKind::window_change())?, signal(SignalKind::terminate())?);
        let resizing = async {
            loop {
                if !self.send_size().await {
                    sleep(RESIZE_RETRY_DELAY).await;
                    continue;
                }
                if resized.recv().await.is_none() {
                    return pending().await;
                }
            }
        };
        tokio::select! {
            never = resizing => never,
            _ = terminated.recv() => Ok(128 + SignalKind::terminate().as_raw_value() as u8),
        }
    }

    /// Tells the engine the size of the terminal. Returns false if that must be repeated.
    async fn send_size(&self) -> bool {
        let Some([rows, columns]) = terminal::size() else { return true };
        let query = format!("h={rows}&w={columns}");
        let call = ContainerCall { query, ..self.call(Operation::ResizeExec) };
        matches!(
            tokio::time::timeout(RESIZE_TIMEOUT, containers::ask(self.backend, call)).await,
            Ok(Ok(_))
        )
    }

    async fn exit_code(&self) -> Result<u8, Status> {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while Instant::now() < deadline {
            let exec: ExecState = self.ask(self.call(Operation::InspectExec)).await?;
            if let Some(code) = exec.final_code() {
                return Ok(code.try_into().unwrap_or(u8::MAX));
            }
            sleep(EXIT_POLL_INTERVAL).await;
        }
        Err(Status::aborted("its output has ended, but it still runs"))
    }

    fn call(&self, operation: Operation) -> ContainerCall {
        ContainerCall {
            exec_id: self.id.clone(),
            ..ContainerCall::new(&self.container.task_id, operation)
        }
    }

    async fn ask<T: DeserializeOwned + Default>(&self, call: ContainerCall) -> Result<T, Status> {
        Ok(serde_json::from_slice(&containers::ask(self.backend, call).await?).unwrap_or_default())
    }

    fn broken(&self) -> impl FnOnce(Status) -> Failure {
        |status| {
            super::broken(format!("follow the command in {}", described(self.container)), status)
        }
    }
}
