//! Closes the keep-alive connections that a container opened to the engine before it got Skep's
//! socket.
//!
//! A demoted engine would answer their swarm calls with 503 for ever. Streams (logs, events, exec,
//! attach) must stay open, because their clients may exit. The kernel shows no difference between
//! the two, so the daemon watches a duplicate of the container's descriptor, without reading or
//! writing. It closes a connection that polls at a regular interval, or on which it sees the
//! engine's refusal.

use std::{
    collections::{HashMap, HashSet},
    fs, io,
    mem::replace,
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use rustix::{
    net::{RecvFlags, Shutdown, getpeername, recv, shutdown},
    process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open},
};
use serde_json::Value;
use skep_docker_client::Engine;
use skep_host::spawn_blocking;
use tokio::{
    io::Interest,
    net::unix::pipe,
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

use super::process::Process;

/// Watched connections of one container. Each takes three descriptors.
const CONNECTIONS_MAX: usize = 64;
/// Requests with shorter pauses between them belong to one poll.
const PAUSE_MIN: Duration = Duration::from_millis(300);
/// How long a takeover waits for a connection in use: three polls at Traefik's default interval of
/// 15 s.
const POLLING_TIMEOUT: Duration = Duration::from_secs(45);
/// The duplicate keeps a connection open for up to this long after the container has closed it.
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of bytes to peek at in a response. This is enough for the head of a refusal and the
/// start of its message.
const PEEK_BYTES: usize = 1024;

/// The time of the first request on each open connection of a container. Cheap to clone.
#[derive(Clone, Default)]
pub struct Polling(Arc<Mutex<Vec<Weak<Instant>>>>);

impl Polling {
    /// Whether [`drain`] still has its clone, because a connection is open.
    pub fn has_connections(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Whether a connection is in use and may be closed soon. A demotion now could fail half of a
    /// poll.
    pub fn is_draining(&self) -> bool {
        self.0
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .any(|since| since.elapsed() < POLLING_TIMEOUT)
    }
}

/// Returns when the connections that the container has to the engine now are closed. Safe to drop.
pub async fn drain(engine: Engine, container: String, polling: Polling) {
    let (socket, id) = (engine.socket().to_owned(), container.clone());
    let found = spawn_blocking(move || find(&socket, &id)).await;
    match found.unwrap_or_else(|error| Err(error.into())) {
        Ok(found) => {
            join_all(
                found.into_iter().map(|connection| connection.drain(&engine, &container, &polling)),
            )
            .await;
        }
        Err(error) => {
            warn!(container, %error, "cannot list a container's connections; restart it if its swarm calls fail");
        }
    }
}

/// The container's end of a connection.
struct Connection {
    socket: OwnedFd,
    /// The container's descriptor in `/proc`, and the target of that link.
    link: PathBuf,
    target: PathBuf,
}

fn find(engine: &Path, container: &str) -> io::Result<Vec<Connection>> {
    let engine = getpeername(UnixStream::connect(engine)?)?;
    let mut found = HashMap::new();
    for process in Process::all_of(container) {
        // Processes exit and close files at any time. The read also proves that the ID was not
        // reused.
        let Some(pid) = Pid::from_raw(process.pid.cast_signed()) else { continue };
        let Ok(pidfd) = pidfd_open(pid, PidfdFlags::empty()) else { continue };
        let Ok(table) = process.read("net/unix") else { continue };
        let inodes = table.lines().filter_map(|line| line.split_whitespace().nth(6));
        let sockets: HashSet<PathBuf> =
            inodes.map(|inode| format!("socket:[{inode}]").into()).collect();
        for entry in
            fs::read_dir(format!("/proc/{}/fd", process.pid)).into_iter().flatten().flatten()
        {
            let (link, number) = (entry.path(), entry.file_name().to_string_lossy().parse());
            let (Ok(target), Ok(number)) = (link.read_link(), number) else { continue };
            if !sockets.contains(&target) || found.len() >= CONNECTIONS_MAX {
                continue;
            }
            match pidfd_getfd(&pidfd, number, PidfdGetfdFlags::empty()) {
                Ok(socket) if getpeername(&socket).is_ok_and(|peer| peer == engine) => {
                    found.entry(target.clone()).or_insert(Connection { socket, link, target });
                }
                Err(error) if link.exists() => return Err(error.into()),
                _ => {}
            }
        }
    }
    Ok(found.into_values().collect())
}

impl Connection {
    async fn drain(self, engine: &Engine, container: &str, polling: &Polling) {
        tokio::select! {
            Ok(()) = until_refused(&self.socket) => {}
            Ok(()) = until_between_polls(&self.socket, engine, polling) => {}
            () = self.until_closed() => return,
        }
        // The engine finishes its response and then closes its end, as after an idle timeout.
        if shutdown(&self.socket, Shutdown::Write).is_ok() {
            info!(container, "closed a container's keep-alive connection to the engine");
        }
    }

    async fn until_closed(&self) {
        while self.link.read_link().is_ok_and(|target| target == self.target) {
            sleep(CLOSE_CHECK_INTERVAL).await;
        }
    }
}

/// Waits for a response that refuses a swarm call. It misses those that the client reads first.
async fn until_refused(socket: &OwnedFd) -> io::Result<()> {
    // Tokio's pipe types watch one direction only, and keep the blocking mode that is shared with
    // the container.
    let responses = pipe::Receiver::from_owned_fd_unchecked(socket.try_clone()?)?;
    let mut buffer = [0; PEEK_BYTES];
    while !responses.ready(Interest::READABLE).await?.is_read_closed() {
        let _ = responses.try_io(clear_readiness);
        if let Ok((length, _)) = recv(socket, &mut buffer, RecvFlags::PEEK | RecvFlags::DONTWAIT)
            && buffer[..length].starts_with(b"HTTP/1.1 503 ")
            && String::from_utf8_lossy(&buffer[..length]).contains("not a swarm manager")
        {
            return Ok(());
        }
    }
    Err(io::ErrorKind::BrokenPipe.into())
}

/// Waits for polls at a regular interval, and then for a pause between two of them.
async fn until_between_polls(
    socket: &OwnedFd,
    engine: &Engine,
    polling: &Polling,
) -> io::Result<()> {
    let requests = pipe::Sender::from_owned_fd_unchecked(socket.try_clone()?)?;
    // The first event is the initial state.
    next_request(&requests).await?;
    next_request(&requests).await?;
    let since = Arc::new(Instant::now());
    polling.0.lock().push(Arc::downgrade(&since));
    let (mut start, mut last_interval) = (*since, Duration::ZERO);
    loop {
        until_quiet(&requests, PAUSE_MIN).await?;
        next_request(&requests).await?;
        let interval = replace(&mut start, Instant::now()).elapsed();
        let is_regular = interval.abs_diff(replace(&mut last_interval, interval)) <= interval / 10;
        // Standard input can be regular too, and the engine does not say which connection carries
        // it.
        if is_regular && matches!(has_input_streams(engine).await, Ok(false)) {
            let quiet = until_quiet(&requests, PAUSE_MIN.max(interval / 3));
            if let Ok(result) = timeout(interval * 2, quiet).await {
                return result;
            }
        }
    }
}

async fn until_quiet(requests: &pipe::Sender, pause: Duration) -> io::Result<()> {
    while let Ok(request) = timeout(pause, next_request(requests)).await {
        request?;
    }
    Ok(())
}

/// Waits until the peer reads another request. A socket reports that it is writable each time its
/// peer has read data.
async fn next_request(requests: &pipe::Sender) -> io::Result<()> {
    if requests.ready(Interest::WRITABLE).await?.is_write_closed() {
        return Err(io::ErrorKind::BrokenPipe.into());
    }
    let _ = requests.try_io(clear_readiness);
    Ok(())
}

fn clear_readiness() -> io::Result<()> {
    Err(io::ErrorKind::WouldBlock.into())
}

/// Whether any client is sending standard input, as `docker exec -i` and `docker run -i` do.
async fn has_input_streams(engine: &Engine) -> anyhow::Result<bool> {
    for listed in engine.running_containers(&Value::Null).await? {
        let container = engine.container(&listed.id).await?;
        if container.config.stdin_once {
            return Ok(true);
        }
        for id in &container.exec_ids {
            let exec = engine.exec(id).await?;
            if exec.running && exec.open_stdin {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use axum::http::Uri;
    use tokio::{net::UnixListener, sync::watch};

    use super::*;

    #[tokio::test]
    async fn regular_traffic_is_no_poll_while_an_exec_reads_input() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::new(&dir.path().join("engine.sock"));
        let (count, inspections) = watch::channel(0);
        let answer = move |uri: Uri| {
            std::future::ready(match uri.path() {
                "/containers/json" => r#"[{"Id":"c"}]"#,
                "/containers/c/json" => r#"{"ExecIDs":["e"]}"#,
                _ if *count.borrow() == 2 => r#"{"Running":false,"OpenStdin":true}"#,
                _ => {
                    count.send_modify(|count| *count += 1);
                    r#"{"Running":true,"OpenStdin":true}"#
                }
            })
        };
        let listener = UnixListener::bind(engine.socket()).unwrap();
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());

        let (mut client, mut server) = UnixStream::pair().unwrap();
        let duplicate = client.try_clone().unwrap().into();
        tokio::spawn(async move {
            loop {
                client.write_all(b"x").unwrap();
                server.read_exact(&mut [0]).unwrap();
                sleep(PAUSE_MIN + PAUSE_MIN / 2).await;
            }
        });

        let polling = Polling::default();
        let closing = until_between_polls(&duplicate, &engine, &polling);
        timeout(Duration::from_secs(60), closing).await.unwrap().unwrap();
        assert_eq!(*inspections.borrow(), 2);
    }

    #[tokio::test]
    async fn only_a_refusal_is_noticed_and_the_client_still_reads_it() {
        for (response, expected) in [
            ("HTTP/1.1 503 Service Unavailable\r\n\r\nThis node is not a swarm manager.", true),
            ("HTTP/1.1 200 OK\r\n\r\na log line: not a swarm manager", false),
            ("HTTP/1.1 503 from a program in a terminal", false),
        ] {
            let (mut client, mut engine) = UnixStream::pair().unwrap();
            engine.write_all(response.as_bytes()).unwrap();
            let duplicate = client.try_clone().unwrap().into();
            assert_eq!(timeout(PAUSE_MIN, until_refused(&duplicate)).await.is_ok(), expected);
            drop(engine);
            let mut read = String::new();
            client.read_to_string(&mut read).unwrap();
            assert_eq!(read, response);
        }
    }
}
