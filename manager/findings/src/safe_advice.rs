//! The advice of a finding, as a notification has it.
//!
//! A message is read in a hurry, seconds after a machine has stopped that may be rebooting. So it
//! offers nothing that removes a node, gives up data or stops tasks. `skep doctor` still does.

use skep_diagnosis::Finding;

/// Parts of the commands that are left out.
const RISKY: [&str; 13] = [
    "--force",
    "--lost-nodes-at-once",
    " rm ",
    " rm'",
    "backup prune",
    "node demote",
    "restart docker",
    "service release",
    "volume accept",
    "volume pin",
    "volume prune",
    "volume restore",
    "volume unpin",
];
const COMMANDS_MAX: usize = 2;

fn is_risky(text: &str) -> bool {
    RISKY.iter().any(|part| text.contains(part))
}

/// The advice and its first commands, up to the first step that is risky.
pub fn of(finding: &Finding) -> String {
    let (text, commands) = (&finding.remedy.text, finding.command_lines());
    let commands = &commands[..commands.len().min(COMMANDS_MAX)];
    if !is_risky(text) && !commands.iter().any(|line| is_risky(line)) {
        let gap = if commands.is_empty() || text.ends_with(':') { " " } else { " Run: " };
        return format!("{text}{gap}{}", commands.join("; ")).trim().to_owned();
    }
    // A sentence that ends with a colon introduces the commands.
    let sentences = text.split(". ").flat_map(|sentence| sentence.split("; or "));
    let safe = sentences.take_while(|sentence| !is_risky(sentence) && !sentence.ends_with(':'));
    let kept =
        String::from_iter(safe.map(|sentence| format!("{}. ", sentence.trim_end_matches('.'))));
    format!("{kept}For the next steps: skep doctor")
}

#[cfg(test)]
mod tests {
    use skep_diagnosis::{Action, Id, Severity, title};

    use super::*;
    use crate::{managers::unreachable, samples::*};

    #[test]
    fn nothing_destructive_is_offered() {
        let managers = [manager("a"), silent_manager("b")];
        assert_eq!(
            of(&unreachable(&facts(&managers))[0]),
            "Start or unlock it, and check its log. For the next steps: skep doctor"
        );
        for (text, expected) in [
            ("Read its logs:", "Read its logs: skep service logs db"),
            (
                "Bring the node back; or to start empty, run `skep volume unpin data`.",
                "Bring the node back. For the next steps: skep doctor",
            ),
        ] {
            let finding = Finding::new(Id::StickySlots, Severity::Warning, title!("a"), "", text)
                .actions([Action::run(["skep", "service", "logs", "db"])]);
            assert_eq!(of(&finding), expected);
        }
    }
}
