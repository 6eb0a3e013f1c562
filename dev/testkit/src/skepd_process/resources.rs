//! The resources that a running daemon uses, and limits on them.

use std::{fs, io, net::Ipv4Addr};

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::Skepd;

/// A resource that can be limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limited {
    /// Open files and connections. Existing ones stay open.
    Files,
    /// Memory for data, in bytes. Allocated memory stays.
    Memory,
}

impl Skepd {
    /// Changes a limit of the running process; `None` is unlimited. Returns the previous limit.
    pub fn limit(&self, what: Limited, most: Option<u64>) -> io::Result<Option<u64>> {
        let resource = match what {
            Limited::Files => Resource::Nofile,
            Limited::Memory => Resource::Data,
        };
        let pid = self.pid().and_then(|pid| Pid::from_raw(pid.cast_signed()));
        let pid = pid.ok_or_else(not_running)?;
        // Keep the upper limit, because only root can raise it again.
        let limit = Rlimit { current: most, maximum: getrlimit(resource).maximum };
        Ok(prlimit(Some(pid), resource, limit)?.current)
    }

    /// The resident memory of the process, in bytes.
    pub fn resident_bytes(&self) -> io::Result<u64> {
        self.status_bytes("VmRSS:")
    }

    /// The data memory of the process, resident or not, which [`Limited::Memory`] limits.
    pub fn data_bytes(&self) -> io::Result<u64> {
        self.status_bytes("VmData:")
    }

    /// How many files and connections the process has open.
    pub fn open_files(&self) -> io::Result<u64> {
        let pid = self.pid().ok_or_else(not_running)?;
        Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64)
    }

    /// Connections with this machine that the system holds for established.
    pub fn connections_with(&self, peer: Ipv4Addr) -> io::Result<usize> {
        let table = self.proc("net/tcp")?;
        let peer = format!("{:08X}:", u32::from_ne_bytes(peer.octets()));
        let established = table.lines().filter(|line| {
            let mut fields = line.split_whitespace().skip(2);
            fields.next().is_some_and(|remote| remote.starts_with(&peer))
                && fields.next() == Some(ESTABLISHED)
        });
        Ok(established.count())
    }

    fn status_bytes(&self, name: &str) -> io::Result<u64> {
        let status = self.proc("status")?;
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kibibytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kibibytes
            .map(|k| k << 10)
            .ok_or_else(|| io::Error::other(format!("no {name} in the status")))
    }

    fn proc(&self, file: &str) -> io::Result<String> {
        let pid = self.pid().ok_or_else(not_running)?;
        fs::read_to_string(format!("/proc/{pid}/{file}"))
    }
}

fn not_running() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the daemon does not run")
}

/// The code for this state in `/proc/net/tcp`.
const ESTABLISHED: &str = "01";
