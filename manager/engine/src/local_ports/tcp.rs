//! Relays the connections of a TCP port that the kernel has not forwarded.

use std::{sync::Arc, time::Duration};

use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use tokio::{
    io::copy_bidirectional_with_sizes,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

use super::targets::Targets;

/// Further connections to a port wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 10_000;
const BUFFER_BYTES: usize = 32 << 10;
/// How long a connection waits for a task that accepts it, as during a stop-first update.
const TASK_TIMEOUT: Duration = Duration::from_secs(15);
/// The connection does not leave the machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between attempts to connect to a task.
const CONNECT_INTERVAL: Duration = Duration::from_millis(100);
/// The task's own probes end at the relay, so the relay probes the client, as `docker-proxy` does.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The delay after the process has run out of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Never returns. Dropping it closes the port, and lets open connections continue.
pub async fn serve(listener: TcpListener, targets: Targets, port: u16) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let Ok((mut client, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let targets = targets.clone();
        tokio::spawn(async move {
            let _permit = permit;
            let Ok(mut task) = timeout(TASK_TIMEOUT, connect(&targets, port)).await else { return };
            // An error ends the connection, which is all that either side needs to know.
            let _ = client.set_nodelay(true).and(task.set_nodelay(true));
            let _ = set_tcp_keepidle(&client, KEEPALIVE_INTERVAL)
                .and(set_tcp_keepintvl(&client, KEEPALIVE_INTERVAL))
                .and(set_socket_keepalive(&client, true));
            let _ =
                copy_bidirectional_with_sizes(&mut client, &mut task, BUFFER_BYTES, BUFFER_BYTES)
                    .await;
        });
    }
}

async fn connect(targets: &Targets, port: u16) -> TcpStream {
    loop {
        for address in targets.addresses() {
            if let Ok(Ok(task)) =
                timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await
            {
                return task;
            }
        }
        sleep(CONNECT_INTERVAL).await;
    }
}
