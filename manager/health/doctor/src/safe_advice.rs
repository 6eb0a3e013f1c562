//! The advice of a finding, as a notification has it.
//!
//! A message is read in a hurry, seconds after a machine has stopped that may be rebooting. So it
//! offers nothing that removes a node, gives up data or stops tasks. `skep doctor` still does.

use skep_diagnosis::{Action, Finding, Remedy, Risk, split_at_command};

const COMMANDS_MAX: usize = 2;

/// Formats a finding's advice and its first commands, each up to the first step with a risk.
pub fn of(finding: &Finding) -> String {
    let Remedy { text, safe_text, actions } = &finding.remedy;
    let offered = actions.iter().take(COMMANDS_MAX).take_while(|action| action.risk == Risk::None);
    let commands = Vec::from_iter(offered.map(Action::line));
    let gap = if commands.is_empty() || safe_text.ends_with(':') { " " } else { " Run: " };
    let advice = format!("{safe_text}{gap}{}", commands.join("; "));
    if safe_text == text && commands.len() == actions.len().min(COMMANDS_MAX) {
        return advice.trim().to_owned();
    }
    match advice.trim().trim_end_matches(['.', ',', ';', ':']) {
        "" => "For the next steps: skep doctor".to_owned(),
        advice => format!("{advice}. For the next steps: skep doctor"),
    }
}

/// A text that ends with a task's status, without the commands that follow the cause.
pub fn without_commands(text: &str) -> String {
    let Some((cause, rest)) = text.split_once("; ") else { return text.to_owned() };
    format!("{cause}; {}", split_at_command(rest).0).trim_end_matches([';', ' ']).to_owned()
}

#[cfg(test)]
mod tests {
    use skep_diagnosis::{Id, title};
    use skep_proto::skep::{DiagnosisFinding, LostAddress, lost_address::Cure};

    use super::*;
    use crate::{addresses, managers::unreachable, pairs, samples::*};

    const NEXT: &str = "For the next steps: skep doctor";

    fn finding() -> Finding {
        Finding::warning(Id::StickySlots, title!("a"), "")
    }

    #[test]
    fn commands_end_before_the_first_with_a_risk() {
        let advice = |risks: [Risk; 2]| {
            of(&finding()
                .advice(Risk::None, "Try:")
                .actions(risks.map(|risk| Action::shell(risk, "x"))))
        };
        assert_eq!(advice([Risk::None; 2]), "Try: x; x");
        for risk in [Risk::StopsTasks, Risk::LosesData, Risk::Unknown] {
            assert_eq!(advice([Risk::None, risk]), format!("Try: x. {NEXT}"));
            assert_eq!(advice([risk, Risk::None]), format!("Try. {NEXT}"));
        }
    }

    #[test]
    fn the_text_ends_before_the_first_step_with_a_risk() {
        let advice = |risk| {
            of(&finding().advice(Risk::None, "A;").advice(risk, "or b.").advice(Risk::None, "C."))
        };
        assert_eq!(advice(Risk::None), "A; or b. C.");
        for risk in [Risk::StopsTasks, Risk::LosesData, Risk::Unknown] {
            assert_eq!(advice(risk), format!("A. {NEXT}"));
        }
    }

    #[test]
    fn a_quoted_error_keeps_its_cause_and_loses_its_commands() {
        let cause = "The node's folder '/var/lib/docker' is full; it has 1 GB";
        assert_eq!(of(&finding().quote(cause)), cause);
        for advice in [
            "; run 'skep volume unpin data'",
            "; run `ip link delete vx-1`",
            "; add --force",
            "; reboot it",
            ". Restart it: systemctl restart containerd",
            ". Then: docker swarm leave",
        ] {
            let text = format!("{cause}{advice}");
            let found = finding().quote(&text);
            assert_eq!(found.remedy.text, text);
            assert_eq!(of(&found), format!("{cause}. {NEXT}"));
        }
    }

    #[test]
    fn nothing_is_offered_of_a_finding_that_came_over_the_wire() {
        let found = finding().advice(Risk::None, "See:").actions([Action::shell(Risk::None, "df")]);
        assert_eq!(of(&found), "See: df");
        assert_eq!(of(&DiagnosisFinding::from(found).into()), NEXT);
    }

    #[test]
    fn the_advice_of_another_daemon_is_not_offered() {
        let problem = "The Docker Engine hangs. Reset the machine";
        let mut managers = [manager("a")];
        report(&mut managers[0]).engine_problem = problem.into();
        let found = &pairs::engines(&facts(&managers))[0];
        assert_eq!(found.remedy.text, problem);
        assert_eq!(of(found), format!("The Docker Engine hangs. {NEXT}"));
    }

    #[test]
    fn a_new_address_is_not_offered_because_it_restarts_docker() {
        let mut managers = [manager("a")];
        report(&mut managers[0]).lost_address =
            Some(LostAddress { cure: Cure::SetAddress.into(), ..Default::default() });
        let found = &addresses::lost(&facts(&managers))[0];
        assert_eq!(found.command_lines(), ["skep swarm set-address ADDRESS"]);
        assert_eq!(of(found), NEXT);
    }

    #[test]
    fn the_removal_of_a_manager_is_not_offered() {
        let managers = [manager("a"), silent_manager("b")];
        assert_eq!(
            of(&unreachable(&facts(&managers))[0]),
            format!("Start or unlock it, and check its log. {NEXT}")
        );
    }
}
