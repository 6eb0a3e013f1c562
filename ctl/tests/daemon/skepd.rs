//! A real daemon, for tests that need more than a fake one.

use std::{
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

/// The program under test.
pub const SKEP: &str = env!("CARGO_BIN_EXE_skep");
/// Timeout for initializing the swarm, on a busy machine.
const START_TIMEOUT: &str = "60s";

/// A manager with a swarm of its own, in a temporary folder.
pub struct Daemon {
    process: Child,
    folder: tempfile::TempDir,
    socket: PathBuf,
    said: Vec<String>,
}

impl Daemon {
    /// Initializes the swarm, and waits until its only node is ready.
    pub fn init() -> Daemon {
        let skepd = programs().join("skepd");
        assert!(
            skepd.is_file(),
            "{} is not built: `cargo build -p skepd`, or test the workspace",
            skepd.display()
        );
        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        let process = Command::new(skepd)
            .env_clear()
            // For restic.
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .args(["--init", "--listen", "127.0.0.1:0", "--hostname", "manager-1"])
            .arg("--state-dir")
            .arg(at("state"))
            .arg("--control")
            .arg(at("control.sock"))
            .stderr(std::fs::File::create(at("log")).unwrap())
            .spawn()
            .unwrap();
        let socket = folder.path().join("control.sock");
        let daemon = Daemon { process, folder, socket, said: Vec::new() };
        let ready = daemon.run(&format!("skep status --wait {START_TIMEOUT}"));
        assert!(ready.status.success(), "{}{}", text(&ready), daemon.log());
        daemon.await_own_session();
        daemon
    }

    /// Starts a manager with simulated workers, using `skepd dev`.
    pub fn with_workers(count: u32) -> Daemon {
        Daemon::dev(count, &[])
    }

    /// Like [`with_workers`](Self::with_workers), with further options.
    pub fn dev(count: u32, options: &[&str]) -> Daemon {
        let folder = tempfile::tempdir().unwrap();
        // Beside other tests, a debug build would not answer a thousand joins in time. Without
        // root, nice only warns.
        let mut process = Command::new("nice")
            .args(["-n", if count >= 1_000 { "-5" } else { "0" }])
            .arg(programs().join("skepd"))
            .env_clear()
            .env("TMPDIR", folder.path())
            .args(["dev", "--managers", "1", "--workers", &count.to_string()])
            .args(options)
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(folder.path().join("log")).unwrap())
            .spawn()
            .unwrap();
        // The daemon prints the next steps when everything is up. Keep reading, or its later output
        // would fail.
        let said = BufReader::new(process.stdout.take().unwrap());
        let said = said.lines().map_while(Result::ok);
        let said: Vec<String> = said.take_while(|line| !line.starts_with("Ctrl-C")).collect();
        let socket = said
            .iter()
            .find_map(|line| line.trim().strip_prefix("export SKEP_SOCKET=").map(PathBuf::from));
        let mut daemon = Daemon { process, folder, socket: PathBuf::new(), said };
        daemon.socket = socket.unwrap_or_else(|| panic!("no swarm: {}", daemon.log()));
        daemon
    }

    /// The manager's own agent registers a moment after the initialization, and the examples show a
    /// ready node.
    fn await_own_session(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while text(&self.run("skep node ls --format '{{.Status}}'")) != "Ready\n" {
            assert!(Instant::now() < deadline, "the node is not ready: {}", self.log());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Runs a shell command, with `skep` on the path. Standard error goes to standard output.
    pub fn run(&self, command: &str) -> Output {
        let path = format!("{}:/usr/local/bin:/usr/bin:/bin", programs().display());
        Command::new("sh")
            .args(["-c", &format!("{{ {command}\n}} 2>&1")])
            .env_clear()
            .env("PATH", path)
            .env("SKEP_SOCKET", &self.socket)
            .env("HOME", self.folder.path())
            .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// The working folder of the commands.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Writes a file into the working folder of the commands.
    pub fn write(&self, name: &str, content: &str) {
        std::fs::write(self.folder.path().join(name), content).unwrap();
    }

    /// Its control socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// The lines that `skepd dev` printed at its start.
    pub fn said(&self) -> &[String] {
        &self.said
    }

    /// The log of the daemon.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub fn kill(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The folder where cargo puts the workspace's programs.
pub fn programs() -> PathBuf {
    Path::new(SKEP).parent().unwrap().to_owned()
}

/// Standard output as text.
pub fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}
