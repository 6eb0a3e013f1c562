//! Runs commands.

use std::{io, process::Command};

/// The environment in which `skep` looks up no images. Tests must not contact public registries.
pub const NO_IMAGE_LOOKUPS: [(&str, &str); 1] = [("SKEP_RESOLVE_IMAGE", "never")];

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The program could not be started.
    #[error("cannot run {program}")]
    Run {
        /// The program that could not be run.
        program: String,
        /// The cause.
        source: io::Error,
    },
    /// The program exited with an error.
    #[error("'{command}' failed: {output}")]
    Failed {
        /// The command line.
        command: String,
        /// The output of the failed command.
        output: String,
    },
}

/// Runs a command, and returns its standard output.
pub fn run(command: &mut Command) -> Result<String, CommandError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output();
    let output = output.map_err(|source| CommandError::Run { program: program.clone(), source })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let arguments: Vec<_> = command.get_args().map(|a| a.to_string_lossy()).collect();
    // A join token in the arguments is harmless: its swarm ends with the test.
    Err(CommandError::Failed {
        command: format!("{program} {}", arguments.join(" ")),
        output: format!(
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        ),
    })
}
