//! Runs the user's `docker`, with its context and its logins.

use std::{process::Stdio, time::Duration};

use skep_ctl_base::errors::{Failure, one_line};
use skep_docker_client::Image;
use tokio::process::Command;

/// The first version of Compose that reads all documents of a file.
const DOCUMENTS_SINCE: [u32; 2] = [2, 24];

/// Returns the start period of the image's health check, or `None` if it has no check.
pub fn start_period(image: &Image) -> Option<Duration> {
    let check = &image.config.healthcheck;
    let period = Duration::from_nanos(check.start_period.try_into().unwrap_or(0));
    (check.test.first()? != "NONE").then_some(period)
}

pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// The user's Docker Compose.
pub struct Compose {
    pub command: Command,
    /// Whether it merges the documents of one file as it merges files.
    pub(crate) reads_documents: bool,
}

impl Compose {
    /// Finds Docker Compose: the CLI plugin, or else the standalone program. Returns `None` unless
    /// version 2 or newer is installed.
    pub async fn find() -> Option<Compose> {
        for (program, words) in [("docker", &["compose"][..]), ("docker-compose", &[])] {
            let mut version = command(program);
            let printed = version.args(words).arg("version").stderr(Stdio::null()).output().await;
            let printed = printed.map(|printed| printed.stdout).unwrap_or_default();
            // Version 1 prints "docker-compose version".
            let Some(version) = printed.strip_prefix(b"Docker Compose") else { continue };
            let version = String::from_utf8_lossy(version);
            let numbers = version.split(|c: char| !c.is_ascii_digit()).flat_map(str::parse::<u32>);
            // Some distributions build it without a version.
            let numbers = Vec::from_iter(numbers);
            let is_old = numbers.first() == Some(&2) && numbers[..] < DOCUMENTS_SINCE[..];
            let mut command = command(program);
            command.args(words);
            return Some(Compose { command, reads_documents: !is_old });
        }
        None
    }
}

/// Runs `docker` with these arguments, and returns its standard output. Fails if the command fails.
pub async fn output(arguments: &[&str]) -> Result<String, Failure> {
    finish(command("docker").args(arguments).stdout(Stdio::piped()), arguments).await
}

pub async fn finish(command: &mut Command, arguments: &[&str]) -> Result<String, Failure> {
    let child = command.stderr(Stdio::piped()).spawn().map_err(cannot_run)?;
    let output = child.wait_with_output().await.map_err(cannot_run)?;
    if !output.status.success() {
        let (words, error) = (&arguments[..2.min(arguments.len())], &output.stderr);
        let why = one_line(String::from_utf8_lossy(error).trim());
        return Err(Failure::Invalid(format!("'docker {}' has failed: {why}", words.join(" "))));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

pub fn cannot_run(error: std::io::Error) -> Failure {
    Failure::Invalid(format!("cannot run docker: {error}; install Docker on this machine"))
}

pub async fn inspect(name: &str) -> Result<Image, Failure> {
    let printed = output(&["image", "inspect", "--format", "{{json .}}", "--", name]).await?;
    serde_json::from_str(&printed).map_err(|error| {
        Failure::Invalid(format!("cannot read what docker says of the image: {error}"))
    })
}

/// Pulls an image with the user's logins.
pub async fn pull(name: &str) -> Result<(), Failure> {
    output(&["image", "pull", "--quiet", "--", name]).await.map(drop)
}

/// Takes a name off an image. The layers stay for the next build.
pub async fn untag(name: &str) {
    let _ = output(&["image", "rm", "--no-prune", name]).await;
}
