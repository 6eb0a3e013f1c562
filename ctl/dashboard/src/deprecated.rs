//! Former public items of this crate, so that programs written against them still compile.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::{Printed, Skep};

impl Skep {
    /// Runs each command as a process of `program`, for the daemon behind `socket`.
    #[deprecated(note = "use `with_runner`")]
    pub fn new(program: PathBuf, socket: &Path, timeout: Duration) -> Skep {
        let (socket, timeout) = (socket.to_owned(), format!("{}ms", timeout.as_millis()));
        Skep::with_runner(move |words| {
            let mut command = Command::new(&program);
            command.arg("--socket").arg(&socket).args(["--timeout", &timeout]).args(words);
            let output = command.output()?;
            Ok(Printed::new(output.status.code(), &output.stdout, &output.stderr))
        })
    }
}
