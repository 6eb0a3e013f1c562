//! Each kind of mount, beside each other one: it is saved, or named as not saved, or has no data.

use skep_proto::swarmkit::{Driver, mount::VolumeOptions};

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Saved(&'static str),
    SavedWithLabel(&'static str),
    Named(&'static str),
    Silent,
}
use Expected::*;

fn mount(kind: Type, source: &str) -> Mount {
    Mount { r#type: kind.into(), source: source.into(), ..Default::default() }
}

/// The options are words such as `o=bind`.
fn driven(name: &str, driver: &str, options: &str) -> Mount {
    let options = options.split_whitespace().map(|option| option.split_once('=').unwrap());
    let options = options.map(|(key, value)| (key.into(), value.into())).collect();
    let driver_config = Some(Driver { name: driver.into(), options });
    let options = VolumeOptions { driver_config, ..Default::default() };
    Mount { volume_options: Some(options), ..mount(Type::Volume, name) }
}

fn kinds() -> Vec<(Mount, Expected)> {
    let bind = |path| mount(Type::Bind, path);
    let local = |name, options| driven(name, "local", options);
    vec![
        (mount(Type::Volume, "plain"), Saved("plain")),
        (mount(Type::Volume, "slot-{{.Task.Slot}}"), Saved("slot-1")),
        (local("declared", ""), Saved("declared")),
        (bind("/shop/a"), Saved("db:/shop/a")),
        (local("inside", "type=none o=bind device=/shop/b"), Saved("db:/shop/b")),
        (bind("/srv/a"), SavedWithLabel("db:/srv/a")),
        (local("bound", "type=none o=bind device=/srv/b"), SavedWithLabel("db:/srv/b")),
        (driven("slash", "", "type=bind o=rw,rbind device=/srv/c/"), SavedWithLabel("db:/srv/c")),
        (local("typeless", "o=bind,rw device=/srv/d"), SavedWithLabel("db:/srv/d")),
        (local("disk", "type=ext4 device=/dev/sdb1"), Named("disk")),
        (local("nfs", "type=nfs o=addr=nas device=:/a"), Named("nfs")),
        (local("cifs", "type=cifs device=//nas/a"), Named("cifs")),
        (driven("plugin", "rclone", "o=bind device=/srv/e"), Named("plugin")),
        (mount(Type::Cluster, "csi"), Named("csi")),
        (mount(Type::Volume, "of-{{.Node.ID}}"), Named("of-{{.Node.ID}}")),
        (bind("/srv/{{.Task.Slot}}"), Named("/srv/{{.Task.Slot}}")),
        (bind("/srv/../a"), Named("/srv/../a")),
        (bind("/var/log"), Named("/var/log")),
        (local("engine", "o=bind device=/var/lib/docker/a"), Named("/var/lib/docker/a")),
        (mount(Type::Tmpfs, ""), Silent),
        (local("memory", "type=tmpfs device=tmpfs"), Silent),
        (local("constant", "o=bind,ro device=/srv/f"), Silent),
        (Mount { readonly: true, ..local("share", "type=nfs device=:/b") }, Silent),
        (Mount { readonly: true, ..bind("/srv/g") }, Silent),
        (bind("/var/run/docker.sock"), Silent),
        (bind("/etc/localtime"), Silent),
        (bind("/dev/dri"), Silent),
    ]
}

/// A service of a project in `/shop`, with these mounts at `/0`, `/1` and so on.
fn project(labels: &[&str], mounts: &[&Mount]) -> ServiceSpec {
    let mut spec = spec(labels);
    let at = |(index, mount): (usize, &&Mount)| Mount {
        target: format!("/{index}"),
        ..Mount::clone(mount)
    };
    let mounts = mounts.iter().enumerate().map(at).collect();
    let container = ContainerSpec { mounts, ..Default::default() };
    spec.task.as_mut().unwrap().runtime = Some(Runtime::Container(container));
    add_labels(&mut spec, "skep.compose=true org.skep.folder=/shop");
    spec
}

/// Adds each word of the form `KEY=VALUE`.
fn add_labels(spec: &mut ServiceSpec, text: &str) {
    let labels = text.split(' ').filter_map(|word| word.split_once('='));
    let all = &mut spec.annotations.as_mut().unwrap().labels;
    all.extend(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
}

fn selection(spec: &ServiceSpec) -> Selection {
    let policy = BackupPolicy::with_repository(spec);
    policy.map(|policy| policy.select(spec.task.as_deref(), "db", 1)).unwrap_or_default()
}

fn named(spec: &ServiceSpec) -> Vec<String> {
    Unsaved::of(spec).data.iter().map(WrittenData::short_name).collect()
}

fn check(labels: &[&str], pair: [&(Mount, Expected); 2]) {
    let mut spec = project(labels, &pair.map(|(mount, _)| mount));
    let context = format!("{labels:?} {:?}", pair.map(|(mount, _)| &mount.source));
    let (mut saved, mut unsaved, mut savable) = (Vec::new(), Vec::new(), Vec::new());
    for (_, expected) in pair {
        match *expected {
            SavedWithLabel(name) if labels.is_empty() => unsaved.push(&name["db:".len()..]),
            Saved(name) | SavedWithLabel(name) => saved.push(name),
            Named(name) => unsaved.push(name),
            Silent => {}
        }
        if let Saved(name) | SavedWithLabel(name) = *expected {
            savable.push(name);
        }
    }
    assert_eq!(selection(&spec).files, saved, "{context}");
    assert_eq!(BackupPolicy::with_repository(&spec).is_some(), !saved.is_empty(), "{context}");
    assert_eq!(named(&spec), unsaved, "{context}");
    let warnings = Unsaved::of(&spec).warnings().concat();
    assert!(unsaved.iter().all(|name| warnings.contains(name)), "{context}: {warnings}");
    assert_eq!(warnings.is_empty(), unsaved.is_empty(), "{context}: {warnings}");

    if warnings.contains(CANNOT_SAVE) {
        let advice = Unsaved::of(&spec).advice();
        add_labels(&mut spec, &advice);
        assert_eq!(ServiceSettings::of(&spec).validate(), Ok(()), "{context}: {advice}");
        assert_eq!(named(&spec), [""; 0], "{context}: {advice}");
        assert_eq!(selection(&spec).files, savable, "{context}: {advice}");
    }
}

#[test]
fn each_mount_with_data_is_saved_or_named_with_advice_that_works() {
    let kinds = kinds();
    for first in &kinds {
        for second in kinds.iter().filter(|second| *second != first) {
            check(&[], [first, second]);
            check(&["=files"], [first, second]);
        }
    }
}

#[test]
fn an_anonymous_volume_is_named_by_its_path() {
    let spec = project(&[], &[&mount(Type::Volume, "")]);
    let expected = "the backups cannot save /0 (an anonymous volume); save that data in another \
                    way, and then set the label skep.volume-backup=off";
    assert_eq!(Unsaved::of(&spec).warnings(), [expected]);
}

#[test]
fn a_dump_is_filed_under_its_volume_whatever_options_that_has() {
    for (options, dumped, as_files) in [
        ("type=none o=bind device=/srv/db", "db:/srv/db", &["db:/srv/db"][..]),
        ("type=ext4 device=/dev/sdb1", "tables", &[]),
    ] {
        let share = driven("share", "local", "type=nfs device=:/a");
        let spec = project(&[".command=dump"], &[&driven("tables", "local", options), &share]);
        let selection = selection(&spec);

        assert_eq!(selection.dump_name().unwrap(), "tables");
        assert_eq!(selection.dumped, [dumped]);
        assert_eq!(selection.dump_files, as_files);
        assert_eq!(named(&spec), ["share"]);
    }
}
