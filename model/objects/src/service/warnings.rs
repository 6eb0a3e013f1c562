//! Warnings about a spec that is valid, but probably not what the user intends. Commands,
//! deployments, dry runs and `skep doctor` show these sentences.

use skep_proto::{
    local_data::is_local_data,
    pairing::mounts_docker_socket,
    swarmkit::{Mount, ServiceSpec, mount::Type, service_spec::Mode, update_config::UpdateOrder},
};

use crate::{
    https::traefik_options::TraefikOptions,
    labels,
    quote::{bare, shown},
    service::{is_job_spec, starts_first},
    settings::{self, SETTINGS, ServiceSettings, Setting},
    volumes::{is_per_task, mounts, of_slot},
};

/// The most unknown labels that get a warning.
const UNKNOWN_MAX: usize = 10;

/// The number of characters of a label that are compared with the known labels.
const COMPARED_CHARS_MAX: usize = 64;

/// The warning for a service that may lose its data.
pub const MAY_LOSE_DATA: &str = "a task may start on another node, without its local data; set the label skep.sticky=true, \
    or skep.local-data=disposable if the data is not needed";

/// Returns the warnings that follow from the spec alone.
pub fn of_spec(spec: &ServiceSpec) -> Vec<String> {
    let mut warnings: Vec<String> = unknown_labels(spec).take(UNKNOWN_MAX).collect();
    warnings.extend(SETTINGS.iter().filter_map(|setting| without_effect(spec, setting)));
    if !is_job_spec(spec) && ServiceSettings::of(spec).local_data.get().is_none() {
        warnings.extend(
            [anonymous_volume, two_writers, replicas_on_one_volume]
                .iter()
                .filter_map(|check| check(spec)),
        );
    }
    warnings.extend(role_without_socket(spec));
    if crate::https::is_proxy(spec.task.as_deref()) {
        warnings.extend(TraefikOptions::of(spec).and_then(|options| options.ignored()));
    }
    warnings.extend(port_beside_protection(spec));
    let is_single = matches!(spec.mode, Some(Mode::Replicated(mode)) if mode.replicas == 1);
    let is_delayed = matches!(ServiceSettings::of(spec).leaving_time(), Ok(Some(_)));
    if is_single && !starts_first(spec) && is_delayed && !crate::https::is_routed(spec) {
        warnings.push(format!(
            "with one replica and the update order stop-first, {} only makes each outage longer; use start-first or more replicas",
            labels::DRAIN_DELAY
        ));
    }
    warnings
}

fn unknown_labels(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let keys = spec.annotations.iter().flat_map(|annotations| annotations.labels.keys());
    let has_skep_prefix = |key: &&String| {
        let start = key.trim_start().get(.."skep.".len());
        start.is_some_and(|start| {
            ["skep.", "skep_", "skep-"].iter().any(|prefix| start.eq_ignore_ascii_case(prefix))
        })
    };
    keys.filter(has_skep_prefix).filter(|key| settings::find(key).is_none()).map(|key| {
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
    let container = spec.container()?;
    container.labels.contains_key(label).then(|| {
        format!("label {label} has no effect on a container; set it on the service (deploy.labels in a Compose file)")
    })
}

fn port_beside_protection(spec: &ServiceSpec) -> Option<String> {
    let port = crate::https::https_route::open_ports(spec).pop_first()?;
    Some(format!(
        "port {port} is also published, where no password and no address is checked; write it \
         into skep.https, and do not publish it"
    ))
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

fn anonymous_volume(spec: &ServiceSpec) -> Option<String> {
    let mount = mounts(spec.task.as_deref())
        .iter()
        .find(|mount| is_per_task(mount) && is_local_data(mount))?;
    Some(format!(
        "each task gets a new, empty volume at {}; give the volume a fixed name, or set skep.local-data=disposable \
         if the data is not needed",
        bare(&mount.target)
    ))
}

fn two_writers(spec: &ServiceSpec) -> Option<String> {
    let rolls_back_so =
        spec.rollback.is_some_and(|config| config.order() == UpdateOrder::StartFirst);
    let change = starts_first(spec).then_some("update").or(rolls_back_so.then_some("rollback"))?;
    let is_single = matches!(spec.mode, Some(Mode::Replicated(mode)) if mode.replicas <= 1);
    // Several replicas share a bind mount or a remote volume on purpose.
    let is_exclusive = |mount: &Mount| is_single || mount.source.contains(".Task.Slot");
    let mut written =
        mounts(spec.task.as_deref()).iter().filter(|mount| !mount.readonly && !is_per_task(mount));
    let mount = written.find(|mount| match mount.r#type() {
        Type::Volume if !is_local_data(mount) => is_exclusive(mount),
        Type::Volume => !has_one_per_node(spec),
        _ => is_local_data(mount) && is_exclusive(mount) && !has_one_per_node(spec),
    })?;
    let kind = if mount.r#type() == Type::Volume { "volume" } else { "bind mount" };
    Some(format!(
        "with the {change} order start-first, the old and the new task can write to {kind} {} at the same time; use stop-first",
        bare(&mount.source)
    ))
}

/// Warns if replicas of a sticky service may write to the same volume. Each is meant to have its
/// own.
pub fn replicas_on_one_volume(spec: &ServiceSpec) -> Option<String> {
    let has_replicas = matches!(spec.mode, Some(Mode::Replicated(mode)) if mode.replicas > 1);
    if !has_replicas || has_one_per_node(spec) || crate::volumes::sticky::label(spec) != Some(true)
    {
        return None;
    }
    let shared = of_slot(spec, 1)
        .into_iter()
        .find(|volume| !volume.is_read_only && of_slot(spec, 2).contains(volume))?;
    Some(format!(
        "replicas on the same node write to the same volume {}; allow one replica per node",
        shared.name
    ))
}

fn has_one_per_node(spec: &ServiceSpec) -> bool {
    let placement = spec.task.as_ref().and_then(|task| task.placement.as_ref());
    placement.is_some_and(|placement| placement.max_replicas == 1)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        Annotations, ContainerSpec, Mount, ReplicatedService, TaskSpec, UpdateConfig, mount,
        task_spec::Runtime, update_config::UpdateOrder,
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

    #[test]
    fn warnings_about_data_follow_the_kind_of_mount_and_the_rollback_order() {
        for (kind, source, readonly, expected) in [
            (Type::Volume, "data", false, Some("with the rollback order")),
            (Type::Volume, "data", true, None),
            (Type::Volume, "", false, Some("each task gets a new, empty volume")),
            (Type::Volume, "data-{{.Task.ID}}", false, Some("each task gets a new, empty volume")),
            (Type::Bind, "/srv/db", false, Some("can write to bind mount /srv/db")),
            (Type::Bind, "/run/docker.sock", false, None),
        ] {
            let mounts = vec![Mount {
                r#type: kind.into(),
                source: source.into(),
                readonly,
                ..Default::default()
            }];
            let mut spec = spec(&[], ContainerSpec { mounts, ..Default::default() });
            spec.rollback.get_or_insert_default().set_order(UpdateOrder::StartFirst);
            let found = of_spec(&spec);
            assert_eq!(found.len(), expected.iter().len(), "{source}");
            assert!(found.concat().contains(expected.unwrap_or_default()), "{found:?}");
        }
    }
}
