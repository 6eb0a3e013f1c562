//! Due times, and the transactions that start runs for them. Tests with tasks are in `skepd`.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_ca::Clock;
use skep_proto::{
    skep::{JobRun, JobRunState},
    swarmkit::{Annotations, JobStatus, ReplicatedJob, Service, ServiceSpec, service_spec::Mode},
};
use skep_records::{
    job_schedule,
    testing::{Flaw, store_unreadable},
};
use skep_store::{
    Store,
    solo::{Solo, lead_alone},
};

use crate::{
    Schedule,
    runs::{Next, start_now, step},
};

/// The beginning of 2026.
const START: i64 = 1_767_225_600;
const END: i64 = START + 365 * 24 * 3600;

/// A job whose runs never end by themselves.
struct Job {
    store: Store,
    clock: Clock,
    _solo: Solo,
}

impl Job {
    async fn new(labels: &[(&str, &str)]) -> Job {
        Job::with_clock(labels, Clock::manual(UNIX_EPOCH + Duration::from_secs(START as u64))).await
    }

    async fn with_clock(labels: &[(&str, &str)], clock: Clock) -> Job {
        let time = clock.clone();
        let store = Store::new(Arc::new(move || time.now()), StdRng::seed_from_u64(1));
        let _solo = lead_alone(&store);
        let labels =
            labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: "job".into(), labels, ..Default::default() }),
            mode: Some(Mode::ReplicatedJob(ReplicatedJob {
                max_concurrent: 1,
                total_completions: 1,
            })),
            ..Default::default()
        };
        let service = Service {
            id: "job".into(),
            spec: Some(spec),
            job_status: Some(JobStatus::default()),
            ..Default::default()
        };
        store.update(|tx| tx.create(service)).await.unwrap();
        Job { store, clock, _solo }
    }

    async fn step_at(&self, seconds: i64) -> Next {
        let time = UNIX_EPOCH + Duration::from_secs(seconds as u64);
        self.clock.advance(time.duration_since(self.clock.now()).unwrap());
        self.store.update(|tx| step(tx, "job".parse().unwrap())).await.unwrap()
    }

    fn runs(&self) -> Vec<JobRun> {
        job_schedule::get(&self.store.view(), "job").unwrap().runs
    }
}

/// The due times of the year, found by walking through it as a wall clock does, without the
/// library.
fn expected(zone: &TimeZone, matches: fn(DateTime) -> bool, repeats: bool) -> Vec<i64> {
    const QUARTER: i64 = 15 * 60;
    let shown = |time: i64| zone.to_datetime(Timestamp::from_second(time).unwrap());
    let (mut due, mut latest) = (BTreeSet::new(), shown(START));
    for time in (START + QUARTER..END).step_by(QUARTER as usize) {
        if repeats && matches(shown(time)) {
            due.insert(time);
        }
        while latest < shown(time) {
            latest += Duration::from_secs(QUARTER as u64);
            due.extend((!repeats && matches(latest)).then_some(time));
        }
    }
    due.into_iter().collect()
}

#[tokio::test]
async fn after_an_outage_only_the_last_due_time_runs_and_only_if_it_is_not_too_late() {
    let job = Job::new(&[("skep.cron", "0 3 * * *"), ("skep.cron.overlap", "replace")]).await;
    let at_three = |day: i64| START + day * 86_400 + 3 * 3600;
    assert_eq!(job.step_at(START).await, Next::At(at_three(0)));
    assert_eq!(job.step_at(at_three(200) + 3601).await, Next::At(at_three(201)));
    job.step_at(at_three(300) + 3600).await;
    let found: Vec<_> = job
        .runs()
        .iter()
        .map(|run| (run.state(), run.due_at.unwrap().seconds, run.last_due_at.map(|at| at.seconds)))
        .collect();
    assert_eq!(
        found,
        [
            (JobRunState::Missed, at_three(0), Some(at_three(299))),
            (JobRunState::Running, at_three(300), None)
        ]
    );
}

#[test]
fn the_last_of_millions_of_due_times_is_found_quickly() {
    let schedule = Schedule::parse("* * * * 1 *", None).unwrap();
    assert_eq!(schedule.last(START, END - 1), START + 31 * 86_400 - 1);
}

#[test]
fn expressions_are_read_as_people_write_them() {
    for (text, seconds) in [
        (" 0  3 * * * ", 3 * 3600),
        ("\"0 3 * * *\"", 3 * 3600),
        ("0/10 * * * * *", 10),
        ("0 0 2 jan,Feb ?", 86_400),
        ("@Daily", 86_400),
        ("@every 90s", 90),
        ("CRON_TZ=Asia/Tokyo 0 10 * * *", 3600),
    ] {
        assert_eq!(
            Schedule::parse(text, None).map(|schedule| schedule.next(START)),
            Ok(Some(START + seconds)),
            "{text}"
        );
    }

    for text in [
        "",
        "daily",
        "* * * *",
        "60 * * * *",
        "*/0 * * * *",
        "0 0 30 2 *",
        "@every 0",
        "@every 1.5s",
        "@reboot",
        "TZ=Mars 0 3 * * *",
        "0 ３ * * *",
    ] {
        assert!(Schedule::parse(text, None).is_err(), "{text}");
    }
}

#[tokio::test]
async fn a_job_with_an_unreadable_record_does_not_run_again() {
    for flaw in Flaw::ALL {
        let job = Job::new(&[("skep.cron", "@every 1m"), ("skep.cron.overlap", "replace")]).await;
        job.step_at(START).await;
        job.step_at(START + 60).await;
        assert_eq!(job.runs().len(), 1);
        let record = job_schedule::get(&job.store.view(), "job").unwrap();
        job.store.update(|tx| store_unreadable(tx, &record, flaw)).await.unwrap();
        let service = || job.store.view().get_text::<Service>("job").unwrap().clone();
        let before = service();
        assert!(job.store.update(|tx| step(tx, "job".parse().unwrap())).await.is_err());
        assert!(job.store.update(|tx| start_now(tx, &before)).await.is_err());
        assert_eq!(service(), before);
        assert!(job_schedule::get(&job.store.view(), "job").is_err());
    }
}

mod slow {
    use super::*;

    /// A leader keeps nothing but the store, so a change of leader is a step that comes late, or
    /// twice.
    #[tokio::test]
    async fn a_year_in_three_time_zones_has_no_missed_or_double_run() {
        type Matches = fn(DateTime) -> bool;
        let schedules: [(&str, Matches, bool); 4] = [
            ("30 2 * * *", |at| (at.hour(), at.minute()) == (2, 30), false),
            ("15 1,2,14 * * *", |at| [1, 2, 14].contains(&at.hour()) && at.minute() == 15, false),
            (
                "*/30 1-3 * * SUN",
                |at| {
                    (1..=3).contains(&at.hour())
                        && at.minute() % 30 == 0
                        && at.weekday().to_sunday_zero_offset() == 0
                },
                false,
            ),
            (
                "45 * * * 0",
                |at| at.minute() == 45 && at.weekday().to_sunday_zero_offset() == 0,
                true,
            ),
        ];
        let mut rng = StdRng::seed_from_u64(1);
        // Lord Howe Island moves its clocks by half an hour.
        for zone in ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe"] {
            for (text, matches, repeats) in schedules {
                let job = Job::new(&[
                    ("skep.cron", text),
                    ("skep.cron.time-zone", zone),
                    ("skep.cron.overlap", "replace"),
                ])
                .await;
                job.step_at(START).await;
                for (number, due) in
                    (1..).zip(expected(&TimeZone::get(zone).unwrap(), matches, repeats))
                {
                    job.step_at(due - 1).await;
                    let late = due + rng.random_range(0..600);
                    job.step_at(late).await;
                    job.step_at(late + 1).await;
                    let last = job.runs().pop().unwrap();
                    let at = Timestamp::from_second(due).unwrap();
                    assert_eq!(
                        (last.number, last.due_at.unwrap().seconds),
                        (number, due),
                        "{text} in {zone} at {at}"
                    );
                    assert!(last.started_at.unwrap().seconds >= due);
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_runs_on_time_after_the_date_was_set_back() {
    let began = tokio::time::Instant::now();
    let clock = Clock::from_fn(move || {
        let days_ahead = if began.elapsed() < Duration::from_secs(20) { 80 } else { 0 };
        UNIX_EPOCH + Duration::from_secs(START as u64 + 60 + days_ahead * 86_400) + began.elapsed()
    });
    let job = Job::with_clock(&[("skep.cron", "0 3 * * *")], clock.clone()).await;
    let timer = crate::run(job.store.clone(), clock);
    let _ = tokio::time::timeout(Duration::from_secs(3 * 3600), timer).await;
    let due: Vec<i64> = job.runs().iter().filter_map(|run| Some(run.due_at?.seconds)).collect();
    assert_eq!(due, [START + 3 * 3600]);
}
