//! The temporary folder of the swarm.

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, symlink},
    path::{Path, PathBuf},
};

use skep_host::errln;

use crate::{config::CONTROL_SOCKET_NAME, docker_api};

/// The temporary folder, with a subfolder for each manager, and links to the sockets of one of
/// them. Dropping it deletes the folder.
pub struct Folder(PathBuf);

impl Folder {
    pub fn create() -> io::Result<Folder> {
        let name = format!("skep-dev-{}-{:08x}", std::process::id(), rand::random::<u32>());
        let path = std::path::absolute(std::env::temp_dir().join(name))?;
        fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Folder(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The control socket for clients. It still works after a manager was killed.
    pub fn control_socket(&self) -> PathBuf {
        self.0.join(CONTROL_SOCKET_NAME)
    }

    /// Points the links at the manager with this control socket.
    pub fn link_to(&self, control: &Path) -> io::Result<()> {
        let link = self.control_socket();
        self.replace_link(
            &docker_api::default_socket(&link),
            &docker_api::default_socket(control),
        )?;
        self.replace_link(&link, control)
    }

    /// Renames a new link over the old one, so that a client always finds one.
    fn replace_link(&self, link: &Path, target: &Path) -> io::Result<()> {
        let new = self.0.join("new-link");
        symlink(target, &new)?;
        fs::rename(new, link)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            errln!("{} is left behind: {error}", self.0.display());
        }
    }
}
