//! Which member of a group of cluster volumes a slot keeps.
//!
//! The member has the label `skep.kept-for.SERVICE.SLOT`, whose value lists the targets of the
//! slot's mounts. So the record outlasts tasks and services, and ends with the volume.

use skep_proto::{
    local_data::is_disposable,
    swarmkit::{
        Mount, Task, Volume, VolumeAttachment, VolumeSpec, mount::Type, volume_access_mode::Sharing,
    },
};
use skep_store::{Object as _, Tables};

use crate::{
    task::is_of_job,
    volumes::{
        cluster_volumes::{GROUP_PREFIX, group, sharing},
        mounts, service_name,
    },
};

/// The beginning of the labels.
const KEPT_PREFIX: &str = "skep.kept-for.";
/// Bounds the labels of a member that any number of tasks may share.
const OWNERS_MAX: usize = 100;

/// A slot that mounts a group. The runs of a job have no such slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    service: String,
    slot: u64,
}

impl Owner {
    /// Returns the task's slot as an owner of volumes. Returns `None` for the task of a job, and
    /// for one that takes no volume from a group.
    pub fn of(task: &Task) -> Option<Owner> {
        let has_group = mounts(task.spec.as_deref()).iter().any(takes_member);
        (has_group && !is_of_job(task) && !service_name(task).is_empty())
            .then(|| Owner::new(service_name(task), task.slot))
    }

    /// A slot of the service with this name.
    pub fn new(service_name: &str, slot: u64) -> Owner {
        Owner { service: service_name.to_lowercase(), slot }
    }

    /// `db.1`, or `db.NODE-ID` for a global service.
    pub fn name_on(&self, node_id: &str) -> String {
        match self.slot {
            0 => format!("{}.{node_id}", self.service),
            slot => format!("{}.{slot}", self.service),
        }
    }
}

/// Returns whether this is a cluster mount whose source names a volume group instead of one volume.
pub fn takes_member(mount: &Mount) -> bool {
    mount.r#type() == Type::Cluster && mount.source.starts_with(GROUP_PREFIX)
}

/// Returns the names of the slots that keep the volume.
pub fn owners(volume: &Volume) -> impl Iterator<Item = &str> {
    let keys = volume.annotations().into_iter().flat_map(|annotations| annotations.labels.keys());
    keys.filter_map(|key| key.strip_prefix(KEPT_PREFIX))
}

/// Returns whether the volume's labels reserve it for the task's slot on the task's node. The task
/// must have a node.
pub fn is_kept_for(volume: &Volume, task: &Task) -> bool {
    Owner::of(task).is_some_and(|owner| targets(volume, &owner.name_on(&task.node_id)).is_some())
}

fn targets<'v>(volume: &'v Volume, owner: &str) -> Option<&'v str> {
    volume.annotations()?.labels.get(&format!("{KEPT_PREFIX}{owner}")).map(String::as_str)
}

/// Finds the group member that a slot keeps for `mount`, which is one of `all` its mounts: the
/// member that it had at this target, or else one whose target has changed. `is_chosen` says
/// whether an earlier mount already has a member.
pub fn kept_member<'v>(
    members: impl Iterator<Item = &'v Volume>,
    owner: &str,
    mount: &Mount,
    all: &[Mount],
    is_chosen: impl Fn(&Volume) -> bool,
) -> Option<&'v Volume> {
    let ranked = members.filter_map(|member| {
        let known = targets(member, owner)?;
        let has = |other: &Mount| {
            other.source == mount.source && known.split(',').any(|target| target == other.target)
        };
        let is_spare = !all.iter().any(has) && !is_chosen(member);
        (has(mount) || is_spare).then_some((is_spare, member))
    });
    ranked.min_by_key(|&(is_spare, member)| (is_spare, &member.id)).map(|(_, member)| member)
}

/// Returns the slot whose claim on `member` prevents a mount without a member from taking it.
pub fn reserved_for<'v>(member: &'v Volume, mount: &Mount) -> Option<&'v str> {
    let is_exclusive = match sharing(member) {
        Sharing::None => true,
        Sharing::OneWriter => !mount.readonly,
        Sharing::ReadOnly | Sharing::All => false,
    };
    owners(member).next().filter(|_| is_exclusive)
}

/// Whether these volumes give a task the members that its slot keeps, and none of another slot.
pub fn is_allowed(
    tables: &Tables,
    task: &Task,
    node_id: &str,
    chosen: &[VolumeAttachment],
) -> bool {
    let all = mounts(task.spec.as_deref());
    chosen.iter().enumerate().all(|(index, attachment)| {
        let found = all.iter().find(|mount| mount.target == attachment.target);
        let Some(mount) = found.filter(|mount| takes_member(mount)) else { return true };
        let wanted = mount.source.strip_prefix(GROUP_PREFIX);
        let members = tables.all::<Volume>().map(|volume| &**volume);
        let members = members.filter(|volume| Some(group(volume)) == wanted);
        let is_chosen = |member: &Volume| chosen[..index].iter().any(|one| one.id == member.id);
        let kept = Owner::of(task)
            .and_then(|owner| kept_member(members, &owner.name_on(node_id), mount, all, is_chosen));
        match kept {
            Some(member) => member.id == attachment.id,
            None => tables
                .get_text::<Volume>(&attachment.id)
                .is_some_and(|member| reserved_for(member, mount).is_none()),
        }
    })
}

/// Returns the volume with a claim of the task's slot recorded on it, or `None` if nothing has to
/// be recorded.
pub fn keep(
    volume: &Volume,
    task: &Task,
    node_id: &str,
    chosen: &[VolumeAttachment],
) -> Option<Volume> {
    let owner = Owner::of(task)?.name_on(node_id);
    // The claim of a reader would keep the one writer out.
    let counts = |mount: &&Mount| {
        takes_member(mount)
            && !(mount.readonly && sharing(volume) == Sharing::OneWriter)
            && chosen.iter().any(|one| one.id == volume.id && one.target == mount.target)
    };
    let mounted = mounts(task.spec.as_deref()).iter().filter(counts);
    let value = Vec::from_iter(mounted.map(|mount| mount.target.as_str())).join(",");
    let old = targets(volume, &owner);
    if value.is_empty()
        || old == Some(value.as_str())
        || old.is_none() && owners(volume).count() >= OWNERS_MAX
        || is_disposable(task.service_annotations.as_ref())
    {
        return None;
    }
    let mut kept = volume.clone();
    let labels = &mut kept.spec.as_mut()?.annotations.as_mut()?.labels;
    labels.insert(format!("{KEPT_PREFIX}{owner}"), value);
    Some(kept)
}

/// Frees the volume from all slots.
pub fn release(volume: &mut Volume) {
    if let Some(annotations) = volume.spec.as_mut().and_then(|spec| spec.annotations.as_mut()) {
        annotations.labels.retain(|key, _| !key.starts_with(KEPT_PREFIX));
    }
}

/// Copies the claims on a volume into its next spec, because a client may replace all labels.
pub fn carry_over(volume: &Volume, next: &mut VolumeSpec) {
    let labels = volume.annotations().into_iter().flat_map(|annotations| &annotations.labels);
    for (key, value) in labels.filter(|(key, _)| key.starts_with(KEPT_PREFIX)) {
        next.annotations.get_or_insert_default().labels.insert(key.clone(), value.clone());
    }
}
