//! Finds out whether the process at a peer's address is gone. The system there answers for it, however busy it is: it
//! accepts connections for a process that listens, and refuses them if nobody does.

use std::{io::ErrorKind, time::Duration};

use skep_host::net::Stream;
use tokio::{
    io::AsyncReadExt as _,
    time::{sleep, timeout},
};

/// Number of attempts to connect, as the first packet may be lost.
const ATTEMPTS: usize = 2;
/// Timeout of an attempt: far above the round trip of a data centre, and enough for most others.
const ANSWER_MAX: Duration = Duration::from_millis(150);
/// How long a connection must stay open to count. A killed process closes its connections before its listener, which
/// then resets those that it has not accepted: thousands of connections take a while.
const OPEN_MIN: Duration = Duration::from_millis(200);
/// Delay after a connection that was closed at once …
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// … and how many of them prove that the process goes on, for about a second.
const CLOSED_MAX: usize = 200;

/// Whether the process at `addr` is gone: connections are refused, or nothing answers. Safe to drop.
pub(super) async fn is_gone(addr: String) -> bool {
    let (mut unanswered, mut closed) = (0, 0);
    while unanswered < ATTEMPTS {
        match timeout(ANSWER_MAX, Stream::connect(&addr)).await {
            Ok(Ok(mut stream)) => {
                // Servers say nothing before their client does, so only the end of the connection is readable.
                closed += 1;
                if closed > CLOSED_MAX || timeout(OPEN_MIN, stream.read_u8()).await.is_err() {
                    return false;
                }
                sleep(RETRY_DELAY).await;
            }
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return true,
            Ok(Err(error)) => {
                tracing::debug!(addr, "no connection: {error}");
                unanswered += 1;
                sleep(ANSWER_MAX).await;
            }
            Err(_) => unanswered += 1,
        }
    }
    true
}

/// Whether the machine at `addr` can be reached: it accepts or refuses a connection. Safe to drop.
pub(crate) async fn is_reachable(addr: &str) -> bool {
    for _ in 0..ATTEMPTS {
        match timeout(ANSWER_MAX, Stream::connect(addr)).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return true,
            Ok(Err(_)) | Err(_) => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_process_that_listens_is_there_even_if_it_accepts_nothing() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        assert!(!is_gone(addr).await);
    }

    #[tokio::test]
    async fn a_process_that_stops_listening_during_the_check_is_gone() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let close = async {
            // The check has connected.
            let stream = listener.accept().await.unwrap();
            drop((stream, listener));
        };
        let (is_gone, ()) = tokio::join!(is_gone(addr), close);
        assert!(is_gone);
    }
}
