//! Whether the proxy answers at its published port, as long as it does within its container. Pure.

use std::{net::SocketAddr, time::Duration};

use tokio::time::Instant;

/// The port is reported when all connections for this long have failed.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(12);

/// Where the proxy has answered a request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reached {
    At(SocketAddr),
    /// Within its container, after a connection to this address had failed.
    InsteadOf(SocketAddr),
}

/// A machine that has never reached its own port may forbid that, and still serve visitors. So only
/// a port that has worked is reported.
#[derive(Default)]
pub struct PublishedPort {
    worked_at: Option<SocketAddr>,
    failing_since: Option<Instant>,
    is_confirmed: bool,
}

impl PublishedPort {
    pub fn record(&mut self, reached: Reached, now: Instant) {
        match reached {
            Reached::At(addr) => {
                *self = PublishedPort { worked_at: Some(addr), ..Default::default() };
            }
            Reached::InsteadOf(addr) if self.worked_at == Some(addr) => {
                let since = *self.failing_since.get_or_insert(now);
                self.is_confirmed = now - since >= CONFIRMATION_DELAY;
            }
            Reached::InsteadOf(_) => self.forget_failures(),
        }
    }

    pub fn forget_failures(&mut self) {
        *self = PublishedPort { worked_at: self.worked_at, ..Default::default() };
    }

    /// Returns the address that has stopped answering, once the failure is confirmed.
    pub fn silent_address(&self) -> Option<SocketAddr> {
        self.worked_at.filter(|_| self.is_confirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reported_if_it_has_worked_and_keeps_failing() {
        let addr = SocketAddr::from(([192, 0, 2, 1], 443));
        let (mut port, start) = (PublishedPort::default(), Instant::now());
        for (second, reached, is_reported) in [
            (0, Reached::InsteadOf(addr), false),
            (50, Reached::InsteadOf(addr), false),
            (100, Reached::At(addr), false),
            (150, Reached::InsteadOf(addr), false),
            (153, Reached::InsteadOf(addr), false),
            (200, Reached::InsteadOf(addr), true),
            (250, Reached::At(addr), false),
        ] {
            port.record(reached, start + Duration::from_secs(second));
            assert_eq!(port.silent_address().is_some(), is_reported, "after {second} s");
        }
    }
}
