//! Leaves data out of a run if the node has no room for its copy, so that a large folder of media
//! does not cost the database beside it its backups.
//!
//! The other parts are a complete run, but their receipts say that it is partial. A restore then
//! asks for `--mix`, because only the operator knows whether the parts depend on each other.

use skep_proto::skep::{BackupRun, RunVolume, VolumeFacts, backup_run::Mode};
use skep_volumes::{Result, lack_of_room, refuse};

use crate::worker::Runner;

impl Runner {
    /// Fails if the node has room for no part.
    pub(crate) async fn leave_out_oversized(&mut self) -> Result<()> {
        // The copy of an interrupted attempt must not count against the next one.
        self.discard().await;
        let mut copies = Vec::new();
        for volume in &self.run.volumes {
            let mut facts = self.backups.volumes.inspect(&self.run.node_id, &volume.name).await?;
            if self.run.mode() == Mode::Pause {
                adjust_for_pause(&mut facts);
            }
            copies.push(facts);
        }
        let Some(lack) = copies.first().and_then(|disk| lack_of_room(&copies, disk)) else {
            return Ok(());
        };
        let lack = format!("{} has room for {lack}", self.run.hostname);
        let fitting = fitting(&copies);
        if fitting.is_empty() {
            return refuse(format!("{lack}; free some space there"));
        }
        self.set(|run| {
            for (index, volume) in std::mem::take(&mut run.volumes).into_iter().enumerate() {
                if fitting.contains(&index) {
                    run.volumes.push(volume);
                } else {
                    run.left_out_errors.insert(volume.name.clone(), lack.clone());
                    run.left_out.push(RunVolume { backup: None, ..volume });
                }
            }
        })
        .await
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
    if run.left_out.is_empty() {
        return None;
    }
    let names: Vec<&str> = run.left_out.iter().map(|volume| volume.name.as_str()).collect();
    Some(format!(
        "it has left out {}, because {}; free some space there, or list the other mounts in the \
         label skep.volume-backup.only",
        names.join(", "),
        run.left_out_errors.values().next()?
    ))
}
