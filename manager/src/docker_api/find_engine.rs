//! Resolves `--engine` to the path of a socket. The engine does not have to run yet.

use std::{
    env, fs,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
};

use anyhow::ensure;
use tracing::info;

use crate::{options::EngineOption, systemd::is_same_file};

/// Docker's default, and the path that the documentation gives the engine when Skep takes the
/// default.
const SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker-engine.sock"];
/// The snap package does not put `dockerd` on the search path.
const SNAP_BIN: &str = "/snap/docker/current/bin";

/// Returns the path of the engine's socket, if an engine is used. `own` has the sockets of this
/// daemon, which must exist already.
pub fn find_engine(option: &EngineOption, own: &[&Path]) -> anyhow::Result<Option<PathBuf>> {
    match option {
        EngineOption::None => Ok(None),
        EngineOption::Socket(path) => {
            ensure!(
                !is_own(path, own),
                "--engine {}: this is a socket of skepd itself; name the Docker Engine's socket",
                path.display()
            );
            Ok(Some(path.clone()))
        }
        EngineOption::Auto => {
            let found = choose(&SOCKETS.map(Path::new), own, is_installed());
            match found {
                Some(path) => info!(socket = %path.display(), "using this machine's Docker Engine"),
                None => info!("found no Docker Engine; restart skepd if you install one"),
            }
            Ok(found.map(Path::to_owned))
        }
    }
}

fn choose<'a>(candidates: &[&'a Path], own: &[&Path], is_installed: bool) -> Option<&'a Path> {
    let mut others = candidates.iter().copied().filter(|path| !is_own(path, own));
    let is_socket =
        |path: &&Path| fs::metadata(path).is_ok_and(|file| file.file_type().is_socket());
    others.clone().find(is_socket).or_else(|| others.next().filter(|_| is_installed))
}

fn is_own(path: &Path, own: &[&Path]) -> bool {
    own.iter().any(|socket| is_same_file(socket, path))
}

fn is_installed() -> bool {
    let search = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&search)
        .chain([SNAP_BIN.into()])
        .any(|folder| folder.join("dockerd").is_file())
}

#[cfg(test)]
mod tests {
    use std::os::unix::{fs::symlink, net::UnixListener};

    use super::*;

    #[test]
    fn auto_waits_for_an_installed_engine_and_skips_own_sockets() {
        let folder = tempfile::tempdir().unwrap();
        let [default, moved, own] =
            ["default", "moved", "own"].map(|name| folder.path().join(name));
        let chosen = |is_installed| choose(&[&default, &moved], &[&own], is_installed);
        UnixListener::bind(&own).unwrap();
        assert_eq!((chosen(false), chosen(true)), (None, Some(&*default)));
        symlink(&own, &default).unwrap();
        assert_eq!((chosen(false), chosen(true)), (None, Some(&*moved)));
        UnixListener::bind(&moved).unwrap();
        assert_eq!(chosen(false), Some(&*moved));
        assert!(find_engine(&EngineOption::Socket(default.clone()), &[&own]).is_err());
    }
}
