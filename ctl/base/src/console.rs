//! Standard output, standard error and Ctrl-C, as a command sees them.
//!
//! The dashboard runs commands in its own process, each on a thread that [`capture`]s their output.
//! So that no message escapes, `eprint!` and `eprintln!` of this module replace those of the
//! standard library. Every crate with commands must import them with
//! `#[macro_use] extern crate skep_ctl_base`.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io::{self, IsTerminal as _, Write},
    sync::{LazyLock, Once, mpsc},
};

use bytes::Bytes;
use skep_proto::swarmkit::LogStream;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};

/// The exit code that shells report for a process that Ctrl-C has ended.
const EXIT_INTERRUPTED: i32 = 130;

/// Whether Ctrl-C was pressed. Each caller of [`interrupted`] has a receiver.
static INTERRUPTED: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// Like `std::eprint!`, but [`capture`] collects the text.
#[macro_export]
macro_rules! eprint {
    ($($format:tt)*) => {
        $crate::console::print_error(&format!($($format)*))
    };
}

/// Like `std::eprintln!`, but [`capture`] collects the text.
#[macro_export]
macro_rules! eprintln {
    () => {
        $crate::eprint!("\n")
    };
    ($($format:tt)*) => {
        $crate::eprint!("{}\n", format_args!($($format)*))
    };
}

/// The files that a browser has sent with a command, by name.
pub type Uploads = BTreeMap<String, Bytes>;

/// The output of a command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Captured {
    pub out: Vec<u8>,
    pub err: Vec<u8>,
}

thread_local! {
    static CAPTURED: RefCell<Option<Captured>> = const { RefCell::new(None) };
    static UPLOADS: RefCell<Uploads> = const { RefCell::new(Uploads::new()) };
}

/// Runs `command`, and returns what it wrote on this thread.
pub fn capture<T>(command: impl FnOnce() -> T) -> (T, Captured) {
    CAPTURED.set(Some(Captured::default()));
    let result = command();
    (result, CAPTURED.take().unwrap_or_default())
}

/// Runs a command like [`capture`], and lets it read the files in `uploads`.
pub fn capture_with<T>(uploads: Uploads, command: impl FnOnce() -> T) -> (T, Captured) {
    UPLOADS.set(uploads);
    let result = capture(command);
    UPLOADS.take();
    result
}

/// Returns the only files that a captured command may read, or `None` if the command is not
/// captured.
pub fn uploads() -> Option<Uploads> {
    is_captured().then(|| UPLOADS.with_borrow(Clone::clone))
}

/// Whether the command runs in a server, for one of its clients.
pub fn is_captured() -> bool {
    CAPTURED.with_borrow(Option::is_some)
}

/// Standard output or standard error of the running command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Out,
    Err,
}

impl Stream {
    /// Whether the stream is a terminal. A captured one is not.
    pub fn is_terminal(self) -> bool {
        match self {
            _ if is_captured() => false,
            Stream::Out => io::stdout().is_terminal(),
            Stream::Err => io::stderr().is_terminal(),
        }
    }

    fn with<T>(self, write: impl FnOnce(&mut dyn Write) -> T) -> T {
        CAPTURED.with_borrow_mut(|captured| match (captured, self) {
            (Some(captured), Stream::Out) => write(&mut captured.out),
            (Some(captured), Stream::Err) => write(&mut captured.err),
            (None, Stream::Out) => write(&mut io::stdout()),
            (None, Stream::Err) => write(&mut io::stderr()),
        })
    }
}

impl From<LogStream> for Stream {
    fn from(stream: LogStream) -> Stream {
        if stream == LogStream::Stderr { Stream::Err } else { Stream::Out }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.with(|stream| stream.write(bytes))
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.with(|stream| stream.write_all(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.with(|stream| stream.flush())
    }
}

/// Writes to standard error. If that is closed, the command continues without its messages.
pub fn print_error(text: &str) {
    let _ = Stream::Err.write_all(text.as_bytes());
}

/// Resolves at Ctrl-C, and from then on at once. Never resolves in a captured command, because a
/// signal handler would keep Ctrl-C from ending the dashboard.
pub async fn interrupted() {
    static HANDLER: Once = Once::new();
    if is_captured() {
        return std::future::pending().await;
    }
    let mut pressed = INTERRUPTED.subscribe();
    HANDLER.call_once(|| {
        let (installed, is_installed) = mpsc::channel();
        // Without the thread or the handler, Ctrl-C still ends the process.
        let _ = std::thread::Builder::new().spawn(move || handle_ctrl_c(installed));
        let _ = is_installed.recv();
    });
    // The sender is static, so it is never dropped.
    let _ = pressed.wait_for(|is_pressed| *is_pressed).await;
}

/// Whether Ctrl-C has ended a wait.
pub fn was_interrupted() -> bool {
    *INTERRUPTED.borrow()
}

/// A handler cannot be removed, so this one ends the process when nobody waits for Ctrl-C. It has
/// its own thread, because a prompt blocks that of the command.
fn handle_ctrl_c(installed: mpsc::Sender<()>) -> io::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(async {
        let mut signals = signal(SignalKind::interrupt())?;
        drop(installed);
        while signals.recv().await.is_some() {
            if was_interrupted() || INTERRUPTED.send(true).is_err() {
                std::process::exit(EXIT_INTERRUPTED);
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use std::{sync::Barrier, thread};

    use super::*;

    #[test]
    fn concurrent_commands_capture_only_their_own_output() {
        let both_started = Barrier::new(2);
        let run = |name: &str| {
            let ((), captured) = capture(|| {
                both_started.wait();
                assert!(!Stream::Err.is_terminal());
                writeln!(Stream::Out, "{name}").unwrap();
                eprintln!("Warning: {name}");
            });
            let (out, err) = (format!("{name}\n").into(), format!("Warning: {name}\n").into());
            assert_eq!(captured, Captured { out, err });
            assert!(!is_captured());
        };
        thread::scope(|scope| {
            scope.spawn(|| run("a"));
            run("b");
        });
    }
}
