//! The user's terminal while a command in a container has it.

use std::io::{self, stderr, stdin, stdout};

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

/// Passes all keys on unchanged, until it is dropped.
pub struct RawMode(Termios);

impl RawMode {
    pub fn enter() -> io::Result<RawMode> {
        let before = tcgetattr(stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        Ok(RawMode(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // Restoring the mode fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

/// Rows and columns, if a standard stream is a terminal that has a size.
pub fn size() -> Option<[u32; 2]> {
    let size = tcgetwinsize(stdout())
        .or_else(|_| tcgetwinsize(stdin()))
        .or_else(|_| tcgetwinsize(stderr()))
        .ok()?;
    (size.ws_row > 0).then_some([size.ws_row.into(), size.ws_col.into()])
}

/// Whether standard input and output are both a terminal.
pub fn is_attached() -> bool {
    use std::io::IsTerminal as _;
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}
