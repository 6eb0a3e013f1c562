//! Tests that the documentation is correct: examples marked `console run` are run against a real
//! daemon, and the operators' pages must have every command and option of `skep`.
//!
//! The output of an example includes standard error. Environment and working folder are the
//! daemon's. The examples of a page run in order against one daemon; most pages use three simulated
//! workers.

use std::{collections::BTreeSet, path::Path, process::Command};

use skep_testkit::examples::{examples, examples_marked, files, lines_match};

use crate::daemon::skepd::{Daemon, SKEP, text};

fn document(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn examples_hold(page: &str, daemon: &Daemon) {
    hold(page, examples(&document(page)), daemon);
}

fn hold(page: &str, examples: Vec<(String, Vec<String>)>, daemon: &Daemon) {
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
fn the_examples_in_the_readme_work() {
    examples_hold("README.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_operations_work() {
    let daemon = Daemon::init();
    for page in ["daemon", "commands", "troubleshooting", "maintenance", "backup"] {
        examples_hold(&format!("docs/{page}.md"), &daemon);
    }
}

#[test]
fn the_examples_in_operations_that_need_workers_work() {
    let page = "docs/maintenance.md";
    let examples = examples_marked(&document(page), "console run with workers");
    hold(page, examples, &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_networks_work() {
    examples_hold("docs/networks.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_services_work() {
    examples_hold("docs/services.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_workloads_work() {
    examples_hold("docs/workloads.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_autoscaling_work() {
    examples_hold("docs/autoscaling.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_stacks_work() {
    examples_hold("docs/stacks.md", &Daemon::with_workers(3));
}

#[test]
fn the_examples_in_users_work() {
    examples_hold("docs/users.md", &Daemon::with_workers(3));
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

/// Collects all commands, options and variables in the help of a command and its subcommands.
fn named(command: &mut Vec<String>, found: &mut BTreeSet<String>) {
    let help = help(command);
    found.extend(words(&help, "--").filter(|word| word.len() > 2).map(str::to_owned));
    found.extend(words(&help, "SKEP_").map(str::to_owned));
    let below = help.split_once("Commands:\n").map_or("", |(_, after)| after);
    for line in below.lines().take_while(|line| !line.is_empty()) {
        // Lines with more indentation continue a text.
        let Some(name) = line.strip_prefix("  ").filter(|rest| !rest.starts_with(' ')) else {
            continue;
        };
        let name = name.split_whitespace().next().unwrap_or_default();
        if name != "help" {
            found.insert(name.to_owned());
            command.push(name.to_owned());
            named(command, found);
            command.pop();
        }
    }
}

#[test]
fn every_command_and_option_is_documented() {
    let pages = [
        "commands",
        "daemon",
        "maintenance",
        "backup",
        "services",
        "workloads",
        "debugging",
        "autoscaling",
        "networks",
        "takeover",
        "stacks",
        "dashboard",
        "users",
    ];
    let pages = pages.map(|page| format!("docs/{page}.md"));
    let page: String = pages.iter().map(|page| document(page)).collect();
    let mut found = BTreeSet::new();
    named(&mut Vec::new(), &mut found);
    assert!(found.contains("join-token") && found.contains("--force-new-cluster"), "{found:?}");
    let documented = words(&page, "--").collect::<BTreeSet<_>>();
    let missing: Vec<_> = found
        .iter()
        .filter(|name| {
            if name.starts_with("--") {
                !documented.contains(name.as_str())
            } else {
                !page.contains(name.as_str())
            }
        })
        .filter(|name| *name != "--version")
        .collect();
    assert!(missing.is_empty(), "{pages:?} do not name {missing:?}");
}

/// The options in the first column of the table under a heading, with the second column.
fn option_table(page: &str, heading: &str) -> Vec<(String, String)> {
    let (_, section) = page.split_once(&format!("\n### {heading}\n")).expect(heading);
    let section = section.split("\n#").next().unwrap_or_default();
    let rows = section.lines().filter(|line| line.starts_with("| `--"));
    rows.flat_map(|row| {
        let mut cells = row.trim_matches('|').split(" | ");
        let options: Vec<String> =
            words(cells.next().unwrap_or_default(), "--").map(Into::into).collect();
        let said = cells.next().unwrap_or_default().trim().to_owned();
        options.into_iter().map(move |option| (option, said.clone()))
    })
    .collect()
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

#[test]
fn the_comparison_with_docker_is_correct() {
    let own: Vec<String> = option_table(&document("docs/services.md"), "Only in Skep")
        .into_iter()
        .map(|(option, _)| option)
        .collect();
    let global = ["--socket", "--address", "--context", "--timeout", "--help"].map(str::to_owned);
    for (page, command, options_min) in [
        ("docs/services.md", ["service", "create"], 60),
        ("docs/services.md", ["service", "update"], 60),
        ("docs/networks.md", ["network", "create"], 15),
    ] {
        let table = option_table(&document(page), &command.join(" "));
        let command = command.map(str::to_owned);
        let ours = explained(&help(&command));
        let enough = table.len() > options_min && ours.len() > options_min;
        let command = command.join(" ");
        assert!(enough, "{command}: {table:?} {ours:?}");
        for (option, said) in &table {
            let expected = match said.as_str() {
                "same" | "limited" => true,
                "no" => false,
                other => panic!("{command} {option} is said to be '{other}'"),
            };
            assert_eq!(ours.contains(option), expected, "{command} {option}: {said}");
        }
        let documented = |option: &String| table.iter().any(|(o, _)| o == option);
        let undocumented: Vec<_> = ours
            .iter()
            .filter(|o| !documented(o) && !own.contains(o) && !global.contains(o))
            .collect();
        assert!(undocumented.is_empty(), "{page} does not tell of {command} {undocumented:?}");

        // If Docker is installed, compare the table with its help too.
        let docker = Command::new("docker").args(command.split(' ')).arg("--help").output();
        let Ok(docker) = docker else { continue };
        let missing: Vec<_> =
            explained(&text(&docker)).into_iter().filter(|option| !documented(option)).collect();
        assert!(missing.is_empty(), "{page} lacks Docker's {command} {missing:?}");
    }
}
