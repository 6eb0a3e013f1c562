//! Freezes the processes of a container through its cgroup, which the engine does not notice.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::sleep;

const CGROUPS: &str = "/sys/fs/cgroup";
/// The files that control a cgroup of version 1, and one of version 2.
const V1_FILE: &str = "freezer.state";
const V2_FILE: &str = "cgroup.freeze";
/// The interval for polling the freezer's state. A process freezes when its system call returns,
/// which mostly takes microseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The file that freezes a cgroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freezer(pub PathBuf);

impl Freezer {
    /// Finds the freezer of the container whose main process has this ID. Returns `None` if this
    /// process cannot see or write the container's cgroup.
    pub fn of_container(id: &str, process_id: u64) -> Option<Freezer> {
        let groups = fs::read_to_string(format!("/proc/{process_id}/cgroup")).ok()?;
        let mut files = control_files(&groups, id).map(|file| Path::new(CGROUPS).join(file));
        files.find(|file| fs::File::options().write(true).open(file).is_ok()).map(Freezer)
    }

    /// Returns when all processes are frozen.
    pub async fn freeze(&self) -> io::Result<()> {
        // Version 1 can miss a process that is just being created, and takes it at the next write.
        loop {
            self.write(if self.is_v1() { "FROZEN" } else { "1" })?;
            if self.is_frozen()? {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Lets the processes continue. The cgroup is gone if its container has ended.
    pub fn thaw(&self) -> io::Result<()> {
        match self.write(if self.is_v1() { "THAWED" } else { "0" }) {
            Err(_) if !self.0.exists() => Ok(()),
            written => written,
        }
    }

    pub fn is_frozen(&self) -> io::Result<bool> {
        if self.is_v1() {
            return Ok(fs::read_to_string(&self.0)?.trim() == "FROZEN");
        }
        let events = fs::read_to_string(self.0.with_file_name("cgroup.events"))?;
        Ok(events.lines().any(|line| line == "frozen 1"))
    }

    fn is_v1(&self) -> bool {
        self.0.ends_with(V1_FILE)
    }

    fn write(&self, state: &str) -> io::Result<()> {
        io::Write::write_all(&mut fs::File::options().write(true).open(&self.0)?, state.as_bytes())
    }
}

/// Returns the files below the root of all cgroups that may freeze this container. A group counts
/// only if its name has the container's ID: in another namespace, the process ID means another
/// process. A container with its own init system has moved its main process further down.
fn control_files<'t>(groups: &'t str, id: &'t str) -> impl Iterator<Item = PathBuf> + 't {
    groups.lines().filter_map(move |line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let is_of_container = |group: &&Path| {
            group.file_name().is_some_and(|name| name.to_string_lossy().contains(id))
        };
        let group = Path::new(path).ancestors().filter(is_of_container).last()?;
        match controllers {
            _ if path.starts_with("..") => None,
            "freezer" => Some(Path::new("freezer").join(group).join(V1_FILE)),
            "" => Some(group.join(V2_FILE)),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command};

    use skep_testkit::requirements::skipped;
    use tokio::time::timeout;

    use super::*;

    /// A new cgroup with one process. Dropping it removes both, without the code under test.
    struct Group {
        folder: PathBuf,
        process: Option<Child>,
    }

    impl Group {
        /// Returns `None` without the right to create a cgroup.
        fn create(mount: &Path) -> Option<Group> {
            let folder = mount.join(format!("skep-test-{:016x}", rand::random::<u64>()));
            fs::create_dir(&folder).ok()?;
            let mut group = Group { folder, process: None };
            let process = group.process.insert(Command::new("sleep").arg("60").spawn().unwrap());
            fs::write(group.folder.join("cgroup.procs"), process.id().to_string()).unwrap();
            Some(group)
        }
    }

    impl Drop for Group {
        fn drop(&mut self) {
            // In version 1, a frozen process cannot be killed. Only one of these files exists.
            let _ = fs::write(self.folder.join("freezer.state"), "THAWED");
            let _ = fs::write(self.folder.join("cgroup.freeze"), "0");
            if let Some(process) = &mut self.process {
                let _ = process.kill();
                let _ = process.wait();
            }
            let _ = fs::remove_dir(&self.folder);
        }
    }

    #[test]
    fn only_the_cgroup_with_the_id_of_the_container_is_frozen() {
        for (groups, expected) in [
            (
                "0::/system.slice/docker-c0ffee.scope",
                "system.slice/docker-c0ffee.scope/cgroup.freeze",
            ),
            ("0::/docker/c0ffee/init.scope", "docker/c0ffee/cgroup.freeze"),
            (
                "7:cpu:/docker/c0ffee\n6:freezer:/docker/c0ffee",
                "freezer/docker/c0ffee/freezer.state",
            ),
            ("0::/system.slice/ssh.service", ""),
            ("0::/../docker/c0ffee", ""),
        ] {
            let found = control_files(groups, "c0ffee").next().unwrap_or_default();
            assert_eq!(found, Path::new(expected), "{groups}");
        }
    }

    #[tokio::test]
    async fn a_process_is_frozen_and_thawed_in_each_version_of_cgroups_that_is_mounted() {
        let mut tried = 0;
        for (mount, file) in [("freezer", V1_FILE), ("unified", V2_FILE), ("", V2_FILE)] {
            let mount = Path::new(CGROUPS).join(mount);
            if !mount.join("cgroup.procs").exists() {
                continue;
            }
            let Some(group) = Group::create(&mount) else { continue };
            let freezer = Freezer(group.folder.join(file));

            let frozen = timeout(Duration::from_secs(10), freezer.freeze()).await;
            frozen.expect("the freeze hangs").unwrap();
            assert!(freezer.is_frozen().unwrap(), "{file}");
            freezer.thaw().unwrap();
            assert!(!freezer.is_frozen().unwrap(), "{file}");

            drop(group);
            assert!(!freezer.0.exists(), "{file}");
            freezer.thaw().expect("a container that has ended needs no thaw");
            tried += 1;
        }
        skipped((tried == 0).then(|| "skipped: needs the right to create a cgroup".to_owned()));
    }
}
