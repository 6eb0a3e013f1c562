//! Months of backups, with the leader's real store and control loops. Raft and the network take no
//! part, because their timers would make a month too slow, and the clock skips idle time.
//!
//! Each night, faults begin or end, the backups and the cleanup run, and the `rules` are checked.
//! Some histories have weeks of hourly backups with a pause instead, in which no day is skipped.
//! Finally the faults end, a machine is lost, and its services must come back from their backups.

mod applications;
mod faults;
mod machines;
mod rules;
pub(crate) mod storage;
mod swarm;

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_ca::Clock;
use skep_control::control::service as services;
use skep_objects::{
    labels,
    task::containers::{is_running, service, tasks_of},
    time::unix_seconds,
    volumes::spec_name,
};
use skep_proto::skep::{
    AddRepositoryRequest, BackupRun, ResticAccess, RestoreBackupsRequest,
    backup_run::{Mode, Phase},
};
use skep_records::backups::open_runs;
use tokio::time::sleep;

use self::{
    applications::Application,
    faults::Fault,
    machines::{Dump, Machines},
    storage::Storage,
    swarm::Swarm,
};
use crate::{
    Violation,
    one_leader::{self, TICK},
    plan::pick,
    timeline,
};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// Nights with backups. Up to a month lies between them, in which the swarm is switched off.
const NIGHTS: usize = 10;
/// Each seed that is a multiple of this has hourly backups. Such a history takes ten times as long.
const HOURLY_SEEDS: u64 = 16;
const HOURLY_DAYS: usize = 15;
/// The leader looks for due runs this often.
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(10);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(400);

struct History {
    rng: StdRng,
    clock: Clock,
    production: Swarm,
    clone: Option<Swarm>,
    applications: Vec<Application>,
    /// For each application, the moment of the newest good backup so far.
    newest_good: Vec<i64>,
    /// The faults that this seed has.
    faults: Vec<Fault>,
    is_hourly: bool,
    /// Whether it has had no fault so far.
    is_faultless: bool,
}

/// Runs the history of a seed.
pub fn run(seed: u64) -> Result<(), Violation> {
    one_leader::run(async |clock| {
        let is_hourly = seed.is_multiple_of(HOURLY_SEEDS);
        History::start(clock, StdRng::seed_from_u64(seed), is_hourly).await?.run().await
    })
}

impl History {
    async fn start(clock: Clock, mut rng: StdRng, is_hourly: bool) -> Result<History, Violation> {
        let production =
            Swarm::new(clock.clone(), Machines::new(Storage::default()), &mut rng).await;
        let (specs, applications) = applications::random(&mut rng, is_hourly);
        let mut faults = Fault::random_subset(&mut rng);
        if is_hourly && rng.random_bool(0.3) {
            faults.clear();
        }
        let is_faultless = faults.is_empty();
        timeline::record("plan", format_args!("{applications:?} {faults:?}"));

        for spec in specs {
            let id = spec_name(&spec).replace('_', "");
            let created = production.store().update(|tx| services::insert(tx, id, &spec)).await;
            created.map_err(Violation::new)?;
            sleep(4 * TICK).await;
        }

        let access = ResticAccess {
            url: "/backups".into(),
            password: "secret".into(),
            ..Default::default()
        };
        let request = AddRepositoryRequest { access: Some(access), ..Default::default() };
        production.backups.add(request).await.map_err(Violation::new)?;

        let newest_good = vec![0; applications.len()];
        let mut history = History {
            rng,
            clock,
            production,
            clone: None,
            applications,
            newest_good,
            faults,
            is_hourly,
            is_faultless,
        };
        history.settle().await?;
        history.production.events.lock().clear();
        Ok(history)
    }

    async fn run(mut self) -> Result<(), Violation> {
        for _ in 0..if self.is_hourly { HOURLY_DAYS } else { NIGHTS } {
            let days = pick(&mut self.rng, &[1, 1, 1, 2, 14, 35]);
            self.change_faults().await?;
            self.night(days).await?;
        }
        self.repair().await?;
        self.night(1).await?;
        self.check_progress(&["shop_db", "media_app", "blog_db", "blog_worker"])?;
        self.lose_machine().await
    }

    /// The backups at 03:00, the cleanup at 05:30, and the drills and retries at 13:00.
    async fn night(&mut self, days_later: i64) -> Result<(), Violation> {
        if self.is_hourly {
            return self.hourly_day().await;
        }
        let midnight = (self.now() / DAY + days_later) * DAY;
        let mut is_calm = true;
        for minutes in [180, 190, 330, 780] {
            let has_waiting_runs = !open_runs(&self.production.store().view()).is_empty();
            // The next step catches up with a time that is left out.
            if minutes != 180 && !has_waiting_runs && self.rng.random_bool(0.6) {
                continue;
            }
            self.skip_to(midnight + minutes * 60);
            is_calm &= !self.interrupt().await;
            self.settle().await?;
            self.check_tasks(false)?;
            self.check_kept()?;
        }
        if is_calm && self.can_save() {
            self.check_progress(&["shop_db", "media_app"])?;
        }
        self.check_verdicts().await
    }

    /// Steps through each of the next 24 full hours. The cleanup of 05:30 runs beside the backups
    /// of 06:00.
    async fn hourly_day(&mut self) -> Result<(), Violation> {
        for _ in 0..24 {
            self.skip_to((self.now() / HOUR + 1) * HOUR);
            let is_calm = !self.interrupt().await && self.can_save();
            self.settle().await?;
            self.check_tasks(false)?;
            self.check_hourly(is_calm)?;
        }
        self.check_kept()?;
        self.check_verdicts().await
    }

    /// Whether the storage takes backups, and the nodes have room for all copies.
    fn can_save(&self) -> bool {
        self.storage().works() && !self.production.machines.has_little_room()
    }

    /// Waits until the due runs have ended, apart from a dump that hangs and those behind it.
    async fn settle(&mut self) -> Result<(), Violation> {
        sleep(SCHEDULE_INTERVAL + TICK).await;
        let hangs = *self.production.machines.dump.lock() == Dump::Hangs;
        let is_hanging =
            |run: &BackupRun| hangs && (run.mode(), run.phase()) == (Mode::Command, Phase::Copying);
        let mut calm_ticks = 0;
        for _ in 0..SETTLE_TIMEOUT.div_duration_f64(TICK) as u32 {
            let swarms = [&self.production].into_iter().chain(&self.clone);
            let mut open = swarms.flat_map(|swarm| open_runs(&swarm.store().view()));
            let is_busy = open.any(|run| !is_hanging(&run) && (run.started_at > 0 || !hangs));
            calm_ticks = if is_busy { 0 } else { calm_ticks + 1 };
            // The queue looks at waiting runs every 5 s.
            if calm_ticks > if hangs { 11 } else { 0 } {
                return Ok(());
            }
            sleep(TICK).await;
        }
        Err(violation!(
            "progress: runs do not end: {:?}",
            open_runs(&self.production.store().view())
        ))
    }

    /// `recovery`: after `skep volume restore --all`, the services with backups run again, also
    /// a database whose labels say which volume its dump covers.
    async fn lose_machine(&mut self) -> Result<(), Violation> {
        // In half of the histories, the last night has failed in the middle of a run.
        if self.rng.random_bool(0.5) {
            self.is_faultless = false;
            self.storage().state().room = Some(self.rng.random_range(2..12));
            self.night(1).await?;
            self.storage().state().room = None;
        }

        let view = self.production.store().view();
        let blog = service(&view, "blog_db").and_then(|service| service.spec.as_ref());
        let can_load =
            blog.and_then(|spec| labels::text(spec, labels::VOLUME_BACKUP_DUMP_OF)).is_some();
        drop(view);
        let mut saved = vec!["shop_db", "media_app"];
        saved.extend(can_load.then_some("blog_db"));

        let name = pick(&mut self.rng, &saved);
        let lost = self.node_of(name).ok_or_else(|| violation!("{name} does not run"))?;
        timeline::record("fault", format_args!("{lost} is lost with {name}"));
        self.production.replace_machine(&lost, "node3").await;
        sleep(SCHEDULE_INTERVAL).await;
        let request = RestoreBackupsRequest { stop: true, ..Default::default() };
        let plan = self.production.backups.restore(&request, None).await.map_err(Violation::new)?;
        timeline::record("operator", format_args!("restore --all: {:?}", plan.warnings));
        self.settle().await?;
        if let Some(down) = saved.into_iter().find(|name| self.node_of(name).is_none()) {
            return Err(violation!("recovery: {down} does not run; {:?}", plan.warnings));
        }
        self.check_tasks(true)
    }

    /// The node of a service's running task.
    fn node_of(&self, name: &str) -> Option<String> {
        let view = self.production.store().view();
        let running = tasks_of(&view, service(&view, name)?).find(|task| is_running(task));
        running.map(|task| task.node_id.clone())
    }

    fn storage(&self) -> &Storage {
        &self.production.machines.storage
    }

    fn now(&self) -> i64 {
        unix_seconds(self.clock.now())
    }

    fn skip_to(&self, time: i64) {
        one_leader::advance(
            &self.clock,
            Duration::from_secs((time - self.now()).try_into().unwrap_or(0)),
        );
    }
}
