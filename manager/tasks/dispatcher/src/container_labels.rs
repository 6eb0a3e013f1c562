//! The labels that other programs read from the container of a task.

use std::{collections::BTreeMap, mem::take};

use skep_objects::service::compose_containers::{KEPT_LABELS, labels_of};
use skep_proto::swarmkit::Task;

const TRAEFIK_PREFIX: &str = "traefik.";
const TRAEFIK_ENABLE: &str = "traefik.enable";

type Labels = BTreeMap<String, String>;

/// Gives a task of `skep up` the labels of Compose that its spec does not set.
pub fn add_those_of_compose(task: &mut Task) {
    if let Some(labels) = labels_of(task)
        && let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut())
    {
        for (name, value) in labels {
            container.labels.entry(name.to_owned()).or_insert(value);
        }
    }
}

/// Returns the labels for a holder's real container, so that Traefik sees only one of the two.
///
/// That is the holder, which has the address, unless the task is a guest. Traefik finds the address
/// of a guest's owner only through the real container.
pub fn split_from_holder(holder: &mut Labels, is_guest: bool) -> Labels {
    let disabled = (TRAEFIK_ENABLE.to_owned(), "false".to_owned());
    if !is_guest {
        return [disabled].into();
    }

    let is_of_traefik =
        |(name, _): &(String, String)| name.to_ascii_lowercase().starts_with(TRAEFIK_PREFIX);
    let (mut real, rest): (Labels, Labels) = take(holder).into_iter().partition(is_of_traefik);
    let of_compose = KEPT_LABELS.iter().filter_map(|name| rest.get_key_value(*name));
    real.extend(of_compose.map(|(name, value)| (name.clone(), value.clone())));
    holder.extend(rest.into_iter().chain([disabled]));
    real
}
