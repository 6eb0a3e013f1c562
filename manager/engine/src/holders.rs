//! Gives the engine the holder's program, and keeps the holders' records through a reboot.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_holder::TUNNELS;
use skep_host::{replace_file, spawn_blocking};
use skep_objects::task::holder::FILES;
use skep_work::Pace;
use tracing::debug;

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/skep-holder"));
/// The intervals between copies of the records, while containers change and otherwise.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(5);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// Writes the program and a link to the engine's socket into the state folder, unless they are
/// current, and returns their folder. They stay, so tasks also start while the daemon is down. A
/// holder that runs keeps its old program. Blocks.
pub fn install(state_dir: &Path, socket: &Path) -> io::Result<PathBuf> {
    let folder = state_dir.canonicalize()?.join("holder");
    let [program, link] = FILES.map(|name| folder.join(name));
    fs::create_dir_all(&folder)?;
    if !fs::read(&program).is_ok_and(|old| old == PROGRAM) {
        replace_file(&program, PROGRAM, 0o700)?;
    }

    let socket = std::path::absolute(socket)?;
    match fs::read_link(&link) {
        Ok(old) if old == socket => return Ok(folder),
        Ok(_) => fs::remove_file(&link)?,
        Err(_) => {}
    }
    symlink(socket, link).map(|()| folder)
}

/// Holders record in `/run` which services have had a full tunnel. Copies those records to the
/// state folder, and back after a reboot. Never returns; safe to drop.
pub async fn keep_tunnel_records(state_dir: &Path, pace: &Pace) {
    loop {
        let saved = state_dir.join("holder/tunnels");
        let copy = move || copy_records(&Path::new("/run").join(TUNNELS), &saved);
        if let Ok(Err(error)) = spawn_blocking(copy).await {
            debug!(%error, "cannot copy the records of tunnels");
        }
        pace.wait(ACTIVE_INTERVAL, IDLE_INTERVAL).await;
    }
}

/// A current record replaces the saved one.
fn copy_records(current: &Path, saved: &Path) -> io::Result<()> {
    for (from, to) in [(current, saved), (saved, current)] {
        for entry in fs::read_dir(from).into_iter().flatten() {
            let name = entry?.file_name();
            let (record, copy) = (fs::read(from.join(&name))?, to.join(name));
            if !fs::read(&copy).is_ok_and(|old| from == saved || old == record) {
                fs::create_dir_all(to)?;
                replace_file(&copy, &record, 0o600)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_record_of_a_tunnel_returns_after_a_reboot() {
        let folder = tempfile::tempdir().unwrap();
        let [current, saved] = ["run", "state"].map(|name| folder.path().join(name));
        fs::create_dir(&current).unwrap();
        for record in ["older", "newer"] {
            fs::write(current.join("vpn"), record).unwrap();
            copy_records(&current, &saved).unwrap();
        }

        fs::remove_dir_all(&current).unwrap();
        copy_records(&current, &saved).unwrap();

        assert_eq!(fs::read_to_string(current.join("vpn")).unwrap(), "newer");
    }

    #[test]
    fn an_installation_replaces_an_older_program_and_the_link_to_another_socket() {
        let state = tempfile::tempdir().unwrap();
        let folder = install(state.path(), Path::new("/run/docker.sock")).unwrap();
        fs::write(folder.join(FILES[0]), "older").unwrap();

        install(state.path(), Path::new("/run/docker-engine.sock")).unwrap();

        assert!(fs::read(folder.join(FILES[0])).unwrap() == PROGRAM);
        let link = fs::read_link(folder.join(FILES[1])).unwrap();
        assert_eq!(link, Path::new("/run/docker-engine.sock"));
    }
}
