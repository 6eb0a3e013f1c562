//! What a valid spec probably does not mean. Commands, deployments, dry runs and `skep doctor` show
//! these sentences.

use skep_proto::{
    local_data::{local_data, spec_needs_local_data},
    pairing::mounts_docker_socket,
    swarmkit::{ServiceSpec, service_spec::Mode, task_spec::Runtime},
};

use crate::{
    labels,
    quote::{bare, shown},
    service::starts_first,
    settings::{self, SETTINGS, ServiceSettings, Setting},
};

/// The most unknown labels that get a warning.
const UNKNOWN_MAX: usize = 10;

/// Only so many characters of a label are compared with the known ones.
const COMPARED_CHARS_MAX: usize = 64;

/// The warning for a service that [may lose its data](crate::sticky::may_lose_data).
pub const MAY_LOSE_DATA: &str = "a task may start on another node, without its local data; set the label skep.sticky=true, \
    or skep.local-data=disposable if the data is not needed";

/// The warnings that follow from the spec alone.
pub fn of_spec(spec: &ServiceSpec) -> Vec<String> {
    let mut warnings: Vec<String> = unknown_labels(spec).take(UNKNOWN_MAX).collect();
    warnings.extend(SETTINGS.iter().filter_map(|setting| without_effect(spec, setting)));
    warnings.extend(two_writers(spec));
    warnings.extend(role_without_socket(spec));
    let is_single = matches!(spec.mode, Some(Mode::Replicated(mode)) if mode.replicas == 1);
    let is_delayed = matches!(ServiceSettings::of(spec).leaving_time(), Ok(Some(_)));
    if is_single && !starts_first(spec) && is_delayed {
        warnings.push(format!(
            "with one replica and the update order stop-first, {} only makes each outage longer; use start-first or more replicas",
            labels::DRAIN_DELAY
        ));
    }
    warnings
}

fn unknown_labels(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let keys = spec.annotations.iter().flat_map(|annotations| annotations.labels.keys());
    let is_ours = |key: &&String| {
        let start = key.trim_start().get(.."skep.".len());
        start.is_some_and(|start| {
            ["skep.", "skep_", "skep-"].iter().any(|ours| start.eq_ignore_ascii_case(ours))
        })
    };
    keys.filter(is_ours).filter(|key| settings::find(key).is_none()).map(|key| {
        if settings::find(key.trim()).is_some() {
            return format!(
                "label {} has no effect, because its name has a space; write NAME=VALUE without spaces",
                shown(key)
            );
        }
        let typed: String =
            key.chars().take(COMPARED_CHARS_MAX).flat_map(char::to_lowercase).collect();
        let distances = SETTINGS
            .iter()
            .map(|known| (strsim::damerau_levenshtein(&typed, known.label), known.label));
        match distances.min().filter(|(distance, known)| distance * 3 <= known.len()) {
            Some((_, known)) => {
                format!("label {} is unknown and has no effect; did you mean {known}?", bare(key))
            }
            None => format!("label {} is unknown and has no effect", bare(key)),
        }
    })
}

/// Warns of a label that is on the container instead of the service, or lacks the one it needs.
fn without_effect(spec: &ServiceSpec, setting: &Setting) -> Option<String> {
    let label = setting.label;
    if labels::text(spec, label).is_some() {
        let main = setting.needs?;
        return labels::text(spec, main)
            .is_none()
            .then(|| format!("label {label} has no effect without {main}"));
    }
    let Some(Runtime::Container(container)) = &spec.task.as_ref()?.runtime else { return None };
    container.labels.contains_key(label).then(|| {
        format!("label {label} has no effect on a container; set it on the service (deploy.labels in a Compose file)")
    })
}

fn role_without_socket(spec: &ServiceSpec) -> Option<String> {
    labels::text(spec, labels::API_ROLE)?;
    (!spec.task.as_deref().is_some_and(mounts_docker_socket)).then(|| {
        format!(
            "label {} limits only a bind mount of /var/run/docker.sock, and the service has none",
            labels::API_ROLE
        )
    })
}

fn two_writers(spec: &ServiceSpec) -> Option<String> {
    let task = spec.task.as_ref().filter(|_| starts_first(spec) && spec_needs_local_data(spec))?;
    // Each task has its own anonymous volume, and bind mounts are often shared on purpose.
    let volume = local_data(task).into_iter().find(|data| data.starts_with("volume "))?;
    Some(format!(
        "with the update order start-first, the old and the new task can write to {} at the same time; use stop-first",
        bare(&volume)
    ))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        Annotations, ContainerSpec, Mount, ReplicatedService, TaskSpec, UpdateConfig, mount,
        update_config::UpdateOrder,
    };

    use super::*;

    fn spec(labels: &[&str], container: ContainerSpec) -> ServiceSpec {
        let labels = labels.iter().map(|label| ((*label).to_owned(), "1s".to_owned())).collect();
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        ServiceSpec {
            annotations: Some(Annotations { labels, ..Default::default() }),
            task: Some(task.into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
            ..Default::default()
        }
    }

    #[test]
    fn labels_without_effect_are_named() {
        for (label, expected) in [
            ("skep.stiky", "did you mean skep.sticky?"),
            ("Skep.Sticky", "did you mean skep.sticky?"),
            ("skep_drain_delay", "did you mean skep.drain-delay?"),
            ("skep.cron.timezone", "did you mean skep.cron.time-zone?"),
            ("skep.something-else", "is unknown and has no effect"),
            ("skep.canary.promote-after", "has no effect without skep.canary"),
            ("skep.drain-delay", "use start-first or more replicas"),
        ] {
            let found = of_spec(&spec(&[label], ContainerSpec::default()));
            assert!(found.len() == 1 && found[0].ends_with(expected), "{label}: {found:?}");
        }
        let labels = [(labels::STICKY.to_owned(), "true".to_owned())].into();
        let misplaced = spec(&[], ContainerSpec { labels, ..Default::default() });
        assert!(of_spec(&misplaced)[0].contains("deploy.labels"));
        assert_eq!(of_spec(&spec(&["skeptic", "skep.sticky"], ContainerSpec::default())), [""; 0]);
    }

    #[test]
    fn start_first_on_a_volume_means_two_writers() {
        let volume = Mount {
            r#type: mount::Type::Volume.into(),
            source: "data".into(),
            ..Default::default()
        };
        let mut spec = spec(&[], ContainerSpec { mounts: vec![volume], ..Default::default() });
        assert_eq!(of_spec(&spec), [""; 0]);
        spec.update =
            Some(UpdateConfig { order: UpdateOrder::StartFirst.into(), ..Default::default() });
        assert!(of_spec(&spec)[0].contains("can write to volume data at the same time"));
    }
}
