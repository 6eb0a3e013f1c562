//! MinIO as an S3 server. It listens only in the network namespace of a host, and outlives that
//! host's processes. All calls block.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    process::{Child, Stdio},
    time::Duration,
};

use tempfile::TempDir;

use crate::{log_tail::log_tail, network::NetworkHost, wait::until_blocking};

/// MinIO's port. It can be fixed, because each network namespace has its own ports.
const PORT: u16 = 9000;
const START_TIMEOUT: Duration = Duration::from_secs(60);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const USER: &str = "skep-tests";
const PASSWORD: &str = "storage-secret";

/// A server with its data. Dropping it kills the server, and deletes the data.
pub struct Minio {
    host: NetworkHost,
    folder: TempDir,
    process: Option<Child>,
}

impl Minio {
    /// Starts a server without buckets, and waits until it takes writes.
    pub fn start(host: &NetworkHost) -> io::Result<Minio> {
        let mut minio = Minio { host: host.clone(), folder: tempfile::tempdir()?, process: None };
        minio.restart().map(|()| minio)
    }

    /// The URL of a repository for restic, whose `init` creates the bucket.
    pub fn restic_url(&self, bucket: &str) -> String {
        format!("s3:http://{}/{bucket}", self.addr())
    }

    /// Lines of `NAME=VALUE` for a client.
    pub fn env_file(&self) -> String {
        let server = self.host.addr;
        format!("AWS_ACCESS_KEY_ID={USER}\nAWS_SECRET_ACCESS_KEY={PASSWORD}\nNO_PROXY={server}\n")
    }

    /// The folder that has the objects of a bucket.
    pub fn bucket_folder(&self, bucket: &str) -> PathBuf {
        self.folder.path().join("data").join(bucket)
    }

    /// Kills the server with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Starts the server again with its data, and waits until it takes writes.
    pub fn restart(&mut self) -> io::Result<()> {
        self.kill();
        let (folder, addr) = (self.folder.path(), self.addr().to_string());
        let log = File::create(folder.join("log"))?;
        let mut command = self.host.command("minio");
        command.args(["server", "--quiet", "--address", &addr]).arg(folder.join("data"));
        command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]).env("HOME", folder);
        self.process =
            Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        until_blocking("MinIO to be ready", START_TIMEOUT, || self.check_health()).map_err(
            |error| io::Error::other(format!("{error}\n{}", log_tail(&folder.join("log")))),
        )
    }

    fn addr(&self) -> SocketAddr {
        (self.host.addr, PORT).into()
    }

    fn check_health(&self) -> io::Result<()> {
        let mut stream = TcpStream::connect_timeout(&self.addr(), ANSWER_TIMEOUT)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.write_all(b"GET /minio/health/cluster HTTP/1.0\r\nHost: minio\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        if response.starts_with("HTTP/1.0 200") { Ok(()) } else { Err(io::Error::other(response)) }
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        self.kill();
    }
}
