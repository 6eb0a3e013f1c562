//! The heading of the overview. It counts the manager's findings and verdicts, and judges nothing.

use std::collections::BTreeSet;

use serde::Serialize;
use skep_diagnosis::{Finding, Severity};
use skep_proto::skep::{HealthVerdict, ListServiceHealthResponse, health_verdict::Level};

use super::{
    findings::{group_key, heading},
    verdicts::{Verdicts, class},
};

/// The levels that a headline names, the worst first, each with the words after a count.
const LEVELS: [(Level, &str); 5] = [
    (Level::Problem, "problems"),
    (Level::Warning, "warnings"),
    (Level::Unknown, "things are not checked"),
    (Level::Changing, "services are changing"),
    (Level::Stopped, "services are stopped"),
];

#[derive(Debug, Serialize)]
pub struct Headline {
    level: &'static str,
    /// The worst news.
    text: String,
    /// The news of each milder level.
    more: Vec<String>,
}

/// One thing that is not simply running.
struct News {
    level: Level,
    text: String,
}

/// Sums up the latest answers.
pub fn headline(verdicts: &Verdicts) -> Headline {
    if verdicts.raft.is_none() {
        return Headline { level: "off", text: "Last known state".to_owned(), more: Vec::new() };
    }

    let findings = verdicts.diagnosis.iter().flat_map(|diagnosis| &diagnosis.findings);
    let findings = Vec::from_iter(findings.filter(|finding| is_reported(finding)));
    let mut news = of_findings(&findings);
    let health = verdicts.health.as_ref();
    if let Some(health) = health {
        add_verdicts(&mut news, health, &findings);
    }
    let levels = Vec::from_iter(health.into_iter().flat_map(service_levels));
    if health.is_none() || verdicts.current_diagnosis().is_none() {
        news.push(News { level: Level::Unknown, text: "Not checked yet".to_owned() });
    } else if levels.contains(&Level::Unknown) {
        let text = "The state of the services is not known".to_owned();
        news.push(News { level: Level::Unknown, text });
    }

    let mut phrases = LEVELS.iter().filter_map(|(level, words)| {
        match Vec::from_iter(news.iter().filter(|news| news.level == *level))[..] {
            [] => None,
            [one] => Some((*level, one.text.clone())),
            ref all => Some((*level, format!("{} {words}", all.len()))),
        }
    });
    let (level, text) = phrases.next().unwrap_or_else(|| good_news(&levels));
    // A service can be in trouble while its finding is only a warning.
    let level = if levels.contains(&Level::Problem) { Level::Problem } else { level };
    Headline { level: class(level), text, more: phrases.map(|(_, text)| text).collect() }
}

/// Returns whether the overview lists a finding as one that needs attention.
fn is_reported(finding: &Finding) -> bool {
    finding.severity <= Severity::Warning && !finding.is_starting
}

fn service_levels(health: &ListServiceHealthResponse) -> impl Iterator<Item = Level> {
    let verdicts = health.services.iter().map(|service| service.verdict.as_ref());
    verdicts.map(|verdict| verdict.map(HealthVerdict::level).unwrap_or_default())
}

/// Returns the first finding of each group, which is its worst.
fn of_findings(findings: &[&Finding]) -> Vec<News> {
    let mut seen = BTreeSet::new();
    let firsts = findings.iter().filter(|finding| seen.insert(group_key(finding)));
    let news = firsts.map(|finding| News {
        level: if finding.is_problem() { Level::Problem } else { Level::Warning },
        text: heading(finding),
    });
    news.collect()
}

/// Adds what the findings do not say. Verdicts are the newer answer.
fn add_verdicts(news: &mut Vec<News>, health: &ListServiceHealthResponse, findings: &[&Finding]) {
    let named = BTreeSet::from_iter(findings.iter().flat_map(|finding| finding.object_ids()));
    let of = |name: &str, verdict: &Option<HealthVerdict>| {
        let verdict = verdict.as_ref().filter(|verdict| verdict.level() >= Level::Stopped)?;
        Some(News { level: verdict.level(), text: format!("{name}: {}", verdict.summary) })
    };

    for service in &health.services {
        let is_new =
            |news: &News| news.level < Level::Warning || !named.contains(&service.service_id);
        news.extend(of(&service.service_name, &service.verdict).filter(is_new));
    }
    // The verdict on a stack mostly repeats one on its services, or a finding.
    let worst = news.iter().map(|news| news.level).max().unwrap_or_default();
    let stacks = health.stacks.iter().filter_map(|stack| of(&stack.name, &stack.verdict));
    news.extend(stacks.filter(|stack| worst < stack.level.min(Level::Warning)));
}

fn good_news(levels: &[Level]) -> (Level, String) {
    match levels {
        [] => (Level::Idle, "No services yet".to_owned()),
        _ if levels.contains(&Level::Running) => (Level::Running, "Everything runs".to_owned()),
        _ => (Level::Running, "No problems".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use skep_diagnosis::{Id, Object, ObjectKind, title};
    use skep_proto::skep::{GetRaftStatusResponse, ServiceHealth, StackHealth};

    use super::{super::verdicts::Diagnosis, *};

    fn verdict(level: Level) -> Option<HealthVerdict> {
        Some(HealthVerdict { level: level.into(), summary: format!("{level:?}").to_lowercase() })
    }

    /// The services s0, s1 and so on with these levels, and a current diagnosis.
    fn answers(levels: &[Level], findings: Vec<Finding>) -> Verdicts {
        let services = levels.iter().enumerate().map(|(number, level)| ServiceHealth {
            service_id: format!("s{number}"),
            service_name: format!("s{number}"),
            verdict: verdict(*level),
            ..Default::default()
        });
        let health = ListServiceHealthResponse { services: services.collect(), stacks: Vec::new() };
        let raft = GetRaftStatusResponse { leader_raft_id: 1, ..Default::default() };
        let mut verdicts = Verdicts { raft: Some(raft), health: Some(health), diagnosis: None };
        verdicts.diagnosis = Some(Diagnosis { findings, quorum: None, group: verdicts.group() });
        verdicts
    }

    fn shown(verdicts: &Verdicts) -> String {
        let Headline { level, text, more } = headline(verdicts);
        [vec![level.to_owned(), text], more].concat().join(" | ")
    }

    #[test]
    fn the_worst_level_comes_first_and_hides_no_other() {
        use Level::*;
        for (levels, expected) in [
            (&[][..], "off | No services yet"),
            (&[Running, Idle], "ok | Everything runs"),
            (&[Idle], "ok | No problems"),
            (&[Running, Stopped], "off | s1: stopped"),
            (&[Stopped, Stopped, Changing], "busy | s2: changing | 2 services are stopped"),
            (&[Warning, Problem, Problem], "bad | 2 problems | s0: warning"),
            (&[Unknown, Unknown], "off | The state of the services is not known"),
        ] {
            assert_eq!(shown(&answers(levels, Vec::new())), expected);
        }
    }

    #[test]
    fn a_service_counts_once_and_is_no_problem_while_it_starts() {
        let about = |name: &str, id| {
            Finding::problem(id, title!("it fails"), "").objects([Object::new(
                ObjectKind::Service,
                name,
                name,
            )])
        };
        let findings = vec![
            about("s0", Id::ServiceReplicas),
            about("s0", Id::ServiceFailures),
            Finding { is_starting: true, ..about("s1", Id::ServiceReplicas) },
        ];

        let verdicts = answers(&[Level::Problem, Level::Changing], findings);

        assert_eq!(shown(&verdicts), "bad | s0: it fails | s1: changing");
    }

    #[test]
    fn a_failed_deployment_is_shown_before_its_finding_arrives() {
        let mut verdicts = answers(&[Level::Running], Vec::new());

        let stack = StackHealth { name: "shop".into(), verdict: verdict(Level::Warning) };
        verdicts.health.as_mut().unwrap().stacks.push(stack);

        assert_eq!(shown(&verdicts), "warn | shop: warning");
    }

    #[test]
    fn what_is_not_known_is_not_fine() {
        let shown_after = |change: fn(&mut Verdicts)| {
            let mut verdicts = answers(&[Level::Running], Vec::new());
            change(&mut verdicts);
            shown(&verdicts)
        };

        assert_eq!(shown_after(|it| it.health = None), "off | Not checked yet");
        assert_eq!(shown_after(|it| it.diagnosis = None), "off | Not checked yet");
        assert_eq!(shown_after(|it| it.raft = Some(Default::default())), "off | Not checked yet");
        assert_eq!(shown_after(|it| it.raft = None), "off | Last known state");
    }
}
