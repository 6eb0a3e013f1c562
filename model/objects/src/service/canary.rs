//! The canary update settings in a service's labels.

use std::{ops::RangeInclusive, time::Duration};

use skep_input::InvalidValue;
use skep_proto::lost_nodes::NodeShare;

use crate::{
    labels::{CANARY_MAX, CANARY_MIN, InvalidLabel},
    quote::shown,
    service::is_job_spec,
    settings::ServiceSettings,
};

/// The canary updates of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct CanaryPolicy {
    /// There is at least one step.
    steps: Vec<NodeShare>,
    /// How long the canaries of a step must be healthy until they are promoted; `None` if the
    /// operator does that.
    pub promote_after: Option<Duration>,
    /// The query that gates each step.
    pub gate: Option<Gate>,
}

/// A Prometheus query, and the results that pass.
#[derive(Clone, Debug, PartialEq)]
pub struct Gate {
    /// The query, in PromQL.
    pub query: String,
    /// The range that each result must be in.
    pub range: RangeInclusive<f64>,
}

impl Gate {
    /// Returns the query with `{{tasks}}` replaced by a regular expression that matches these task
    /// IDs.
    pub fn query_for(&self, tasks: &[&str]) -> Result<String, InvalidValue> {
        let mut parts = self.query.split("{{");
        let mut query = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_once("}}").unwrap_or((part, ""));
            if !part.contains("}}") || !name.trim().eq_ignore_ascii_case("tasks") {
                return Err(InvalidValue::new(format!(
                    "the placeholder {} is unknown; write {{{{tasks}}}} for the IDs of the canaries",
                    shown(name.trim())
                )));
            }
            query.extend([&tasks.join("|"), rest]);
        }
        Ok(query)
    }
}

impl ServiceSettings<'_> {
    /// Checks the query of a new spec. A stored one that fails here keeps its canaries, and never
    /// passes.
    pub(crate) fn check_canary_query(&self) -> Result<(), InvalidLabel> {
        let gate = self.canary_policy()?.and_then(|policy| policy.gate);
        let query = gate.map(|gate| gate.query_for(&[])).transpose();
        query.map(drop).map_err(|unknown| self.canary_query.invalid(unknown.to_string()))
    }

    /// Returns the service's policy for canary updates, or `None` if it does not use them.
    pub fn canary_policy(&self) -> Result<Option<CanaryPolicy>, InvalidLabel> {
        let promote_after = self.canary_promote_after.checked()?;
        let gate = gate(self)?;
        let Some(steps) = self.canary.checked()? else { return Ok(None) };
        if is_job_spec(self.spec) {
            return Err(self.canary.invalid("it does not apply to jobs; remove it"));
        }
        Ok(Some(CanaryPolicy { steps, promote_after, gate }))
    }
}

impl CanaryPolicy {
    /// Returns the number of steps in a canary update.
    pub fn steps(&self) -> u32 {
        self.steps.len() as u32
    }

    /// Returns the number of canaries at a step, for a service with `tasks` tasks. A share is
    /// rounded down, but not to 0, and no step has fewer than an earlier one.
    pub fn canaries(&self, step: u32, tasks: usize) -> usize {
        let count = |share: &NodeShare| match *share {
            NodeShare::Count(count) => count,
            NodeShare::Percent(percent) => tasks.saturating_mul(percent.into()) / 100,
        };
        let reached = self.steps.iter().take((step as usize).saturating_add(1));
        reached.map(count).max().unwrap_or(0).max(1).min(tasks)
    }
}

fn gate(settings: &ServiceSettings<'_>) -> Result<Option<Gate>, InvalidLabel> {
    let (min, max) = (settings.canary_min.checked()?, settings.canary_max.checked()?);
    let Some(query) = settings.canary_query.get() else { return Ok(None) };
    let range = min.unwrap_or(f64::NEG_INFINITY)..=max.unwrap_or(f64::INFINITY);
    if query.is_empty() || min.or(max).is_none() {
        let why = format!(
            "write a query that returns a number, and its limit in {CANARY_MAX} or {CANARY_MIN}"
        );
        return Err(settings.canary_query.invalid(why));
    }
    if range.is_empty() {
        return Err(settings
            .canary_min
            .invalid(format!("write at most the value of {CANARY_MAX}")));
    }
    Ok(Some(Gate { query, range }))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::ServiceSpec;

    use super::*;
    use crate::labels::CANARY;

    #[test]
    fn the_placeholder_has_any_spacing_and_others_are_refused() {
        let filled = |query: &str| {
            Gate { query: query.to_owned(), range: 0.0..=1.0 }.query_for(&["a", "b"]).ok()
        };
        for name in ["{{tasks}}", "{{ tasks }}", "{{Tasks }}"] {
            let query = format!(r#"up{{id=~"{name}"}} + {name}"#);
            assert_eq!(filled(&query).unwrap(), r#"up{id=~"a|b"} + a|b"#);
        }
        assert_eq!(filled("up").unwrap(), "up");
        for unknown in ["{{task}}", "{{.Task.ID}}", "{{tasks}", "{{tasks", "{{}}"] {
            assert_eq!(filled(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn a_step_never_has_more_than_its_share_but_at_least_one_canary() {
        for (text, tasks, expected) in [
            ("1", 10, vec![1]),
            ("10%, 50 %", 10, vec![1, 5]),
            ("10%,50%", 3, vec![1, 1]),
            ("5,10%,90%", 20, vec![5, 5, 18]),
            ("3", 2, vec![2]),
            ("1", 0, vec![0]),
        ] {
            let mut spec = ServiceSpec::default();
            spec.annotations.get_or_insert_default().labels.insert(CANARY.into(), text.into());
            let policy = ServiceSettings::of(&spec).canary_policy().unwrap().unwrap();
            let found: Vec<usize> =
                (0..policy.steps()).map(|step| policy.canaries(step, tasks)).collect();
            assert_eq!(found, expected, "{text}");
        }
    }
}
