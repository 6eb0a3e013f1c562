//! Installs each package into a root folder that has nothing but what the package depends on, and
//! founds a swarm there.

mod support;

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::{Child, Command},
    time::Duration,
};

use skep_testkit::{
    command::run,
    requirements::{missing, missing_programs, skipped},
    wait::until_blocking,
};
use tempfile::TempDir;

use crate::support::packages;

/// Timeout for initializing the swarm, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A root folder with a shell and the libraries that the packages depend on.
fn bare_root() -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let at = |path: &str| root.path().join(path.trim_start_matches('/'));
    for folder in
        ["usr/bin", "usr/lib", "usr/lib64", "tmp", "var/lib/dpkg/info", "var/lib/dpkg/updates"]
    {
        fs::create_dir_all(at(folder)).unwrap();
    }
    for name in ["bin", "lib", "lib64"] {
        symlink(format!("usr/{name}"), at(name)).unwrap();
    }
    let busybox = ["/bin/busybox", "/usr/bin/busybox"].iter().find(|path| Path::new(path).exists());
    fs::copy(busybox.unwrap(), at("usr/bin/busybox")).unwrap();
    for name in ["sh", "echo", "test"] {
        symlink("busybox", at(&format!("usr/bin/{name}"))).unwrap();
    }
    let libraries = ["libc6", "libgcc-s1"];
    let files = run(Command::new("dpkg").arg("--listfiles").args(libraries)).unwrap();
    for file in files.lines().filter(|file| file.contains(".so")) {
        let is_file = fs::metadata(file).is_ok_and(|found| found.is_file());
        if is_file && !file.contains("/gconv/") {
            fs::create_dir_all(at(file).parent().unwrap()).unwrap();
            fs::copy(file, at(file)).unwrap();
        }
    }
    let status = run(Command::new("dpkg-query").arg("--status").args(libraries)).unwrap();
    fs::write(at("var/lib/dpkg/status"), status).unwrap();
    root
}

fn inside(root: &Path, program: &str) -> Command {
    let mut command = Command::new("chroot");
    command.arg(root).arg(program).env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command
}

struct Daemon(Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Founds a swarm with the installed programs, as its first user would.
fn found_a_swarm(root: &Path, bin: &str) {
    let log = fs::File::create(root.join("tmp/log")).unwrap();
    let daemon = inside(root, &format!("{bin}/skepd"))
        .args(["--listen", "127.0.0.1:0", "--hostname", "first"])
        .stderr(log)
        .spawn();
    let _daemon = Daemon(daemon.unwrap());
    let skep = |arguments: &[&str]| run(inside(root, &format!("{bin}/skep")).args(arguments));
    let await_answer = |arguments: &[&str], expected: &str| {
        let answered = until_blocking(expected, START_TIMEOUT, || match skep(arguments) {
            Ok(said) if said == expected => Ok(()),
            Ok(said) => Err(said),
            Err(error) => Err(error.to_string()),
        });
        let log = || fs::read_to_string(root.join("tmp/log")).unwrap_or_default();
        answered.unwrap_or_else(|error| panic!("{error}\n{}", log()));
    };
    // Installing founds nothing.
    await_answer(&["status", "--format", "{{.LocalNodeState}}"], "inactive\n");
    skep(&["swarm", "init"]).unwrap();
    await_answer(&["node", "ls", "--format", "{{.Hostname}}"], "first\n");
}

mod slow {
    use super::*;

    #[test]
    fn the_script_installs_the_client_only_if_it_has_its_checksum() {
        if skipped(missing_programs("the installation script", &["curl", "sha256sum", "strip"])) {
            return;
        }
        let (folder, [archive]) = packages(["client"]);
        let (release, bin) = (archive.parent().unwrap(), folder.path().join("my bin"));
        let install = || {
            let mut script = Command::new("sh");
            script.arg(release.join("install.sh")).arg("--client");
            run(script.arg(format!("file://{}/", release.display())).arg(&bin))
        };
        let intact = fs::read(&archive).unwrap();
        fs::write(&archive, [&intact[..], &[0]].concat()).unwrap();
        let refused = install().unwrap_err().to_string();
        assert!(refused.contains("does not have the checksum") && !bin.exists(), "{refused}");

        fs::write(&archive, intact).unwrap();
        install().unwrap();
        let version = run(Command::new(bin.join("skep")).arg("--version")).unwrap();
        assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
        assert_eq!(fs::read_dir(&bin).unwrap().count(), 1);
    }

    #[test]
    fn the_script_keeps_working_programs_if_the_new_ones_cannot_run() {
        if skipped(missing("the installation script", &["curl", "sha256sum", "unshare"])) {
            return;
        }
        // The folder of the programs is replaced for this shell only.
        let scene = r#"mount -t tmpfs tmpfs /usr/local/bin; mkdir -p usr/local/bin
            for name in skep skepd; do echo old > /usr/local/bin/$name; echo 'exit 1' > usr/local/bin/$name; done
            tar -czf "skep-9.0.0-linux-$(uname -m)-glibc9.0.tar.gz" usr; sha256sum *.gz > SHA256SUMS
            sh "$1" "file://$PWD" 2>&1 || true; ls -A /usr/local/bin; cat /usr/local/bin/*"#;
        let folder = tempfile::tempdir().unwrap();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/install.sh");
        let mut shell = Command::new("unshare");
        shell.args(["--mount", "sh", "-ec", scene, "sh"]).arg(script).current_dir(&folder);
        let said = run(&mut shell).unwrap();
        assert!(said.contains("skepd does not run here"), "{said}");
        assert!(said.ends_with("\nskep\nskepd\nold\nold\n"), "{said}");
    }

    #[test]
    fn each_package_founds_a_swarm_on_a_bare_system() {
        let programs = ["dpkg", "dpkg-query", "chroot", "tar", "strip", "busybox"];
        if skipped(missing("tests of packages", &programs)) {
            return;
        }
        let (_folder, [deb, archive]) = packages(["deb", "tar"]);

        let root = bare_root();
        let root = root.path();
        let dpkg = |arguments: &[&str]| {
            let options = ["--log=/dev/null", "--ignore-depends=nftables", "--root"];
            run(Command::new("dpkg").args(options).arg(root).args(arguments)).unwrap()
        };
        dpkg(&["--install", deb.to_str().unwrap()]);
        let options = root.join("etc/default/skepd");
        assert_eq!(fs::metadata(&options).unwrap().permissions().mode() & 0o777, 0o600);
        let unit = fs::read_to_string(root.join("usr/lib/systemd/system/skepd.service")).unwrap();
        assert!(unit.contains("ExecStart=/usr/bin/skepd\n"), "{unit}");
        let unit = root.join("usr/lib/systemd/system/skep-dashboard.service");
        assert!(fs::read_to_string(unit).unwrap().contains("ExecStart=/usr/bin/skep dashboard "));
        assert!(root.join("usr/lib/systemd/system/skepd.socket").exists());
        assert!(root.join("usr/lib/systemd/system/wg-quick@.service.d/skep.conf").exists());
        assert!(root.join("etc/needrestart/conf.d/skep.conf").exists());
        let licence = fs::read_to_string(root.join("usr/share/doc/skep/copyright")).unwrap();
        assert!(licence.contains("Apache License"));
        found_a_swarm(root, "/usr/bin");
        fs::write(&options, "SKEP_LOG_FORMAT=json\n").unwrap();
        dpkg(&["--remove", "skep"]);
        assert!(!root.join("usr/bin/skepd").exists() && options.exists());
        let said = dpkg(&["--purge", "skep"]);
        assert!(said.contains("is kept in /var/lib/skep"), "{said}");
        assert!(!options.exists() && root.join("var/lib/skep/raft/log").exists());

        let root = bare_root();
        let name = archive.file_name().unwrap().to_str().unwrap();
        assert!(name.contains("-glibc2."), "{name}");
        run(Command::new("tar").arg("-C").arg(root.path()).arg("-xzf").arg(&archive)).unwrap();
        let examples = root.path().join("usr/local/share/doc/skep");
        for name in ["LICENSE", "skepd.default", "skep-dashboard.default", "docs/start/tutorial.md"]
        {
            assert!(examples.join(name).is_file(), "{name}");
        }
        let man =
            fs::read_to_string(root.path().join("usr/local/share/man/man1/skep-node.1")).unwrap();
        assert!(
            man.contains(r".SH \&skep node drain") && man.contains(r"\-\-move\-volumes"),
            "{man}"
        );
        found_a_swarm(root.path(), "/usr/local/bin");
    }
}
