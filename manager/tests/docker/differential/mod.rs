//! Applies the same random steps to a service under a stock manager and under Skep, both with
//! simulated workers. `SKEP_TEST_SEQUENCES` sets the number of seeds, and `SKEP_TEST_FIRST_SEED`
//! the first seed.

mod differences;
mod sequence;
mod side;

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use self::{
    differences::{Both, Cause, explain},
    sequence::{Image, Sequence, Step},
    side::{Side, Subject},
};
use super::stock::{control, manager_addr, stock_swarm};

const SEQUENCES_AT_ONCE: u64 = 20;
/// A stock manager does not say when it is done. So a step has settled when nothing has changed for
/// this time, which covers all restarts of a task with limited attempts.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// After this time, an update of the stock manager counts as one that never ends.
const STOCK_TIMEOUT: Duration = Duration::from_secs(15);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(400);

#[tokio::test(flavor = "multi_thread")]
async fn skep_runs_at_least_the_tasks_that_a_stock_manager_runs() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (first, count): (u64, u64) =
        (number("SKEP_TEST_FIRST_SEED", 0), number("SKEP_TEST_SEQUENCES", 6));
    let Some(mut swarm) = stock_swarm(1, 0).await else { return };
    let skepd = swarm.start_skepd("skep").await;
    skepd.init().await.unwrap();
    let groups = count.min(SEQUENCES_AT_ONCE) as usize;
    let skep = Side::new(skepd.control_client(), skepd.addr().to_string(), groups).await;
    let stock = Side::new(control(swarm.engine(0)), manager_addr(swarm.engine(0)), groups).await;
    let run_group = async |group| {
        let mut failures = Vec::new();
        for sequence in (first..first + count).skip(group).step_by(groups).map(Sequence::new) {
            let (mut skep, mut stock) =
                tokio::join!(skep.create(&sequence, group), stock.create(&sequence, group));
            let failure = compare(&sequence, &mut skep, &mut stock).await.err();
            failures.extend(failure.map(|why| format!("{why}: {sequence:?}")));
            tokio::join!(skep.remove(), stock.remove());
        }
        failures
    };
    let failures = join_all((0..groups).map(run_group)).await.concat();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

async fn compare(
    sequence: &Sequence,
    skep: &mut Subject<'_>,
    stock: &mut Subject<'_>,
) -> Result<(), &'static str> {
    let seed = sequence.seed;
    println!("seed {seed}: {sequence:?}");
    let mut seen = settle(skep, stock, seed, None).await?;
    for (tag, &step) in (1..).zip(&sequence.steps) {
        // When the two have rolled back to different specs, they need the same one again.
        let (ours, theirs) = (&seen.skep.wanted, &seen.stock.wanted);
        let step = if ours.tasks != theirs.tasks {
            Step::Scale(ours.tasks as u64)
        } else if ours.image != theirs.image {
            Step::Update(Image::Good)
        } else {
            step
        };
        tokio::join!(skep.apply(step, tag), stock.apply(step, tag));
        seen = settle(skep, stock, seed, Some(&Cause { step, before: seen })).await?;
    }
    Ok(())
}

/// Waits until both services have settled and differ at most as documented.
async fn settle(
    skep: &Subject<'_>,
    stock: &Subject<'_>,
    seed: u64,
    cause: Option<&Cause>,
) -> Result<Both, &'static str> {
    let started = Instant::now();
    let (mut last, mut changed_at) = (None, started);
    loop {
        sleep(POLL_INTERVAL).await;
        let seen = Both { skep: skep.look().await, stock: stock.look().await };
        if last.as_ref() != Some(&seen)
            || seen.stock.is_updating() && started.elapsed() < STOCK_TIMEOUT
        {
            changed_at = Instant::now();
        }
        let verdict = explain(&seen, cause);
        if verdict.is_ok() && changed_at.elapsed() >= QUIET_TIME
            || started.elapsed() >= SETTLE_TIMEOUT
        {
            let step = cause.map_or("create".to_owned(), |cause| format!("{:?}", cause.step));
            println!("seed {seed}: {step}: {seen:?}: {verdict:?}");
            return verdict.map(|_| seen);
        }
        last = Some(seen);
    }
}
