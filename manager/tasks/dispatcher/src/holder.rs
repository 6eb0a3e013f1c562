//! Makes the container of a task a holder. Only the assignment changes. What the holder needs for
//! itself is taken out of the spec, and goes into its plan for the real container.

use std::{mem::take, time::Duration};

use serde_json::{Map, Value, json};
use skep_objects::{
    task::{
        holder::{FILES, Fields, HolderPlan, LABEL, MOUNT_FOLDER, RUN_MOUNT},
        stop_time::ENGINE_DEFAULT,
    },
    volumes::service_name,
};
use skep_proto::{
    pairing::{HOLDER_LABEL, label},
    prost_types,
    swarmkit::{
        ContainerSpec, HealthConfig, Mount, Node, Task, config_reference,
        mount::{BindOptions, Type},
        restart_policy::RestartCondition,
        secret_reference,
    },
};
use skep_store::Tables;

use super::container_labels::split_from_holder;

/// The folder of a node whose pair has ended since the task was scheduled. If the program is not
/// there, the engine rejects the task.
const DEFAULT_FOLDER: &str = "/var/lib/skep/holder";
/// The holder's check waits by itself, so it starts at once and never times out.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const CHECK_TIMEOUT: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Checks fail while a holder exits. That must not replace its exit code by "unhealthy".
const CHECK_RETRIES: i32 = 1_000;

/// Does nothing to a task that needs no holder.
pub fn wrap(tables: &Tables, task: &mut Task) {
    let Some(fields) = Fields::of(task.spec.as_deref()) else { return };
    let node = tables.get_text::<Node>(&task.node_id);
    let folder = node.and_then(|node| label(node, HOLDER_LABEL)).unwrap_or(DEFAULT_FOLDER);
    let (service, is_job) = (service_name(task).to_owned(), task.job_iteration.is_some());
    let restart = task.spec.as_ref().and_then(|spec| spec.restart.as_ref());
    let is_restarted =
        restart.is_none_or(|it| it.condition() != RestartCondition::None && it.max_attempts == 0);
    let Some(container) = task.spec.as_mut().and_then(|spec| spec.container_mut()) else { return };

    let grace_period = duration(container.stop_grace_period).unwrap_or(ENGINE_DEFAULT);
    let mut host_config = fields.host_config;
    host_config.extend([
        ("CapAdd".into(), take(&mut container.capability_add).into()),
        ("CapDrop".into(), take(&mut container.capability_drop).into()),
        ("PidsLimit".into(), take(&mut container.pids_limit).into()),
        ("Init".into(), container.init.replace(false).into()),
    ]);
    let plan = HolderPlan {
        config: take_config(container, grace_period),
        host_config,
        files: files(container),
        labels: split_from_holder(&mut container.labels, fields.network_of.is_some()),
        network_of: fields.network_of,
        is_restarted,
        service,
        is_job,
    };
    container.labels.insert(LABEL.to_owned(), json!(plan).to_string());

    let program = format!("{MOUNT_FOLDER}/{}", FILES[0]);
    container.command = vec![program.clone(), "run".into(), task.id.clone()];
    container.user = "0".into();
    // The holder of a VPN adds the routing rules that keep its guests in the tunnel.
    container.capability_add = vec!["CAP_NET_ADMIN".into()];
    container.stop_signal = "SIGTERM".into();
    container.stop_grace_period =
        grace_period.saturating_add(skep_objects::task::holder::EXTRA_STOP_TIME).try_into().ok();
    container.healthcheck = Some(HealthConfig {
        test: vec!["CMD".into(), program, "health".into(), task.id.clone()],
        interval: CHECK_INTERVAL.try_into().ok(),
        timeout: CHECK_TIMEOUT.try_into().ok(),
        retries: CHECK_RETRIES,
        // Otherwise the image's start period would bring its own interval.
        start_interval: CHECK_INTERVAL.try_into().ok(),
        start_period: None,
    });
    let files =
        FILES.map(|name| bind(format!("{folder}/{name}"), format!("{MOUNT_FOLDER}/{name}")));
    container.mounts.extend(files.map(|mount| Mount { readonly: true, ..mount }));
    container.mounts.push(bind("/run".into(), RUN_MOUNT.into()));
}

/// Takes the process of the real container out of the spec, in the form of the engine's API. Where
/// that has an empty value, the engine uses the image's.
fn take_config(container: &mut ContainerSpec, grace_period: Duration) -> Map<String, Value> {
    let unless_empty = |words: Vec<String>| (!words.is_empty()).then_some(words);
    let nanoseconds = |time| u64::try_from(duration(time).unwrap_or_default().as_nanos()).ok();
    let check = container.healthcheck.take().map(|check| {
        json!({
            "Test": unless_empty(check.test),
            "Interval": nanoseconds(check.interval),
            "Timeout": nanoseconds(check.timeout),
            "Retries": check.retries,
            "StartPeriod": nanoseconds(check.start_period),
            "StartInterval": nanoseconds(check.start_interval),
        })
    });
    let fields = [
        ("Entrypoint", json!(unless_empty(take(&mut container.command)))),
        ("Cmd", json!(unless_empty(take(&mut container.args)))),
        ("User", take(&mut container.user).into()),
        ("StopSignal", take(&mut container.stop_signal).into()),
        ("StopTimeout", grace_period.as_secs().into()),
        ("Healthcheck", check.into()),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns the paths at which the engine gives the container its secrets and configs.
fn files(container: &ContainerSpec) -> Vec<String> {
    let below = |folder: &str, name: &str| {
        if name.starts_with('/') { name.to_owned() } else { format!("{folder}/{name}") }
    };
    let secrets = container.secrets.iter().filter_map(|secret| {
        let secret_reference::Target::File(file) = secret.target.as_ref()?;
        Some(below("/run/secrets", &file.name))
    });
    let configs = container.configs.iter().filter_map(|config| match config.target.as_ref()? {
        config_reference::Target::File(file) => Some(below("", &file.name)),
        config_reference::Target::Runtime(_) => None,
    });
    secrets.chain(configs).collect()
}

fn duration(time: Option<prost_types::Duration>) -> Option<Duration> {
    time?.try_into().ok()
}

/// The mounts below `/run` would stay busy for as long as the holder runs, so they are left out.
fn bind(source: String, target: String) -> Mount {
    let bind_options = Some(BindOptions { nonrecursive: true, ..Default::default() });
    Mount { r#type: Type::Bind.into(), source, target, bind_options, ..Default::default() }
}
