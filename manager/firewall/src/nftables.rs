//! Runs `nft`. Skep keeps its rules in tables of its own, which firewalld and ufw leave alone.

use std::{io, process::Stdio, time::Duration};

use tokio::{io::AsyncWriteExt as _, process::Command, time::timeout};

/// A run takes milliseconds, unless another program holds the kernel's lock on the rules.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Why a program that reads or changes the machine's packet rules has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The program is not in the daemon's `PATH`.
    #[error("{program} is not installed; install the package {package}")]
    Missing { program: &'static str, package: &'static str },
    /// The reason is the first line of the program's errors, or why it did not run.
    #[error("{program} failed: {reason}")]
    Failed { program: &'static str, reason: String },
}

/// Applies the script as one transaction: either all of it takes effect, or nothing.
pub async fn apply(script: &str) -> Result<(), Error> {
    run("nft", "nftables", &["-f", "-"], script).await.map(drop)
}

/// Returns the output of `nft list` with these arguments, such as `["table", "ip", "skep"]`.
pub async fn list(arguments: &[&str]) -> Result<String, Error> {
    run("nft", "nftables", &[&["list"], arguments].concat(), "").await
}

/// Runs a program of the named package with `input`, and returns its output.
pub async fn run(
    program: &'static str,
    package: &'static str,
    arguments: &[&str],
    input: &str,
) -> Result<String, Error> {
    let failed = |reason: String| Error::Failed { program, reason };
    let mut command = Command::new(program);
    command.args(arguments).env("LC_ALL", "C").kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::Missing { program, package },
        _ => failed(error.to_string()),
    })?;

    let stdin = child.stdin.take();
    let write = async move {
        // If the program ends before it has read everything, its exit code says why.
        if let Some(mut stdin) = stdin {
            let _ = stdin.write_all(input.as_bytes()).await;
        }
    };
    let finished = timeout(TIMEOUT, async { tokio::join!(write, child.wait_with_output()).1 });
    let output = finished.await.map_err(|_| failed("timed out".to_owned()))?;
    let output = output.map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(failed(errors.lines().next().map_or_else(|| output.status.to_string(), str::to_owned)))
}
