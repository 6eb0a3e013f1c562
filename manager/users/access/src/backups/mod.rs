//! Access rules for making, viewing and restoring the backups of a stack's volumes.
//!
//! Only the leader knows what a request would save, read and move. It asks the public functions
//! here about each of those volumes. `replies` has what users see of the results.

mod replies;
#[cfg(test)]
mod tests;

use skep_proto::{
    roles::Permission::{self, Administer, Deploy},
    skep::{
        CancelBackupRunsRequest, ListBackupsRequest, RestoreBackupsRequest, RestoreVolumeRequest,
        StartBackupRunsRequest, backup_run,
    },
};
use skep_store::Kind;

use crate::{
    Refusal, Request, Scope,
    spec::{Checker, stack_of_volume},
};

impl Scope<'_> {
    /// Whether the user may list and restore the backups that a service of `stack` has made of a
    /// volume. The name alone could also be that of a removed stack's volume.
    pub fn may_use_backup(&self, stack: &str, volume: &str) -> bool {
        !stack.is_empty()
            && self.may(Deploy, Some(stack))
            && Checker::new(self.tables, stack).own_volume(volume).is_ok()
    }

    /// Checks that the user may stop the tasks of a volume, and save, replace or move its data.
    pub fn check_volume_change(&self, name: &str) -> Result<(), Refusal> {
        self.volume_checker(Deploy, name)?.exclusive_volume(name)
    }

    /// Checks that the volume is one of a stack in which the user has the permission.
    pub(crate) fn require_volume(&self, permission: Permission, name: &str) -> Result<(), Refusal> {
        self.volume_checker(permission, name)?.own_volume(name)
    }

    /// Requires `permission` in the stack that a volume's name is reserved for, and returns that
    /// stack's checker.
    fn volume_checker<'c>(
        &'c self,
        permission: Permission,
        name: &'c str,
    ) -> Result<Checker<'c>, Refusal> {
        let stack = stack_of_volume(self.tables, name);
        self.require_for(permission, Kind::Volume, stack)?;
        let outside = || self.principal.lacks(Administer, " for a volume outside of a stack");
        Ok(Checker::new(self.tables, stack.ok_or_else(outside)?))
    }
}

/// Refuses a request that names no volumes, because it would concern the volumes of all stacks.
fn require_names(volumes: &[String], command: &str) -> Result<(), Refusal> {
    if volumes.is_empty() {
        return Err(Refusal::Denied(format!(
            "only administrators may do this for all volumes; name yours, as in '{command}'"
        )));
    }
    Ok(())
}

/// The leader leaves out the backups that the user may not use, also with `all_swarms`.
impl Request for ListBackupsRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        if self.volume.is_empty() {
            return Ok(());
        }
        scope.require_volume(Deploy, &self.volume)
    }
}

impl Request for StartBackupRunsRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        if self.kind() != backup_run::Kind::Volumes {
            let place = " for the swarm's state, checks and cleanups";
            return Err(scope.principal.lacks(Administer, place));
        }
        require_names(&self.volumes, "skep backup run VOLUME")?;
        self.volumes.iter().try_for_each(|name| scope.check_volume_change(name))
    }
}

impl Request for RestoreBackupsRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        require_names(&self.volumes, "skep volume restore VOLUME")?;
        for saved in &self.volumes {
            let filled = if self.new_name.is_empty() { saved } else { &self.new_name };
            scope.check_volume_change(filled)?;
            scope.require_volume(Deploy, saved)?;
            if !self.node_id.is_empty() {
                scope.volume_checker(Deploy, filled)?.node_of_volume(filled)?;
            }
        }
        Ok(())
    }
}

/// The leader checks the other volumes of each run.
impl Request for CancelBackupRunsRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        let volumes = Vec::from_iter((!self.volume.is_empty()).then(|| self.volume.clone()));
        require_names(&volumes, "skep backup cancel VOLUME")?;
        scope.check_volume_change(&self.volume)
    }
}

/// The leader checks whose data the node has kept. Only a node with such data can be chosen.
impl Request for RestoreVolumeRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        scope.check_volume_change(&self.name)
    }
}
