//! Decides what the swarm keeps when a deployment leaves services out, as `skep up web` does.

use std::collections::BTreeMap;

use skep_compose::{ComposeProject, FileMerge, Objects};
use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_deployer::files::in_effect;
use skep_objects::volumes::mounts;
use skep_proto::{
    skep::{ProjectFiles, ProjectRecord, project_input::Kind},
    swarmkit::ServiceSpec,
};
use skep_records::volume_files::changes;

use super::stored_project::StoredProject;
use crate::stack::{deployments, kept};

/// A translated project.
pub struct Partial<'p> {
    pub project: &'p ComposeProject,
    pub objects: &'p Objects,
    pub record: &'p ProjectRecord,
    pub merges: &'p [FileMerge],
    /// The services of the stack, by name.
    pub running: &'p BTreeMap<String, ServiceSpec>,
}

impl Partial<'_> {
    /// Lets edits of the kept `files` reach the services that are left out, and have no changes.
    pub async fn revision_unchanged(
        &self,
        connection: &Connection,
        stored: &StoredProject,
        files: &mut ProjectFiles,
    ) -> Result<(), Failure> {
        // An edit has the held services of its deployment, and no others.
        if files.held_services.is_empty() || self.project.files().reused_payloads().is_some() {
            return Ok(());
        }
        let (stack, mut earlier) = (self.project.name(), Vec::new());
        for number in in_effect(&deployments::records(connection, stack).await?) {
            let Some(files) = kept::find(connection, stack, number).await? else { return Ok(()) };
            earlier.push(files);
        }

        // The kept files do not have the content of secrets and configs, so only the records show
        // that it changes.
        let mut sharing = files.held_services.clone();
        let has_new_content = stored.record().is_none_or(|before| self.has_new_content(before));
        sharing
            .retain(|key| has_new_content && self.shares_content(key) || self.sees_new_code(key));

        self.project.revision_unchanged(files, earlier, &stored.variables());
        sharing.retain(|key| !files.held_services.contains(key));
        files.held_services.extend(sharing);
        Ok(())
    }

    /// Whether a file or a variable that can be the content of a secret or config has changed.
    fn has_new_content(&self, before: &ProjectRecord) -> bool {
        let digests = |record: &ProjectRecord| {
            let inputs = record.inputs.iter().filter(|input| input.kind() != Kind::EnvFileEntry);
            Vec::from_iter(inputs.map(|input| (input.name.clone(), input.digest)))
        };
        digests(before) != digests(self.record)
    }

    /// Whether the running service with this key mounts a volume whose files change.
    fn sees_new_code(&self, key: &str) -> bool {
        let spec = self.running.get(&self.project.service_name(key));
        let mounts = mounts(spec.and_then(|spec| spec.task.as_deref()));
        let mut lists = self.merges.iter().filter_map(|it| Some((it.base.list()?, &it.wanted)));
        lists.any(|(old, new)| {
            mounts.iter().any(|it| it.source == new.volume)
                && !changes(&old.files, &new.files, &[]).is_empty()
        })
    }

    /// Whether the running service with this key has a secret or config of this deployment.
    fn shares_content(&self, key: &str) -> bool {
        let spec = self.running.get(&self.project.service_name(key));
        let Some(container) = spec.and_then(ServiceSpec::container) else { return false };
        let secrets = container.secrets.iter().map(|secret| &secret.secret_name);
        let mut used = secrets.chain(container.configs.iter().map(|config| &config.config_name));

        let secrets = self.objects.secrets.iter().flat_map(|spec| &spec.annotations);
        let sent = secrets.chain(self.objects.configs.iter().flat_map(|spec| &spec.annotations));
        // The name of a stored version begins with the name in the file.
        used.any(|name| sent.clone().any(|sent| name.starts_with(&sent.name)))
    }
}
