//! Checks whether the machine's packages need a reboot, and whether a reboot would interrupt their
//! installation or another program.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt as _,
    path::Path,
    time::SystemTime,
};

use rustix::process::{Flock, FlockType, fcntl_getlk};
use skep_objects::time::unix_seconds;

/// The file that Debian's and Ubuntu's packages create to request a reboot.
const REBOOT_REQUIRED: &str = "run/reboot-required";
/// The files that package managers lock while they install.
const LOCKS: [(&str, &str); 3] = [
    ("var/lib/dpkg/lock-frontend", "apt or dpkg"),
    ("var/lib/dpkg/lock", "dpkg"),
    ("var/lib/rpm/.rpm.lock", "rpm"),
];
/// The folder in which logind has a file for each inhibitor. Before systemd 257, logind lets root
/// ignore inhibitors.
const INHIBITORS: &str = "run/systemd/inhibit";
const NAME_LENGTH_MAX: usize = 60;

/// Returns whether installed packages need a reboot: the `REBOOT_REQUIRED` file exists, or a kernel
/// was installed after the machine booted.
pub fn needs_reboot(root: &Path) -> bool {
    root.join(REBOOT_REQUIRED).exists()
        || booted_at().is_some_and(|time| has_kernel_since(root, time))
}

/// Compares times and not versions: a boot loader that keeps to an old kernel would otherwise
/// cause a reboot in each window.
fn has_kernel_since(root: &Path, time: i64) -> bool {
    let files = fs::read_dir(root.join("boot")).into_iter().flatten().flatten();
    let mut kernels =
        files.filter(|file| file.file_name().as_encoded_bytes().starts_with(b"vmlinuz-"));
    // Packages give a file the modification time of its build.
    kernels.any(|kernel| kernel.metadata().is_ok_and(|metadata| metadata.ctime() > time))
}

fn booted_at() -> Option<i64> {
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    Some(unix_seconds(SystemTime::now()) - uptime.split('.').next()?.parse::<i64>().ok()?)
}

/// Returns the name of a running program that must finish before a reboot, if there is one.
pub fn busy_program(root: &Path) -> Option<String> {
    if let Some((_, program)) = LOCKS.iter().find(|(path, _)| is_locked(&root.join(path))) {
        return Some((*program).to_owned());
    }
    let files = fs::read_dir(root.join(INHIBITORS)).into_iter().flatten().flatten();
    // The others are pipes, which a read would wait for.
    let mut files = files.filter(|file| file.file_type().is_ok_and(|kind| kind.is_file()));
    files.find_map(|file| blocker_of_shutdowns(&fs::read_to_string(file.path()).ok()?))
}

/// Returns whether a process holds a lock on the file. This only queries the lock, because taking
/// it even briefly could make a package installation fail.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    fcntl_getlk(&file, &Flock::from(FlockType::WriteLock)).is_ok_and(|holder| holder.is_some())
}

fn blocker_of_shutdowns(inhibitor: &str) -> Option<String> {
    let value = |key| inhibitor.lines().find_map(|line| line.strip_prefix(key));
    let is_of_shutdown = value("WHAT=")?.split(':').any(|what| what == "shutdown");
    if !is_of_shutdown || !value("MODE=")?.starts_with("block") {
        return None;
    }
    let who = value("WHO=").filter(|who| !who.is_empty()).unwrap_or("a program");
    let who = String::from_iter(who.chars().take(NAME_LENGTH_MAX));
    Some(format!("{who}, which inhibits shutdowns,"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn a_kernel_that_was_installed_since_the_boot_needs_a_reboot() {
        assert!(!needs_reboot(root_with(&[("boot/initrd.img-6.1", "")]).path()));
        assert!(needs_reboot(root_with(&[(REBOOT_REQUIRED, "")]).path()));
        let root = root_with(&[("boot/vmlinuz-6.1", "")]);
        assert!(needs_reboot(root.path()));
        assert!(!has_kernel_since(root.path(), unix_seconds(SystemTime::now()) + 1));
    }

    #[test]
    fn only_an_inhibitor_that_blocks_shutdowns_holds_a_reboot_back() {
        for (inhibitor, is_busy) in [
            ("WHAT=sleep:shutdown\nMODE=block\nWHO=APT", true),
            ("WHAT=shutdown\nMODE=delay\nWHO=APT", false),
            ("WHAT=sleep\nMODE=block\nWHO=APT", false),
        ] {
            let root = root_with(&[("run/systemd/inhibit/1", inhibitor), (LOCKS[0].0, "")]);
            let program = busy_program(root.path());
            assert_eq!(program.is_some_and(|name| name.starts_with("APT")), is_busy, "{inhibitor}");
        }
    }
}
