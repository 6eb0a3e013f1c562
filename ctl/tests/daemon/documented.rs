//! Tests that the documentation is correct: examples marked `console run` are run against a real
//! daemon.
//!
//! The output of an example includes standard error. Environment and working folder are the
//! daemon's. The examples of a page run in order against one daemon; most pages use three simulated
//! workers.

use std::{collections::BTreeSet, path::Path, process::Command};

use skep_testkit::{
    examples::{as_tested, examples, files, lines_match},
    requirements::{missing_programs, skipped},
};

use crate::daemon::skepd::{Daemon, SKEP, text};

fn document(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name);
    let page = std::fs::read_to_string(&path);
    as_tested(&page.unwrap_or_else(|error| panic!("{}: {error}", path.display())))
}

fn examples_hold(page: &str, daemon: &Daemon) {
    let examples = examples(&document(page));
    assert!(!examples.is_empty(), "{page} has no example that is run");
    files(&document(page)).iter().for_each(|(name, content)| daemon.write(name, content));
    for (command, expected) in examples {
        let printed = text(&daemon.run(&command));
        let lines: Vec<&str> = printed.lines().collect();
        assert!(
            lines_match(&expected, &lines),
            "{page}: $ {command}\nshould print\n{}\nand prints\n{printed}",
            expected.join("\n")
        );
    }
}

#[test]
fn the_examples_in_simulated_swarm_work() {
    examples_hold("docs/start/simulated-swarm.md", &Daemon::with_workers(3));
}

/// Kills the daemons that a page has started in the background, also after a failure.
struct BackgroundDaemons<'d>(&'d Daemon);

impl Drop for BackgroundDaemons<'_> {
    fn drop(&mut self) {
        self.0.run("kill -9 $(cat *.pid)");
    }
}

#[test]
fn the_examples_in_control_plane_work_and_have_the_steps_that_the_demo_prints() {
    let page = "docs/start/control-plane.md";
    let daemon = Daemon::dev(3, &["--managers", "3", "--demo"]);
    let _background = BackgroundDaemons(&daemon);
    examples_hold(page, &daemon);

    let printed = daemon.said().iter().filter_map(|line| Some(line.trim().split_once("  ")?.0));
    let steps: Vec<&str> = printed.take_while(|step| *step != "skep dashboard").collect();
    let examples = examples(&document(page));
    assert_eq!(steps.len(), 6, "{steps:?}");
    for step in steps {
        assert!(examples.iter().any(|(command, _)| command == step), "{page} lacks {step}");
    }
}

#[test]
fn the_examples_in_services_work() {
    examples_hold("docs/guides/services.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_compose_work() {
    examples_hold("docs/guides/compose.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_exec_work() {
    examples_hold("docs/guides/exec.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_scheduled_jobs_work() {
    examples_hold("docs/guides/scheduled-jobs.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_volumes_work() {
    examples_hold("docs/guides/volumes.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_networks_work() {
    examples_hold("docs/guides/networks.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_images_work() {
    examples_hold("docs/guides/images.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_autoscaling_work() {
    examples_hold("docs/advanced/autoscaling.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_stacks_work() {
    examples_hold("docs/advanced/stacks.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_users_work() {
    examples_hold("docs/guides/users.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_maintenance_work() {
    examples_hold("docs/operations/maintenance.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_https_work() {
    examples_hold("docs/guides/https.md", &Daemon::with_workers(0));
}

#[test]
fn the_examples_without_workers_work() {
    let daemon = Daemon::init();
    for page in
        ["reference/daemon", "operations/troubleshooting", "guides/backups", "guides/restores"]
    {
        examples_hold(&format!("docs/{page}.md"), &daemon);
    }
}

fn help(command: &[String]) -> String {
    let output = Command::new(SKEP).args(command).arg("--help").env_clear().output().unwrap();
    assert!(output.status.success(), "skep {command:?} --help");
    text(&output)
}

/// The words of `text` that begin with `prefix`, without trailing punctuation.
fn words<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    text.match_indices(prefix).map(move |(at, _)| {
        let word = &text[at..];
        &word[..word.find(|c| !is_name(c)).unwrap_or(word.len())]
    })
}

/// The options that a help text explains, not those that it only mentions.
fn explained(help: &str) -> BTreeSet<String> {
    let is_explained = |line: &&str| {
        let line = line.trim_start();
        line.starts_with("--") || (line.starts_with('-') && line.get(2..6) == Some(", --"))
    };
    help.lines()
        .filter(is_explained)
        .filter_map(|line| words(line, "--").next())
        .map(str::to_owned)
        .collect()
}

/// The manual says so.
#[test]
fn every_option_of_docker_exists() {
    if skipped(missing_programs("comparisons with Docker's options", &["docker"])) {
        return;
    }
    for command in [["service", "create"], ["service", "update"], ["network", "create"]] {
        let ours = explained(&help(&command.map(str::to_owned)));
        let theirs =
            explained(&text(&Command::new("docker").args(command).arg("--help").output().unwrap()));
        assert!(theirs.len() > 10 && theirs.is_subset(&ours), "{command:?}: {:?}", &theirs - &ours);
    }
}
