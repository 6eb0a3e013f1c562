//! QEMU guests on a bridge in a network namespace, controlled over SSH. They have no route to
//! anything else.

use std::{
    env,
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use skep_testkit::{
    command::run,
    network::{NetworkHost, Subnet},
    wait::until_blocking,
};
use tempfile::TempDir;

/// Emulation is slow, and much slower beside a build.
const BOOT_TIMEOUT: Duration = Duration::from_secs(900);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(900);
const CONDITION_TIMEOUT: Duration = Duration::from_secs(420);
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// The address of the bridge, and the guests' default route.
const GATEWAY: &str = "192.0.2.254";
/// Kernel options. With random addresses, QEMU translates a program again each time it starts.
const FAST_EMULATION: &str =
    "norandmaps mitigations=off init_on_alloc=0 audit=0 cryptomgr.notests no_timer_check quiet";
const SSH_OPTIONS: [&str; 9] = [
    "-oBatchMode=yes",
    "-oConnectTimeout=60",
    "-oServerAliveInterval=30",
    "-oKexAlgorithms=curve25519-sha256",
    "-oLogLevel=error",
    "-oStrictHostKeyChecking=no",
    "-oUserKnownHostsFile=/dev/null",
    // A new connection costs an emulated machine seconds.
    "-oControlMaster=auto",
    "-oControlPersist=yes",
];
const BUILD_IMAGE: &str = include_str!("scripts/build-image.sh");

/// The network of a test. Dropping it ends its guests, and so does the end of this process.
pub struct Lab {
    name: &'static str,
    host: NetworkHost,
    cache: PathBuf,
    started: Instant,
    has_failed: AtomicBool,
    subnet: Subnet,
    sockets: TempDir,
}

impl Lab {
    pub fn new(name: &'static str) -> Lab {
        let cache = cached_image();
        let mut subnet = Subnet::claim().unwrap();
        let host = subnet.add_host().unwrap();
        let bridge = format!(
            "ip link delete eth0; ip link add guests up type bridge; ip address add {GATEWAY}/24 dev guests"
        );
        run(host.command("sh").args(["-ec", &bridge])).unwrap();
        let sockets = tempfile::tempdir().unwrap();
        Lab {
            name,
            host,
            cache,
            started: Instant::now(),
            has_failed: AtomicBool::new(false),
            subnet,
            sockets,
        }
    }

    /// Starts a guest at 192.0.2.`number`, without waiting for it. Its writes do not change the
    /// image.
    pub fn start(&self, name: &'static str, number: u8) -> Guest<'_> {
        let (addr, lab) = (format!("192.0.2.{number}"), self.name);
        let script = format!(
            "ip tuntap add dev {name} mode tap
             ip link set dev {name} master guests up
             qemu-system-x86_64 -daemonize -accel tcg -m 1536 -display none -serial file:{lab}-{name}.log \
               -kernel root/vmlinuz -initrd root/initrd.img -device virtio-rng-pci \
               -append 'root=/dev/vda rw console=ttyS0 net.ifnames=0 {FAST_EMULATION} \
                 systemd.hostname={name} ip={addr}::{GATEWAY}:255.255.255.0::eth0:off' \
               -drive file=disk.img,format=raw,if=virtio,snapshot=on \
               -netdev tap,id=net,ifname={name},script=no,downscript=no \
               -device virtio-net-pci,netdev=net,mac=52:54:00:00:00:{number:02x}"
        );
        run(self.host.command("sh").current_dir(&self.cache).args(["-ec", &script])).unwrap();
        Guest { lab: self, name, addr }
    }

    /// Runs an action, and returns the packets that have passed the bridge meanwhile and match a
    /// filter of tcpdump.
    pub fn capture(&self, filter: &str, action: impl FnOnce()) -> Vec<u8> {
        let folder = tempfile::tempdir().unwrap();
        let shell =
            |script: &str| run(self.host.command("sh").current_dir(&folder).args(["-ec", script]));
        shell(&format!(
            "tcpdump -Z root --immediate-mode -U -i guests -w packets '{filter}' > log 2>&1 & echo $! > pid"
        ))
        .unwrap();
        until_blocking("tcpdump listens", CONDITION_TIMEOUT, || shell("grep listening log"))
            .unwrap();

        action();

        shell("kill -INT $(cat pid)").unwrap();
        until_blocking("tcpdump ends", CONDITION_TIMEOUT, || shell("grep captured log")).unwrap();
        fs::read(folder.path().join("packets")).unwrap()
    }

    /// Returns a shell that takes a script, and whose `ssh` reaches the guests. It has `folder` for
    /// its settings, and finds the programs in `programs`.
    pub fn laptop(&self, folder: &Path, programs: &Path) -> Command {
        let (own, key) = (self.sockets.path(), self.cache.join("key"));
        let ssh = format!(
            "#!/bin/sh\nexec /usr/bin/ssh -F none -i {} {} -S {}/%r@%h \"$@\"\n",
            key.display(),
            SSH_OPTIONS.join(" "),
            own.display()
        );
        fs::write(own.join("ssh"), ssh).unwrap();
        fs::set_permissions(own.join("ssh"), Permissions::from_mode(0o755)).unwrap();

        let mut shell = self.host.command("sh");
        shell.arg("-ec").current_dir(folder).env("XDG_CONFIG_HOME", folder).env("no_proxy", "*");
        shell.env("PATH", format!("{}:{}:/usr/bin:/bin", own.display(), programs.display()));
        shell
    }

    /// Prints the progress.
    pub fn step(&self, title: &str) {
        println!("{} at {} s: {title}", self.name, self.started.elapsed().as_secs());
    }

    /// Ends the guests. Fails if the test continued after a failure.
    pub fn finish(self) {
        self.subnet.remove().unwrap();
        assert!(!self.has_failed.into_inner(), "see the failures above");
    }
}

/// The folder of the image, which is rebuilt when its script has changed.
fn cached_image() -> PathBuf {
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("vm");
    fs::create_dir_all(&cache).unwrap();
    let lock = File::create(cache.join("lock")).unwrap();
    lock.lock().unwrap();
    let stamp = cache.join("built-with");
    if !fs::read_to_string(&stamp).is_ok_and(|script| script == BUILD_IMAGE) {
        run(Command::new("sh").current_dir(&cache).args(["-c", BUILD_IMAGE])).unwrap();
        fs::write(stamp, BUILD_IMAGE).unwrap();
    }
    cache
}

pub struct Guest<'a> {
    lab: &'a Lab,
    name: &'static str,
    pub addr: String,
}

impl Guest<'_> {
    /// Runs a script as root, and returns its output. Each command must succeed.
    pub fn run(&self, script: &str) -> String {
        self.try_run(script).unwrap_or_else(|error| {
            self.fail(&error);
            String::new()
        })
    }

    /// Checks the output of a script.
    pub fn expect(&self, script: &str, expected: &str) {
        self.retry(Duration::ZERO, script, expected);
    }

    /// Repeats a script until it has this output.
    pub fn wait_for(&self, script: &str, expected: &str) {
        self.retry(CONDITION_TIMEOUT, script, expected);
    }

    /// Waits until all units have started, and none has failed.
    pub fn wait_for_boot(&self) {
        self.retry(BOOT_TIMEOUT, "test ! -e /run/rebooting", "");
        self.expect("systemctl is-system-running --wait", "running");
    }

    pub fn reboot(&self) {
        self.run(
            "touch /run/rebooting; systemd-run --on-active=2 --timer-property=AccuracySec=1 reboot",
        );
        self.wait_for_boot();
    }

    /// Copies a file into root's home.
    pub fn upload(&self, file: &Path, name: &str) {
        run(self.ssh().arg(format!("cat > {name}")).stdin(File::open(file).unwrap())).unwrap();
    }

    /// A command for a program that reaches this port of the guest's loopback address on its own.
    pub fn with_port(&self, port: u16, program: &str) -> Command {
        run(self.ssh().args(["-O", "forward", "-L", &format!("{port}:127.0.0.1:{port}")])).unwrap();
        self.lab.host.command(program)
    }

    fn retry(&self, timeout: Duration, script: &str, expected: &str) {
        let result = until_blocking(script, timeout, || {
            let found = self.try_run(script);
            if found.as_deref() == Ok(expected) {
                return Ok(());
            }
            thread::sleep(RETRY_INTERVAL);
            Err(format!("{found:?} instead of {expected:?}"))
        });
        result.unwrap_or_else(|error| self.fail(&error.to_string()));
    }

    fn try_run(&self, script: &str) -> Result<String, String> {
        let output = run(self.ssh().arg(format!("set -e; {script}")));
        output.map(|text| text.trim().to_owned()).map_err(|error| error.to_string())
    }

    fn ssh(&self) -> Command {
        let mut ssh = self.lab.host.command("timeout");
        ssh.args([
            "--foreground",
            &COMMAND_TIMEOUT.as_secs().to_string(),
            "ssh",
            "-F",
            "none",
            "-i",
        ]);
        ssh.arg(self.lab.cache.join("key")).args(SSH_OPTIONS);
        ssh.arg("-S").arg(self.lab.sockets.path().join(self.name));
        ssh.arg(format!("root@{}", self.addr));
        ssh
    }

    /// Panics with the guest's log. With `SKEP_TEST_VM_PAUSE`, waits for a person instead.
    fn fail(&self, error: &str) {
        let log = self
            .try_run("journalctl -u skepd -u docker -n 40 -o cat")
            .unwrap_or_else(|error| error);
        let message = format!("FAILED on {}: {error}\n{log}", self.name);
        assert!(env::var_os("SKEP_TEST_VM_PAUSE").is_some(), "{message}");
        self.lab.has_failed.store(true, Ordering::Relaxed);
        let marker = self.lab.cache.join(format!("{}.paused", self.lab.name));
        fs::write(&marker, "").unwrap();
        println!("{message}\nTo log in: {:?}\nTo continue: rm {}", self.ssh(), marker.display());
        while marker.exists() {
            thread::sleep(RETRY_INTERVAL);
        }
    }
}
