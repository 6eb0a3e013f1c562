//! A `skep dashboard` process, and browsers that only read its stream of changes.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    net::TcpStream,
    path::Path,
    process::{Child, ChildStdout, Command, ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::Signal;

use crate::{
    packages::node_packages,
    requirements::{missing_programs, skipped},
    skepd_process::signal,
};

/// The browser's driver and the accessibility check.
pub const PACKAGES: [&str; 2] = ["playwright-core@1.66.1", "axe-core@4.14.2"];
/// The folder of the scripts that use a browser.
pub const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../ctl/dashboard/tests");

/// The dashboard sends something every five seconds; this is enough on a busy machine.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A running dashboard. It is killed when it is dropped.
pub struct Dashboard {
    process: Child,
    printed: BufReader<ChildStdout>,
    /// Whether the process has a network namespace of its own.
    is_isolated: bool,
}

impl Dashboard {
    /// Starts the program `skep` on a free port of loopback, for the daemon with this control
    /// socket.
    pub fn start(skep: &Path, socket: &Path) -> io::Result<Dashboard> {
        // A shell starts background jobs with SIGINT ignored, and their children inherit that.
        let mut command = Command::new("env");
        command.arg("--default-signal=INT").arg(skep);
        Dashboard::spawn(command, socket, false)
    }

    /// Like [`start`](Self::start), for a browser, which must come from [`command`](Self::command).
    /// Chromium aborts its requests when any network interface changes, so both get a network
    /// namespace wherever other tests can add one.
    pub fn start_for_browser(skep: &Path, socket: &Path) -> io::Result<Dashboard> {
        if !crate::network::is_available() {
            return Dashboard::start(skep, socket);
        }
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", r#"ip link set lo up && exec "$0" "$@""#]).arg(skep);
        Dashboard::spawn(command, socket, true)
    }

    /// A dashboard, and the command for one of the [`SCRIPTS`]. Their packages are installed below
    /// `cache`. `None` if the test is skipped.
    pub fn with_script(
        skep: &Path,
        socket: &Path,
        cache: &Path,
        script: &str,
    ) -> io::Result<Option<(Dashboard, Command)>> {
        if skipped(missing_programs(
            "tests in a browser",
            &["chromium-headless-shell", "node", "npm"],
        )) {
            return Ok(None);
        }
        let Some(packages) = node_packages(cache, "browser", &PACKAGES) else { return Ok(None) };
        let mut dashboard = Dashboard::start_for_browser(skep, socket)?;
        let path = format!(
            "{}:{}",
            skep.with_file_name("").display(),
            std::env::var("PATH").unwrap_or_default()
        );
        let mut command = dashboard.command("node");
        command.arg(Path::new(SCRIPTS).join(script)).arg(dashboard.link()?).arg(packages);
        command
            .env_clear()
            .env("PATH", path)
            .env("SKEP_SOCKET", socket)
            .envs(crate::command::NO_IMAGE_LOOKUPS);
        command.envs(std::env::vars_os().filter(|(name, _)| name == "SKEP_TEST_REPLICAS"));
        Ok(Some((dashboard, command)))
    }

    fn spawn(mut skep: Command, socket: &Path, is_isolated: bool) -> io::Result<Dashboard> {
        let mut process = skep
            .env_clear()
            .env("SKEP_SOCKET", socket)
            .envs(crate::command::NO_IMAGE_LOOKUPS)
            .args(["dashboard", "--listen", "127.0.0.1:0"])
            .stdout(Stdio::piped())
            .spawn()?;
        let printed = BufReader::new(process.stdout.take().ok_or_else(|| missing("output"))?);
        Ok(Dashboard { process, printed, is_isolated })
    }

    /// A command for a program that can reach the dashboard.
    pub fn command(&self, program: &str) -> Command {
        if !self.is_isolated {
            return Command::new(program);
        }
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.process.id().to_string(), program]);
        command
    }

    /// The next link. It is printed when the one before has been used.
    pub fn link(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.printed.read_line(&mut line)?;
        Ok(line.trim_end().split_once(": ").ok_or_else(|| missing("link"))?.1.to_owned())
    }

    /// Signs in with the next link, and opens the stream of changes.
    pub fn changes(&mut self) -> io::Result<BufReader<TcpStream>> {
        let (host, headers) = self.sign_in()?;
        ask(&host, "GET /api/live", &headers, "")
    }

    /// Signs in with the next link, and runs a command as a page does. Returns the JSON of the
    /// response.
    pub fn run(&mut self, words: &[&str]) -> io::Result<serde_json::Value> {
        let (host, headers) = self.sign_in()?;
        let headers = format!("{headers}Connection: close\r\n");
        let answer = ask(&host, "POST /api/run", &headers, &serde_json::to_string(words)?)?;
        let answer = io::read_to_string(answer)?;
        let (_, body) = answer.split_once("\r\n\r\n").ok_or_else(|| missing("response"))?;
        Ok(serde_json::from_str(body)?)
    }

    /// Sends SIGINT, as Ctrl-C does, and returns the exit status once there is one.
    pub fn interrupt(&mut self) -> io::Result<Option<ExitStatus>> {
        signal(self.process.id(), Signal::INT);
        self.process.try_wait()
    }

    /// Returns the host, and the headers for requests of the new session.
    fn sign_in(&mut self) -> io::Result<(String, String)> {
        let link = self.link()?;
        let parts = link.trim_start_matches("http://").split_once("/#");
        let (host, secret) = parts.ok_or_else(|| missing("secret"))?;
        let headers = format!("Origin: http://{host}\r\nContent-Type: application/json\r\n");
        let answer =
            ask(host, "POST /api/session", &headers, &format!("{{\"secret\":\"{secret}\"}}"))?;
        let cookie = answer.lines().map_while(Result::ok).find_map(|line| {
            Some(format!("Cookie: {}\r\n", line.strip_prefix("set-cookie: ")?.split(';').next()?))
        });
        Ok((host.to_owned(), headers + &cookie.ok_or_else(|| missing("cookie"))?))
    }

    /// Freezes the process with SIGSTOP.
    pub fn freeze(&self) {
        signal(self.process.id(), Signal::STOP);
    }

    /// Resumes a frozen process.
    pub fn thaw(&self) {
        signal(self.process.id(), Signal::CONT);
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends a request, and returns its answer to read.
fn ask(host: &str, request: &str, headers: &str, body: &str) -> io::Result<BufReader<TcpStream>> {
    let mut stream = TcpStream::connect(host)?;
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nHost: {host}\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    )?;
    Ok(BufReader::new(stream))
}

fn missing(what: &str) -> io::Error {
    io::Error::other(format!("the dashboard gave no {what}"))
}
