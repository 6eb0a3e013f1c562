//! The upgrade notes of the manual, as text for a terminal. Pure.

use super::release::numbers;

const PAGE: &str = include_str!("../../../../docs/operations/upgrade.md");
const HEADING: &str = "### In ";

/// Returns the lines of the notes for the releases after `version`.
pub fn after(version: &str) -> Vec<String> {
    lines(PAGE, version)
}

fn lines(page: &str, version: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for section in page.split(HEADING).skip(1) {
        let (release, text) = section.split_once('\n').unwrap_or_default();
        if numbers(release) <= numbers(version) {
            continue;
        }
        lines.push(format!("What changes in {release}:"));

        // The second column of a table is what to do, or how to opt out. Its head says which.
        let mut label = None;
        for line in text.lines().map(without_links) {
            let cells = Vec::from_iter(line.trim_matches('|').split(" | ").map(str::trim));
            match (&cells[..], &label) {
                ([""], _) => label = None,
                ([rule], _) if rule.starts_with("---") => {}
                ([_, head], None) => label = Some((*head).to_owned()),
                ([change, step], Some(label)) => {
                    lines.extend([format!("  - {change}"), format!("    {label}: {step}")]);
                }
                _ => lines.push(format!("  {line}")),
            }
        }
    }
    lines
}

/// Replaces each `[text](target)` by its text, and the path of its page in the manual.
fn without_links(line: &str) -> String {
    let (mut plain, mut rest) = (String::new(), line);
    while let Some((before, after)) = rest.split_once("](")
        && let Some((start, text)) = before.rsplit_once('[')
        && let Some((target, after)) = after.split_once(')')
    {
        let folder = match target {
            _ if target.starts_with("../") => "docs/",
            _ if target.starts_with('#') => "docs/operations/upgrade.md",
            _ => "docs/operations/",
        };
        plain.extend([start, text, " (", folder, target.trim_start_matches("../"), ")"]);
        rest = after;
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_releases_are_shown_and_without_markup() {
        let page = "# Upgrade\n### In 0.10.0\n\n| change | what to do |\n|---|---|\n\
                    | [a](b.md) and [c](../d.md#e) | run it |\n\nText.\n### In 0.9.0 and earlier\nOld.\n";

        assert_eq!(
            lines(page, "0.9.0"),
            [
                "What changes in 0.10.0:",
                "  - a (docs/operations/b.md) and c (docs/d.md#e)",
                "    what to do: run it",
                "  Text."
            ]
        );
    }

    #[test]
    fn the_manual_has_notes_for_this_release() {
        let notes = after(&format!("{}.0", skep_proto::version::OLDEST_SUPPORTED));

        assert!(notes.len() > 2, "{notes:?}");
        assert!(
            notes.iter().all(|line| !line.contains(" | ") && !line.contains("](")),
            "{notes:#?}"
        );
    }
}
