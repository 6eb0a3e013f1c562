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
};

use bytes::Bytes;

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

/// Like [`capture`], for a command that reads files.
pub fn capture_with<T>(uploads: Uploads, command: impl FnOnce() -> T) -> (T, Captured) {
    UPLOADS.set(uploads);
    let result = capture(command);
    UPLOADS.take();
    result
}

/// The only files that a captured command may name. `None` for other commands.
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

/// Resolves at Ctrl-C. Never resolves in a captured command, because a signal handler would keep
/// Ctrl-C from ending the dashboard.
pub async fn interrupted() {
    if is_captured() || tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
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
