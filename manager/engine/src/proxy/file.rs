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

    /// Copies the file to the former state folder that a running proxy still has mounted, because a
    /// restore has renamed that folder. The folder cannot be moved back, because Traefik would stop
    /// watching it.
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

    fn with_content(state: &Path, content: &[u8]) -> ProxyFile {
        let file = ProxyFile::new(state);
        assert!(file.update(digest(&SHA256, content).as_ref(), content).unwrap());
        file
    }

    #[test]
    fn a_file_with_other_routes_is_not_confirmed() {
        let state = tempfile::tempdir().unwrap();
        for (present, wanted) in [("open", "closed"), ("closed", "open"), ("open", "")] {
            let file = with_content(state.path(), present.as_bytes());
            assert!(!file.update(digest(&SHA256, wanted.as_bytes()).as_ref(), &[]).unwrap());
        }
    }

    #[test]
    fn a_failed_write_is_an_error_and_leaves_no_keys() {
        let state = tempfile::tempdir().unwrap();
        let file = ProxyFile::new(state.path());
        fs::create_dir_all(file.path()).unwrap();
        file.update(digest(&SHA256, b"keys").as_ref(), b"keys").unwrap_err();
        assert_eq!(state.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn the_keys_are_copied_only_to_the_folder_that_the_proxy_has_mounted() {
        for mounted in [0, 1] {
            let root = tempfile::tempdir().unwrap();
            let former = ["a", "b"].map(|name| with_content(&root.path().join(name), b"old"));
            let file = with_content(&root.path().join("state"), b"new");
            assert!(file.is_at(&file.folder()) && !file.is_at(&former[mounted].folder()));
            assert!(!former[mounted].is_at(&file.folder()));
            file.copy_to_former(&former[mounted].folder()).unwrap();
            assert_eq!(fs::read(former[mounted].path()).unwrap(), b"new");
            assert_eq!(fs::read(former[1 - mounted].path()).unwrap(), b"old");
        }
    }

    #[test]
    fn a_file_that_does_not_reach_the_disk_does_not_replace_the_old_one() {
        let root = tempfile::tempdir().unwrap();
        let state = root.path().join("state");
        let Some(disk) = skep_testkit::small_disk::FailingDisk::mount(&state) else { return };
        let file = with_content(&state, b"old");
        disk.fail();
        file.update(digest(&SHA256, b"new").as_ref(), b"new").unwrap_err();
        assert_eq!(fs::read(file.path()).unwrap(), b"old");
    }

    #[test]
    fn a_full_disk_leaves_the_old_file() {
        let state = tempfile::tempdir().unwrap();
        let Some(disk) = skep_testkit::small_disk::SmallDisk::mount(state.path()) else { return };
        let file = with_content(state.path(), b"old");
        disk.fill();
        file.update(digest(&SHA256, b"new").as_ref(), b"new").unwrap_err();
        assert_eq!(fs::read(file.path()).unwrap(), b"old");
    }
}
