//! The invariants that a user of backups relies on. They are checked against the real contents of
//! the storage and the tasks.

use skep_proto::skep::{
    Backup, BackupStatus, ListBackupsRequest, LocalData, RestoreBackupsRequest, backup,
    backup_run::Kind, backup_status::Verdict, local_data::Coverage,
};

use super::{
    DAY, HOUR, History,
    applications::{Application, place},
    storage::{Content, Line, State, Stored},
    swarm::Event,
};
use crate::Violation;

/// Two due times of the schedule, and the time that a run takes.
const AGE_SECONDS_MAX: i64 = 2 * DAY + HOUR;
const HOURLY_AGE_SECONDS_MAX: i64 = 3 * HOUR;
/// The number of backups that the default retention keeps within 15 days, plus the backups of one
/// day since the last cleanup.
const HOURLY_BACKUPS_MAX: usize = 24 + 7 + 4 + 2 + 25;

impl History {
    /// `ok`: data that is shown as saved and ok restores, from one moment of production that is no
    /// older than the schedule allows. `whole`: no restore takes anything else, whatever is shown.
    pub(super) async fn check_verdicts(&self) -> Result<(), Violation> {
        if self.storage().state().is_down {
            return Ok(());
        }

        let statuses = self.statuses()?;
        let data = self.production.backups.local_data().await.map_err(Violation::new)?;
        for application in &self.applications {
            let is_ok = is_shown_as_ok(application, &statuses, &data);
            let names = &application.names;
            let chosen = self.chosen_backups(application).await;
            let state = self.storage().state();
            let stored = chosen.iter().flatten().filter_map(|backup| state.find(&backup.id));
            let stored = Vec::from_iter(stored);
            let contents = Vec::from_iter(stored.iter().map(|stored| stored.content));

            if contents.iter().any(|content| content.line != Line::Production) {
                return Err(violation!(
                    "whole: a restore of {names:?} takes the data of the clone"
                ));
            }
            if application.is_stopped && !is_one_moment(&contents) {
                return Err(violation!("whole: a restore of {names:?} mixes {contents:?}"));
            }
            if application.is_stopped
                && newest_good(application, &state) > 0
                && stored.len() < names.len()
            {
                return Err(violation!(
                    "whole: {names:?} has a backup, but its restore gives {chosen:?}"
                ));
            }

            let age_max =
                if application.is_hourly { HOURLY_AGE_SECONDS_MAX } else { AGE_SECONDS_MAX };
            let is_good = |(stored, name): (&&Stored, &&str)| {
                stored.data_of == place(name)
                    && !stored.content.is_broken
                    && !(stored.is_damaged && state.is_damage_known)
                    && self.now() - stored.content.moment / 1000 <= age_max
            };
            if is_ok && (stored.len() < names.len() || !stored.iter().zip(names).all(is_good)) {
                return Err(violation!("ok: {names:?} is shown as ok, but restores {contents:?}"));
            }
        }
        Ok(())
    }

    /// Returns the backups that `skep volume restore` would choose, in the order of the
    /// application's names.
    async fn chosen_backups(&self, application: &Application) -> skep_volumes::Result<Vec<Backup>> {
        let backups = &self.production.backups;
        if !application.is_stopped {
            let request =
                ListBackupsRequest { volume: application.names[0].into(), all_swarms: false };
            let mut listed = backups.list(&request, None).await?;
            listed.retain(|backup| {
                !backup.is_foreign
                    && (backup.kind() == backup::Kind::Dump) == application.is_dumped()
            });
            listed.truncate(1);
            return Ok(listed);
        }
        let volumes = application.names.iter().map(|name| (*name).to_owned()).collect();
        let request =
            RestoreBackupsRequest { volumes, stop: true, dry_run: true, ..Default::default() };
        let plan = match backups.restore(&request, None).await {
            // The newest run has left a volume out. The refusal advises to choose a run of all.
            Err(error) if error.to_string().contains("choose a run of all with --id") => {
                let backup_id = self.newest_whole_run(application).await?;
                backups.restore(&RestoreBackupsRequest { backup_id, ..request }, None).await?
            }
            plan => plan?,
        };
        let volumes = Vec::from_iter(plan.runs.into_iter().flat_map(|run| run.volumes));
        let of_name =
            |name: &&str| volumes.iter().find(|volume| volume.name == *name)?.backup.clone();
        Ok(application.names.iter().filter_map(of_name).collect())
    }

    /// The ID of a backup whose run has all data of the application; empty if there is none.
    async fn newest_whole_run(&self, application: &Application) -> skep_volumes::Result<String> {
        let listed = self.production.backups.list(&ListBackupsRequest::default(), None).await?;
        let has_all = |backup: &&Backup| {
            let parts = listed.iter().filter(|part| {
                (part.number, part.is_foreign) == (backup.number, false)
                    && application.names.contains(&part.volume.as_str())
            });
            !backup.is_foreign && parts.count() == application.names.len()
        };
        Ok(listed.iter().find(has_all).map(|backup| backup.id.clone()).unwrap_or_default())
    }

    /// `hourly`: after an hour without faults, the database has a backup of that hour. Without any
    /// fault, the cleanups keep the last 24 hours and no more than the retention allows.
    pub(super) fn check_hourly(&self, is_calm: bool) -> Result<(), Violation> {
        let state = self.storage().state();
        let saved = state.stored.iter().filter(|stored| {
            stored.data_of == "shop_data" && stored.content.line == Line::Production
        });
        let ages = Vec::from_iter(saved.map(|stored| self.now() - stored.content.moment / 1000));
        if is_calm && !ages.iter().any(|age| *age < HOUR) {
            return Err(violation!("hourly: no backup of this hour; their ages are {ages:?}"));
        }
        let of_last_day = ages.iter().filter(|age| **age < DAY - HOUR / 2).count();
        let is_wrong = of_last_day < ages.len().min(24) || ages.len() > HOURLY_BACKUPS_MAX;
        if self.is_faultless && is_wrong {
            return Err(violation!("hourly: the cleanups have left backups of the ages {ages:?}"));
        }
        Ok(())
    }

    /// `kept`: the newest good backup of each application is never deleted.
    pub(super) fn check_kept(&mut self) -> Result<(), Violation> {
        let storage = self.storage().clone();
        for (application, known) in self.applications.iter().zip(&mut self.newest_good) {
            let newest = newest_good(application, &storage.state());
            if newest < std::mem::replace(known, newest) {
                return Err(violation!(
                    "kept: the newest good backup of {:?} is gone",
                    application.names
                ));
            }
        }
        Ok(())
    }

    /// `start`: a task starts only on its data, which is from one moment, or with a dump one run.
    /// `window`: it is stopped only in the two hours after 03:00, or for the operator. An hourly
    /// backup never stops it.
    pub(super) fn check_tasks(&mut self, may_stop: bool) -> Result<(), Violation> {
        for event in std::mem::take(&mut *self.production.events.lock()) {
            match event {
                Event::Start { service, found } => {
                    // The files beside a dump are saved after it, while the task runs.
                    let mut applications = self.applications.iter();
                    let has_dump = applications.any(|it| it.service == service && it.is_dumped());
                    let is_of_one_run = found.windows(2).all(|pair| {
                        pair[0].line == pair[1].line
                            && (pair[0].moment - pair[1].moment).abs() < HOUR * 1000
                    });
                    let is_consistent =
                        if has_dump { is_of_one_run } else { is_one_moment(&found) };
                    if !is_consistent || found.iter().any(|content| content.moment == 0) {
                        return Err(violation!("start: {service} has started on {found:?}"));
                    }
                }
                Event::Stop { service, at } => {
                    let is_in_window = (3 * HOUR..5 * HOUR + 600).contains(&(at % DAY));
                    let is_only_paused = self.is_hourly && service == "shop_db";
                    if !may_stop && (!is_in_window || is_only_paused) {
                        return Err(violation!(
                            "window: {service} was stopped at {} h",
                            at % DAY / HOUR
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    /// `progress`: after a night without faults of the storage or the machines, these services and
    /// the state have a backup of that night.
    pub(super) fn check_progress(&self, services: &[&str]) -> Result<(), Violation> {
        for status in self.statuses()? {
            let is_due = match status.kind() {
                Kind::Volumes => services.contains(&status.service_name.as_str()),
                kind => kind == Kind::Swarm,
            };
            let saved_at = status.last.as_ref().map_or(0, |last| last.created_at);
            if is_due && !status.schedule.is_empty() && self.now() - saved_at > DAY {
                return Err(violation!("progress: no backup of last night: {status:?}"));
            }
        }
        Ok(())
    }

    pub(super) fn statuses(&self) -> Result<Vec<BackupStatus>, Violation> {
        Ok(self.production.backups.summary().map_err(Violation::new)?.statuses)
    }
}

/// Returns whether `skep backup status` shows all data of the application as saved, and every
/// volume backup of it as OK.
fn is_shown_as_ok(
    application: &Application,
    statuses: &[BackupStatus],
    data: &[LocalData],
) -> bool {
    application.names.iter().all(|name| {
        let is_saved =
            data.iter().any(|data| data.name == *name && data.coverage() == Coverage::Saved);
        let mut of_data = statuses.iter().filter(|status| {
            status.kind() == Kind::Volumes
                && (status.volume == *name || status.service_name == application.service)
        });
        is_saved && of_data.all(|status| status.verdict() == Verdict::Ok)
    })
}

fn is_one_moment(contents: &[Content]) -> bool {
    contents.windows(2).all(|pair| pair[0] == pair[1])
}

/// The newest moment of which production has confirmed backups for all of the application; 0 if
/// there is none. A part of a run that has failed later does not count, and neither does one whose
/// partner from the same moment is gone.
pub fn newest_good(application: &Application, state: &State) -> i64 {
    let tag = |stored: &Stored, key: &str| {
        stored.snapshot.tags.iter().find(|tag| tag.starts_with(key)).cloned()
    };
    let own = Vec::from_iter(
        state.stored.iter().filter(|stored| stored.content.line == Line::Production),
    );
    let receipts = Vec::from_iter(own.iter().filter(|stored| stored.data_of.is_empty()));
    let receipt = |stored: &Stored| {
        let attempt = tag(stored, "attempt=");
        receipts.iter().find(|receipt| tag(receipt, "attempt=") == attempt).copied()
    };

    let is_good = |stored: &&&Stored| {
        let Some(confirmed) = receipt(stored).filter(|_| !stored.content.is_broken) else {
            return false;
        };
        let history = tag(confirmed, "history=");
        let parts = receipts.iter().filter(|other| tag(other, "history=") == history).count();
        let wanted = tag(confirmed, "parts=").and_then(|tag| tag["parts=".len()..].parse().ok());
        let is_stored = |name: &&str| {
            let is_part =
                |other: &&&Stored| other.data_of == place(name) && other.content == stored.content;
            own.iter().filter(is_part).any(|other| receipt(other).is_some())
        };
        wanted.is_some_and(|wanted| parts >= wanted)
            && (!application.is_stopped || application.names.iter().all(is_stored))
    };

    let first = place(application.names[0]);
    let newest_first = own.iter().rev().filter(|stored| stored.data_of == first);
    newest_first.filter(is_good).map(|stored| stored.content.moment).next().unwrap_or(0)
}
