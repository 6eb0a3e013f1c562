//! A viewer sees the schedules and the runs of its stacks' volumes, and nothing of the repository.

use skep_objects::task::containers::service;
use skep_proto::{
    roles::Permission::{Deploy, View},
    skep::{
        Backup, BackupRun, BackupRuns, BackupStatus, LocalData, RepositorySummary,
        backup_run::{Kind, Phase},
    },
};

use crate::{Refusal, Scope, redact::Visible, replies::Reply, scope::stack_of, volumes::sees};

/// The text that users see instead of an error. The real one may quote restic, and so the URL of
/// the repository.
const HIDDEN_CAUSE: &str = "ask an administrator, who finds the cause in the leader's log";

fn sees_volume(scope: &Scope<'_>, name: &str) -> bool {
    scope.may(View, None) || scope.require_volume(View, name).is_ok()
}

fn sees_service(scope: &Scope<'_>, name: &str) -> bool {
    scope.may(View, None) || sees(scope, name)
}

fn deploys(scope: &Scope<'_>, service_name: &str) -> bool {
    service(scope.tables, service_name).is_some_and(|service| scope.may(Deploy, stack_of(service)))
}

impl Visible for Backup {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        sees_service(scope, &self.service_name) && sees_volume(scope, &self.volume)
    }
}

impl Visible for BackupStatus {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        let is_shown = self.is_error_for_deployers && deploys(scope, &self.service_name);
        if !self.error.is_empty() && !is_shown {
            HIDDEN_CAUSE.clone_into(&mut self.error);
        }
        self.last.take_if(|last| !sees_service(scope, &last.service_name));
        self.killed_digests.clear();
        self.drilled_volumes.retain(|name| sees_volume(scope, name));
        sees_service(scope, &self.service_name)
            && match self.kind() {
                Kind::Volumes => sees_volume(scope, &self.volume),
                kind => kind == Kind::Drill,
            }
    }
}

impl Visible for LocalData {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        self.service_names.retain(|name| sees_service(scope, name));
        scope.may(View, None) || !self.service_names.is_empty()
    }
}

impl Visible for BackupRun {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        let is_of_stack = match self.kind() {
            Kind::Volumes => sees_service(scope, &self.service_name),
            Kind::Restore => true,
            Kind::Swarm | Kind::Check | Kind::Cleanup | Kind::Drill => false,
        };
        if !is_of_stack || !self.volumes.iter().all(|volume| sees_volume(scope, &volume.name)) {
            return false;
        }
        // A command may have a password.
        self.command.clear();
        self.stack.clear();
        // Only administrators restore dumps, and these warnings quote them.
        self.warnings.clear();
        self.loading_images.clear();
        self.stopped_service_names.retain(|name| sees_service(scope, name));
        self.killed_service_names.retain(|name| sees_service(scope, name));
        let has_left_out = !std::mem::take(&mut self.left_out_errors).is_empty();
        self.left_out.retain(|volume| sees_volume(scope, &volume.name));
        if self.kind() == Kind::Restore {
            for volume in &mut self.volumes {
                // An administrator may have restored the backup of another stack.
                if let Some(backup) = &mut volume.backup
                    && !backup.show(scope)
                {
                    (backup.volume, backup.service_name, backup.swarm) = Default::default();
                }
            }
        }
        let may_read = self.is_message_for_deployers && deploys(scope, &self.service_name);
        match (self.kind(), self.phase()) {
            (Kind::Volumes, Phase::Done) if has_left_out && !may_read => {
                self.message = format!("it has left out other data; {HIDDEN_CAUSE}");
            }
            // Any other message is about damage, or about what a dump lacks.
            (Kind::Volumes, Phase::Done) => {}
            (Kind::Volumes, Phase::Failed) if may_read => {}
            (_, Phase::Failed) => HIDDEN_CAUSE.clone_into(&mut self.message),
            _ => self.message.clear(),
        }
        true
    }
}

impl Reply for BackupRuns {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        self.runs.retain_mut(|run| run.show(scope));
        self.warnings.iter_mut().for_each(|text| scope.scrub(text));
        Ok(true)
    }
}

impl Reply for RepositorySummary {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        let mut statuses = std::mem::take(&mut self.statuses);
        statuses.retain_mut(|status| status.show(scope));
        let mut local_data = std::mem::take(&mut self.local_data);
        local_data.retain_mut(|data| data.show(scope));
        *self = RepositorySummary { statuses, local_data, ..Default::default() };
        Ok(true)
    }
}
