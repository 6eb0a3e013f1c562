//! Options for starting a daemon.

use std::{
    ffi::OsString,
    net::SocketAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::network::NetworkHost;

/// The folder of a daemon's state, in its folder.
pub const STATE: &str = "state";

/// Options for starting a daemon.
#[derive(Clone, Debug)]
pub struct SkepdOptions {
    /// The program; tests of the manager use `env!("CARGO_BIN_EXE_skepd")`.
    pub program: PathBuf,
    /// The host name in listings and logs.
    pub hostname: String,
    /// The namespace to run in, beside Docker hosts. `None`: loopback.
    pub host: Option<NetworkHost>,
    /// Delay of data between this daemon and others that connect to it, in each direction. Only on
    /// loopback.
    pub delay: Option<RangeInclusive<Duration>>,
    /// Pass neither `--listen` nor `--advertise`. Only in a namespace.
    pub default_addresses: bool,
    /// Additional arguments, such as `--availability drain`.
    pub arguments: Vec<OsString>,
    /// Additional environment variables.
    pub environment: Vec<(String, OsString)>,
    /// Maximum file size; further writes fail, as on a full disk.
    pub file_bytes_max: Option<u64>,
    /// Maximum number of open files and connections. The daemon cannot raise it.
    pub open_files_max: Option<u64>,
}

/// Starts a program with limits on file size and open files. Writes beyond the limit fail only if
/// the signal is ignored.
const LIMITED: &str =
    r#"trap '' XFSZ; ulimit -f "$1"; [ -z "$2" ] || ulimit -n "$2"; shift 2; exec "$@""#;
/// The unit of the limit on file size.
const BLOCK_BYTES: u64 = 512;

impl SkepdOptions {
    /// `program` with this host name, on loopback.
    pub fn new(program: impl Into<PathBuf>, hostname: impl Into<String>) -> SkepdOptions {
        SkepdOptions {
            program: program.into(),
            hostname: hostname.into(),
            host: None,
            delay: None,
            default_addresses: false,
            arguments: Vec::new(),
            environment: Vec::new(),
            file_bytes_max: None,
            open_files_max: None,
        }
    }

    /// Runs in this namespace.
    pub fn on(mut self, host: NetworkHost) -> SkepdOptions {
        self.host = Some(host);
        self
    }

    /// Adds an argument.
    pub fn argument(mut self, argument: impl Into<OsString>) -> SkepdOptions {
        self.arguments.push(argument.into());
        self
    }

    /// The command, with its files in `dir`. It listens on one address, and advertises the other.
    pub(super) fn command(&self, dir: &Path, listen: SocketAddr, advertise: SocketAddr) -> Command {
        let start = |program: &Path| match &self.host {
            Some(host) => host.command(program),
            None => Command::new(program),
        };
        let limits = (self.file_bytes_max, self.open_files_max);
        let mut command = match limits {
            (None, None) => start(&self.program),
            (bytes, files) => {
                let mut command = start(Path::new("sh"));
                let blocks = bytes.map_or("unlimited".into(), |it| (it / BLOCK_BYTES).to_string());
                let files = files.map_or_else(String::new, |files| files.to_string());
                command.args(["-c", LIMITED, "limited", &blocks, &files]).arg(&self.program);
                command
            }
        };
        if !self.default_addresses {
            command.args(["--listen", &listen.to_string(), "--advertise", &advertise.to_string()]);
        }
        command
            .arg("--state-dir")
            .arg(dir.join(STATE))
            .arg("--control")
            .arg(super::control_socket(dir))
            .args(["--hostname", &self.hostname])
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
    }
}
