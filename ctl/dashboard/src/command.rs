//! The commands of `skep` that pages run: the same code, with exactly the words that the page
//! shows.

use std::{collections::BTreeMap, fmt, io, sync::Arc, thread};

use bytes::Bytes;
use serde::Serialize;
use skep_client::channel::OnBehalfOf;
use tokio::sync::{Semaphore, oneshot};

/// Maximum concurrent commands; further ones wait.
const COMMANDS_MAX: usize = 4;
/// The stack of a command's thread; the same as that of a program's main thread.
const STACK_BYTES: usize = 8 << 20;

/// Output that is passed on; an object has at most 1.5 MiB.
const OUTPUT_BYTES_MAX: usize = 8 << 20;

/// The files that a page sends with a command, by name.
pub type Uploads = BTreeMap<String, Bytes>;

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

type Runner = dyn Fn(Vec<String>, Uploads, OnBehalfOf) -> io::Result<Printed> + Send + Sync;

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
    /// `runner` gets the arguments of a command, and makes its calls on behalf of the user. It must
    /// read only the uploaded files, and no file or variable of this machine. It is called on a new
    /// thread, and blocks until the command has ended.
    pub fn new(
        runner: impl Fn(Vec<String>, Uploads, OnBehalfOf) -> io::Result<Printed> + Send + Sync + 'static,
    ) -> Skep {
        Skep { runner: Arc::new(runner), permits: Arc::new(Semaphore::new(COMMANDS_MAX)) }
    }

    /// Runs a command without checking its `verdict`. The error is a message for the page. A
    /// command that has started runs to its end even if the future is dropped, so that closing a
    /// page leaves no change half done.
    pub(crate) async fn run_for(
        &self,
        words: Vec<String>,
        uploads: Uploads,
        user: OnBehalfOf,
    ) -> Result<Printed, RunError> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let (runner, (sender, result)) = (Arc::clone(&self.runner), oneshot::channel());
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            let _permit = permit;
            let _ = sender.send(runner(words, uploads, user));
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
        let skep = Skep::new(|words, _, _| Ok(Printed::new(Some(0), words[0].as_bytes(), b"")));
        let run = |words| skep.run_for(words, Uploads::new(), OnBehalfOf::default());
        for _ in 0..=COMMANDS_MAX {
            assert!(run(Vec::new()).await.unwrap_err().to_string().contains("panicked"));
        }
        assert_eq!(run(vec!["info".into()]).await.unwrap().out, "info");
    }
}
