//! The systemd unit of a daemon that does not answer.

use std::{collections::BTreeMap, process::Command};

use skep_diagnosis::{Action, Finding, Id, Risk, Severity, title};

/// Seconds that systemd may take. It answers from memory.
const ANSWER_SECONDS_MAX: &str = "2";

const ID: Id = Id::SystemdUnit;

/// Asks systemd about the unit, and reports its state. Returns `None` on a machine without systemd.
pub fn finding() -> Option<Finding> {
    let properties = "--property=LoadState,ActiveState,SubState,Result,ExecMainStatus";
    let answer = Command::new("timeout")
        .args([ANSWER_SECONDS_MAX, "systemctl", "show", "skepd.service", properties])
        .output()
        .ok()?;
    check_properties(&String::from_utf8_lossy(&answer.stdout))
}

fn check_properties(text: &str) -> Option<Finding> {
    let values: BTreeMap<&str, &str> =
        text.lines().filter_map(|line| line.trim().split_once('=')).collect();
    let value = |name: &str| values.get(name).copied().unwrap_or_default();

    let title = title!("the systemd unit skepd is not working");
    let log = "journalctl -u skepd -n 50 --no-pager";
    let finding = |severity, what: String, advice: &str, todo: &[&str]| {
        Some(
            Finding::new(ID, severity, title, what)
                .advice(Risk::None, advice)
                .actions(todo.iter().map(|line| Action::shell(Risk::None, *line))),
        )
    };

    match (value("LoadState"), value("ActiveState")) {
        ("" | "not-found", _) => None,
        ("loaded", "failed") => {
            let what = format!(
                "the systemd unit skepd has failed ({}, exit code {})",
                value("Result"),
                value("ExecMainStatus")
            );
            finding(
                Severity::Problem,
                what,
                "Read its log, fix the cause, and start it.",
                &[log, "systemctl restart skepd"],
            )
        }
        ("loaded", "inactive") => {
            let what = "the systemd unit skepd is not started".to_owned();
            finding(Severity::Problem, what, "Start it.", &["systemctl enable --now skepd"])
        }
        ("loaded", state) => {
            let what = format!("the systemd unit skepd is {state} ({})", value("SubState"));
            finding(Severity::Warning, what, "Read its log.", &[log])
        }
        (state, _) => {
            let what = format!("systemd cannot load the unit skepd ({state})");
            finding(Severity::Problem, what, "Check the file.", &["systemctl status skepd"])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_the_unit_is_read() {
        let shown = |text: &str| check_properties(text).map(|finding| finding.detail);
        assert_eq!(shown(""), None);
        assert_eq!(shown("LoadState=not-found\nActiveState=inactive\n"), None);
        let failed = "LoadState=loaded\nActiveState=failed\nSubState=failed\nResult=exit-code\nExecMainStatus=1\n";
        assert_eq!(
            shown(failed).as_deref(),
            Some("the systemd unit skepd has failed (exit-code, exit code 1)")
        );
        let stopped = check_properties("LoadState=loaded\nActiveState=inactive\n").unwrap();
        assert_eq!(stopped.command_lines(), ["systemctl enable --now skepd"]);
        let starting = "LoadState=loaded\nActiveState=activating\nSubState=auto-restart\n";
        assert_eq!(
            shown(starting).as_deref(),
            Some("the systemd unit skepd is activating (auto-restart)")
        );
    }
}
