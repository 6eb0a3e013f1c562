//! How the findings of checks are printed.

use serde_json::{Value, json};
use skep_diagnosis::{Finding, Severity, finding::shortened};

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

/// What a command calls each severity. The words are part of its JSON.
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
    let mut lines = vec![format!("{severity:<9}  {}: {}", finding.id, finding.what)];
    if !finding.advice.is_empty() {
        lines.push(format!("{INDENT}{}", finding.advice));
    }
    lines
        .extend(finding.commands.iter().take(COMMANDS_SHOWN_MAX).map(|c| format!("{INDENT}  {c}")));
    if let more @ 1.. = finding.commands.len().saturating_sub(COMMANDS_SHOWN_MAX) {
        lines.push(format!("{INDENT}  … and {more} more commands; --format json prints all"));
    }
    if !finding.objects.is_empty() {
        lines.push(format!("{INDENT}objects: {}", shortened(&finding.objects)));
    }
    // Names come from other machines: nothing in them may drive the terminal.
    lines.into_iter().map(|line| visible(&line)).collect()
}

/// Formats a finding as JSON.
pub fn row(finding: &Finding, words: Words) -> Value {
    json!({
        "ID": finding.id,
        "Severity": words(finding.severity),
        "What": finding.what,
        "Advice": finding.advice,
        "Commands": finding.commands,
        "ObjectIDs": finding.objects,
    })
}

fn visible(line: &str) -> String {
    if line.chars().any(char::is_control) { one_line(line) } else { line.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(severity: Severity) -> &'static str {
        if severity == Severity::Warning { "warns" } else { "note" }
    }

    #[test]
    fn people_see_the_first_of_many_and_programs_all() {
        let ids: Vec<String> = (0..60).map(|n| format!("id{n}")).collect();
        let finding =
            Finding::new("node-down", Severity::Warning, "60 nodes are down", "Start them.")
                .commands(ids.iter().cloned())
                .objects(&ids);
        let lines = lines(&finding, words);
        assert_eq!(lines[0], "warns      node-down: 60 nodes are down");
        assert_eq!(lines[1], "           Start them.");
        assert_eq!(lines[52], "             … and 10 more commands; --format json prints all");
        assert!(lines[53].ends_with("id9 and 50 more"), "{}", lines[53]);
        assert_eq!(row(&finding, words)["ObjectIDs"].as_array().unwrap().len(), 60);
    }

    #[test]
    fn a_finding_cannot_drive_the_terminal() {
        let finding = Finding::new("x", Severity::Note, "web\u{1b}[2J\nroot", "None.");
        assert_eq!(lines(&finding, words)[0], "note x: web [2J root");
    }
}
