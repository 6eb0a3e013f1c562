//! The proxy's file in the state folder. All calls block.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;

pub struct ProxyFile {
    state_dir: PathBuf,
    writing: Mutex<()>,
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

impl ProxyFile {
    pub fn new(state_dir: &Path) -> ProxyFile {
        ProxyFile { state_dir: state_dir.to_owned(), writing: Mutex::default() }
    }

    pub fn folder(&self) -> PathBuf {
        self.state_dir.join("proxy")
    }

    fn path(&self) -> PathBuf {
        self.folder().join("skep.yaml")
    }

    pub fn exists(&self) -> bool {
        self.path().exists()
    }

    pub fn create_folder(&self) -> io::Result<()> {
        fs::create_dir_all(self.folder())?;
        fs::set_permissions(self.folder(), Permissions::from_mode(0o755))
    }

    /// Returns whether the file has the digest now. If it had another, `content` replaces it.
    pub fn update(&self, wanted: &[u8], content: &[u8]) -> io::Result<bool> {
        let _writing = self.writing.lock();
        let matches = |content: &[u8]| digest(&SHA256, content).as_ref() == wanted;
        if content.is_empty() || !matches(content) {
            return Ok(fs::read(self.path()).is_ok_and(|content| matches(&content)));
        }
        if !self.folder().exists() {
            self.create_folder()?;
        }
        // Traefik reads everything again at each write in its folder, so this is outside of it.
        let draft = self.state_dir.join("proxy.new");
        let written = self.write(&draft, content);
        if written.is_err() {
            let _ = fs::remove_file(draft);
        }
        written.map(|()| true)
    }

    fn write(&self, draft: &Path, content: &[u8]) -> io::Result<()> {
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(draft)?;
        // The proxy may run as any user, if the state folder keeps the users of the machine out.
        if self.state_dir.metadata()?.permissions().mode() & 0o011 == 0 {
            file.set_permissions(Permissions::from_mode(0o644))?;
        }
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(draft, self.path())?;
        File::open(self.folder())?.sync_all()
    }

    /// Whether a running proxy has this folder at `mounted`. True if that cannot be found out.
    pub fn is_at(&self, mounted: &Path) -> bool {
        identity(mounted).is_none_or(|mounted| Some(mounted) == identity(&self.folder()))
    }

    /// Before a restore, the state folder is renamed, and a running proxy keeps the folder in it.
    /// This copies the file there. The folder cannot be moved back: Traefik would stop watching it.
    pub fn copy_to_former(&self, mounted: &Path) -> io::Result<()> {
        let Some((parent, wanted)) = self.state_dir.parent().zip(identity(mounted)) else {
            return Ok(());
        };
        let mut siblings =
            fs::read_dir(parent)?.flatten().map(|entry| ProxyFile::new(&entry.path()));
        if let Some(former) = siblings.find(|other| identity(&other.folder()) == Some(wanted)) {
            let content = zeroize::Zeroizing::new(fs::read(self.path())?);
            let digest = digest(&SHA256, &content);
            if !former.update(digest.as_ref(), &[])? {
                former.update(digest.as_ref(), &content)?;
            }
        }
        Ok(())
    }

    pub fn remove(&self) -> io::Result<()> {
        fs::remove_file(self.path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_whole_and_hidden_from_other_users() {
        let state = tempfile::tempdir().unwrap();
        fs::set_permissions(&state, Permissions::from_mode(0o755)).unwrap();
        let (file, wanted) = (ProxyFile::new(state.path()), digest(&SHA256, b"keys"));
        let has_it = [&b""[..], b"ke", b"keys", b""]
            .map(|content| file.update(wanted.as_ref(), content).unwrap());
        assert_eq!(has_it, [false, false, true, true]);
        assert_eq!(file.path().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
