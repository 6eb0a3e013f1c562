use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::*;
use crate::failures;

const SECOND: Duration = Duration::from_secs(1);

/// How many seconds a pass takes, and its result.
type Pass = (u32, Result<Next, Failure>);

/// Makes the given passes, and then passes that do nothing.
#[derive(Clone)]
struct Script {
    passes: Arc<Mutex<VecDeque<Pass>>>,
    created_at: Instant,
    /// The seconds at which passes began.
    starts: Arc<Mutex<Vec<u64>>>,
}

impl Script {
    fn new(passes: impl IntoIterator<Item = Pass>) -> Script {
        let passes = Arc::new(Mutex::new(VecDeque::from_iter(passes)));
        Script { passes, created_at: Instant::now(), starts: Arc::default() }
    }

    fn starts(&self) -> Vec<u64> {
        self.starts.lock().clone()
    }
}

impl Worker for Script {
    fn subject(&self) -> String {
        "chat".into()
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        self.starts.lock().push(self.created_at.elapsed().as_secs());
        let (seconds, result) = self.passes.lock().pop_front().unwrap_or((0, Ok(Next::OnChange)));
        sleep(seconds * SECOND).await;
        result
    }
}

fn refusal() -> Failure {
    Failure::new("cannot notify", "refused")
}

fn failing(count: usize) -> Vec<Pass> {
    vec![(0, Err(refusal())); count]
}

fn start<W: Worker + Clone>(worker: &W) -> Workers<u8, W> {
    failures::record_in_thread();
    let mut workers =
        Workers::new(Activity::Notifications, Policy::doubling(2 * SECOND, 8 * SECOND));
    workers.wake(0, |_| worker.clone());
    workers
}

/// Polls the workers for this time, as their owner does.
async fn run_for<W: Worker>(workers: &mut Workers<u8, W>, seconds: u32) {
    let polling = async {
        loop {
            workers.next_ended().await;
        }
    };
    let _ = timeout(seconds * SECOND + Duration::from_millis(10), polling).await;
}

#[tokio::test(start_paused = true)]
async fn wakes_during_a_pass_cause_one_more_pass_also_after_the_last_one() {
    for next in [Next::OnChange, Next::Gone] {
        let script = Script::new([(10, Ok(next))]);
        let mut workers = start(&script);
        for _ in 0..3 {
            run_for(&mut workers, 1).await;
            workers.wake(0, |_| unreachable!("the key has a worker"));
        }
        run_for(&mut workers, 100).await;
        assert_eq!(script.starts(), [0, 10], "{next:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pass_says_when_the_next_one_is_due() {
    let at = |seconds: u32| Next::At(Instant::now() + seconds * SECOND);
    let passes = [Next::Now, at(5), at(1000), Next::AfterBackoff, Next::Gone];
    let script = Script::new(passes.map(|next| (0, Ok(next))));
    let mut workers = start(&script);
    run_for(&mut workers, 20).await;
    workers.wake(0, |_| script.clone());
    assert_eq!(workers.next_ended().await.0, 0);
    assert_eq!(script.starts(), [0, 0, 5, 20, 22]);
    assert!(workers.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_backoff_grows_whatever_the_wakes_and_starts_again_after_a_success() {
    let script = Script::new([failing(4), vec![(0, Ok(Next::Now))], failing(1)].concat());
    let mut workers = start(&script);
    for _ in 0..23 {
        run_for(&mut workers, 1).await;
        workers.wake(0, |_| script.clone());
    }
    run_for(&mut workers, 100).await;
    assert_eq!(script.starts(), [0, 2, 6, 14, 22, 22, 24]);
}

#[tokio::test(start_paused = true)]
async fn failures_stay_through_a_long_delay_and_end_at_the_first_success() {
    let postponed = (0, Err(refusal().retry_after(3600 * SECOND)));
    let script = Script::new([failing(2), vec![postponed]].concat());
    let mut workers = start(&script);
    run_for(&mut workers, 5).await;
    assert_eq!(failures::current(), []);
    run_for(&mut workers, 3600).await;
    let failing = failures::current().remove(0);
    assert_eq!((failing.activity, failing.count), (Activity::Notifications, 3));
    assert_eq!([failing.subject, failing.text], ["chat", "cannot notify; error: refused"]);
    run_for(&mut workers, 1).await;
    assert_eq!(failures::current(), []);
}

#[tokio::test(start_paused = true)]
async fn an_unwanted_key_ends_during_its_backoff_but_not_during_its_pass() {
    let mut workers = start(&Script::new(failing(100)));
    workers.wake(1, |_| Script::new([(60, Ok(Next::Now))]));
    run_for(&mut workers, 15).await;
    assert_eq!(failures::current().len(), 1);
    workers.retain(|_| false);
    run_for(&mut workers, 0).await;
    assert_eq!(failures::current(), []);
    assert!(workers.keys().eq(&[1]));
    run_for(&mut workers, 45).await;
    assert!(workers.is_empty());
}

#[tokio::test(start_paused = true)]
async fn neither_a_hung_key_nor_a_successful_one_affects_another() {
    let mut workers = start(&Script::new([(1_000_000, Ok(Next::Gone))]));
    let script = Script::new(failing(100));
    workers.wake(1, |_| script.clone());
    run_for(&mut workers, 7).await;
    workers.wake(2, |_| Script::new([]));
    run_for(&mut workers, 1).await;
    assert_eq!(script.starts(), [0, 2, 6]);
    assert_eq!(failures::current().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_workers_cancels_the_passes_and_ends_their_failures() {
    let script = Script::new([failing(3), vec![(60, Ok(Next::Now))]].concat());
    let mut workers = start(&script);
    run_for(&mut workers, 20).await;
    assert_eq!(failures::current().len(), 1);
    drop(workers);
    sleep(SECOND).await;
    assert_eq!(failures::current(), []);
    assert_eq!(Arc::strong_count(&script.starts), 1, "the worker was dropped");
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "a bug")]
async fn a_panic_reaches_the_owner() {
    #[derive(Clone)]
    struct Broken;

    impl Worker for Broken {
        fn subject(&self) -> String {
            String::new()
        }

        async fn pass(&mut self) -> Result<Next, Failure> {
            panic!("a bug")
        }
    }

    run_for(&mut start(&Broken), 1).await;
}
