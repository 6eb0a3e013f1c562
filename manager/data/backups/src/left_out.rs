//! Leaves data out of a run if it cannot be saved, so that a large or unreadable folder of media
//! does not cost the database beside it its backups.
//!
//! The other parts are a complete run, but their receipts say that it is partial. A restore then
//! asks for `--mix`, because only the operator knows whether the parts depend on each other.

use std::collections::BTreeMap;

use skep_proto::skep::{BackupRun, RunVolume, VolumeFacts, backup_run::Mode};
use skep_volumes::{VolumeError, lack_of_room, runner::Steps as _};

use crate::worker::Runner;

const TO_DECLINE: &str =
    ". To do without that data, list the other mounts in the label skep.volume-backup.only";

/// The error of a step of a backup.
pub struct StepError {
    pub error: VolumeError,
    /// The only part that the error concerns. `None` if it concerns the whole run.
    pub part: Option<String>,
}

pub type StepResult<T = ()> = Result<T, StepError>;

impl From<VolumeError> for StepError {
    fn from(error: VolumeError) -> StepError {
        StepError { error, part: None }
    }
}

/// Attributes an error to a part, unless it is about the node, the leader or the repository.
pub fn of_part(name: &str) -> impl FnOnce(VolumeError) -> StepError {
    move |error| {
        let is_of_part = matches!(
            error,
            VolumeError::Refused(_) | VolumeError::Denied(_) | VolumeError::Record(_)
        );
        StepError { error, part: (is_of_part && !name.is_empty()).then(|| name.to_owned()) }
    }
}

/// Takes a part out of a run. The run must have another one.
pub fn leave_out(run: &mut BackupRun, name: &str, error: String) {
    let Some(index) = run.volumes.iter().position(|part| part.name == name) else { return };
    // The mounts beside a dump are saved as files.
    if index == 0 && run.mode() == Mode::Command {
        run.set_mode(Mode::Files);
        run.missing.clear();
    }
    let part = run.volumes.remove(index);
    run.left_out.push(RunVolume { backup: None, ..part });
    run.left_out_errors.insert(name.to_owned(), error);
}

impl Runner {
    /// Fails if the node has room for no part.
    pub(crate) async fn leave_out_oversized(&mut self) -> StepResult {
        // The copy of an interrupted attempt must not count against the next one.
        self.discard().await;
        let mut copies = Vec::new();
        for name in self.run.names() {
            let inspected = self.backups.volumes.inspect(&self.run.node_id, &name).await;
            let mut facts = inspected.map_err(of_part(&name))?;
            if self.run.mode() == Mode::Pause {
                adjust_for_pause(&mut facts);
            }
            copies.push(facts);
        }

        let Some(lack) = copies.first().and_then(|disk| lack_of_room(&copies, disk)) else {
            return Ok(());
        };
        let lack = format!("{} has room for {lack}", self.run.hostname);
        let error =
            self.for_deployers(VolumeError::Refused(format!("{lack}; free some space there")));
        let fitting = fitting(&copies);
        if fitting.is_empty() {
            return Err(error.into());
        }

        let leave_out_others = |run: &mut BackupRun| {
            for (index, name) in run.names().iter().enumerate() {
                if !fitting.contains(&index) {
                    leave_out(run, name, error.to_string());
                }
            }
        };
        Ok(self.set(leave_out_others).await?)
    }
}

fn adjust_for_pause(facts: &mut VolumeFacts) {
    // An hourly backup must not delete the data with which a restore can be undone.
    facts.free_bytes = facts.free_bytes.saturating_sub(facts.kept_bytes);
    // The copy of the last run is on the disk already, and only has to grow.
    if facts.spare_bytes > 0 {
        facts.size_bytes = facts.size_bytes.saturating_sub(facts.spare_bytes);
        facts.files = 0;
    }
}

/// Returns the indexes of as many copies as fit on the disk together, smallest first.
fn fitting(copies: &[VolumeFacts]) -> Vec<usize> {
    let mut by_size = Vec::from_iter(copies.iter().enumerate());
    by_size.sort_by_key(|(_, facts)| (facts.size_bytes, facts.files));
    let (mut indexes, mut chosen) = (Vec::new(), Vec::new());
    for (index, facts) in by_size {
        chosen.push(facts.clone());
        if lack_of_room(&chosen, &copies[0]).is_none() {
            indexes.push(index);
        } else {
            chosen.pop();
        }
    }
    indexes
}

/// Returns a message that says which data a run left out, why, and what to do. Returns `None` if
/// the run left nothing out.
pub fn explanation(run: &BackupRun) -> Option<String> {
    let mut by_error: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, error) in &run.left_out_errors {
        by_error.entry(error).or_default().push(name);
    }
    let sentence = |(error, names): (&str, Vec<&str>)| {
        format!("it has left out {}, because {error}", names.join(", "))
    };
    let sentences = Vec::from_iter(by_error.into_iter().map(sentence));
    (!sentences.is_empty()).then(|| sentences.join(". Also, ") + TO_DECLINE)
}

/// Returns the message of a run that has failed with this error. The run gets its left-out parts
/// back, because it has saved none of the others either.
pub fn after_failure(run: &mut BackupRun, error: String) -> String {
    run.left_out_errors.retain(|_, other| *other != error);
    let others = explanation(run);
    run.volumes.splice(..0, std::mem::take(&mut run.left_out));
    run.left_out_errors.clear();
    match others {
        Some(others) => format!("{error}. Also, {others}"),
        None => error,
    }
}
