//! The other containers and the jobs of this machine that depend on a project.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use serde_json::Value;
use skep_compose::{ComposeProject, Objects};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_objects::{
    labels::{COMPOSE_PROJECT, STACK},
    volumes::mounts,
};
use skep_proto::swarmkit::mount::Type;

use super::{
    container::ComposeContainer,
    differences::{Answer, Difference, confirm},
    machine::Machine,
    refusal,
    setup::real_path,
    shared_bridge::SharedBridge,
    subnets::UsedRanges,
};
use crate::stack::RolloutOptions;

/// The files and folders in which a machine has its scheduled commands and its units.
const JOB_PATHS: [&str; 9] = [
    "/etc/crontab",
    "/etc/cron.d",
    "/etc/cron.hourly",
    "/etc/cron.daily",
    "/etc/cron.weekly",
    "/etc/cron.monthly",
    "/etc/systemd/system",
    "/var/spool/cron",
    "/var/spool/cron/crontabs",
];
/// A larger file that a job names is no script.
const SCRIPT_BYTES_MAX: u64 = 256 << 10;
/// The address of Skep's socket, at which Docker's clients find tasks by the names of Compose.
pub(super) const SKEP_SOCKET: &str = "unix:///run/skep/docker.sock";
/// The commands of `docker` that find a task by such a name.
const COMMANDS_WITH_NAMES: [&str; 3] = ["exec", "logs", "cp"];
/// Every engine has these networks, and a service can use or replace them.
const PREDEFINED_NETWORKS: [&str; 3] = ["bridge", "host", "none"];

/// Returns the running containers that belong neither to the project nor to its stack.
fn others<'m>(machine: &'m Machine, stack: &'m str) -> impl Iterator<Item = &'m ComposeContainer> {
    machine.containers.iter().filter(move |container| {
        container.is_running()
            && container.project() != Some(stack)
            && container.label(STACK) != stack
    })
}

/// Returns the paths that a container has mounted, and whether it can write to each.
pub(super) fn paths_of(container: &ComposeContainer) -> impl Iterator<Item = (PathBuf, bool)> {
    let mounts = container.mounts.iter().filter(|mount| !mount.source.as_os_str().is_empty());
    mounts.map(|mount| (real_path(&mount.source), mount.is_writable))
}

/// Asks for confirmation if another container writes to a folder of the project, because two
/// databases on one folder destroy its data. Runs before a first deployment without an adoption.
pub fn confirm_writers(
    machine: &Machine,
    project: &ComposeProject,
    objects: &Objects,
    rollout: &RolloutOptions,
) -> Result<(), Failure> {
    let answer = Answer { is_yes: rollout.is_yes(), is_dry_run: rollout.is_dry_run() };
    confirm(&writers(machine, project, objects), answer)
}

/// Lists the other containers that write to a folder of the project which a service would write to,
/// or would copy.
pub(super) fn writers(
    machine: &Machine,
    project: &ComposeProject,
    objects: &Objects,
) -> Vec<Difference> {
    let all = objects.services.iter().flat_map(|service| mounts(service.spec.task.as_deref()));
    let written = all.filter(|mount| mount.r#type() == Type::Bind && !mount.readonly);
    let written = written.map(|mount| Path::new(&mount.source));
    let copied = objects.seeds.iter().filter_map(|seed| seed.source.as_deref());
    let folder = real_path(project.folder());
    let own =
        Vec::from_iter(written.chain(copied).map(real_path).filter(|it| it.starts_with(&folder)));

    // A mount of a folder above the project, as a file manager has it, shows no particular use.
    let is_shared =
        |path: &PathBuf| path.starts_with(&folder) && own.iter().any(|it| overlap(it, path));
    let difference = |other: &ComposeContainer| {
        let (path, _) = paths_of(other).find(|(path, writes)| *writes && is_shared(path))?;
        let what = format!("it writes to {}, which this project would use too", path.display());
        let remedy = match other.project().filter(|_| real_path(other.project_folder()) == folder) {
            Some(name) => format!("to replace it, run 'skep up --adopt -p {name}'"),
            None => format!("first run 'docker stop {}'", other.name()),
        };
        Some(Difference::new(other.name(), what, remedy))
    };
    others(machine, project.name()).filter_map(difference).collect()
}

/// Returns the other containers that use one of these paths, each with that path. `paths` says for
/// each whether the project writes to it. A path that nobody writes to does not count.
pub(super) fn users_of<'a>(
    machine: &'a Machine,
    stack: &'a str,
    paths: &'a [(PathBuf, bool)],
) -> impl Iterator<Item = (&'a ComposeContainer, &'a PathBuf)> {
    others(machine, stack).filter_map(move |other| {
        // Monitoring services mount the whole machine, or the engine's folder.
        let mounted = paths_of(other).filter(|(path, _)| !machine.volume_folder.starts_with(path));
        let mounted = Vec::from_iter(mounted);
        let is_used = |(path, is_written): &&(PathBuf, bool)| {
            mounted.iter().any(|(source, writes)| overlap(source, path) && (*writes || *is_written))
        };
        Some((other, &paths.iter().find(is_used)?.0))
    })
}

/// Whether one path is the other, or is within it.
pub(super) fn overlap(first: &Path, second: &Path) -> bool {
    first.starts_with(second) || second.starts_with(first)
}

/// Refuses an adoption if the project shares a network that exists only on this machine, and prints
/// the commands that replace it. `external` has the external networks of the file.
pub(super) async fn check_networks(
    connection: &Connection,
    machine: &Machine,
    stack: &str,
    external: &[String],
) -> Result<(), Failure> {
    let own = machine.networks(stack).await?;
    for network in &machine.engine.networks(&Value::Null).await? {
        let name = network.name.as_str();
        if !network.is_local() || PREDEFINED_NETWORKS.contains(&name) {
            continue;
        }
        let members = machine.containers.iter().filter(|it| it.aliases_on(name).is_some());
        let members = Vec::from_iter(members);
        let is_own = own.iter().any(|made| made.id == network.id);
        let stranger = members.iter().find(|member| {
            // A container of `docker compose run` that has ended needs no network any more.
            member.label(COMPOSE_PROJECT) != stack
                || member.project().is_none() && member.is_running()
        });
        let cause = match stranger {
            Some(other) if is_own => format!("container {} uses it too", other.name()),
            _ if external.iter().any(|external| external == name) => "the project uses it".into(),
            _ => continue,
        };

        let cause =
            format!("tasks cannot join {name}, a network of this machine only, and {cause}");
        if network.driver != "bridge" {
            return Err(refusal(format!(
                "{cause}; create it again with 'docker network create --scope swarm'"
            )));
        }
        let used = UsedRanges::read(connection, Some(machine)).await?;
        let (effect, commands) = SharedBridge { network, members: &members }.replacement(&used)?;
        eprintln!("These commands replace the network by one of the swarm. {}", one_line(&effect));
        for command in commands {
            eprintln!("  {}", one_line(&command));
        }
        return Err(refusal(format!(
            "{cause}; run the commands above, give the network 'name: {name}' and 'external: true' in each project, and try again"
        )));
    }
    Ok(())
}

/// Lists the cron jobs and units of this machine that name one of the containers, or that run
/// Compose in the project's folder. The scripts that they name count as their text.
pub(super) fn jobs(stack: &str, folder: &Path, containers: &[ComposeContainer]) -> Vec<Difference> {
    let files = JOB_PATHS.iter().flat_map(|path| match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
        Err(_) => vec![PathBuf::from(path)],
    });
    let names = Vec::from_iter(containers.iter().map(|it| it.name()));
    let difference = |file: PathBuf| {
        let job = fs::read_to_string(&file).ok()?;
        let mut texts =
            scripts(&job).chain([String::new()]).map(|script| format!("{job}\n{script}"));
        let what = texts.find_map(|text| use_in(&text, &folder.to_string_lossy(), &names))?;
        let remedy = format!(
            "if it only runs 'docker exec', 'logs' or 'cp', give it DOCKER_HOST={SKEP_SOCKET}. Otherwise disable it, or let it run 'skep exec {stack}_SERVICE COMMAND'"
        );
        Some(Difference::new(&file.to_string_lossy(), what, remedy))
    };
    files.filter(|file| file.is_file()).filter_map(difference).collect()
}

/// Reads each script that a job names by its absolute path.
fn scripts(job: &str) -> impl Iterator<Item = String> {
    let paths = job.lines().filter(|line| !is_comment(line)).flat_map(words).map(Path::new);
    let is_script = |path: &&Path| {
        let Ok(file) = path.metadata() else { return false };
        let can_run = file.mode() & 0o111 != 0 || path.extension().is_some_and(|it| it == "sh");
        path.is_absolute() && file.is_file() && file.len() <= SCRIPT_BYTES_MAX && can_run
    };
    paths.filter(is_script).filter_map(|path| fs::read_to_string(path).ok())
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| c.is_whitespace() || "\"'=;:&|()".contains(c))
}

/// Says how the text of a job depends on the containers with these names, or on their folder.
fn use_in(job: &str, folder: &str, names: &[&str]) -> Option<String> {
    let lines = Vec::from_iter(job.lines().filter(|line| !is_comment(line)));
    let has_socket = lines.iter().any(|line| line.contains(SKEP_SOCKET));
    let finds_task =
        |line: &str| has_socket && words(line).any(|word| COMMANDS_WITH_NAMES.contains(&word));

    let mut with_docker = lines.iter().filter(|line| line.contains("docker"));
    let breaking = with_docker.clone().filter(|line| !finds_task(line));
    let named = breaking.flat_map(|line| words(line)).find(|word| names.contains(word));
    if let Some(name) = named {
        return Some(format!("it uses the container {name}, which would no longer exist"));
    }
    let has_folder =
        lines.iter().flat_map(|line| words(line)).any(|it| Path::new(it).starts_with(folder));
    (has_folder && with_docker.any(|line| line.contains("compose"))).then(|| {
        "it runs Docker Compose for this project, which would fail or start it twice".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_counts_if_it_names_a_container_or_runs_compose_in_the_folder() {
        for (job, is_listed) in [
            ("0 3 * * * root docker exec shop-db pg_dump", true),
            ("# 0 3 * * * root docker exec shop-db pg_dump", false),
            ("0 3 * * * root docker exec shop-db-copy pg_dump", false),
            ("WorkingDirectory=/srv/shop\nExecStart=/usr/bin/docker compose up -d", true),
            ("@daily cd /srv/shop2 && docker compose pull", false),
            ("DOCKER_HOST=unix:///run/skep/docker.sock\n@daily docker exec shop-db dump", false),
            ("DOCKER_HOST=unix:///run/skep/docker.sock\n@daily docker restart shop-db", true),
            ("@daily tar -cf /backup.tar /srv/shop", false),
        ] {
            assert_eq!(use_in(job, "/srv/shop", &["shop-db"]).is_some(), is_listed, "{job}");
        }
    }
}
