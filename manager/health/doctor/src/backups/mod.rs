//! Backups in the swarm's repository, by the verdicts on the stored results.

mod drills;
pub mod missing;
pub mod restores;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Title, finding::shortened, title,
};
use skep_input::{duration::duration_text, quantities::memory_text};
use skep_objects::{
    backups::{
        BackupPolicy,
        backup_verdict::{is_shrunk, judge},
    },
    names,
    task::containers::service,
};
use skep_proto::{
    pairing::has_managers_state,
    skep::{
        BackupFailure, BackupRepository, BackupStatus, backup_run::Kind, backup_status::Verdict,
    },
    swarmkit::{Node, Service},
};
use skep_records::{ReadError, backups as records, list};
use skep_store::Tables;

use crate::{Facts, LISTED_MAX, objects};

const OVERDUE_ADVICE: &str = "Two due times have passed without a success. See its schedule:";

/// Failed, overdue and shrunk backups, and the age of the last good ones.
pub fn backups(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let repository = match records::repository(tables) {
        Ok(Some(repository)) => repository,
        Ok(None) => return Vec::from_iter(without_repository(tables)),
        Err(error) => return vec![unreadable(error)],
    };
    let now = skep_https::seconds(facts.now);
    let mut statuses = records::statuses(tables);
    judge(&mut statuses, now);
    statuses.retain(|status| !status.schedule.is_empty() || status.kind() == Kind::Drill);
    let results = Results { tables, statuses, now };
    let mut found =
        Vec::from_iter(results.statuses.iter().filter_map(|status| results.of_swarm(status)));
    found.extend(results.statuses.iter().find(|status| status.foreign_backups > 0).map(foreign));
    found.extend(list::<BackupStatus>(tables, &[]).find_map(Result::err).map(unreadable));
    found.extend(results.failed_volumes().into_iter().take(LISTED_MAX));
    found.extend(results.overdue_volumes());
    found.extend(results.volumes().filter_map(|status| results.shrunk(status)).take(LISTED_MAX));
    let drills = results.statuses.iter().filter(|status| status.kind() == Kind::Drill);
    let mut drills =
        Vec::from_iter(drills.filter_map(|status| drills::result(tables, status, now)));
    drills.sort_by_key(|finding| finding.severity);
    found.extend(drills.into_iter().take(LISTED_MAX));
    found.extend(results.on_same_disk());
    found.extend(shared_key(tables, &repository));
    found.extend(results.good_volumes());
    found
}

/// Formats the time since `then`, rounded up to minutes.
pub fn age(now: i64, then: i64) -> String {
    duration_text(Duration::from_secs(now.abs_diff(then).div_ceil(60) * 60))
}

/// Reports an unreadable backup record. The leader starts no run without the record of the
/// repository, or that of the run's schedule.
fn unreadable(error: ReadError) -> Finding {
    let title = title!("a record about backups cannot be read");
    Finding::problem(Id::BackupRepository, title, format!("backups are not made, because {error}"))
        .advice(Risk::None, "See docs/operations/troubleshooting.md.")
}

fn without_repository(tables: &Tables) -> Option<Finding> {
    let services = tables.all::<Service>().map(|service| &**service);
    let labelled = Vec::from_iter(services.filter(|service| BackupPolicy::of(service).is_some()));
    if labelled.is_empty() {
        return None;
    }
    let names = Vec::from_iter(labelled.iter().copied().map(names::service));
    let title = title!("the swarm has no repository for backups");
    let what = format!(
        "the volumes of {} get no backups, because the swarm has no repository",
        shortened(&names)
    );
    let finding = Finding::problem(Id::BackupRepository, title, what)
        .advice(Risk::None, "Add one:")
        .actions([add_repository(&[])]);
    Some(finding.objects(labelled.into_iter().map(objects::service)))
}

struct Results<'t> {
    tables: &'t Tables,
    /// The backup statuses that have a schedule, and those of drills.
    statuses: Vec<BackupStatus>,
    now: i64,
}

/// The words for the runs of a kind that concerns the whole swarm.
struct SwarmWork {
    id: Id,
    subject: &'static str,
    failed: Title,
    overdue: Title,
    /// The arguments of `skep` that start it.
    command: &'static [&'static str],
    risk: Risk,
}

impl SwarmWork {
    fn of(kind: Kind) -> Option<SwarmWork> {
        match kind {
            Kind::Swarm => Some(SwarmWork {
                id: Id::SwarmBackup,
                subject: "backup of the swarm's state",
                failed: title!("the backup of the swarm's state has failed"),
                overdue: title!("the backup of the swarm's state is overdue"),
                command: &["backup", "run", "--swarm"],
                risk: Risk::None,
            }),
            Kind::Check => Some(SwarmWork {
                id: Id::BackupCheck,
                subject: "check of the repository",
                failed: title!("the check of the repository has failed"),
                overdue: title!("the check of the repository is overdue"),
                command: &["backup", "check"],
                risk: Risk::None,
            }),
            Kind::Cleanup => Some(SwarmWork {
                id: Id::BackupCleanup,
                subject: "cleanup of the repository",
                failed: title!("the cleanup of the repository has failed"),
                overdue: title!("the cleanup of the repository is overdue"),
                command: &["backup", "prune"],
                risk: Risk::LosesData,
            }),
            Kind::Volumes | Kind::Restore | Kind::Drill => None,
        }
    }
}

impl Results<'_> {
    /// Reports the result of the backup of the swarm's state, of the check, or of the cleanup.
    fn of_swarm(&self, status: &BackupStatus) -> Option<Finding> {
        let SwarmWork { id, subject, failed, overdue, command, risk } =
            SwarmWork::of(status.kind())?;
        // These have their own findings, and stop the cleanup.
        let stops_cleanup = |other: &BackupStatus| other.is_damaged || other.foreign_backups > 0;
        if status.kind() == Kind::Cleanup && self.statuses.iter().any(stops_cleanup) {
            return None;
        }
        let last = match status.succeeded_at {
            0 => format!("no {subject} has succeeded yet"),
            at => format!("the last good {subject} was {} ago", age(self.now, at)),
        };
        let finding = match status.verdict() {
            Verdict::Damaged => return Some(damage(status)),
            Verdict::Failed if status.failure() == BackupFailure::AppendOnly => {
                return Some(append_only(status));
            }
            Verdict::Failed => {
                let what = format!("the {subject} has failed; {last}");
                Finding::problem(id, failed, what).quote(&retry_advice(status))
            }
            Verdict::Overdue => {
                Finding::problem(id, overdue, last).advice(Risk::None, OVERDUE_ADVICE)
            }
            _ if status.kind() == Kind::Cleanup => return None,
            Verdict::Scheduled => {
                let what =
                    format!("the first {subject} is due in {}", age(self.now, status.next_at));
                return Some(Finding::fine(id, what));
            }
            Verdict::Ok => return Some(Finding::fine(id, last)),
            _ => return None,
        };
        let start = Action::skep(risk, ActionKind::RunBackup, command.iter().copied());
        Some(finding.actions([show_backups(), start]))
    }

    /// Reports failed volume backups, with one finding for each cause, because a repository that is
    /// down fails all backups.
    fn failed_volumes(&self) -> Vec<Finding> {
        let mut by_cause: BTreeMap<&str, Vec<&BackupStatus>> = BTreeMap::new();
        for status in self.with_verdict(Verdict::Failed) {
            by_cause.entry(&status.error).or_default().push(status);
        }
        let finding = |failed: Vec<&BackupStatus>| {
            let title = title!("the backup has failed");
            let how = match failed[0].failure() {
                BackupFailure::Incomplete => "lacks a part of",
                _ => "has failed for",
            };
            let what = format!("the backup {how} volume {}", self.with_ages(&failed));
            let finding =
                Finding::problem(Id::BackupFailed, title, what).quote(&retry_advice(failed[0]));
            self.with_objects(finding.actions([show_backups(), run_again(&failed)]), &failed)
        };
        by_cause.into_values().map(finding).collect()
    }

    fn overdue_volumes(&self) -> Option<Finding> {
        let overdue = Vec::from_iter(self.with_verdict(Verdict::Overdue));
        if overdue.is_empty() {
            return None;
        }
        let title = title!("the backup is overdue");
        let what = format!("the backup is overdue for volume {}", self.with_ages(&overdue));
        let finding =
            Finding::problem(Id::VolumeBackup, title, what).advice(Risk::None, OVERDUE_ADVICE);
        let finding = finding.actions([show_backups(), run_again(&overdue)]);
        Some(self.with_objects(finding, &overdue))
    }

    fn shrunk(&self, status: &BackupStatus) -> Option<Finding> {
        let last = status.last.as_ref().filter(|_| is_shrunk(status))?;
        let [size, before] = [last.size_bytes, last.shrunk_from_bytes]
            .map(|bytes| memory_text(bytes.try_into().unwrap_or(i64::MAX)));
        let title = title!("the last backup is much smaller");
        let what = format!(
            "the last backup of volume {} has {size}, and the last good one had {before}",
            volume_name(status)
        );
        let advice = format!(
            "The earlier backups stay until the size recovers. If the smaller size is right, run \
             'skep backup accept {}'. Otherwise correct the cause. List the backups:",
            status.volume
        );
        let finding = Finding::problem(Id::BackupShrunk, title, what).advice(Risk::None, advice);
        let action = Action::skep(Risk::None, ActionKind::Run, ["backup", "ls", &status.volume]);
        Some(self.with_objects(finding.actions([action]), &[status]))
    }

    /// Reports the volumes whose backups are on schedule. The oldest backup comes first, because
    /// the list is truncated.
    fn good_volumes(&self) -> Option<Finding> {
        let mut good = Vec::from_iter(
            self.with_verdict(Verdict::Ok).chain(self.with_verdict(Verdict::Scheduled)),
        );
        good.sort_by_key(|status| status.last.as_ref().map(|last| last.created_at));
        let what = format!("backups are on schedule for volume {}", self.with_ages(&good));
        (!good.is_empty()).then(|| self.with_objects(Finding::fine(Id::VolumeBackup, what), &good))
    }

    fn volumes(&self) -> impl Iterator<Item = &BackupStatus> {
        self.statuses.iter().filter(|status| status.kind() == Kind::Volumes)
    }

    fn with_verdict(&self, verdict: Verdict) -> impl Iterator<Item = &BackupStatus> {
        self.volumes().filter(move |status| status.verdict() == verdict)
    }

    fn on_same_disk(&self) -> Option<Finding> {
        let exposed = Vec::from_iter(self.volumes().filter(|status| status.is_on_same_disk));
        let names = shortened(&Vec::from_iter(exposed.iter().map(|status| volume_name(status))));
        let title = title!("the repository is on the disk of the data");
        let what = format!(
            "the repository is on the same disk as {names}, so both would be lost together"
        );
        let finding = Finding::warning(Id::BackupSameDisk, title, what)
            .advice(
                Risk::None,
                "Change to a repository on another machine, and save the data there:",
            )
            .actions([
                add_repository(&["--replace"]),
                Action::skep(Risk::StopsTasks, ActionKind::Run, ["backup", "run"]),
            ]);
        (!exposed.is_empty()).then(|| self.with_objects(finding, &exposed))
    }

    /// Formats a list of volumes, each with the age of its last good backup.
    fn with_ages(&self, statuses: &[&BackupStatus]) -> String {
        let texts = statuses.iter().map(|status| match &status.last {
            Some(last) => {
                format!(
                    "{} (last saved {} ago)",
                    volume_name(status),
                    age(self.now, last.created_at)
                )
            }
            None => format!("{} (never saved)", volume_name(status)),
        });
        shortened(&Vec::from_iter(texts))
    }

    /// Users of a stack see a finding by its services.
    fn with_objects(&self, finding: Finding, statuses: &[&BackupStatus]) -> Finding {
        let volumes = statuses.iter().map(|status| status.volume.as_str());
        let services =
            statuses.iter().filter_map(|status| service(self.tables, &status.service_name));
        finding.objects(objects::volumes_and_services(volumes, services))
    }
}

fn damage(check: &BackupStatus) -> Finding {
    let what = "damage was found in the repository, so a restore may fail, also of newer backups";
    let advice = format!(
        "Repair it with restic, or add another repository. Until a check succeeds, no backups are \
         deleted. The result: {}. Check again:",
        check.error.trim_end_matches('.')
    );
    let title = title!("the repository has damaged data");
    let finding = Finding::problem(Id::BackupDamage, title, what).quote(&advice);
    finding.actions([Action::skep(Risk::None, ActionKind::RunBackup, ["backup", "check"])])
}

/// Reports that a worker may have the key that all nodes got up to 0.8.0.
fn shared_key(tables: &Tables, repository: &BackupRepository) -> Option<Finding> {
    repository.node_access.as_ref()?;
    let is_manager =
        |id: &String| tables.get_text::<Node>(id).is_some_and(|it| has_managers_state(it));
    if repository
        .key_recipients
        .as_ref()
        .is_some_and(|recipients| recipients.node_ids.iter().all(is_manager))
    {
        return None;
    }
    let title = title!("workers may have a key to all backups");
    let what = "workers may still have a key from 0.8.0 or earlier, which opens the backups of all \
                machines";
    let remove =
        Action::skep(Risk::None, ActionKind::Run, ["backup", "repository", "add", "--replace"]);
    let finding = Finding::warning(Id::BackupRepository, title, what).advice(
        Risk::None,
        "When all managers that use the repository are upgraded, remove that key:",
    );
    Some(finding.actions([remove]))
}

fn append_only(cleanup: &BackupStatus) -> Finding {
    let title = title!("the repository refuses to delete backups");
    let what = "the repository refuses to delete expired backups, so it keeps growing";
    let advice = format!("The cause: {}.", cleanup.error.trim_end_matches('.'));
    Finding::warning(Id::BackupCleanup, title, what).quote(&advice)
}

fn foreign(state: &BackupStatus) -> Finding {
    let title = title!("a copy of this swarm makes backups under its name");
    let what = format!(
        "the repository has backups under the name of this swarm that it has not made ({}), so no \
         backups are deleted",
        state.foreign_backups
    );
    let finding = Finding::problem(Id::BackupForeign, title, what).advice(
        Risk::None,
        "A manager's disk was copied, or set back to a snapshot. If no other copy runs, run \
         'skep backup accept --foreign' here. Otherwise, first run 'skep backup repository rm' on \
         the copy that is not to stay, and then accept on the one that stays. A \
         restore takes a foreign backup only by its ID. List them:",
    );
    finding.actions([Action::skep(Risk::None, ActionKind::Run, ["backup", "ls"])])
}

/// Formats the advice after a failed backup, including the error. Only administrators see the
/// advice of these findings, so the error must appear nowhere else.
fn retry_advice(status: &BackupStatus) -> String {
    let next = match status.failure() {
        BackupFailure::Incomplete | BackupFailure::LeftOut => "Then make a new backup",
        _ if !status.killed_digests.is_empty() => {
            "No backup is scheduled until the service has changed. Then make a new one"
        }
        _ => "Skep tries again by itself",
    };
    format!("The cause: {}. {next}:", status.error.trim_end_matches('.'))
}

fn show_backups() -> Action {
    Action::skep(Risk::None, ActionKind::ShowBackups, ["backup", "status"])
}

/// Builds the command that adds a repository. The operator fills in the words in capitals.
fn add_repository(options: &[&str]) -> Action {
    let words = ["backup", "repository", "add", "--password-file", "FILE", "URL"];
    Action::skep(Risk::None, ActionKind::Run, words.into_iter().chain(options.iter().copied()))
}

/// Builds the command that backs up these volumes now.
fn run_again(statuses: &[&BackupStatus]) -> Action {
    let names: BTreeSet<&str> = statuses.iter().map(|status| status.volume.as_str()).collect();
    let words = ["backup", "run"].into_iter().chain(names.iter().copied().take(LISTED_MAX));
    let action = Action::skep(Risk::None, ActionKind::RunBackup, words);
    match statuses {
        [only] => action.on(Object::named(ObjectKind::Volume, &only.volume)),
        _ => action,
    }
}

/// Returns the volume's name, with its slot after the first, because the volumes of replicas can
/// have the same name.
fn volume_name(status: &BackupStatus) -> String {
    match status.slot {
        0 | 1 => status.volume.clone(),
        slot => format!("{} of slot {slot}", status.volume),
    }
}
