mod mounts;

use skep_proto::swarmkit::{
    Annotations, ContainerSpec, Mount, ReplicatedService, mount::Type, task_spec::Runtime,
};

use super::*;
use crate::{service::warnings, volumes::sticky};

/// The service `db`. Each label is written without its beginning `skep.volume-backup`.
fn spec(labels: &[&str]) -> ServiceSpec {
    let label = |text: &&str| {
        let (suffix, value) = text.split_once('=').unwrap();
        (format!("{}{suffix}", labels::VOLUME_BACKUP), value.to_owned())
    };
    let mount = |kind: Type, source: &str, target: &str| Mount {
        r#type: kind.into(),
        source: source.into(),
        target: target.into(),
        ..Default::default()
    };
    let mounts = vec![
        Mount { readonly: true, ..mount(Type::Volume, "seed", "/seed") },
        mount(Type::Volume, "data-{{.Task.Slot}}", "/data/"),
        mount(Type::Volume, "wal-{{.Task.Slot}}", "/wal"),
        mount(Type::Volume, "wal-{{.Task.Slot}}", "/again"),
        mount(Type::Bind, "/srv", "/srv"),
        mount(Type::Bind, "/run/app", "/run"),
    ];
    let container = ContainerSpec { mounts, ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    let labels = labels.iter().map(label).collect();
    ServiceSpec {
        annotations: Some(Annotations { name: "db".into(), labels, ..Default::default() }),
        task: Some(task.into()),
        mode: Some(service_spec::Mode::Replicated(ReplicatedService { replicas: 2 })),
        ..Default::default()
    }
}

fn refusal(spec: &ServiceSpec) -> String {
    ServiceSettings::of(spec).validate().unwrap_err().to_string()
}

#[test]
fn the_other_labels_have_defaults() {
    let expected = BackupPolicy {
        is_default: false,
        mode: Mode::Stop,
        command: String::new(),
        schedule: "0 3 * * *".into(),
        keep: Retention { last: 3, daily: 7, weekly: 4, monthly: 6, ..Default::default() },
        keep_if_hourly: None,
        timeout: Duration::from_secs(12 * 60 * 60),
        max_downtime: Duration::from_secs(15 * 60),
        drill_schedule: String::new(),
        drill: DrillOptions { timeout_seconds: 120, ..Default::default() },
        selected: vec!["data-{{.Task.Slot}}".into()],
        dumped: Vec::new(),
        saves_files: true,
    };
    assert_eq!(BackupPolicy::of_spec(&spec(&["= Stop ", ".only=/data"])), Some(expected));
}

/// The files, the data of the dump, and the uncertain data.
fn selected(spec: &ServiceSpec, task: Option<&TaskSpec>) -> [String; 3] {
    let policy = BackupPolicy::of_spec(spec);
    let all = policy.map(|policy| policy.select(task, "db", 2)).unwrap_or_default();
    [all.files, all.dumped, all.uncertain].map(|names| names.join(" "))
}

#[test]
fn the_labels_choose_the_data() {
    for (labels, expected) in [
        (&["=files"][..], ["data-2 wal-2 db:/srv", "", ""]),
        (&["=stop", ".only=/data"], ["data-2", "", ""]),
        (&["=stop", ".only=/wal/, /srv"], ["wal-2 db:/srv", "", ""]),
        (&[".command=dump", ".schedule=@hourly"], ["", "", "data-2 wal-2 db:/srv"]),
        (&["=command", ".command=dump", ".only=/wal,/data"], ["", "wal-2 data-2", ""]),
        (&[".command=dump", ".dump-of=/data,/wal"], ["db:/srv", "data-2 wal-2", ""]),
        (&[".command=dump", ".dump-of=/data", ".only=/srv"], ["db:/srv", "data-2", ""]),
        (&["=off", ".command=dump", ".keep=last=1"], [""; 3]),
        (&["=false"], [""; 3]),
        (&[], [""; 3]),
    ] {
        let spec = spec(labels);
        assert_eq!(ServiceSettings::of(&spec).validate(), Ok(()), "{labels:?}");
        assert_eq!(warnings::of_spec(&spec), [""; 0], "{labels:?}");
        assert_eq!(selected(&spec, spec.task.as_deref()), expected, "{labels:?}");
    }
}

#[test]
fn data_that_only_an_old_task_mounts_is_not_saved() {
    for (label, expected) in [("=stop", ["data-2", "", ""]), (".command=dump", ["", "data-2", ""])]
    {
        let mut updated = spec(&[label]);
        if let Some(Runtime::Container(container)) = &mut updated.task.as_mut().unwrap().runtime {
            container.mounts.truncate(2);
        }
        assert_eq!(selected(&updated, spec(&[]).task.as_deref()), expected);
    }
}

#[test]
fn wrong_labels_are_refused_with_advice() {
    for (labels, expected) in [
        (&["=true"][..], "backup: write files to save them"),
        (&["="], "backup: write files to save them"),
        (&["=command"], "command: write the command"),
        (&[".command= "], "command: write the command"),
        (&["=files", ".command=dump"], "command: it has no effect with files or stop"),
        (&[".schedule=@daily"], "backup: it is missing"),
        (&["=files", ".only=data"], "only: write the paths"),
        (&["=files", ".only=/data,"], "only: write the paths"),
        (&["=files", ".only=/seed"], "at \"/seed\"; write a path such as \"/data\""),
        (&["=files", ".only=/run"], "at \"/run\""),
        (&["=files", ".dump-of=/data"], "dump-of: it has no effect without"),
        (&["=stop", ".drill-load=psql"], "drill-load: it has no effect without"),
        (&[".command=dump", ".drill=@weekly"], "drill-load: it is missing"),
        (&["=files", ".timeout=0"], "timeout: write at least 1s"),
        (&["=stop", ".max-downtime=0"], "max-downtime: write at least 1s"),
        (&["=off", ".keep=7"], "keep: write counts for last"),
    ] {
        let found = refusal(&spec(labels));
        assert!(found.contains(expected), "{labels:?}: {found}");
    }
}

#[test]
fn only_replicated_services_with_a_volume_get_backups() {
    let with_mode = |labels, mode| ServiceSpec { mode: Some(mode), ..spec(&[labels]) };
    let global = service_spec::Mode::Global(Default::default());
    let job = service_spec::Mode::ReplicatedJob(Default::default());
    assert!(refusal(&with_mode("=files", global)).contains("make the service replicated"));
    assert!(refusal(&with_mode("=files", job)).contains("does not apply to jobs"));
    assert_eq!(ServiceSettings::of(&with_mode("=off", global)).validate(), Ok(()));
    let without_volume = ServiceSpec { task: None, ..spec(&["=files"]) };
    assert!(refusal(&without_volume).contains("no writable local volume"));
}

#[test]
fn backups_make_a_service_sticky_unless_it_says_otherwise() {
    let is_sticky = |spec: &ServiceSpec| sticky::is_sticky_in(|| None, spec);
    assert!(is_sticky(&spec(&["=files"])) && is_sticky(&spec(&[".command=dump"])));
    assert!(!is_sticky(&spec(&["=off"])));
    let mut moving = spec(&["=files"]);
    moving.annotations.as_mut().unwrap().labels.insert(labels::STICKY.into(), "false".into());
    assert!(!is_sticky(&moving));
}

#[test]
fn a_rollback_to_a_spec_without_backups_stays_sticky() {
    let mut restored = spec(&[]);
    sticky::keep_label(&spec(&["=files"]), &mut restored);
    assert_eq!(labels::text(&restored, labels::STICKY), Some("true"));
    let mut restored = spec(&["=stop"]);
    sticky::keep_label(&spec(&["=files"]), &mut restored);
    assert_eq!(restored, spec(&["=stop"]));
}

#[test]
fn retentions_are_parsed() {
    let expected = Retention { hourly: 24, yearly: 2, ..Default::default() };
    assert_eq!(Retention::parse("Hourly = 24, yearly=2,last=0"), Ok(expected));
    for text in ["", "7", "days=7", "daily=-1", "daily=7d", "last=0", "last=1,last=2", "last=10001"]
    {
        assert!(Retention::parse(text).is_err(), "{text}");
    }
}
