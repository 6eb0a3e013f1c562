//! What the labels of a service say about its canary updates.

use std::{ops::RangeInclusive, time::Duration};

use skep_proto::{lost_nodes::NodeShare, swarmkit::ServiceSpec};

use crate::{
    labels::{
        self, CANARY, CANARY_MAX, CANARY_MIN, CANARY_PROMOTE_AFTER, CANARY_QUERY, InvalidLabel,
    },
    service::is_job_spec,
};

/// More steps than anybody promotes.
const STEPS_MAX: usize = 20;

/// The canary updates of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct CanaryPolicy {
    /// At least one.
    steps: Vec<NodeShare>,
    /// How long the canaries of a step must be healthy until they are promoted; `None` if the operator does that.
    pub promote_after: Option<Duration>,
    /// The query that gates each step.
    pub gate: Option<Gate>,
}

/// A Prometheus query, and the results that pass.
#[derive(Clone, Debug, PartialEq)]
pub struct Gate {
    /// In PromQL.
    pub query: String,
    /// Each result must be in it.
    pub range: RangeInclusive<f64>,
}

impl CanaryPolicy {
    /// `None` for a service without canaries.
    pub fn of(spec: &ServiceSpec) -> Result<Option<CanaryPolicy>, InvalidLabel> {
        let promote_after = labels::duration(spec, CANARY_PROMOTE_AFTER)?;
        let gate = gate(spec)?;
        let Some(steps) = labels::read(spec, CANARY, steps)? else { return Ok(None) };
        if is_job_spec(spec) {
            return Err(InvalidLabel::new(CANARY, "it does not apply to jobs; remove it"));
        }
        Ok(Some(CanaryPolicy { steps, promote_after, gate }))
    }

    /// The number of steps.
    pub fn steps(&self) -> u32 {
        self.steps.len() as u32
    }

    /// The number of canaries at a step, for a service with `tasks` tasks. A share is rounded down, but not to 0, and no
    /// step has fewer than an earlier one.
    pub fn canaries(&self, step: u32, tasks: usize) -> usize {
        let count = |share: &NodeShare| match *share {
            NodeShare::Count(count) => count,
            NodeShare::Percent(percent) => tasks.saturating_mul(percent.into()) / 100,
        };
        let reached = self.steps.iter().take((step as usize).saturating_add(1));
        reached.map(count).max().unwrap_or(0).max(1).min(tasks)
    }
}

fn steps(text: &str) -> Result<Vec<NodeShare>, String> {
    let form = "write a number of tasks such as 1, or ascending steps such as 10%,50%";
    let steps: Result<Vec<NodeShare>, _> =
        text.split(',').take(STEPS_MAX + 1).map(str::parse).collect();
    let steps = steps.map_err(|_| form)?;
    let descends = |pair: &[NodeShare]| match *pair {
        [NodeShare::Count(first), NodeShare::Count(second)] => first >= second,
        [NodeShare::Percent(first), NodeShare::Percent(second)] => first >= second,
        _ => false,
    };
    if steps.len() > STEPS_MAX {
        Err(format!("write at most {STEPS_MAX} steps"))
    } else if steps.contains(&NodeShare::Percent(100)) {
        Err("leave 100% out: all tasks follow after the last step".to_owned())
    } else if steps.iter().any(|step| step.of(100) == 0) || steps.windows(2).any(descends) {
        Err(form.to_owned())
    } else {
        Ok(steps)
    }
}

fn gate(spec: &ServiceSpec) -> Result<Option<Gate>, InvalidLabel> {
    let number = |text: &str| {
        let number = text.parse().ok().filter(|number: &f64| number.is_finite());
        number.ok_or_else(|| "write a number such as 0.01".to_owned())
    };
    let (min, max) =
        (labels::read(spec, CANARY_MIN, number)?, labels::read(spec, CANARY_MAX, number)?);
    let Some(query) = labels::text(spec, CANARY_QUERY) else { return Ok(None) };
    let range = min.unwrap_or(f64::NEG_INFINITY)..=max.unwrap_or(f64::INFINITY);
    if query.is_empty() || min.or(max).is_none() {
        let why = format!(
            "write a query that returns a number, and its limit in {CANARY_MAX} or {CANARY_MIN}"
        );
        return Err(InvalidLabel::new(CANARY_QUERY, why));
    }
    if range.is_empty() {
        return Err(InvalidLabel::new(
            CANARY_MIN,
            format!("write at most the value of {CANARY_MAX}"),
        ));
    }
    Ok(Some(Gate { query: query.to_owned(), range }))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let policy =
                CanaryPolicy { steps: steps(text).unwrap(), promote_after: None, gate: None };
            let found: Vec<usize> =
                (0..policy.steps()).map(|step| policy.canaries(step, tasks)).collect();
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn wrong_steps_are_refused() {
        for text in ["", "0", "0%", "true", "-1", "1,", "2,1", "50%,50%", "10%,100%", "101%", "0.5"]
        {
            assert!(steps(text).is_err(), "{text}");
        }
    }
}
