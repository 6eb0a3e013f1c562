//! The findings as a metric, so that one alert rule covers them all.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_diagnosis::{Finding, Object, ObjectKind, Severity};
use skep_objects::time::unix_seconds;

use crate::{Facts, LISTED_MAX, findings};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Labels {
    id: String,
    severity: &'static str,
    title: String,
    /// The name of the object that the finding is about, of whichever kind.
    subject: String,
    host: String,
    service: String,
    alert: bool,
}

/// The result of one diagnosis. The default stands for none yet.
#[derive(Default)]
pub struct FindingMetrics {
    findings: Family<Labels, Gauge>,
    checked_at: Gauge,
}

impl FindingMetrics {
    /// Runs all checks.
    pub fn new(facts: &Facts<'_>) -> FindingMetrics {
        let metrics = FindingMetrics::default();
        for labels in findings(facts).iter().flat_map(series) {
            metrics.findings.get_or_create(&labels).set(1);
        }
        metrics.checked_at.set(unix_seconds(facts.now));
        metrics
    }

    /// Adds the metrics.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "skep_finding",
            "1 for each finding of skep doctor",
            self.findings.clone(),
        );
        let help = "When the findings were checked, in seconds since 1970; 0 before that";
        registry.register("skep_findings_checked_seconds", help, self.checked_at.clone());
    }
}

/// Returns a series for each main object of a finding, or one without names if it has none.
fn series(finding: &Finding) -> Vec<Labels> {
    if finding.severity == Severity::Fine {
        return Vec::new();
    }

    // Anybody who reaches the port reads the metrics, so they name no people.
    let is_public =
        |object: &&Object| ![ObjectKind::User, ObjectKind::Receiver].contains(&object.kind);
    let objects = Vec::from_iter(finding.objects.iter().filter(is_public));
    let labels = |subject: Option<&Object>| {
        let name_of = |kind| {
            let found = subject.iter().chain(&objects).find(|object| object.kind == kind);
            found.map(|object| object.name.clone()).unwrap_or_default()
        };
        Labels {
            id: finding.id.to_string(),
            severity: finding.severity.as_str(),
            title: finding.title.as_str().to_owned(),
            subject: subject.map(|object| object.name.clone()).unwrap_or_default(),
            host: name_of(ObjectKind::Node),
            service: name_of(ObjectKind::Service),
            alert: finding.is_worth_an_alert() && !finding.is_starting,
        }
    };

    let Some(main) = objects.first() else { return vec![labels(None)] };
    let subjects = objects.iter().filter(|object| object.kind == main.kind);
    subjects.take(LISTED_MAX).map(|subject| labels(Some(subject))).collect()
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use skep_diagnosis::{Id, title};

    use super::*;
    use crate::samples::*;

    fn lines(facts: &Facts<'_>) -> Vec<String> {
        let (mut registry, mut text) = (Registry::default(), String::new());
        FindingMetrics::new(facts).register(&mut registry);
        encode(&mut text, &registry).unwrap();
        text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
    }

    #[test]
    fn a_finding_names_its_host_and_the_name_stays_text() {
        let managers = [manager("a"), manager("b"), silent_manager("c\"} 1\nup")];

        let lines = lines(&facts(&managers));

        let expected = r#"skep_finding{id="manager-unreachable",severity="problem",title="the manager does not answer",subject="c\"} 1\nup",host="c\"} 1\nup",service="",alert="true"} 1"#;
        assert!(lines.contains(&expected.to_owned()), "{lines:#?}");
        assert!(lines.contains(&format!("skep_findings_checked_seconds {NOW}")), "{lines:#?}");
    }

    #[test]
    fn two_managers_cause_an_alert_and_a_single_one_does_not() {
        let has_alert = |managers: &[_]| {
            lines(&facts(managers)).iter().any(|line| line.contains(r#"alert="true""#))
        };

        assert!(has_alert(&[manager("a"), manager("b")]));
        assert!(!has_alert(&[manager("a")]));
        assert!(!has_alert(&[manager("a"), manager("b"), manager("c")]));
    }

    #[test]
    fn users_are_not_named() {
        let finding = Finding::warning(Id::UserCredentials, title!("a token expires"), "of ann")
            .objects([Object::named(ObjectKind::User, "ann")]);

        let all = series(&finding);

        assert_eq!(all.len(), 1);
        assert!(!format!("{all:?}").contains("ann"), "{all:?}");
    }

    #[test]
    fn a_check_that_finds_nothing_wrong_has_no_series() {
        let managers = [manager("a"), manager("b"), manager("c")];
        let facts = facts(&managers);
        assert!(findings(&facts).iter().any(|finding| finding.severity == Severity::Fine));

        let lines = lines(&facts);

        let fine = format!(r#"severity="{}""#, Severity::Fine.as_str());
        assert!(!lines.iter().any(|line| line.contains(&fine)), "{lines:#?}");
    }
}
