//! Debian's `docker-registry`, behind a proxy that limits the rate of downloads.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    os::unix::net::UnixStream,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use skep_testkit::wait::until_blocking;
use tempfile::TempDir;

/// The rate of each download.
pub const BYTES_PER_SECOND: u32 = 200_000;
const START_TIMEOUT: Duration = Duration::from_secs(30);
const CONFIG: &str = "version: 0.1
storage: { filesystem: { rootdirectory: data } }
http: { net: unix, addr: registry.sock }
";

/// The registry. It ends when this is dropped.
pub struct Registry {
    pub addr: SocketAddr,
    process: Child,
    _folder: TempDir,
}

impl Registry {
    /// Starts it on a free port of this address, without TLS.
    pub fn start(ip: Ipv4Addr) -> anyhow::Result<Registry> {
        let (folder, listener) = (TempDir::new()?, TcpListener::bind((ip, 0))?);
        let (addr, socket) = (listener.local_addr()?, folder.path().join("registry.sock"));
        fs::write(folder.path().join("config.yml"), CONFIG)?;
        let mut command = Command::new("docker-registry");
        command.args(["serve", "config.yml"]).current_dir(&folder);
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let process = process.context("cannot run docker-registry; install Debian's package")?;
        let registry = Registry { addr, process, _folder: folder };
        until_blocking("the registry to listen", START_TIMEOUT, || UnixStream::connect(&socket))?;
        thread::spawn(move || listener.incoming().try_for_each(|client| forward(client?, &socket)));
        Ok(registry)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
        // The proxy ends with the first connection that it cannot forward.
        let _ = TcpStream::connect(self.addr);
    }
}

fn forward(mut client: TcpStream, socket: &Path) -> io::Result<()> {
    let mut registry = UnixStream::connect(socket)?;
    let (mut from_client, mut to_registry) = (client.try_clone()?, registry.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut from_client, &mut to_registry);
        to_registry.shutdown(Shutdown::Both)
    });
    thread::spawn(move || {
        let mut buffer = vec![0; 32 << 10];
        while let length @ 1.. = registry.read(&mut buffer)? {
            let due = Instant::now() + Duration::from_secs(length as u64) / BYTES_PER_SECOND;
            client.write_all(&buffer[..length])?;
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        client.shutdown(Shutdown::Both)
    });
    Ok(())
}
