//! The volumes of a stack, for `skep up` and `skep down`.
//!
//! `owns` says whether a name is reserved for the stack, and not for one with a longer name.

mod files;
mod obstacles;
mod removal;
mod seed;

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use skep_objects::task::is_on_worker;
use skep_placement::{existing, pinned_data::may_be_new, pins};
use skep_proto::swarmkit::Node;
use skep_store::Tables;

pub use self::files::MergeOptions;
use crate::{Volumes, operation::tasks_on};

/// The maximum number of nodes that are asked concurrently.
const QUESTIONS_MAX: usize = 32;

impl Volumes {
    /// Returns the names of the volumes selected by `owns` that have or had data.
    pub async fn with_data(&self, owns: impl Fn(&Tables, &str) -> bool) -> Vec<String> {
        let keys = keys(&self.store.view(), owns);
        let asked = Vec::from_iter(keys.into_iter().map(|key| self.name_if_used(key)));
        let names: Vec<_> = stream::iter(asked).buffered(QUESTIONS_MAX).collect().await;
        Vec::from_iter(BTreeSet::from_iter(names.into_iter().flatten()))
    }

    /// Returns the names of the removed volumes selected by `owns` whose data a node still keeps.
    pub fn with_kept_data(&self, owns: impl Fn(&Tables, &str) -> bool) -> Vec<String> {
        let view = self.store.view();
        let kept = crate::kept::list(&view, &self.reports.samples(), &[]).into_iter();
        let removed = kept.filter(|kept| kept.is_removed && owns(&view, &kept.name));
        Vec::from_iter(BTreeSet::from_iter(removed.map(|kept| kept.name)))
    }

    /// Returns the volume's name if this copy has or had data, or if that is in doubt. An empty
    /// volume that no task has used does not count, because a seed may leave one behind.
    async fn name_if_used(&self, [name, node_id]: [String; 2]) -> Option<String> {
        let view = self.store.view();
        let pin = pins::get(&view, &name, &node_id);
        if matches!(pin, Ok(None)) && view.get_text::<Node>(&node_id).is_none() {
            return None;
        }
        let is_known = !pin.is_ok_and(|pin| pin.as_ref().is_none_or(may_be_new))
            || tasks_on(&view, std::slice::from_ref(&name), &node_id).any(is_on_worker);
        drop(view);
        if is_known {
            return Some(name);
        }
        let found = self.identify(&node_id, &name).await;
        let is_unused =
            found.is_ok_and(|found| !found.exists || found.is_empty && found.mark.is_none());
        (!is_unused).then_some(name)
    }
}

/// Returns the volume name and node of each copy and pin whose name satisfies `is_meant`.
fn keys(tables: &Tables, is_meant: impl Fn(&Tables, &str) -> bool) -> BTreeSet<[String; 2]> {
    existing::keys(tables).into_iter().filter(|[name, _]| is_meant(tables, name)).collect()
}
