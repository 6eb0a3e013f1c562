//! The commands of `skep` that pages run: the same code, with exactly the words that the page
//! shows.
//!
//! What is not in the table is refused. None of these commands prints a token, a key or the data of
//! a secret, reads a file of this machine, or takes a variable of this process.

use std::{fmt, io, sync::Arc, thread};

use serde::Serialize;
use skep_client::channel::OnBehalfOf;
use tokio::sync::{Semaphore, oneshot};

/// Maximum concurrent commands; further ones wait.
const COMMANDS_MAX: usize = 4;
/// The stack of a command's thread; the same as that of a program's main thread.
const STACK_BYTES: usize = 8 << 20;
/// Words of a command, and bytes of all of them.
const WORDS_MAX: usize = 50;
const WORDS_BYTES_MAX: usize = 16 << 10;
/// Output that is passed on; an object has at most 1.5 MiB.
const OUTPUT_BYTES_MAX: usize = 8 << 20;

struct Allowed {
    words: [&'static str; 2],
    /// Options, with their value behind `=`.
    options: &'static [&'static str],
    changes: bool,
}

const fn reads(words: [&'static str; 2], options: &'static [&'static str]) -> Allowed {
    Allowed { words, options, changes: false }
}

const fn changes(words: [&'static str; 2], options: &'static [&'static str]) -> Allowed {
    Allowed { words, options, changes: true }
}

const ALLOWED: &[Allowed] = &[
    reads(["audit", "--format=json"], &["--limit", "--refused"]),
    reads(["stats", "--history"], &["--format", "--node"]),
    reads(["service", "explain"], &["--format"]),
    reads(["service", "inspect"], &["--format"]),
    reads(["service", "history"], &["--format"]),
    reads(["service", "runs"], &["--format"]),
    reads(["network", "inspect"], &["--format", "--verbose"]),
    reads(["stack", "history"], &["--format"]),
    changes(
        ["service", "create"],
        &["--detach", "--name", "--replicas", "--mode", "--publish", "--network", "--constraint"],
    ),
    changes(["service", "update"], &["--detach", "--force", "--image", "--replicas"]),
    changes(["service", "scale"], &["--detach"]),
    changes(["service", "rollback"], &["--detach", "--to"]),
    changes(["service", "promote"], &["--detach"]),
    changes(["service", "abort"], &["--detach"]),
    changes(["service", "release"], &[]),
    changes(["service", "run"], &["--detach"]),
    changes(["service", "rm"], &[]),
    changes(["service", "rebalance"], &["--detach"]),
    changes(["node", "drain"], &["--detach"]),
    changes(["node", "activate"], &[]),
    changes(["node", "promote"], &[]),
    changes(["node", "demote"], &[]),
    changes(["node", "rm"], &[]),
    changes(["raft", "transfer"], &[]),
    changes(["stack", "rollback"], &["--detach", "--to"]),
    changes(["stack", "promote"], &["--detach"]),
    changes(["stack", "abort"], &["--detach"]),
    changes(["stack", "rm"], &[]),
    changes(["stack", "cancel"], &[]),
    changes(["network", "rm"], &[]),
    changes(["secret", "rm"], &[]),
    changes(["config", "rm"], &[]),
];

/// Whether a page may run a command, and if it changes something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The command only reads.
    Reads,
    /// The command changes the swarm.
    Changes,
    /// Pages may not run it.
    Refused,
}

/// Looks the command up.
pub fn verdict(words: &[String]) -> Verdict {
    let bytes: usize = words.iter().map(String::len).sum();
    if words.len() > WORDS_MAX || bytes > WORDS_BYTES_MAX || words.iter().any(|w| w.contains('\0'))
    {
        return Verdict::Refused;
    }
    let [group, name, rest @ ..] = words else { return Verdict::Refused };
    let Some(allowed) = ALLOWED.iter().find(|allowed| allowed.words == [group, name]) else {
        return Verdict::Refused;
    };
    let is_allowed = |word: &String| match word.strip_prefix('-') {
        None => true,
        Some(_) => {
            allowed.options.contains(&word.split_once('=').map_or(word.as_str(), |(o, _)| o))
        }
    };
    match (rest.iter().all(is_allowed), allowed.changes) {
        (false, _) => Verdict::Refused,
        (true, false) => Verdict::Reads,
        (true, true) => Verdict::Changes,
    }
}

/// Why a command has no result. The page shows the message.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("cannot run the command: {0}")]
    Start(io::Error),
    #[error("the command panicked; report this as a bug")]
    Panicked,
    #[error("the output is too long for this page; run the command yourself")]
    OutputTooLong,
}

/// The output of a command.
#[derive(Debug, Serialize)]
pub struct Printed {
    /// The exit code; `null` if a signal ended it.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Printed {
    /// Invalid UTF-8 is replaced.
    pub fn new(code: Option<i32>, out: &[u8], err: &[u8]) -> Printed {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Printed { code, out: text(out), err: text(err) }
    }
}

type Runner = dyn Fn(Vec<String>, OnBehalfOf) -> io::Result<Printed> + Send + Sync;

/// Runs commands of `skep`.
#[derive(Clone)]
pub struct Skep {
    runner: Arc<Runner>,
    permits: Arc<Semaphore>,
}

impl fmt::Debug for Skep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Skep").finish_non_exhaustive()
    }
}

impl Skep {
    /// `runner` gets the arguments of a command. It is called on a new thread, and blocks until the
    /// command has ended.
    pub fn with_runner(
        runner: impl Fn(Vec<String>) -> io::Result<Printed> + Send + Sync + 'static,
    ) -> Skep {
        Skep::with_user_runner(move |words, user| match user.token {
            None => runner(words),
            Some(_) => Err(io::Error::other("this dashboard cannot run commands for users")),
        })
    }

    /// Like [`with_runner`](Self::with_runner), for a runner that makes its calls on behalf of the
    /// user.
    pub fn with_user_runner(
        runner: impl Fn(Vec<String>, OnBehalfOf) -> io::Result<Printed> + Send + Sync + 'static,
    ) -> Skep {
        Skep { runner: Arc::new(runner), permits: Arc::new(Semaphore::new(COMMANDS_MAX)) }
    }

    /// Runs a command without checking its `verdict`. The error is a message for the page. A
    /// command that has started runs to its end even if the future is dropped, so that closing a
    /// page leaves no change half done.
    pub async fn run(&self, words: Vec<String>) -> Result<Printed, RunError> {
        self.run_for(words, OnBehalfOf::default()).await
    }

    pub(crate) async fn run_for(
        &self,
        words: Vec<String>,
        user: OnBehalfOf,
    ) -> Result<Printed, RunError> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let (runner, (sender, result)) = (Arc::clone(&self.runner), oneshot::channel());
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            let _permit = permit;
            let _ = sender.send(runner(words, user));
        });
        thread.map_err(RunError::Start)?;
        let result = result.await.map_err(|_| RunError::Panicked)?;
        let printed = result.map_err(RunError::Start)?;
        if printed.out.len() + printed.err.len() > OUTPUT_BYTES_MAX {
            return Err(RunError::OutputTooLong);
        }
        Ok(printed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_panics_fails_alone() {
        let skep = Skep::with_runner(|words| Ok(Printed::new(Some(0), words[0].as_bytes(), b"")));
        for _ in 0..=COMMANDS_MAX {
            assert!(skep.run(Vec::new()).await.unwrap_err().to_string().contains("panicked"));
        }
        assert_eq!(skep.run(vec!["info".into()]).await.unwrap().out, "info");
    }

    #[test]
    fn pages_run_only_what_they_need() {
        for (line, expected) in [
            ("service explain --format=json web", Verdict::Reads),
            ("service scale --detach web=3", Verdict::Changes),
            ("service create --detach --name=web --replicas=3 nginx", Verdict::Changes),
            ("node drain --detach worker-1", Verdict::Changes),
            ("raft transfer", Verdict::Changes),
            ("service", Verdict::Refused),
            ("", Verdict::Refused),
            ("swarm join-token worker", Verdict::Refused),
            ("swarm unlock-key", Verdict::Refused),
            ("secret create x /etc/shadow", Verdict::Refused),
            ("stack deploy -c /etc/passwd x", Verdict::Refused),
            ("service create --env-file=/etc/shadow nginx", Verdict::Refused),
            ("service create --env=HOME nginx", Verdict::Refused),
            ("service create --mount=type=bind,source=/,target=/ nginx", Verdict::Refused),
            ("service scale --socket=/tmp/x web=3", Verdict::Refused),
            ("service scale -- web=3", Verdict::Refused),
            ("node rm --force worker-1", Verdict::Refused),
            ("--socket=/tmp/x service rm web", Verdict::Refused),
        ] {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            assert_eq!(verdict(&words), expected, "{line}");
        }
        assert_eq!(verdict(&vec!["a".to_owned(); WORDS_MAX + 1]), Verdict::Refused);
    }
}
