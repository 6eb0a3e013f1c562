//! Ends the problems of backups that only the operator can judge.

use skep_objects::{backups::backup_verdict::is_shrunk, quote::bare};
use skep_proto::skep::{AcceptBackupsRequest, BackupFailure};
use skep_records::{backups::statuses, save};
use skep_restic::catalog::Catalog;
use skep_store::Tx;
use skep_volumes::{Result, refuse};

use crate::{Backups, maintenance, runs, stored_repository, survey, swarm_name, writers};

impl Backups {
    /// Returns a sentence for each problem that has ended. Changes nothing if one is not there.
    pub async fn accept(&self, request: &AcceptBackupsRequest) -> Result<Vec<String>> {
        let catalog = if request.foreign { Some(self.catalog().await?) } else { None };
        let accept = |tx: &mut Tx| -> Result<Vec<String>> {
            stored_repository(tx)?;
            let mut accepted = Vec::new();
            for name in &request.volumes {
                accepted.extend(accept_volume(tx, name)?);
            }
            if let Some(catalog) = &catalog {
                accepted.push(accept_foreign(tx, catalog)?);
            }
            Ok(accepted)
        };
        Ok(self.volumes.store.update(accept).await?)
    }
}

fn accept_volume(tx: &mut Tx, name: &str) -> Result<Vec<String>> {
    let mut accepted = Vec::new();
    for mut status in statuses(tx) {
        let has_failed_drill = status.failure() == BackupFailure::Unusable
            && (status.service_name == name
                || status.drilled_volumes.iter().any(|one| one == name));
        if status.volume == name && is_shrunk(&status) {
            // Only this drop is accepted. The next one may be a second loss.
            status.last.get_or_insert_default().shrunk_from_bytes = 0;
            accepted.push(format!("The size of the last backup of {name} counts as right."));
        } else if has_failed_drill {
            runs::clear_failure(&mut status);
            accepted.push(format!("The failed drill of {} no longer counts.", status.service_name));
        } else {
            continue;
        }
        save(tx, &status)?;
    }
    if accepted.is_empty() {
        return refuse(format!(
            "{} has neither a backup that is much smaller nor a failed drill; see 'skep backup status'",
            bare(name)
        ));
    }
    Ok(accepted)
}

fn accept_foreign(tx: &mut Tx, catalog: &Catalog) -> Result<String> {
    let swarm = swarm_name(tx)?;
    let foreign = writers::unaccepted(tx, &swarm, catalog)?;
    writers::accept(tx, &swarm, &foreign)?;
    survey::record_foreign(tx, catalog)?;
    maintenance::forget_failed_cleanups(tx)?;
    Ok(format!(
        "Foreign backups that no longer stop the cleanup: {}. They stay in the repository.",
        foreign.len()
    ))
}
