//! The deployments of a stack: typed objects, and what release 0.1 has stored in configs.

pub(crate) mod configs;
mod packed;

use std::{cell::OnceCell, collections::BTreeSet};

use skep_proto::{
    skep::{Deployment, DeploymentPart, DeploymentState, StackContent},
    swarmkit::{Config, Service},
};
pub use skep_records::deployment::is_unfinished;
use skep_records::{ReadError, Typed as _, deployment::part_key};
use skep_store::Tables;

use self::configs::Configs;
pub(crate) use self::packed::Packed;
pub use self::{configs::is_copy, packed::CONTENT_BYTES_MAX};
use crate::{
    Refused, Write, files,
    payload::StoredPayload,
    revision::Revisions,
    swarm::{of_stack, stack_of},
};

/// How many deployments of a stack are kept, besides older ones that a rollback may need.
pub const DEPLOYMENTS_MAX: usize = 10;

/// The origin of a deployment of a Compose file.
pub(crate) const FILE_ORIGIN: &str = "file";
/// The origin of a deployment that only gives services new digests.
pub const IMAGE_ORIGIN: &str = "image update";

/// Returns whether the deployment gives services specs that they have had before. That is so unless
/// it comes from a file or an image update.
pub fn is_rollback(deployment: &Deployment) -> bool {
    ![FILE_ORIGIN, IMAGE_ORIGIN].contains(&deployment.origin.as_str())
}

/// Returns the number of the deployment that a rollback has returned to.
pub fn rollback_target(deployment: &Deployment) -> Option<u64> {
    deployment.origin.strip_prefix("rollback to ")?.parse().ok()
}

/// A deployment in the history.
pub struct Record {
    pub deployment: Deployment,
    /// Whether it is stored as a typed object. If not, it is new or was read from configs.
    pub is_typed: bool,
    /// The config objects that mark or hold this deployment.
    configs: Vec<StoredPayload>,
    /// Set if the content is not in parts of its own yet.
    unstored: Option<Packed>,
    content: OnceCell<Option<StackContent>>,
}

/// The deployments of a stack.
pub struct History {
    /// The deployments, newest first.
    pub records: Vec<Record>,
    /// Deployments of a stack that was removed or cleared by a tool that knows only the configs.
    stale: Vec<Record>,
    /// Configs of deployments that were not stored completely.
    incomplete: Vec<StoredPayload>,
    /// The numbers of the damaged deployments, which a new one must not take.
    pub(crate) damaged: Vec<u64>,
}

/// Returns the name of a state, as `skep stack history` prints it.
pub fn state_word(state: DeploymentState) -> &'static str {
    match state {
        DeploymentState::Queued => "queued",
        DeploymentState::Started => "started",
        DeploymentState::Complete => "complete",
        DeploymentState::Failed => "failed",
        DeploymentState::Cancelled => "cancelled",
        DeploymentState::Detached => "detached",
    }
}

/// Lists the typed deployments of a stack, oldest first. Damaged ones are skipped, so that they do
/// not block the stack. Fails if a newer version has written a deployment or a part of its content.
pub(crate) fn deployments(tables: &Tables, stack: &str) -> Result<Vec<Deployment>, ReadError> {
    skep_records::check_versions::<DeploymentPart>(tables, &[stack])?;
    let found = skep_records::list::<Deployment>(tables, &[stack]);
    let found = found.filter(|found| !matches!(found, Err(ReadError::Damaged(_))));
    let mut deployments = found.collect::<Result<Vec<_>, _>>()?;
    deployments.sort_by_key(|deployment| deployment.number);
    Ok(deployments)
}

/// Returns whether the stack was removed: its deployments had marker configs, and neither a marker
/// nor a service of the stack is left.
pub(crate) fn is_removed(tables: &Tables, stack: &str, deployments: &[Deployment]) -> bool {
    deployments.iter().any(|deployment| deployment.has_copy)
        && deployments.iter().all(|deployment| configs::first(tables, deployment).is_none())
        && !tables.all::<Service>().any(|service| stack_of(&**service) == Some(stack))
}

fn part_removals(tables: &Tables, deployment: &Deployment) -> impl Iterator<Item = Write> {
    let Deployment { stack, content_digest, content_parts, .. } = deployment;
    let keys = (0..*content_parts).map(|index| part_key(stack, content_digest, index));
    keys.filter_map(|key| skep_records::remove::<DeploymentPart>(tables, &key)).map(Write::Resource)
}

impl Record {
    /// A deployment of this content that is not stored yet.
    pub(crate) fn new(deployment: Deployment, content: StackContent) -> Record {
        Record::of_packed(deployment, Packed::new(&content), content)
    }

    fn of_packed(mut deployment: Deployment, packed: Packed, content: StackContent) -> Record {
        deployment.content_digest = packed.digest();
        deployment.content_parts = packed.0.len() as u32;
        deployment.services = content.services.len() as u32;
        let content = OnceCell::from(Some(content));
        Record { deployment, is_typed: false, configs: Vec::new(), unstored: Some(packed), content }
    }

    fn stored(deployment: Deployment) -> Record {
        Record {
            deployment,
            is_typed: true,
            configs: Vec::new(),
            unstored: None,
            content: OnceCell::new(),
        }
    }

    /// Returns whether a controller has yet to finish the deployment: it is stored as a typed
    /// object, and is queued or running.
    pub fn is_active(&self) -> bool {
        self.is_typed && is_unfinished(&self.deployment)
    }

    /// Whether it has yet to be stored as a typed object. One that has only started is left
    /// in its configs, or the leader would run it.
    pub(crate) fn can_migrate(&self) -> bool {
        !self.is_typed && !is_unfinished(&self.deployment)
    }

    /// Unpacks and caches the deployment's content. Returns `None` if it is missing or damaged.
    pub fn content(&self, tables: &Tables) -> Option<&StackContent> {
        self.content.get_or_init(|| self.packed(tables)?.unpack()).as_ref()
    }

    /// Whether a stored part of its content cannot be read.
    pub(crate) fn has_unreadable_part(&self, tables: &Tables) -> bool {
        let Deployment { stack, content_digest, .. } = &self.deployment;
        skep_records::list::<DeploymentPart>(tables, &[stack, content_digest])
            .any(|part| part.is_err())
    }

    pub(crate) fn packed(&self, tables: &Tables) -> Option<Packed> {
        self.unstored.clone().or_else(|| Packed::read(tables, &self.deployment))
    }

    /// Stores it as a typed object. `known` has the digests of content that earlier writes of the
    /// same list store.
    pub(crate) fn writes(
        &self,
        tables: &Tables,
        known: &mut BTreeSet<String>,
    ) -> Result<Vec<Write>, ReadError> {
        let mut writes = Vec::new();
        if let Some(packed) = &self.unstored
            && known.insert(self.deployment.content_digest.clone())
        {
            writes = packed.writes(tables, &self.deployment)?;
        }
        // A deployment that was read from its copy in configs replaces a damaged original.
        let write = if self.configs.is_empty() {
            skep_records::put(tables, &self.deployment)
        } else {
            skep_records::repair(tables, &self.deployment)
        };
        writes.push(Write::Resource(write?));
        Ok(writes)
    }
}

impl History {
    /// Reads the deployments of a stack.
    pub fn read(tables: &Tables, stack: &str) -> Result<History, Refused> {
        let typed = deployments(tables, stack)?;
        let mut damaged = skep_records::numbers::<Deployment>(tables, &[stack]);
        damaged.retain(|number| typed.iter().all(|deployment| deployment.number != *number));

        let mut history =
            History { damaged, records: Vec::new(), stale: Vec::new(), incomplete: Vec::new() };
        let records = if is_removed(tables, stack, &typed) {
            &mut history.stale
        } else {
            &mut history.records
        };
        records.extend(typed.into_iter().map(Record::stored));

        // Match each group of configs with its record. A group without one is a deployment of its
        // own if it can be unpacked, and is incomplete otherwise.
        let configs = of_stack::<Config>(tables, stack).into_iter();
        let mut older = Vec::new();
        for (number, group) in Configs::group(configs.map(|config| Config::clone(config).into())) {
            let packed = group.packed();
            let digest = packed.as_ref().map(Packed::digest);
            let original = history.records.iter_mut().find(|record| {
                record.deployment.number == number
                    && digest
                        .as_ref()
                        .is_none_or(|digest| *digest == record.deployment.content_digest)
            });
            if let Some(record) = original {
                record.configs = group.0;
            } else if let Some((content, packed)) = packed.and_then(|p| Some((p.unpack()?, p))) {
                let record = Record::of_packed(group.deployment(stack, number), packed, content);
                older.push(Record { configs: group.0, ..record });
            } else {
                history.incomplete.extend(group.0);
            }
        }

        history.add_older(older);
        history.records.sort_by_key(|record| std::cmp::Reverse(record.deployment.number));
        Ok(history)
    }

    /// Adds the deployments that are only in configs. If their numbers do not continue ours, the
    /// markers were removed, and the history has begun again.
    fn add_older(&mut self, older: Vec<Record>) {
        let Some(first) = older.iter().map(|record| record.deployment.number).min() else { return };
        let is_cleared = |record: &Record| {
            record.deployment.has_copy
                && record.configs.is_empty()
                && !record.is_active()
                && record.deployment.number >= first
        };
        self.stale.extend(self.records.extract_if(.., |record| is_cleared(record)));
        for record in older {
            let number = record.deployment.number;
            if self.records.iter().any(|record| record.deployment.number == number) {
                self.incomplete.extend(record.configs)
            } else {
                self.records.push(record)
            }
        }
    }

    /// Finds the deployment with this number. 0 selects the newest deployment.
    pub(crate) fn find(&self, stack: &str, number: u64) -> Result<&Record, Refused> {
        if self.records.is_empty() {
            return Err(Refused(format!(
                "stack {stack} has no history; only 'skep up' and 'skep stack deploy' record deployments"
            )));
        }
        let is_wanted = |record: &&Record| number == 0 || record.deployment.number == number;
        self.records.iter().find(is_wanted).ok_or_else(|| {
            Refused(format!(
                "deployment {number} of stack {stack} is not in its history; see 'skep stack history {stack}'"
            ))
        })
    }

    /// Takes the deployments that are not kept out of the history. Those that an undo may return to
    /// always stay: the last one that worked, and the one before it with other revisions.
    pub(crate) fn take_oldest(&mut self, tables: &Tables) -> Vec<Record> {
        if self.records.len() <= DEPLOYMENTS_MAX {
            return Vec::new();
        }
        let revisions = Revisions::new(tables, &self.records[0].deployment.stack, self);
        let needed: Vec<_> =
            revisions.needed_for_undo().map(|record| record.deployment.number).collect();
        let is_dropped = |record: &mut Record| {
            !needed.contains(&record.deployment.number) && !record.is_active()
        };
        self.records.extract_if(DEPLOYMENTS_MAX.., is_dropped).collect()
    }

    /// Stores a queued deployment with other content, and removes what only the old one has had.
    pub(crate) fn replacement(&self, tables: &Tables, new: &Record) -> Result<Vec<Write>, Refused> {
        let mut writes = new.writes(tables, &mut BTreeSet::new())?;
        let is_replaced = |record: &&Record| record.deployment.number == new.deployment.number;
        let (replaced, others): (Vec<_>, Vec<_>) = self.records.iter().partition(is_replaced);
        for Record { deployment: old, .. } in replaced {
            let mut users = others.iter().copied().chain([new]);
            if users.all(|user| user.deployment.content_digest != old.content_digest) {
                writes.extend(part_removals(tables, old));
            }
        }
        Ok(writes)
    }

    /// Removes `dropped`, which were taken out of the history, with their files and the parts that
    /// no other deployment has.
    pub(crate) fn removals(&self, tables: &Tables, dropped: &[Record]) -> Vec<Write> {
        let mut seen: BTreeSet<&str> =
            self.records.iter().map(|record| record.deployment.content_digest.as_str()).collect();
        let mut writes = Vec::new();
        for Record { deployment, configs, is_typed, .. } in dropped {
            writes.extend(
                configs.iter().cloned().map(|config| Write::RemovePayload(config).optional()),
            );
            if !is_typed {
                continue;
            }
            writes.extend(files::removal(tables, deployment));
            let record = skep_records::remove::<Deployment>(tables, &deployment.key());
            writes.extend(record.map(Write::Resource));
            if seen.insert(&deployment.content_digest) {
                writes.extend(part_removals(tables, deployment));
            }
        }
        writes
    }

    /// Removes the deployments that do not belong to the history any more. Nothing else may be
    /// written with these.
    pub(crate) fn stale_removals(&self, tables: &Tables) -> Vec<Write> {
        self.removals(tables, &self.stale)
    }

    /// Removes the configs that belong to no deployment.
    pub(crate) fn incomplete_removals(&self) -> impl Iterator<Item = Write> {
        self.incomplete.iter().cloned().map(|config| Write::RemovePayload(config).optional())
    }
}

#[cfg(test)]
mod tests {
    use skep_records::testing::{Flaw, store_unreadable};
    use skep_store::{Store, solo::lead_alone};

    use super::*;

    #[tokio::test]
    async fn a_newer_deployment_stops_the_stack_and_a_damaged_one_keeps_its_number() {
        for (flaw, expected) in [(Flaw::Newer, None), (Flaw::Damaged, Some(vec![3]))] {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let deployment = Deployment { stack: "shop".into(), number: 3, ..Default::default() };
            store.update(|tx| store_unreadable(tx, &deployment, flaw)).await.unwrap();
            let history = History::read(&store.view(), "shop");
            assert_eq!(history.ok().map(|history| history.damaged), expected);
        }
    }

    #[tokio::test]
    async fn a_newer_part_stops_the_stack_and_a_damaged_one_is_written_again() {
        for flaw in Flaw::ALL {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let deployment = Deployment { stack: "shop".into(), ..Default::default() };
            let record = Record::new(deployment, StackContent::default());
            let part = DeploymentPart {
                stack: "shop".into(),
                content_digest: record.deployment.content_digest.clone(),
                ..Default::default()
            };
            store.update(|tx| store_unreadable(tx, &part, flaw)).await.unwrap();
            let (view, is_damaged) = (store.view(), flaw == Flaw::Damaged);
            assert!(record.has_unreadable_part(&view));
            assert_eq!(History::read(&view, "shop").is_ok(), is_damaged);
            let writes = record.writes(&view, &mut BTreeSet::new());
            assert_eq!(writes.ok().map(|writes| writes.len()), is_damaged.then_some(2));
        }
    }
}
