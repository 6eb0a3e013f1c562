//! Lines for the shell of a machine, in which `skep` and `docker` talk to its `skepd`.

use std::{
    io::{Read as _, Write as _},
    process::{Child, Command, Stdio},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::task::block_in_place;

use super::machine::{IMAGE, Machine, SKEP_SOCKET, eventually};

impl Machine {
    fn shell(&self, line: &str) -> Command {
        let mut command = self.host().command("bash");
        let path = format!(
            "{}:{}",
            self.skep_program().parent().unwrap().display(),
            std::env::var("PATH").unwrap()
        );
        command.args(["-o", "pipefail", "-c", &format!("cd /var/lib; exec 2>&1; {line}")]);
        command.env("PATH", path).env("DOCKER_HOST", format!("unix://{SKEP_SOCKET}"));
        command
    }

    /// Starts a service `box` that only waits, and returns the ID of its container.
    pub fn start_box(&self) -> String {
        self.sh(&format!(
            "skep service create --detach --no-resolve-image --name box --stop-signal KILL {IMAGE} \
             sh -c 'echo started; exec sleep 9999'"
        ));
        self.sh_until("skep exec box echo reached", "reached");
        self.sh("docker ps --quiet --filter name=box")
    }

    /// The exit code of a line, and all that it prints.
    pub fn try_sh(&self, line: &str) -> (i32, String) {
        let output = block_in_place(|| self.shell(line).stdin(Stdio::null()).output()).unwrap();
        (
            output.status.code().unwrap_or(-1),
            String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        )
    }

    /// Runs a shell command line and returns its output. Panics if the command fails.
    #[track_caller]
    pub fn sh(&self, line: &str) -> String {
        let (code, printed) = self.try_sh(line);
        assert_eq!(code, 0, "{line}: {printed}");
        printed
    }

    /// Checks that a line fails with this code and this text.
    #[track_caller]
    pub fn refuses(&self, line: &str, code: i32, text: &str) {
        let (actual, printed) = self.try_sh(line);
        assert!(actual == code && printed.contains(text), "{line}: {actual}, {printed}");
    }

    /// Repeats a line until it prints the text, and returns all that it has printed.
    #[track_caller]
    pub fn sh_until(&self, line: &str, text: &str) -> String {
        eventually(&format!("{line} to print {text}"), || match self.try_sh(line).1 {
            printed if printed.contains(text) => Ok(printed),
            printed => Err(printed),
        })
    }

    /// Starts a line that the test types into. Its processes end with the machine.
    pub fn converse(&self, line: &str) -> Conversation {
        let mut child =
            self.shell(line).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut output, printed) = (child.stdout.take().unwrap(), Arc::<Mutex<String>>::default());
        let collected = printed.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut buffer) {
                collected.lock().push_str(&String::from_utf8_lossy(&buffer[..count]));
            }
        });
        Conversation { child, printed }
    }
}

pub struct Conversation {
    child: Child,
    /// The output that no call of `expect` has consumed yet.
    printed: Arc<Mutex<String>>,
}

impl Conversation {
    pub fn send(&mut self, text: &str) {
        self.child.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Waits for a text, and returns what came before it.
    #[track_caller]
    pub fn expect(&self, text: &str) -> String {
        eventually(text, || {
            let mut printed = self.printed.lock();
            let (before, after) = printed.split_once(text).ok_or_else(|| printed.clone())?;
            let before = before.to_owned();
            *printed = after.to_owned();
            Ok::<_, String>(before)
        })
    }
}

impl Drop for Conversation {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
