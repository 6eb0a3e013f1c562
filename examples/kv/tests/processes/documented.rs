//! Runs the commands of examples/kv/README.md in one shell, in order, and compares their output
//! with the page.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    path::Path,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
};

use skep_testkit::{
    examples::{examples, lines_match},
    requirements::{missing_programs, skipped},
};

use crate::cluster::{KV, own_address};

/// Printed by the shell after each command.
const DONE: &str = "--- done";

/// A shell in a temporary folder. Dropping it stops the processes that it started.
struct Shell {
    process: Child,
    commands: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl Shell {
    fn start(folder: &Path) -> Shell {
        let programs = Path::new(KV).parent().expect("the program is in a folder");
        let mut process = Command::new("bash")
            .env_clear()
            .env("PATH", format!("{}:/usr/local/bin:/usr/bin:/bin", programs.display()))
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a shell");
        let mut commands = process.stdin.take();
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        let stdin = commands.as_mut().expect("it is piped");
        writeln!(stdin, "exec 2>&1; trap 'kill -9 $(jobs -p)' EXIT").expect("the shell reads");
        Shell { process, commands, output }
    }

    fn run(&mut self, command: &str) -> Vec<String> {
        let stdin = self.commands.as_mut().expect("the shell runs");
        // The output may lack a final newline.
        writeln!(stdin, "{command}\necho; echo '{DONE}'").expect("the shell reads");
        let mut lines: Vec<String> = Vec::new();
        for line in self.output.by_ref().lines() {
            let line = line.expect("text");
            if line == DONE {
                break;
            }
            lines.push(line);
        }
        while lines.last().is_some_and(String::is_empty) {
            lines.pop();
        }
        lines
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The shell exits at the end of its input, and stops its processes.
        self.commands = None;
        let _ = self.process.wait();
    }
}

#[test]
fn the_examples_on_the_page_work() {
    if skipped(missing_programs("the examples", &["curl"])) {
        return;
    }
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md");
    // Use another address, in case somebody is trying the page on this machine.
    let page = std::fs::read_to_string(page).expect("the page");
    let page = page.replace("127.0.0.1", &own_address().to_string());
    let folder = tempfile::tempdir().expect("a folder");
    let mut shell = Shell::start(folder.path());
    let examples = examples(&page);
    assert!(examples.len() > 10, "the page has few examples that are run: {}", examples.len());
    for (command, expected) in examples {
        let printed = shell.run(&command);
        let lines: Vec<&str> = printed.iter().map(String::as_str).collect();
        assert!(
            lines_match(&expected, &lines),
            "$ {command}\nshould print\n{}\nand prints\n{}",
            expected.join("\n"),
            printed.join("\n")
        );
    }
}
