//! A one-off task with piped input. An engine never closes the input of a task, but it closes that
//! of an exec. So the task is a shell that waits, and the command runs in it as an exec.

use std::io;

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{FileType, fstat},
};
use skep_client::containers::{self, IMAGE_COMMAND_QUERY};
use skep_ctl_base::errors::{Failure, one_line};
use skep_docker_types::StateAnswer;
use skep_objects::task::status_error;
use skep_proto::{
    skep::{
        ContainerCall, ContainerOperation, ExecOptions, OneOffOptions, one_off_options::Entrypoint,
    },
    swarmkit::{ContainerSpec, Service},
};

use super::job::{self, Job};
use crate::container::{
    exec::Command,
    find,
    stdio::{Printer, has_bytes},
};

const WAITING_SHELL: [&str; 3] = ["/bin/sh", "-c", "trap exit TERM INT QUIT; read line"];

/// How an attempt has ended.
pub enum Outcome {
    Exited(u8),
    /// The command has not run, for this reason.
    Impossible(String),
}

/// Whether standard input is a file with content, or a pipe that may still bring some.
pub fn has_input() -> bool {
    let stdin = io::stdin();
    let mut descriptors = [PollFd::new(&stdin, PollFlags::IN)];
    let is_readable =
        poll(&mut descriptors, Some(&Timespec::default())).is_ok_and(|count| count > 0);
    match fstat(&stdin).map(|stat| FileType::from_raw_mode(stat.st_mode)) {
        Ok(FileType::Fifo | FileType::RegularFile) => !is_readable || has_bytes(),
        Ok(FileType::Socket) => has_bytes(),
        _ => false,
    }
}

/// Returns the options for a task that only runs a waiting shell.
pub fn of_shell(options: &OneOffOptions) -> OneOffOptions {
    let entrypoint = Some(Entrypoint { words: WAITING_SHELL.map(str::to_owned).into() });
    OneOffOptions { entrypoint, command: Vec::new(), stdin: true, tty: false, ..options.clone() }
}

/// Starts the shell of `job`, and runs the command of `options` there.
pub async fn run(
    job: &Job<'_>,
    service: &Service,
    options: &OneOffOptions,
    printer: &Printer,
) -> Result<Outcome, Failure> {
    if !job::is_over(&job.prepared().await?) {
        job.start().await?;
    }
    let task = job.started().await?;
    if job::is_over(&task) {
        let error = one_line(status_error(&task));
        return Ok(Outcome::Impossible(format!("the task could not run /bin/sh: {error}")));
    }

    // The command line depends on the image's entrypoint and command.
    let (connection, backend) = (job.connection, job.connection.backend());
    let container = find(connection, &task.id).await?.container;
    let query = IMAGE_COMMAND_QUERY.to_owned();
    let call = ContainerCall { query, ..ContainerCall::new(&task.id, ContainerOperation::State) };
    let image: StateAnswer = match containers::ask(&backend, call).await {
        Ok(body) => serde_json::from_slice(&body).unwrap_or_default(),
        Err(status) => return Ok(Outcome::Impossible(one_line(status.message()))),
    };

    let spec = service.task_spec().and_then(|task| task.container()).cloned().unwrap_or_default();
    let exec = ExecOptions {
        command: command_line(options, &spec, &image),
        attach_stdin: true,
        attach_stdout: true,
        attach_stderr: true,
        ..Default::default()
    };

    let command = Command::create(&backend, &container, &exec).await?;
    tokio::select! {
        code = command.run(printer, None) => code.map(Outcome::Exited),
        failure = job.keep() => Err(failure),
    }
}

/// Returns the command line that the container would run. An entrypoint that replaces another one
/// drops that one's arguments.
fn command_line(options: &OneOffOptions, spec: &ContainerSpec, image: &StateAnswer) -> Vec<String> {
    let (entrypoint, arguments): (Vec<String>, Vec<String>) = match &options.entrypoint {
        Some(given) => (given.words.clone(), Vec::new()),
        None if !spec.command.is_empty() => (spec.command.clone(), spec.args.clone()),
        None if !spec.args.is_empty() => (image.image_entrypoint.clone(), spec.args.clone()),
        None => (image.image_entrypoint.clone(), image.image_cmd.clone()),
    };
    let arguments = if options.command.is_empty() { &arguments } else { &options.command };
    [&entrypoint[..], arguments].concat()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_command_line_is_that_of_an_ordinary_run() {
        let image = json!({ "ImageEntrypoint": ["init"], "ImageCmd": ["serve"] });
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        for [entrypoint, command, spec_command, spec_args, expected] in [
            ["", "", "", "", "init serve"],
            ["", "psql", "", "work", "init psql"],
            ["", "", "", "work", "init work"],
            ["", "", "own", "", "own"],
            ["cat", "", "own", "work", "cat"],
        ] {
            let entrypoint =
                (!entrypoint.is_empty()).then(|| Entrypoint { words: words(entrypoint) });
            let options =
                OneOffOptions { entrypoint, command: words(command), ..Default::default() };
            let spec = ContainerSpec {
                command: words(spec_command),
                args: words(spec_args),
                ..Default::default()
            };
            assert_eq!(
                command_line(&options, &spec, &skep_docker_types::typed(&image)).join(" "),
                expected
            );
        }
    }
}
