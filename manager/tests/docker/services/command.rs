//! Runs `skep` against a manager of the scene.

use std::{
    io::{BufRead as _, BufReader, Read},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::Duration,
};

use skep_testkit::skepd_process::Skepd;
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    task::{block_in_place, spawn_blocking},
    time::timeout,
};

/// Runs `skep` until it exits.
pub fn skep(manager: &Skepd, words: &[&str]) -> Output {
    block_in_place(|| command(manager, words).output().unwrap())
}

/// Output as text.
pub fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

fn command(manager: &Skepd, words: &[&str]) -> Command {
    let mut command = Command::new(program());
    command
        .args(words)
        .env_clear()
        .env("SKEP_SOCKET", manager.control())
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .stdin(Stdio::null());
    command
}

/// The `skep` in the workspace's target folder.
pub fn program() -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_skepd")).with_file_name("skep");
    let hint = "is not built: `cargo build -p skep`, or test the workspace";
    assert!(program.is_file(), "{} {hint}", program.display());
    program
}

/// A running `skep` and its output. Dropping it kills the process.
pub struct Running {
    process: Child,
    lines: UnboundedReceiver<Line>,
    seen: Vec<Line>,
}

/// A line of standard output or standard error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    Out(String),
    Err(String),
}

impl Line {
    fn begins_as(&self, beginning: &Line) -> bool {
        match (self, beginning) {
            (Line::Out(line), Line::Out(beginning)) | (Line::Err(line), Line::Err(beginning)) => {
                line.starts_with(beginning)
            }
            _ => false,
        }
    }
}

impl Running {
    pub fn start(manager: &Skepd, words: &[&str]) -> Running {
        let mut command = command(manager, words);
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = unbounded_channel();
        read(process.stdout.take().unwrap(), sender.clone(), Line::Out);
        read(process.stderr.take().unwrap(), sender, Line::Err);
        Running { process, lines, seen: Vec::new() }
    }

    /// How often this line was printed, up to the last wait.
    pub fn printed(&self, line: &Line) -> usize {
        self.seen.iter().filter(|seen| *seen == line).count()
    }

    /// Waits until new lines with all of these beginnings were printed.
    pub async fn print(&mut self, limit: Duration, wanted: &[Line]) {
        let mut missing = wanted.to_vec();
        let all = timeout(limit, async {
            while !missing.is_empty() {
                let line = self.lines.recv().await;
                let line = line.unwrap_or_else(|| panic!("it has ended: {:#?}", self.seen));
                if let Some(at) = missing.iter().position(|wanted| line.begins_as(wanted)) {
                    missing.remove(at);
                }
                self.seen.push(line);
            }
        });
        if all.await.is_err() {
            panic!("not printed within {limit:?}: {missing:?}; but {:#?}", self.seen);
        }
    }
}

impl Running {
    /// Waits until it exits. Returns the exit code.
    pub async fn end(&mut self, limit: Duration) -> Option<i32> {
        let all = timeout(limit, async {
            while let Some(line) = self.lines.recv().await {
                self.seen.push(line);
            }
        });
        assert!(all.await.is_ok(), "not at its end within {limit:?}: {:#?}", self.seen);
        block_in_place(|| self.process.wait()).unwrap().code()
    }

    /// The output up to the last wait.
    pub fn lines(&self) -> &[Line] {
        &self.seen
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn read(from: impl Read + Send + 'static, to: UnboundedSender<Line>, kind: fn(String) -> Line) {
    spawn_blocking(move || {
        for line in BufReader::new(from).lines().map_while(Result::ok) {
            if to.send(kind(line)).is_err() {
                return;
            }
        }
    });
}
