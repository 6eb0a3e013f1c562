//! How the findings of checks are printed.

use serde_json::{Value, json};
use skep_diagnosis::{Action, Finding, Object, Severity, finding::shortened};

use crate::{
    errors::{Failure, one_line},
    output::{Column, Format, ListOptions, Output, column},
};

/// Maximum number of commands of one finding in text output. JSON output has all of them.
const COMMANDS_SHOWN_MAX: usize = 50;
/// The indentation of the lines after a finding's first.
const INDENT: &str = "           ";

const COLUMNS: &[Column] = &[
    column("Severity", "SEVERITY"),
    column("ID", "ID"),
    column("What", "FINDING"),
    column("ObjectIDs", "OBJECTS"),
];

/// Maps each severity to a command's word for it. The words are part of the command's JSON.
pub type Words = fn(Severity) -> &'static str;

/// Prints the findings as asked, in their order.
pub fn print(found: &[Finding], words: Words, format: Format) -> Result<(), Failure> {
    let mut output = Output::stdout();
    if format != Format::Table {
        let rows: Vec<Value> = found.iter().map(|finding| row(finding, words)).collect();
        return output.list(COLUMNS, &rows, &ListOptions { format, quiet: false });
    }
    found.iter().flat_map(|finding| lines(finding, words)).try_for_each(|line| output.line(line))
}

/// Formats a finding as text: the problem, the advice, the commands and the objects.
pub fn lines(finding: &Finding, words: Words) -> Vec<String> {
    let severity = words(finding.severity);
    let mut lines = vec![format!("{severity:<9}  {}: {}", finding.id, finding.detail)];
    let (commands, object_ids) = (finding.command_lines(), finding.object_ids());
    if !finding.remedy.text.is_empty() {
        lines.push(format!("{INDENT}{}", finding.remedy.text));
    }
    lines.extend(commands.iter().take(COMMANDS_SHOWN_MAX).map(|c| format!("{INDENT}  {c}")));
    if let more @ 1.. = commands.len().saturating_sub(COMMANDS_SHOWN_MAX) {
        lines.push(format!("{INDENT}  … and {more} more commands; --format json prints all"));
    }
    if !object_ids.is_empty() {
        lines.push(format!("{INDENT}objects: {}", shortened(&object_ids)));
    }
    // Names come from other machines: nothing in them may drive the terminal.
    lines.into_iter().map(|line| visible(&line)).collect()
}

/// Formats a finding as JSON.
pub fn row(finding: &Finding, words: Words) -> Value {
    json!({
        "ID": finding.id.as_str(),
        "Severity": words(finding.severity),
        "What": finding.detail,
        "Advice": finding.remedy.text,
        "Commands": finding.command_lines(),
        "ObjectIDs": finding.object_ids(),
        "Title": finding.title.as_str(),
        "Objects": Value::from_iter(finding.objects.iter().map(object_json)),
        "Actions": Value::from_iter(finding.remedy.actions.iter().map(action_json)),
    })
}

fn object_json(object: &Object) -> Value {
    json!({ "Kind": object.kind.as_str(), "ID": object.id, "Name": object.name })
}

fn action_json(action: &Action) -> Value {
    json!({
        "Kind": action.kind.as_str(),
        "Object": action.object.as_ref().map(object_json),
        "SkepArgs": action.command.skep_args(),
        "ShellLine": action.command.shell_line(),
    })
}

fn visible(line: &str) -> String {
    if line.chars().any(char::is_control) { one_line(line) } else { line.to_owned() }
}

#[cfg(test)]
mod tests {
    use skep_diagnosis::{ActionKind, Id, ObjectKind, Risk, title};

    use super::*;

    fn words(severity: Severity) -> &'static str {
        if severity == Severity::Warning { "warns" } else { "note" }
    }

    #[test]
    fn people_see_the_first_of_many_and_programs_all() {
        let ids: Vec<String> = (0..60).map(|n| format!("id{n}")).collect();
        let finding = Finding::warning(Id::NodeDown, title!("down"), "60 nodes are down")
            .advice(Risk::None, "Start them.")
            .actions(ids.iter().map(|id| Action::shell(Risk::None, id)))
            .objects(ids.iter().map(|id| Object::new(ObjectKind::Node, id, "")));
        let lines = lines(&finding, words);
        assert_eq!(lines[0], "warns      node-down: 60 nodes are down");
        assert_eq!(lines[1], "           Start them.");
        assert_eq!(lines[52], "             … and 10 more commands; --format json prints all");
        assert!(lines[53].ends_with("id9 and 50 more"), "{}", lines[53]);
        assert_eq!(row(&finding, words)["ObjectIDs"].as_array().unwrap().len(), 60);
    }

    #[test]
    fn json_has_the_objects_and_actions_as_data() {
        let node = Object::new(ObjectKind::Node, "n1", "a");
        let remove = Action::skep(Risk::StopsTasks, ActionKind::RemoveNode, ["node", "rm", "n1"])
            .on(node.clone());
        let finding = Finding::warning(Id::NodeDown, title!("down"), "a is down")
            .advice(Risk::None, "Go.")
            .actions([remove, Action::shell(Risk::None, "free -m")])
            .objects([node]);

        let node = json!({ "Kind": "node", "ID": "n1", "Name": "a" });
        let expected = json!({
            "ID": "node-down",
            "Severity": "warns",
            "What": "a is down",
            "Advice": "Go.",
            "Commands": ["skep node rm n1", "free -m"],
            "ObjectIDs": ["n1"],
            "Title": "down",
            "Objects": [node],
            "Actions": [
                {
                    "Kind": "remove-node",
                    "Object": node,
                    "SkepArgs": ["node", "rm", "n1"],
                    "ShellLine": null,
                },
                { "Kind": "run", "Object": null, "SkepArgs": null, "ShellLine": "free -m" },
            ],
        });

        assert_eq!(row(&finding, words), expected);
    }

    #[test]
    fn a_finding_cannot_drive_the_terminal() {
        let finding = Finding::new("x".into(), Severity::Note, title!("x"), "web\u{1b}[2J\nroot")
            .advice(Risk::None, "None.");
        assert_eq!(lines(&finding, words)[0], "note x: web [2J root");
    }
}
