//! Errors of commands: one line with the cause and the remedy, and the exit code.

use std::{
    fmt::{self, Write as _},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_docker_client::EngineError;
use skep_proto::{
    reason::Reason,
    skep::{DaemonState, GetStatusResponse},
};
use tonic::{Code, Status};

/// Exit code of a command that failed.
pub const EXIT_ERROR: u8 = 1;
/// Exit code of a usage error; clap uses the same.
pub const EXIT_USAGE: u8 = 2;
/// Exit code of a request that was accepted, but did not take effect in time.
pub(crate) const EXIT_NOT_CONVERGED: u8 = 3;
/// Exit code of a diagnosis that found problems.
pub(crate) const EXIT_PROBLEMS: u8 = 4;
/// Exit code of a dry run that found changes.
pub(crate) const EXIT_CHANGES: u8 = 10;

/// Exit code of `skep exec` when it cannot tell that of the command; `docker run` uses the same.
const EXIT_EXEC_FAILED: u8 = 125;
/// Exit code of `skep exec` when its output is closed, as after SIGPIPE.
const EXIT_BROKEN_PIPE: u8 = 141;

/// The error of a command.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// No daemon accepts connections at the socket.
    #[error("cannot reach a daemon at {}: {}", socket.display(), because(source))]
    Unreachable { socket: PathBuf, source: io::Error },
    /// No manager of a remote swarm answers.
    #[error("cannot reach a manager: {0}")]
    NoManager(String),
    /// No stock manager answers at its control socket.
    #[error(
        "cannot reach a manager at {}: {}; run this as root on a manager, or set --swarm-socket",
        socket.display(),
        one_line(&source.to_string())
    )]
    NoStockManager { socket: PathBuf, source: io::Error },
    /// The daemon refused a call, or the call failed on its way.
    #[error("cannot {doing}: {}", Explained { status, hint: hint.as_deref() })]
    Call { doing: String, status: Box<Status>, hint: Option<String> },
    /// No object of that id or name.
    #[error("no such {noun}: {name} (see 'skep {noun} ls')")]
    NotFound { noun: &'static str, name: String },
    /// An id prefix or a name that several objects share.
    #[error("{noun} {name} is ambiguous: {count} matches; use a longer ID prefix")]
    Ambiguous { noun: &'static str, name: String, count: usize },
    /// The daemon's reply lacks what the command needs.
    #[error(
        "cannot {doing}: the reply has no {missing}; check that skep and skepd have the same version"
    )]
    Incomplete { doing: String, missing: &'static str },
    /// A file or the standard input could not be read.
    #[error("cannot read {what}: {source}")]
    Input { what: String, source: io::Error },
    /// The input or the request is not acceptable, although the command line was well formed.
    #[error("{0}")]
    Invalid(String),
    /// A usage error.
    #[error("{0}")]
    Usage(String),
    /// Others kept changing the same object.
    #[error("cannot {doing}: {attempts} attempts conflicted with other updates; try again")]
    Contended { doing: String, attempts: usize },
    /// The request was taken, but its effect was not seen in time.
    #[error("{what} within {}; {hint}", humantime::format_duration(*limit))]
    NotConverged { what: String, limit: Duration, hint: String },
    /// The operator stopped the operation before its end.
    #[error("{0}")]
    Paused(String),
    /// A service will not be as asked, or was not waited for until it is.
    #[error("service {name}: {}; 'skep service ps {name}' shows its tasks", one_line(what))]
    Unfinished { name: String, what: String },
    /// A stack will not be as asked, or was not waited for until it is.
    #[error("{0}")]
    Rollout(String),
    /// A deployment has failed, or has not ended. The advice continues the sentence of the cause.
    #[error("{cause}{advice}")]
    Deployment { cause: String, advice: String },
    /// No failure, but what a dry run answers with its exit code.
    #[error("there are changes")]
    Changes,
    /// No failure of `skep exec`, but the exit code of its command.
    #[error("the command exited with code {0}")]
    Exited(u8),
    /// `skep exec` has failed itself.
    #[error(transparent)]
    Exec(Box<Failure>),
    /// A part of the logs did not come.
    #[error("the logs of {name} are incomplete: {}", one_line(why))]
    IncompleteLogs { name: String, why: String },
    /// The managers' network allocations conflict with each other.
    #[error(
        "{count} network {} found; see docs/operations/troubleshooting.md",
        if *count == 1 { "conflict" } else { "conflicts" }
    )]
    Findings { count: u64 },
    /// A takeover would fail, or stop services.
    #[error(
        "{count} {} the takeover; resolve {} first",
        if *count == 1 { "finding blocks" } else { "findings block" },
        if *count == 1 { "it" } else { "them" }
    )]
    Blocked { count: usize },
    /// A diagnosis found problems.
    #[error("{count} {} found", if *count == 1 { "problem" } else { "problems" })]
    Problems { count: usize },
    /// The daemon ended a stream unexpectedly.
    #[error(transparent)]
    StreamEnded(skep_client::events::EventError),
    /// The standard output does not take what is written.
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
    /// Several objects were named, and these failed.
    #[error("{}", lines(.0))]
    Several(Vec<Failure>),
}

impl From<skep_deployer::Refused> for Failure {
    fn from(refused: skep_deployer::Refused) -> Failure {
        Failure::Invalid(one_line(&refused.0))
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Failure {
        let why = match &error {
            EngineError::Unreachable { .. } => "it does not answer; check that Docker runs",
            EngineError::Refused { message, .. } => message,
        };
        Failure::Invalid(format!("a request to the Docker Engine has failed: {}", one_line(why)))
    }
}

impl Failure {
    pub fn unreachable(socket: &Path, source: io::Error) -> Failure {
        Failure::Unreachable { socket: socket.to_owned(), source }
    }

    /// Turns the status of a failed call into a failure to do `doing` (an infinitive: "list
    /// nodes").
    pub fn call(doing: impl Into<String>) -> impl FnOnce(Status) -> Failure {
        let doing = doing.into();
        move |status| Failure::Call { doing, status: Box::new(status), hint: None }
    }

    /// Rewords the failure of a call that a wait repeats by itself, and appends `outlook`.
    pub(crate) fn in_outage(&self, outlook: &str) -> Failure {
        let Failure::Call { doing, status, hint } = self else {
            return Failure::Invalid(format!("{self}; {outlook}"));
        };
        let cause = if hint.is_none() && has_broken(status) {
            "the daemon does not answer".to_owned()
        } else {
            Explained { status, hint: hint.as_deref() }.to_string()
        };
        let hint = Some(format!("{}; {outlook}", cause.trim_end_matches('.')));
        Failure::Call { doing: doing.clone(), status: status.clone(), hint }
    }

    /// Drops the "not found" failures, for callers to which a missing object is no error.
    pub fn without_missing(self) -> Result<(), Failure> {
        match self {
            Failure::NotFound { .. } => Ok(()),
            Failure::Several(mut failures) => {
                failures.retain(|failure| !matches!(failure, Failure::NotFound { .. }));
                if failures.is_empty() { Ok(()) } else { Err(Failure::Several(failures)) }
            }
            failure => Err(failure),
        }
    }

    /// Converts a failure of `skep exec`, so that scripts can tell its exit code from that of the
    /// command in the container.
    pub fn into_exec_failure(self) -> Failure {
        match self {
            Failure::Exited(_) | Failure::Usage(_) => self,
            // The command was cut off, so its result is unknown.
            failure if failure.is_broken_pipe() => Failure::Exited(EXIT_BROKEN_PIPE),
            failure => Failure::Exec(Box::new(failure)),
        }
    }

    /// Returns the exit code of a process that ends with this failure.
    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Usage(_) => EXIT_USAGE,
            Failure::NotConverged { .. }
            | Failure::Unfinished { .. }
            | Failure::Rollout(_)
            | Failure::Deployment { .. }
            | Failure::Paused(_) => EXIT_NOT_CONVERGED,
            Failure::Problems { .. } => EXIT_PROBLEMS,
            Failure::Changes => EXIT_CHANGES,
            Failure::Exited(code) => *code,
            Failure::Exec(_) => EXIT_EXEC_FAILED,
            Failure::Several(all) => {
                let first = all.first().map_or(EXIT_ERROR, Failure::exit_code);
                if all.iter().all(|f| f.exit_code() == first) { first } else { EXIT_ERROR }
            }
            _ => EXIT_ERROR,
        }
    }

    /// Whether the reader closed the output, as `head` does. This is not reported as an error.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Returns the gRPC status code, if the failure is that of a call.
    pub fn code(&self) -> Option<Code> {
        match self {
            Failure::Call { status, .. } => Some(status.code()),
            _ => None,
        }
    }

    /// Whether the daemon's state may be the reason, so that it is worth asking for.
    pub fn may_be_state(&self) -> bool {
        let Failure::Call { status, .. } = self else { return false };
        !matches!(
            status.code(),
            Code::InvalidArgument
                | Code::NotFound
                | Code::AlreadyExists
                | Code::PermissionDenied
                | Code::Unauthenticated
        )
    }

    /// Adds what to do, given what the daemon is at the moment.
    pub fn with_state(mut self, daemon: &GetStatusResponse) -> Failure {
        if let Failure::Call { status, hint, .. } = &mut self {
            // An unhealthy manager may still answer. Its error is then more precise than the hint.
            let answered = daemon.state() == DaemonState::Active
                && !is_worker(daemon)
                && !matches!(
                    status.code(),
                    Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled
                );
            *hint = state_hint(daemon).filter(|_| !answered);
        }
        self
    }
}

/// Explains why a command cannot work now and what to do, if the daemon is not an active manager or
/// reports an error.
pub fn state_hint(daemon: &GetStatusResponse) -> Option<String> {
    let advice = advice(daemon)?;
    Some(match daemon.state() {
        DaemonState::Error => {
            format!("the daemon stopped with an error: {}; {advice}", daemon.error)
        }
        DaemonState::Active if !daemon.error.is_empty() => format!("{}; {advice}", daemon.error),
        _ => advice,
    })
}

fn is_worker(daemon: &GetStatusResponse) -> bool {
    daemon.role == "swarm-worker"
}

/// Returns advice for a daemon that is not an active manager, or that reports an error. The advice
/// does not repeat that error.
pub fn advice(daemon: &GetStatusResponse) -> Option<String> {
    let advice = match daemon.state() {
        _ if !daemon.original.is_empty() => "see 'skep status'".into(),
        DaemonState::Inactive => {
            "this daemon is not part of a swarm; use 'skep swarm init' or 'skep swarm join'".into()
        }
        DaemonState::Pending => "this daemon is still joining the swarm; wait".into(),
        DaemonState::Locked => "this manager is locked; use 'skep swarm unlock'".into(),
        DaemonState::Active if is_worker(daemon) && daemon.error.is_empty() => {
            "this node is a worker; run the command on a manager".into()
        }
        DaemonState::Active if is_worker(daemon) => {
            remedy(&daemon.error).map_or_else(|| cut_off_advice(daemon), str::to_owned)
        }
        DaemonState::Active if daemon.error.is_empty() => return None,
        DaemonState::Active | DaemonState::Error => {
            remedy(&daemon.error).unwrap_or("fix the cause, then restart skepd").into()
        }
        DaemonState::Unspecified => return None,
    };
    Some(advice)
}

/// Says what to check on a worker that has no session with a manager.
fn cut_off_advice(worker: &GetStatusResponse) -> String {
    let addresses: Vec<&str> =
        worker.managers.iter().map(|manager| manager.addr.as_str()).collect();
    format!(
        "this worker cannot reach a manager, and keeps trying {}; check that the managers run and \
         have a leader, and that no firewall blocks these addresses",
        addresses.join(", ")
    )
}

/// Returns the remedy for a daemon's error, which is recognized by the wording of the operating
/// system or of skepd.
fn remedy(error: &str) -> Option<&'static str> {
    let table: [(&[&str], &str); 9] = [
        (&["No space left", "quota exceeded"], "free disk space; skepd then continues by itself"),
        (&["File too large"], "raise the limit on the size of files, then restart skepd"),
        (
            &["this machine's clock"],
            "correct the clock; if it is correct, see 'Certificates expired' in docs/operations/recovery.md",
        ),
        (&["joins the raft group anew"], "wait, and make sure that the other managers are running"),
        (&["is damaged"], "see 'Damage on disk' in docs/operations/recovery.md"),
        (&["was removed from swarm"], "wait; the node leaves once the leader has confirmed it"),
        (&["root CA of", "root CA that"], "run 'skep swarm leave --force', then join again"),
        (
            &["Is a directory", "Not a directory", "not a regular file"],
            "put the file back that the error names, then restart skepd",
        ),
        (
            &["Permission denied"],
            "make skepd's user the owner of the state folder and all in it, then restart skepd",
        ),
    ];
    let known = table.iter().find(|(words, _)| words.iter().any(|word| error.contains(word)));
    known.map(|(_, remedy)| *remedy)
}

/// Whether an update failed because of a conflicting update of the same object.
pub fn is_out_of_sequence(status: &Status) -> bool {
    Reason::VersionConflict.is_in(status)
}

/// Puts untrusted text on one line, and removes control characters.
pub fn one_line(text: &str) -> String {
    let visible = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect::<String>();
    visible.split_whitespace().collect::<Vec<_>>().join(" ")
}

struct Explained<'a> {
    status: &'a Status,
    hint: Option<&'a str>,
}

impl fmt::Display for Explained<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(hint) = self.hint {
            return f.write_str(&one_line(hint));
        }
        let text = one_line(self.status.message());
        match self.status.code() {
            // The transport's own deadline; the daemon may still do what was asked.
            Code::DeadlineExceeded | Code::Cancelled => f.write_str(
                "timed out; the request may still complete; check for a leader with 'skep raft status'",
            ),
            _ if has_broken(self.status) => f.write_str(
                "connection to the daemon lost; the request may have completed; check before you retry",
            ),
            Code::PermissionDenied => write!(f, "permission denied: {text}"),
            Code::Unimplemented => write!(f, "not supported by this daemon ({text})"),
            code if text.is_empty() => write!(f, "{}", code.description()),
            _ => f.write_str(&text),
        }
    }
}

/// Whether the call failed on its way: what a daemon answers has no source here.
fn has_broken(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
}

fn because(source: &io::Error) -> String {
    match source.kind() {
        io::ErrorKind::NotFound => {
            "socket not found; start skepd, or set --socket or SKEP_SOCKET; for another machine, run 'skep login HOST'".into()
        }
        io::ErrorKind::ConnectionRefused => {
            "connection refused; skepd is not running, start it".into()
        }
        io::ErrorKind::PermissionDenied => {
            "permission denied; run as the user who runs skepd (often root)".into()
        }
        _ => one_line(&source.to_string()),
    }
}

fn lines(all: &[Failure]) -> String {
    let mut text = String::new();
    for (number, failure) in all.iter().enumerate() {
        let separator = if number == 0 { "" } else { "\nError: " };
        // Writing to a String does not fail.
        let _ = write!(text, "{separator}{failure}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_leaves_it_open_whether_anything_was_done() {
        let broken = Status::from_error(Box::new(io::Error::from(io::ErrorKind::BrokenPipe)));
        let text = Failure::call("create service web")(broken).to_string();
        assert!(text.starts_with("cannot create service web: connection to the daemon lost"));
        assert!(text.contains("may have completed"), "{text}");
        let refused = Failure::call("create service web")(Status::unavailable("no")).to_string();
        assert_eq!(refused, "cannot create service web: no");
    }

    #[test]
    fn advice_does_not_repeat_the_error() {
        let stopped = |error: &str| GetStatusResponse {
            state: DaemonState::Error.into(),
            error: error.into(),
            ..GetStatusResponse::default()
        };
        let full =
            stopped("the raft log failed: cannot write to /s/raft/log: No space left on device");
        assert_eq!(
            advice(&full).as_deref(),
            Some("free disk space; skepd then continues by itself")
        );
        let hint = state_hint(&full).unwrap();
        assert!(hint.contains("No space left") && hint.contains("free disk space"), "{hint}");
        let other = stopped("the lock is lost");
        assert_eq!(advice(&other).as_deref(), Some("fix the cause, then restart skepd"));
    }

    #[test]
    fn each_error_of_a_daemon_has_its_own_remedy() {
        for (error, expected) in [
            ("the raft log cannot be opened: cannot open /s/raft/log: Is a directory", "put the"),
            ("/s/certificates/swarm-node.key: Permission denied (os error 13)", "make skepd's"),
            ("it says that this node was removed from swarm", "wait"),
            (&skep_ca::Distrust::Manager.to_string(), "run 'skep swarm leave --force'"),
            (&skep_ca::Distrust::Node.to_string(), "run 'skep swarm leave --force'"),
        ] {
            let remedy = remedy(error).unwrap_or_default();
            assert!(remedy.starts_with(expected), "{error}: {remedy}");
        }
    }
}
