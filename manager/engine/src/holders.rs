//! Gives the engine the holder's program.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use skep_host::replace_file;
use skep_objects::holder::FILES;

const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/skep-holder"));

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

#[cfg(test)]
mod tests {
    use skep_objects::holder;

    use super::*;

    /// The holder depends on no other crate, so it has its own copy of these names.
    #[test]
    fn the_holder_and_the_managers_use_the_same_names() {
        assert_eq!(holder::EXIT_NOT_STARTED, skep_holder::EXIT_NOT_STARTED);
        let socket = format!("{}/{}", holder::MOUNT_FOLDER, FILES[1]);
        assert_eq!(
            [holder::LABEL, holder::HELD_BY_LABEL, holder::RUN_MOUNT, &socket],
            [
                skep_holder::PLAN_LABEL,
                skep_holder::HELD_BY_LABEL,
                skep_holder::RUN_MOUNT,
                skep_holder::SOCKET_MOUNT
            ]
        );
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
