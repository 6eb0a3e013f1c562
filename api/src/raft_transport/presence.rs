//! Finds out whether the process at a peer's address is gone. The peer's kernel answers however
//! busy the process is: it accepts connections while a process listens, and refuses them otherwise.

use std::{
    io::{self, ErrorKind},
    time::Duration,
};

use skep_host::net::Stream;
use tokio::{
    io::AsyncReadExt as _,
    time::{sleep, timeout},
};

/// Number of attempts to connect, as the first packet may be lost.
const ATTEMPTS: usize = 2;
/// Timeout of an attempt: far above the round trip of a data centre, and enough for most others.
const ANSWER_MAX: Duration = Duration::from_millis(150);
/// How long a connection must stay open to count. A killed process closes its connections before
/// its listener, which then resets those that it has not accepted: thousands of connections take a
/// while.
const OPEN_MIN: Duration = Duration::from_millis(200);
/// Delay before the next attempt, after a connection that was closed at once.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// After this many connections that were closed at once, the process counts as running. They take
/// about a second.
const CLOSED_MAX: usize = 200;

/// Returns whether the process at `addr` is gone: connections are refused, or nothing answers. Safe
/// to drop.
pub(super) async fn is_gone(addr: String) -> bool {
    is_gone_by(|| Stream::connect(&addr)).await
}

async fn is_gone_by<F: Future<Output = io::Result<Stream>>>(
    mut connect: impl FnMut() -> F,
) -> bool {
    let (mut unanswered, mut closed) = (0, 0);
    while unanswered < ATTEMPTS {
        let was_closed = match timeout(ANSWER_MAX, connect()).await {
            // Servers say nothing before their client does, so only the end of the connection is
            // readable.
            Ok(Ok(mut stream)) => timeout(OPEN_MIN, stream.read_u8()).await.is_ok(),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return true,
            // The connection was made, and closed before this task looked at it.
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionReset => true,
            Ok(Err(error)) => {
                tracing::debug!("no connection to the leader: {error}");
                unanswered += 1;
                sleep(ANSWER_MAX).await;
                continue;
            }
            Err(_) => {
                unanswered += 1;
                continue;
            }
        };
        closed += 1;
        if !was_closed || closed > CLOSED_MAX {
            return false;
        }
        sleep(RETRY_DELAY).await;
    }
    true
}

/// Returns whether the machine at `addr` can be reached: it accepts, refuses or resets a
/// connection. Safe to drop.
pub(crate) async fn is_reachable(addr: &str) -> bool {
    for _ in 0..ATTEMPTS {
        match timeout(ANSWER_MAX, Stream::connect(addr)).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error))
                if matches!(
                    error.kind(),
                    ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset
                ) =>
            {
                return true;
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use std::future::ready;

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

    #[tokio::test(start_paused = true)]
    async fn a_reset_of_a_new_connection_is_an_answer() {
        let started = tokio::time::Instant::now();
        let mut errors = [ErrorKind::ConnectionReset, ErrorKind::ConnectionRefused].into_iter();
        assert!(is_gone_by(|| ready(Err(errors.next().unwrap().into()))).await);
        assert_eq!(started.elapsed(), RETRY_DELAY);
        assert!(!is_gone_by(|| ready(Err(ErrorKind::ConnectionReset.into()))).await);
    }
}
