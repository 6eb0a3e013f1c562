//! The engine's configuration of a drill's container, and the commands that check it.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use skep_docker_client::Config;
use skep_proto::{
    skep::DrillCommand,
    swarmkit::{ContainerSpec, Mount, mount::Type},
};

use crate::backups::exec::shell;

/// The path at which the dump's folder is mounted in the container.
pub const DUMP_FOLDER: &str = "/.skep-dump";

/// Ends a list of commands after a closed pipe. The exit code 126 says that the command has not
/// run, and so blames no backup.
const LIST_WITH_CLOSED_PIPE: &str = "echo \"a pipe was closed early, so later commands may not have \
    run; in place of 'grep -q TEXT', write 'grep TEXT > /dev/null'\" >&2; exit 126";

/// The backups on this disk.
#[derive(Clone)]
pub struct Restored {
    /// The folder or file of each volume and host path.
    pub data: BTreeMap<String, PathBuf>,
    pub dump: Option<PathBuf>,
}

/// A command that succeeds if the service works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub name: &'static str,
    pub words: Vec<String>,
}

impl Check {
    /// Builds the check that runs the user's command, and keeps all its output. A failure inside a
    /// pipe counts, except a write to a reader that has ended, such as `grep -q`.
    pub fn of_command(command: &str) -> Option<Check> {
        if command.is_empty() {
            return None;
        }
        let is_list = command.trim().contains([';', '\n'])
            || command.contains("&&")
            || command.contains("||");
        // A write to a closed pipe exits with 141. In a list, that may have kept the later commands
        // from running.
        let after_closed_pipe = if is_list { LIST_WITH_CLOSED_PIPE } else { "exit 0" };
        let script =
            format!("run \"$1\" >&2; code=$?; [ $code = 141 ] || exit $code\n{after_closed_pipe}");
        Some(Check { name: "the command", words: shell(&script, command) })
    }

    /// Returns a check that never succeeds, so that a drill waits until the container exits.
    pub fn of_exit() -> Check {
        Check { name: "the wait", words: shell(r#"run "$1""#, "exit 1") }
    }

    /// Succeeds once a program listens on a TCP port of all addresses. The temporary server that
    /// fills a new database listens only on a socket, or on the loopback address.
    pub fn of_open_port() -> Check {
        let script = r#"for table in /proc/net/tcp /proc/net/tcp6; do
  [ ! -e $table ] || while read -r _ address _ state _; do
    case ${address%:*} in *[!0]*) ;; *) [ "$state" != 0A ] || exit 0 ;; esac
  done < $table
done; exit 1"#;
        Check { name: "the wait for a port", words: shell(r#"run "$1""#, script) }
    }

    /// Returns the health check of the service, or else that of its image. The drill runs the check
    /// itself, because the engine would wait for the check's interval.
    pub fn of_health(spec: &ContainerSpec, image: &Config) -> Option<Check> {
        let of_spec =
            spec.healthcheck.as_ref().map(|check| &check.test).filter(|it| !it.is_empty());
        let test = of_spec.unwrap_or(&image.healthcheck.test);
        let shell = if image.shell.is_empty() {
            &vec!["/bin/sh".into(), "-c".into()]
        } else {
            &image.shell
        };
        let words = match test.split_first().filter(|(_, rest)| !rest.is_empty())? {
            (kind, rest) if kind == "CMD" => rest.to_vec(),
            (kind, rest) if kind == "CMD-SHELL" => [shell, rest].concat(),
            _ => return None,
        };
        Some(Check { name: "the health check", words })
    }
}

/// Returns a copy of the command whose container gets new volumes in place of the restored data.
pub fn without_data(command: &DrillCommand, restored: &Restored) -> DrillCommand {
    let mut command = command.clone();
    for mount in &mut command.container.get_or_insert_default().mounts {
        if mount.r#type() == Type::Volume && restored.data.contains_key(&mount.source) {
            (mount.source, mount.volume_options) = (String::new(), None);
        }
    }
    command
}

/// Returns a copy of the command whose container only waits, and does not run its program.
pub fn without_program(command: &DrillCommand) -> DrillCommand {
    let mut command = command.clone();
    let container = command.container.get_or_insert_default();
    container.command = vec!["/bin/sh".into(), "-c".into()];
    container.args = vec!["while sleep 60; do :; done".into()];
    command
}

/// Builds the engine's configuration for the drill's container. `binds` are further read-only
/// files, in the form of `docker run --volume`.
pub fn of_container(
    command: &DrillCommand,
    restored: &Restored,
    binds: Vec<String>,
    labels: Value,
) -> io::Result<Value> {
    let spec = command.container.clone().unwrap_or_default();
    let mut mounts: Vec<Value> =
        spec.mounts.iter().map(|all| mount(all, restored)).collect::<io::Result<_>>()?;
    let dump_folder = restored.dump.as_deref().and_then(Path::parent);
    mounts.extend(dump_folder.map(|folder| bind(folder, DUMP_FOLDER, true)));
    let ulimits = spec
        .ulimits
        .iter()
        .map(|one| json!({ "Name": one.name, "Soft": one.soft, "Hard": one.hard }));
    // Without a network, the container's own name would not resolve.
    let hostname = if spec.hostname.is_empty() || spec.hostname.contains("{{") {
        "localhost"
    } else {
        &spec.hostname
    };
    let own_names = spec.hosts.iter().filter_map(|entry| entry.strip_prefix("127.0.0.1 "));
    let hosts = own_names.chain([hostname]).map(|name| format!("{name}:127.0.0.1"));
    let unless_empty = |words: &[String]| (!words.is_empty()).then(|| words.to_vec());
    Ok(json!({
        "Image": spec.image,
        "Entrypoint": unless_empty(&spec.command),
        "Cmd": unless_empty(&spec.args),
        "Env": spec.env,
        "User": spec.user,
        "WorkingDir": spec.dir,
        "Hostname": hostname,
        "StopSignal": spec.stop_signal,
        "OpenStdin": spec.open_stdin,
        "Labels": labels,
        "Healthcheck": { "Test": ["NONE"] },
        "HostConfig": {
            "NetworkMode": "none",
            "ExtraHosts": Vec::from_iter(hosts),
            "Mounts": mounts,
            "Binds": binds,
            "GroupAdd": spec.groups,
            "ReadonlyRootfs": spec.read_only,
            "Init": spec.init,
            "CapAdd": spec.capability_add,
            "CapDrop": spec.capability_drop,
            "Sysctls": spec.sysctls,
            "Ulimits": Vec::from_iter(ulimits),
            "PidsLimit": spec.pids_limit,
            "SecurityOpt": Vec::from_iter(
                spec.privileges.is_some_and(|all| all.no_new_privileges).then_some("no-new-privileges")
            ),
            "Memory": command.memory_bytes,
            "NanoCpus": command.nano_cpus,
            // If the machine runs out of memory, the drill ends before the live service does.
            "OomScoreAdj": 1000,
            "LogConfig": { "Type": "json-file", "Config": { "max-size": "1m" } },
        },
    }))
}

fn mount(mount: &Mount, restored: &Restored) -> io::Result<Value> {
    let Mount { source, target, readonly, .. } = mount;
    let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
    Ok(match (mount.r#type(), restored.data.get(source)) {
        (Type::Tmpfs, _) => {
            let options = mount.tmpfs_options.clone().unwrap_or_default();
            let options = json!({ "SizeBytes": options.size_bytes, "Mode": options.mode });
            json!({ "Type": "tmpfs", "Target": target, "TmpfsOptions": options })
        }
        (Type::Volume, Some(data)) => bind(&below(data, subpath)?, target, *readonly),
        (Type::Volume, None) if source.is_empty() => json!({ "Type": "volume", "Target": target }),
        // Whatever the leader has sent, live data is never writable.
        (Type::Volume, None) => json!({
            "Type": "volume",
            "Source": source,
            "Target": target,
            "ReadOnly": true,
            "VolumeOptions": { "NoCopy": true, "Subpath": subpath },
        }),
        _ => bind(Path::new(source), target, true),
    })
}

fn bind(source: &Path, target: &str, is_read_only: bool) -> Value {
    json!({ "Type": "bind", "Source": source.to_string_lossy(), "Target": target, "ReadOnly": is_read_only })
}

/// Resolves a subpath of the restored data. A link in that data must not lead the engine to other
/// files of the host.
fn below(data: &Path, subpath: &str) -> io::Result<PathBuf> {
    let data = data.canonicalize()?;
    let path =
        if subpath.is_empty() { Ok(data.clone()) } else { data.join(subpath).canonicalize() };
    path.ok().filter(|path| path.starts_with(&data)).ok_or_else(|| {
        io::Error::other(format!("the backup has no {subpath}, or that is a link to the outside"))
    })
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{HealthConfig, mount::VolumeOptions};

    use super::*;

    fn config(source: &str, subpath: &str, data: &Path) -> io::Result<Value> {
        let mount = Mount {
            r#type: Type::Volume.into(),
            source: source.into(),
            volume_options: Some(VolumeOptions { subpath: subpath.into(), ..Default::default() }),
            ..Default::default()
        };
        let container = Some(ContainerSpec { mounts: vec![mount], ..Default::default() });
        let restored = Restored { data: [("data".into(), data.into())].into(), dump: None };
        let command = DrillCommand { container, ..Default::default() };
        Ok(of_container(&command, &restored, Vec::new(), Value::Null)?["HostConfig"].take())
    }

    #[test]
    fn the_container_has_no_network_and_can_write_only_to_restored_data() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().canonicalize().unwrap();
        let restored = config("data", "", &data).unwrap();
        assert_eq!(restored["NetworkMode"], "none");
        assert_eq!(restored["Mounts"][0], bind(&data, "", false));
        assert_eq!(config("live", "", &data).unwrap()["Mounts"][0]["ReadOnly"], true);
    }

    #[test]
    fn a_link_in_the_backup_mounts_nothing_of_the_host() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("inside")).unwrap();
        std::os::unix::fs::symlink("/etc", root.path().join("link")).unwrap();
        for (subpath, is_valid) in
            [("inside", true), ("link", false), ("..", false), ("/etc", false)]
        {
            assert_eq!(config("data", subpath, root.path()).is_ok(), is_valid, "{subpath}");
        }
    }

    #[test]
    fn a_command_fails_if_a_part_of_its_pipe_does() {
        for (command, succeeds) in [
            ("true", true),
            ("false | head -1", false),
            ("yes | grep -q y", true),
            ("yes | grep -q y && false", false),
        ] {
            let words = Check::of_command(command).unwrap().words;
            let output = std::process::Command::new(&words[0]).args(&words[1..]).output().unwrap();
            assert_eq!(output.status.success(), succeeds, "{command}");
        }
    }

    #[test]
    fn the_health_check_of_the_service_comes_before_that_of_its_image() {
        let image = json!({ "Config": { "Healthcheck": { "Test": ["CMD-SHELL", "a b"] } } });
        for (test, expected) in [
            (&[][..], Some("/bin/sh,-c,a b")),
            (&["CMD", "c", "d"], Some("c,d")),
            (&["NONE"], None),
        ] {
            let test = test.iter().map(|word| (*word).to_owned()).collect();
            let healthcheck = Some(HealthConfig { test, ..Default::default() });
            let check = Check::of_health(
                &ContainerSpec { healthcheck, ..Default::default() },
                &skep_docker_client::typed(&image["Config"]),
            );
            assert_eq!(check.map(|check| check.words.join(",")).as_deref(), expected);
        }
    }
}
