//! The state of a daemon that answers.

use skep_ctl_base::errors::{advice, one_line};
use skep_diagnosis::{Finding, Id, Risk, Severity, clones, title};
use skep_docker_json::words::capitalized;
use skep_proto::skep::{DaemonState, GetStatusResponse};

/// Returns a finding about the daemon's state, if there is anything to report.
pub fn finding(status: &GetStatusResponse) -> Option<Finding> {
    if !status.original.is_empty() {
        let found =
            Finding::problem(Id::NodeClone, title!("the machine is a clone"), &status.error);
        let found = found.advice(Risk::None, clones::KEEP).advice(Risk::LosesData, clones::RESET);
        return Some(found.actions(clones::reset("skep")));
    }

    let advice = advice(status)?;
    let (severity, title) = match status.state() {
        DaemonState::Error => (Severity::Problem, title!("the daemon stopped with an error")),
        DaemonState::Locked => (Severity::Problem, title!("the daemon is locked")),
        DaemonState::Inactive => (Severity::Warning, title!("the daemon is not part of a swarm")),
        DaemonState::Pending => (Severity::Warning, title!("the daemon is still joining")),
        DaemonState::Active if status.error.is_empty() => {
            (Severity::Note, title!("a worker sees only its own machine"))
        }
        DaemonState::Active | DaemonState::Unspecified => {
            (Severity::Problem, title!("the daemon is in trouble"))
        }
    };
    let what = match status.error.as_str() {
        "" => title.as_str().to_owned(),
        error => format!("{}: {}", title.as_str(), one_line(error)),
    };
    Some(
        Finding::new(Id::DaemonState, severity, title, what)
            .advice(Risk::Unknown, format!("{}.", capitalized(&advice))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_has_its_finding() {
        let status = |state: DaemonState, role: &str, error: &str| GetStatusResponse {
            state: state.into(),
            role: role.into(),
            error: error.into(),
            ..Default::default()
        };
        let manager = "swarm-manager";
        for (status, expected) in [
            (status(DaemonState::Active, manager, ""), None),
            (
                status(DaemonState::Active, manager, "a manager refuses this one"),
                Some(Severity::Problem),
            ),
            (status(DaemonState::Active, "swarm-worker", ""), Some(Severity::Note)),
            (status(DaemonState::Locked, "", ""), Some(Severity::Problem)),
            (status(DaemonState::Inactive, "", ""), Some(Severity::Warning)),
            (status(DaemonState::Error, "", "No space left"), Some(Severity::Problem)),
        ] {
            assert_eq!(finding(&status).map(|f| f.severity), expected, "{status:?}");
        }
        let full = finding(&status(DaemonState::Error, "", "No space left")).unwrap();
        assert_eq!(full.detail, "the daemon stopped with an error: No space left");
        assert_eq!(full.remedy.text, "Free disk space; skepd then continues by itself.");
    }
}
