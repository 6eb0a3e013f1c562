//! Timeouts of TCP connections between nodes, to detect peers that lost power or network.
//!
//! By default the system retransmits for a quarter of an hour at growing intervals. A connection
//! that survived an interruption of one minute would then take another minute to recover. With a
//! short timeout it is closed early, and the next call opens a new one.
//!
//! TCP does this instead of HTTP/2 pings, because Go peers close connections that ping more often
//! than every five minutes.

use std::{io, time::Duration};

use tokio::net::TcpStream;

/// Maximum time until sent data is acknowledged. Allows several retransmissions over a slow and
/// lossy connection.
pub const UNACKED_MAX: Duration = Duration::from_secs(15);

/// Time without traffic before the first keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
/// Interval between further keepalive probes. Several must fit into [`UNACKED_MAX`], which counts
/// from the last traffic, or one lost packet would end the connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Enables keepalive probes on a connection, and limits how long data may stay unacknowledged.
pub fn set(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(
        stream,
        (UNACKED_MAX.as_secs() / KEEPALIVE_INTERVAL.as_secs()) as u32,
    )?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(stream, UNACKED_MAX.as_millis() as u32)?;
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::net::sockopt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn several_probes_are_sent_before_an_idle_connection_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        set(&stream).unwrap();
        let timeout = Duration::from_millis(sockopt::tcp_user_timeout(&stream).unwrap().into());
        let fourth_probe =
            sockopt::tcp_keepidle(&stream).unwrap() + 3 * sockopt::tcp_keepintvl(&stream).unwrap();
        assert!(fourth_probe < timeout && sockopt::tcp_keepcnt(&stream).unwrap() >= 4);
    }
}
