//! The cluster volumes and their tasks, including decisions that are not written yet.

pub mod claim;
mod rules;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    sync::Arc,
};

use skep_objects::{
    node::plugins::is_same,
    quote::bare,
    volumes::{
        cluster_volumes::{GROUP_PREFIX, driver, name, sharing, sources, status_on},
        volume_groups::{kept_member, reserved_for, takes_member},
    },
};
use skep_proto::{
    ids::{NodeId, TaskId, VolumeId},
    swarmkit::{Mount, Volume, VolumeAttachment, volume_access_mode::Sharing},
};

pub use self::rules::can_attach;
use self::rules::{Obstacle, User};
use crate::{nodes::NodeInfo, requirements::Requirements};

/// Why a mount gets no volume on a node.
#[derive(Debug)]
pub struct Unavailable<'m> {
    mount: &'m Mount,
    /// The name of the member that the slot keeps of the mount's group.
    member: Option<String>,
    pub obstacle: Obstacle,
}

impl fmt::Display for Unavailable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (source, obstacle) = (bare(&self.mount.source), &self.obstacle);
        match self.member.as_deref().map(bare) {
            Some(member) => write!(
                f,
                "cluster volume {member} {obstacle}; the slot keeps this member of {source}, and \
                 'skep volume unpin {member}' lets it start without that data"
            ),
            None => write!(f, "cluster volume {source} {obstacle}"),
        }
    }
}

/// All cluster volumes.
#[derive(Debug, Default)]
pub struct Volumes {
    objects: HashMap<VolumeId, Arc<Volume>>,
    by_source: HashMap<String, BTreeSet<VolumeId>>,
    users: HashMap<VolumeId, BTreeMap<TaskId, User>>,
    of_task: HashMap<TaskId, Vec<VolumeId>>,
    /// The volumes that have a publish status for each node.
    attached: HashMap<String, BTreeSet<VolumeId>>,
    /// Whether waiting tasks must be checked again.
    pub has_changed: bool,
}

impl Volumes {
    /// Adds, updates or removes a volume.
    pub fn put(&mut self, id: VolumeId, new: Option<Arc<Volume>>) {
        self.has_changed = true;
        if let Some(old) = self.objects.remove(&id) {
            sources(&old).for_each(|source| remove_from(&mut self.by_source, &source, id));
            for status in &old.publish_status {
                remove_from(&mut self.attached, &status.node_id, id);
            }
        }
        let Some(new) = new else { return };
        for source in sources(&new) {
            self.by_source.entry(source).or_default().insert(id);
        }
        for status in &new.publish_status {
            self.attached.entry(status.node_id.clone()).or_default().insert(id);
        }
        self.objects.insert(id, new);
    }

    /// Records that a task with these mounts has its volumes.
    pub fn occupy(
        &mut self,
        task: TaskId,
        node: NodeId,
        mounts: &[Mount],
        chosen: &[VolumeAttachment],
    ) {
        for attachment in chosen {
            let Ok(id) = attachment.id.parse() else { continue };
            let users = self.users.entry(id).or_default();
            users.entry(task).or_insert(User { node, writes: false }).writes |=
                mounts.iter().any(|mount| mount.target == attachment.target && !mount.readonly);
            self.of_task.entry(task).or_default().push(id);
            self.has_changed = true;
        }
    }

    /// Frees the volumes of a task.
    pub fn release(&mut self, task: &TaskId) {
        if self.of_task.is_empty() {
            return;
        }
        for id in self.of_task.remove(task).unwrap_or_default() {
            let users = self.users.entry(id).or_default();
            users.remove(task);
            if users.is_empty() {
                self.users.remove(&id);
            }
            self.has_changed = true;
        }
    }

    /// Acts as if the nodes without a task had released the volume.
    pub fn detach_unused(&mut self, id: VolumeId) {
        let Some(mut volume) = self.objects.get(&id).map(|stored| Volume::clone(stored)) else {
            return;
        };
        let users = || self.users.get(&id).into_iter().flat_map(BTreeMap::values);
        volume
            .publish_status
            .retain(|status| users().any(|user| user.node.as_str() == status.node_id));
        self.put(id, Some(volume.into()));
    }

    /// Chooses a volume for each mount on this node. Only the tasks listed in `node` count as
    /// users, so a successor can share the volumes of its predecessor.
    pub fn choose<'m>(
        &self,
        requirements: &'m Requirements,
        node: &NodeInfo,
    ) -> Result<Vec<VolumeAttachment>, Unavailable<'m>> {
        // Names come first, so that a group does not take their volumes.
        let mut mounts = Vec::from_iter(&requirements.cluster_volumes);
        mounts.sort_by_key(|mount| mount.source.starts_with(GROUP_PREFIX));
        let (mut chosen, mut attachments, mut in_use) = (Vec::new(), Vec::new(), None);
        for mount in mounts {
            let kept = self.kept(requirements, mount, node, &chosen);
            let found = match kept {
                Some((id, _)) => self.check(id, mount, node, &chosen).map(|()| id),
                None => self.choose_one(mount, node, &chosen),
            };
            let member = || kept.map(|(_, volume)| name(volume).to_owned());
            match found {
                Ok(id) => {
                    chosen.push(id);
                    let (source, target) = (mount.source.clone(), mount.target.clone());
                    attachments.push(VolumeAttachment { id: id.to_string(), source, target });
                }
                Err(obstacle) if obstacle.is_other_use() => {
                    in_use = Some(Unavailable { mount, member: member(), obstacle })
                }
                Err(obstacle) => return Err(Unavailable { mount, member: member(), obstacle }),
            }
        }
        in_use.map_or(Ok(attachments), Err)
    }

    /// Returns the volume in the mount's group that the task's slot already owns.
    fn kept(
        &self,
        requirements: &Requirements,
        mount: &Mount,
        node: &NodeInfo,
        chosen: &[VolumeId],
    ) -> Option<(VolumeId, &Volume)> {
        let owner = requirements.volume_owner.as_ref().filter(|_| takes_member(mount))?;
        let ids = self.by_source.get(&mount.source)?;
        let members = ids.iter().filter_map(|id| self.objects.get(id)).map(|volume| &**volume);
        let is_chosen = |member: &Volume| chosen.iter().any(|id| id.as_str() == member.id);
        let owner = owner.name_on(node.id().as_str());
        let member = kept_member(members, &owner, mount, &requirements.cluster_volumes, is_chosen)?;
        Some((member.id.parse().ok()?, member))
    }

    /// Checks that no slot keeps a volume that a mount would take from its group.
    fn check_free(&self, id: VolumeId, mount: &Mount) -> Result<(), Obstacle> {
        let Some(volume) = self.objects.get(&id).filter(|_| takes_member(mount)) else {
            return Ok(());
        };
        reserved_for(volume, mount).map_or(Ok(()), |owner| {
            Err(Obstacle::Kept { member: bare(name(volume)), owner: bare(owner) })
        })
    }

    /// Prefers a volume that the node has already. The error is that of the closest candidate.
    fn choose_one(
        &self,
        mount: &Mount,
        node: &NodeInfo,
        chosen: &[VolumeId],
    ) -> Result<VolumeId, Obstacle> {
        let ids = self.by_source.get(&mount.source).ok_or(Obstacle::Missing)?;
        let here = self.attached.get(node.id().as_str()).into_iter().flatten();
        let mut closest = Obstacle::TooFew;
        for id in here.filter(|id| ids.contains(id)).chain(ids) {
            match self.check_free(*id, mount).and_then(|()| self.check(*id, mount, node, chosen)) {
                Ok(()) => return Ok(*id),
                Err(obstacle) => closest = closest.max(obstacle),
            }
        }
        Err(closest)
    }

    fn check(
        &self,
        id: VolumeId,
        mount: &Mount,
        node: &NodeInfo,
        chosen: &[VolumeId],
    ) -> Result<(), Obstacle> {
        let volume = self.objects.get(&id).ok_or(Obstacle::Missing)?;
        let new = User { node: node.id(), writes: !mount.readonly };
        let is_shared = matches!(sharing(volume), Sharing::All | Sharing::ReadOnly);
        if !is_shared && mount.source.starts_with(GROUP_PREFIX) && chosen.contains(&id) {
            return Err(Obstacle::TooFew);
        }
        let limit = rules::check_node(volume, node.object(), new.writes)?.max_volumes_per_node;
        if limit > 0
            && status_on(volume, new.node.as_str()).is_none()
            && self.count_others(id, driver(volume), node, chosen) as i64 >= limit
        {
            return Err(Obstacle::NodeLimit(limit));
        }
        let users = self.users.get(&id).into_iter().flatten();
        let others = users.filter(|(task, user)| user.node != new.node || node.has_task(task));
        rules::check_use(volume, new, others.map(|(_, user)| *user))
    }

    /// Counts the other volumes of this plugin that the node has or is about to get.
    fn count_others(
        &self,
        id: VolumeId,
        plugin: &str,
        node: &NodeInfo,
        chosen: &[VolumeId],
    ) -> usize {
        let attached = self.attached.get(node.id().as_str()).into_iter().flatten();
        let used = node.tasks().filter_map(|task| self.of_task.get(task)).flatten();
        let ids =
            BTreeSet::from_iter(attached.chain(used).chain(chosen).filter(|other| **other != id));
        let volumes = ids.into_iter().filter_map(|id| self.objects.get(id));
        volumes.filter(|volume| is_same(driver(volume), plugin)).count()
    }
}

fn remove_from(index: &mut HashMap<String, BTreeSet<VolumeId>>, key: &str, id: VolumeId) {
    if index.get_mut(key).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
        index.remove(key);
    }
}
