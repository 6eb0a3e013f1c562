//! Options of the container.

use std::time::Duration;

use clap::ValueEnum;
use skep_ctl_base::input::wire_duration;
use skep_input::{InvalidValue, duration::duration};
use skep_proto::swarmkit::{
    ContainerSpec, Privileges,
    container_spec::Isolation as WireIsolation,
    privileges::{CredentialSpec, credential_spec::Source},
};

use super::super::parse::{boolean, command_words, is_absolute};

/// Options of the container.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Container")]
pub struct ContainerOptions {
    /// Credential spec of a managed service account (Windows): file://NAME, registry://NAME or
    /// config://NAME
    #[arg(long, value_name = "SPEC", value_parser = credential_spec)]
    credential_spec: Option<Source>,
    /// Override the entrypoint of the image; '' for the default
    #[arg(long, value_name = "COMMAND", value_parser = command_line)]
    entrypoint: Option<CommandLine>,
    /// Host name of the containers, or a template
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Run an init process that forwards signals and reaps processes
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = boolean)]
    init: Option<bool>,
    /// Isolation mode (Windows)
    #[arg(long, ignore_case = true)]
    isolation: Option<Isolation>,
    /// OOM score adjustment, from -1000 to 1000
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    oom_score_adj: Option<i64>,
    /// Mount the root filesystem read-only
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = boolean)]
    read_only: Option<bool>,
    /// Time to wait before killing a container [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    stop_grace_period: Option<Duration>,
    /// Signal to stop the containers
    #[arg(long, value_name = "SIGNAL", value_parser = signal)]
    stop_signal: Option<String>,
    /// Allocate a pseudo-TTY
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = boolean)]
    tty: Option<bool>,
    /// User, USER or USER:GROUP
    #[arg(short, long)]
    user: Option<String>,
    /// Working directory
    #[arg(short, long, value_name = "DIR", value_parser = folder)]
    workdir: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Isolation {
    Default,
    Process,
    Hyperv,
}

/// A command line cut into words; a type of its own, since clap takes a `Vec` for an option given
/// several times.
#[derive(Clone, Debug)]
pub struct CommandLine(pub Vec<String>);

/// A command line from its text.
pub fn command_line(text: &str) -> Result<CommandLine, InvalidValue> {
    command_words(text).map(CommandLine)
}

impl ContainerOptions {
    /// Returns the name of the config that holds the credential spec.
    pub(crate) fn credential_config(&self) -> Option<&str> {
        match &self.credential_spec {
            Some(Source::Config(name)) => Some(name),
            _ => None,
        }
    }

    /// Writes the options that were given into `container`.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) {
        let set = |field: &mut String, given: &Option<String>| {
            if let Some(given) = given {
                field.clone_from(given);
            }
        };
        set(&mut container.hostname, &self.hostname);
        set(&mut container.stop_signal, &self.stop_signal);
        set(&mut container.user, &self.user);
        set(&mut container.dir, &self.workdir);

        if let Some(CommandLine(words)) = &self.entrypoint {
            container.command = words.iter().filter(|word| !word.is_empty()).cloned().collect();
        }
        if let Some(source @ (Source::File(_) | Source::Registry(_))) = &self.credential_spec {
            let privileges = container.privileges.get_or_insert_with(Privileges::default);
            privileges.credential_spec = Some(CredentialSpec { source: Some(source.clone()) });
        }
        if let Some(isolation) = self.isolation {
            container.set_isolation(match isolation {
                Isolation::Default => WireIsolation::Default,
                Isolation::Process => WireIsolation::Process,
                Isolation::Hyperv => WireIsolation::Hyperv,
            });
        }

        container.init = self.init.or(container.init);
        container.read_only = self.read_only.unwrap_or(container.read_only);
        container.tty = self.tty.unwrap_or(container.tty);
        container.oom_score_adj = self.oom_score_adj.unwrap_or(container.oom_score_adj);
        if let Some(period) = self.stop_grace_period {
            container.stop_grace_period = Some(wire_duration(period));
        }
    }
}

/// Parses a signal name or number. An empty text selects the image's default.
fn signal(text: &str) -> Result<String, InvalidValue> {
    const NAMES: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT \
                         STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ";
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let is_number = text.parse::<u8>().is_ok_and(|number| (1..=64).contains(&number));
    // Real-time signals are counted from either end.
    let is_real_time = name.starts_with("RTMIN") || name.starts_with("RTMAX");
    if text.is_empty() || is_number || is_real_time || NAMES.split(' ').any(|n| n == name) {
        Ok(text.to_owned())
    } else {
        Err(InvalidValue::new("write a signal such as SIGTERM or 15"))
    }
}

/// Parses an absolute path in the container. An empty text selects the image's default.
fn folder(text: &str) -> Result<String, InvalidValue> {
    if text.is_empty() || is_absolute(text) {
        Ok(text.to_owned())
    } else {
        Err(InvalidValue::new("write an absolute path"))
    }
}

fn credential_spec(text: &str) -> Result<Source, InvalidValue> {
    match text.split_once("://") {
        Some(("config", name)) if !name.is_empty() => Ok(Source::Config(name.into())),
        Some(("file", name)) if !name.is_empty() => Ok(Source::File(name.into())),
        Some(("registry", name)) if !name.is_empty() => Ok(Source::Registry(name.into())),
        _ => Err(InvalidValue::new("write file://NAME, registry://NAME or config://NAME")),
    }
}
