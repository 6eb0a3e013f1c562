//! Compares the sockets of one container with the wanted ones, and replaces them. Blocks.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};

use skep_docker_client::{ContainerSummary, Mount, SERVICE_NAME_LABEL};
use skep_proto::skep::SocketMount;
use tracing::info;

use super::{
    helper::Replacement,
    obstacle::{Obstacle, cannot},
    process::Process,
    side::{Side, SwarmApi},
    sockets::Sockets,
};

/// Whether a container mounts one of the sockets, or the folder of the engine's. A holder keeps
/// the engine's own socket, so that it works while the daemon is down.
pub fn mounts_socket(container: &ContainerSummary, sockets: &Sockets) -> bool {
    if container.is_holder() {
        return false;
    }
    let mut sources = container.bind_mounts().map(|mount| &mount.source);
    sources.any(|source| sockets.side_at(source).is_some() || sockets.is_engines_folder(source))
}

pub struct Reconciliation<'a> {
    pub container: &'a ContainerSummary,
    pub pid: u32,
    pub sockets: &'a Sockets,
    pub api: SwarmApi,
    /// Whether its task has the label `skep.api-role`. A stock or older leader gives it the wrong
    /// socket.
    pub is_limited: bool,
    /// Also look for obstacles at mounts that are current. That starts a process for each.
    pub probe: bool,
}

impl Reconciliation<'_> {
    /// Returns the state of the container's worst mount afterwards.
    pub fn run(&self) -> SocketMount {
        let Reconciliation { container, sockets, .. } = self;
        let results = container
            .bind_mounts()
            .filter_map(|mount| Some(self.socket(mount, sockets.side_at(&mount.source)?)));
        let worst = results.min_by_key(|(is_current, obstacle)| (*is_current, obstacle.is_none()));
        let (is_current, obstacle) = worst.unwrap_or_else(|| self.folder());
        SocketMount {
            container_name: container.name().to_owned(),
            task_id: container.task_id().unwrap_or_default().to_owned(),
            service_name: container.label(SERVICE_NAME_LABEL).unwrap_or_default().to_owned(),
            is_current,
            has_old_connection: false,
            obstacle: obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default(),
        }
    }

    fn folder(&self) -> (bool, Option<Obstacle>) {
        let mut sources = self.container.bind_mounts().map(|mount| &mount.source);
        let folder = sources.find(|source| self.sockets.is_engines_folder(source));
        let obstacle = folder.map(|folder| Obstacle::Folder(folder.display().to_string()));
        (self.api != SwarmApi::Skep, obstacle)
    }

    /// Returns whether the mount is current afterwards, and what prevents replacing it.
    fn socket(&self, mount: &Mount, source: Side) -> (bool, Option<Obstacle>) {
        let present = match self.present(mount) {
            Ok(present) => present,
            Err(obstacle @ Obstacle::OtherFile) => return (false, Some(obstacle)),
            // A mount that cannot be read has not been replaced either.
            Err(obstacle) => {
                let is_current = self.api.side(source, Some(source)) == source
                    && (!self.is_limited || source == Side::Discovery);
                return (is_current, Some(obstacle));
            }
        };
        let wanted = if self.is_limited { Side::Discovery } else { self.api.side(source, present) };
        if present == Some(wanted) {
            let probed = self.probe.then(|| self.replace(mount, Side::Skep, true));
            let obstacle = probed.and_then(Result::err);
            let is_denied = wanted == Side::Skep && matches!(obstacle, Some(Obstacle::NoAccess(_)));
            return (!is_denied, obstacle);
        }
        if let Err(obstacle) = self.replace(mount, wanted, false) {
            return (false, Some(obstacle));
        }
        let (container, socket) = (self.container.name(), self.sockets.path(wanted).display());
        info!(container, %socket, "replaced the Docker socket of a running container");
        (true, None)
    }

    /// Returns which socket the container currently sees at the mount, or `None` if that socket was
    /// deleted.
    fn present(&self, mount: &Mount) -> Result<Option<Side>, Obstacle> {
        let file = Process::of(&self.container.id, self.pid)?.resolve(&mount.destination)?;
        let file = file.metadata().map_err(cannot("find its socket"))?;
        if file.file_type().is_socket() && file.nlink() == 0 {
            return Ok(None);
        }
        self.sockets.side_of(&file).map(Some).ok_or(Obstacle::OtherFile)
    }

    fn replace(&self, mount: &Mount, side: Side, dry_run: bool) -> Result<(), Obstacle> {
        if side == Side::Skep {
            self.check_access()?;
        }
        let replacement = Replacement {
            container_id: self.container.id.clone(),
            pid: self.pid,
            source: self.sockets.path(side).to_owned(),
            target: mount.destination.clone(),
            read_only: !mount.is_writable,
            dry_run,
        };
        replacement.run_in_child()
    }

    /// Fails if a process may open the engine's socket, but not Skep's.
    fn check_access(&self) -> Result<(), Obstacle> {
        let file =
            |side| self.sockets.path(side).metadata().map_err(cannot("find the host's socket"));
        let (engine, skep) = (file(Side::Engine)?, file(Side::Skep)?);
        let loses_access =
            |process: Process| !process.may_connect(&skep) && process.may_connect(&engine);
        if Process::all_of(&self.container.id).any(loses_access) {
            Err(Obstacle::NoAccess(engine.gid()))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use serde_json::json;
    use skep_objects::task::holder::RUN_MOUNT;

    use super::*;

    #[test]
    fn each_container_with_a_socket_is_looked_at_except_a_holder() {
        let folder = tempfile::tempdir().unwrap();
        let [engine, skep, other] = ["docker/docker.sock", "skep/docker.sock", "app/app.sock"]
            .map(|name| folder.path().join(name));
        for socket in [&engine, &skep, &other] {
            fs::create_dir(socket.parent().unwrap()).unwrap();
            fs::write(socket, "").unwrap();
        }
        let sockets = Sockets { engine: engine.clone(), skep: vec![skep.clone()], discovery: None };
        let bind = |source: &Path, destination: &str| json!({ "Type": "bind", "Source": source, "Destination": destination });
        let (socket, run) = (bind(&engine, "/socket"), Path::new("/run"));

        for (case, mounts, expected) in [
            ("the engine's socket", json!([socket]), true),
            ("Skep's socket", json!([bind(&skep, "/socket")]), true),
            ("the engine's folder", json!([bind(engine.parent().unwrap(), "/docker")]), true),
            ("another socket", json!([bind(&other, "/socket")]), false),
            ("a holder", json!([socket, bind(run, RUN_MOUNT)]), false),
            ("another folder at a holder's path", json!([socket, bind(&other, RUN_MOUNT)]), true),
        ] {
            let container = serde_json::from_value(json!({ "Id": "id", "Mounts": mounts }));
            assert_eq!(mounts_socket(&container.unwrap(), &sockets), expected, "{case}");
        }
    }
}
