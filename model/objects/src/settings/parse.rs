//! Parsers for the values of settings. Each error says what to write instead.

use std::time::Duration;

use skep_input::InvalidValue;
use skep_proto::{local_data::DISPOSABLE, lost_nodes::NodeShare, moves::REBALANCE_ON_RETURN};

pub(super) use crate::labels::boolean;
use crate::service::DRAIN_DELAY_MAX;
pub(super) use skep_input::duration::duration;

/// The most steps of a canary update.
const STEPS_MAX: usize = 20;
/// The autoscaler remembers its results for this long at most.
const DOWN_AFTER_MAX: Duration = Duration::from_secs(60 * 60);
/// Bounds the tasks that a mistyped label creates.
const REPLICAS_MAX: u64 = 100_000;

type Parsed<T> = Result<T, InvalidValue>;

/// The CPU that each task of an autoscaled service should use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum CpuTarget {
    /// A share of the reservation, or else of the limit; 1.0 is all of it.
    Share(f64),
    /// An amount of at least 1.
    NanoCpus(u64),
}

/// The policy for a scheduled job that becomes due while its previous run has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// The run that is due is skipped, and the previous one continues.
    Skip,
    /// The previous run is stopped, and the one that is due starts.
    Replace,
    /// The run that is due starts when the previous one has ended.
    Queue,
}

fn require(is_valid: bool, advice: &str) -> Parsed<()> {
    if is_valid { Ok(()) } else { Err(InvalidValue::new(format!("write {advice}"))) }
}

pub(super) fn text(text: &str) -> Parsed<String> {
    Ok(text.to_owned())
}

pub(super) fn api_role(text: &str) -> Parsed<()> {
    let advice = "discovery; for another role, give the service a token";
    require(text.eq_ignore_ascii_case("discovery"), advice)
}

pub(super) fn local_data(text: &str) -> Parsed<()> {
    require(text == DISPOSABLE, DISPOSABLE)
}

pub(super) fn engine_version(text: &str) -> Parsed<u32> {
    text.trim().parse().map_err(|_| InvalidValue::new("write a major version, such as 26"))
}

pub(super) fn slot(text: &str) -> Parsed<u64> {
    require(["0", "1"].contains(&text), "write 1, or 0 for the slot of a job")?;
    Ok((text == "1").into())
}

pub(super) fn rebalance(text: &str) -> Parsed<()> {
    require(text == REBALANCE_ON_RETURN, REBALANCE_ON_RETURN)
}

pub(super) fn tasks(text: &str) -> Parsed<NodeShare> {
    text.parse()
        .map_err(|_| InvalidValue::new("write a number of tasks such as 2, or a share such as 25%"))
}

pub(super) fn drain_delay(text: &str) -> Parsed<Duration> {
    let delay = duration(text)?;
    require(delay <= DRAIN_DELAY_MAX, "at most 1h").map(|()| delay)
}

pub(super) fn down_after(text: &str) -> Parsed<Duration> {
    let delay = duration(text)?;
    require(delay <= DOWN_AFTER_MAX, "at most 1h").map(|()| delay)
}

pub(super) fn time_limit(text: &str) -> Parsed<Duration> {
    let limit = duration(text)?;
    require(limit >= Duration::from_secs(1), "at least 1s").map(|()| limit)
}

pub(super) fn number(text: &str) -> Parsed<f64> {
    let number = text.parse().ok().filter(|number: &f64| number.is_finite());
    number.ok_or_else(|| InvalidValue::new("write a number such as 0.01"))
}

pub(super) fn positive_number(text: &str) -> Parsed<f64> {
    let number = text.trim().parse().ok();
    let number = number.filter(|number: &f64| number.is_normal() && *number > 0.0);
    number.ok_or_else(|| InvalidValue::new("write a number above 0"))
}

pub(super) fn replicas(text: &str) -> Parsed<u64> {
    let count = text.parse().ok().filter(|count| (1..=REPLICAS_MAX).contains(count));
    count.ok_or_else(|| {
        InvalidValue::new(format!("write a number of replicas from 1 to {REPLICAS_MAX}"))
    })
}

pub(super) fn cpu_target(text: &str) -> Parsed<CpuTarget> {
    let form = "write a share of the reserved CPU such as 70%, or CPUs such as 0.5";
    let positive = |text| positive_number(text).map_err(|_| InvalidValue::new(form));
    if let Some(percent) = text.strip_suffix('%') {
        return Ok(CpuTarget::Share(positive(percent)? / 100.0));
    }
    match positive(text)? {
        // This is more likely a share without its percent sign.
        cpus if cpus >= 20.0 => Err(InvalidValue::new(format!("{form}; did you mean {cpus}%?"))),
        cpus => Ok(CpuTarget::NanoCpus(((cpus * 1e9).round() as u64).max(1))),
    }
}

pub(super) fn steps(text: &str) -> Parsed<Vec<NodeShare>> {
    let form = "a number of tasks such as 1, or ascending steps such as 10%,50%";
    let steps: Result<Vec<NodeShare>, _> =
        text.split(',').take(STEPS_MAX + 1).map(str::parse).collect();
    let steps = steps.map_err(|_| InvalidValue::new(format!("write {form}")))?;
    if steps.len() > STEPS_MAX {
        return Err(InvalidValue::new(format!("write at most {STEPS_MAX} steps")));
    }
    if steps.contains(&NodeShare::Percent(100)) {
        return Err(InvalidValue::new("leave 100% out: all tasks follow after the last step"));
    }
    let descends = |pair: &[NodeShare]| match *pair {
        [NodeShare::Count(first), NodeShare::Count(second)] => first >= second,
        [NodeShare::Percent(first), NodeShare::Percent(second)] => first >= second,
        _ => false,
    };
    let is_valid = steps.iter().all(|step| step.of(100) > 0) && !steps.windows(2).any(descends);
    require(is_valid, form).map(|()| steps)
}

pub(super) fn overlap(text: &str) -> Parsed<Overlap> {
    match text.to_lowercase().as_str() {
        "skip" => Ok(Overlap::Skip),
        "replace" => Ok(Overlap::Replace),
        "queue" => Ok(Overlap::Queue),
        _ => Err(InvalidValue::new("write skip, replace or queue")),
    }
}
