//! Starts a process under another host name. That needs Linux and `CAP_SYS_ADMIN`.

use std::{fs, io, sync::LazyLock};

use tokio::{
    process::{Child, Command},
    runtime::Handle,
};

/// The host name that restic writes into its lock, and by which `unlock` judges locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostName {
    OfMachine,
    /// All processes with this name run on this machine, and see each other.
    Own(String),
    /// The process sees no others, so it takes none of them for the owner of a lock.
    OfDeadMachine(String),
}

/// Identifies the processes that this one can see; `None` if it cannot give them another name.
pub fn boot() -> Option<&'static str> {
    static BOOT: LazyLock<Option<String>> = LazyLock::new(|| {
        on_thread(|| enter("skep", true)).ok()?;
        let kernel = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(format!("{kernel}{}", fs::read_link("/proc/self/ns/pid").ok()?.display()))
    });
    BOOT.as_deref()
}

pub fn of_machine() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

pub fn spawn(command: &mut Command, host_name: &HostName) -> io::Result<Child> {
    let (name, is_alone) = match host_name {
        HostName::OfMachine => return command.spawn(),
        HostName::Own(name) => (name, false),
        HostName::OfDeadMachine(name) => (name, true),
    };
    let runtime = Handle::current();
    on_thread(|| {
        let _runtime = runtime.enter();
        enter(name, is_alone)?;
        command.spawn()
    })
}

/// Namespaces belong to a thread, so no thread of the runtime may enter one.
fn on_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("its thread has panicked")))
    })
}

#[cfg(target_os = "linux")]
fn enter(name: &str, is_alone: bool) -> io::Result<()> {
    use nix::sched::{CloneFlags, unshare};
    let mut namespaces = CloneFlags::CLONE_NEWUTS;
    namespaces.set(CloneFlags::CLONE_NEWPID, is_alone);
    unshare(namespaces)?;
    Ok(rustix::system::sethostname(name.as_bytes())?)
}

#[cfg(not(target_os = "linux"))]
fn enter(_: &str, _: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
