//! Keeps the traffic of guests from leaving outside their owner's tunnel.
//!
//! While there are guests, rules in the kernel block the other way to each destination of the
//! tunnel. So nothing has to react in time when the tunnel is gone. A VPN may need that way to
//! connect again, so after a while the guests are stopped and the rules are removed.

use std::{
    collections::BTreeSet,
    io,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use crate::{
    RUN_MOUNT, SOCKET_MOUNT,
    guests::Guests,
    log,
    network::Interfaces,
    remove_orphans,
    routes::{self, PREFIXES_MAX, Prefix},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the guests keep running without the tunnel.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an owner may be without its tunnel after that, before it counts as unhealthy.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of an owner's tunnel.
#[derive(Debug, PartialEq, Eq)]
enum Tunnel {
    Up,
    /// Its widest route is missing, but the guests keep running.
    Interrupted,
    /// Its widest route, which had a prefix of this length, has been missing for too long.
    Lost {
        bits: u8,
    },
}

impl Tunnel {
    /// Compares the tunnel's present routes with those that it has had.
    fn of(blocked: &BTreeSet<Prefix>, present: &BTreeSet<Prefix>, since_up: Duration) -> Tunnel {
        // Narrower routes come and go with the peers of a mesh.
        let Some(missing) = blocked.first().filter(|widest| !present.contains(widest)) else {
            return Tunnel::Up;
        };
        if since_up < TUNNEL_TIMEOUT {
            return Tunnel::Interrupted;
        }
        Tunnel::Lost { bits: missing.bits }
    }
}

/// The kill switch of one container.
pub struct KillSwitch {
    interfaces: Interfaces,
    guests: Guests,
    blocked: BTreeSet<Prefix>,
}

impl KillSwitch {
    pub fn new(interfaces: Interfaces, guests: Guests) -> KillSwitch {
        KillSwitch { interfaces, guests, blocked: BTreeSet::new() }
    }

    /// Blocks the way around the present routes, and follows their changes on another thread. If it
    /// `expects_tunnel`, no guest starts before that. Calls `on_loss` if a tunnel does not return.
    pub fn start(mut self, expects_tunnel: bool, on_loss: impl Fn() + Send + 'static) {
        let must_wait = match self.block_routes() {
            Ok(present) => expects_tunnel && present.is_empty(),
            Err(error) => return self.give_up(&error, &on_loss),
        };
        if must_wait {
            log("the guests wait for a tunnel; if this service has none, give it a health check");
            self.guests.dismiss();
        }
        thread::spawn(move || {
            let waited = if must_wait { self.resume_with_tunnel(u8::MAX, &|| {}) } else { Ok(()) };
            if let Err(error) = waited.and_then(|()| self.follow(&on_loss)) {
                self.give_up(&error, &on_loss);
            }
        });
    }

    /// No guest runs without the rules. The next task of the owner tries again.
    fn give_up(&self, error: &io::Error, on_loss: &dyn Fn()) {
        log(format_args!("no guest may run, because its traffic could leave the tunnel: {error}"));
        self.guests.dismiss();
        on_loss();
    }

    fn follow(&mut self, on_loss: &dyn Fn()) -> io::Result<()> {
        let mut seen_at = Instant::now();
        loop {
            thread::sleep(POLL_INTERVAL);
            let present = self.block_routes()?;
            match Tunnel::of(&self.blocked, &present, seen_at.elapsed()) {
                Tunnel::Up => {}
                Tunnel::Interrupted => continue,
                Tunnel::Lost { bits } => {
                    self.let_reconnect()?;
                    self.resume_with_tunnel(bits, on_loss)?;
                }
            }
            seen_at = Instant::now();
        }
    }

    fn let_reconnect(&mut self) -> io::Result<()> {
        log("the tunnel is gone, so the guests stop until it is back");
        self.guests.dismiss();
        // The holder of a guest may have been killed.
        remove_orphans(Path::new(SOCKET_MOUNT), Path::new(RUN_MOUNT))?;
        std::mem::take(&mut self.blocked).iter().for_each(routes::unblock);
        Ok(())
    }

    /// Admits guests again when the tunnel has a route with a prefix of at most `bits`.
    fn resume_with_tunnel(&mut self, bits: u8, on_timeout: &dyn Fn()) -> io::Result<()> {
        let mut deadline = Some(Instant::now() + RECONNECT_TIMEOUT);
        while routes::into_tunnel(&self.interfaces)?.first().is_none_or(|it| it.bits > bits) {
            if deadline.take_if(|at| Instant::now() > *at).is_some() {
                on_timeout();
            }
            thread::sleep(POLL_INTERVAL);
        }
        // A VPN adds its routes one by one.
        thread::sleep(POLL_INTERVAL);
        self.block_routes()?;
        self.guests.resume();
        Ok(())
    }

    /// Returns the prefixes that go into the tunnel now.
    fn block_routes(&mut self) -> io::Result<BTreeSet<Prefix>> {
        let present = routes::into_tunnel(&self.interfaces)?;
        for prefix in &present {
            let is_widest = self.blocked.first().is_none_or(|widest| prefix < widest);
            if !self.blocked.contains(prefix) && (is_widest || self.blocked.len() < PREFIXES_MAX) {
                routes::block(prefix)?;
                self.blocked.insert(prefix.clone());
            }
        }
        Ok(present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_stop_only_if_the_widest_route_of_the_tunnel_stays_away() {
        let (wide, peer) = (Prefix::v4([0; 4], 1), Prefix::v4([10, 8, 0, 2], 32));
        let blocked = BTreeSet::from([wide.clone(), peer.clone()]);
        for (case, present, seconds, expected) in [
            ("all routes", blocked.clone(), 60, Tunnel::Up),
            ("a peer has left", [wide].into(), 60, Tunnel::Up),
            ("a quick reconnect", [].into(), 1, Tunnel::Interrupted),
            ("no routes", [].into(), 5, Tunnel::Lost { bits: 1 }),
            ("only a peer", [peer].into(), 60, Tunnel::Lost { bits: 1 }),
        ] {
            let tunnel = Tunnel::of(&blocked, &present, Duration::from_secs(seconds));
            assert_eq!(tunnel, expected, "{case}");
        }
    }

    #[test]
    fn the_guests_of_an_owner_that_never_had_a_tunnel_keep_running() {
        assert_eq!(Tunnel::of(&[].into(), &[].into(), Duration::MAX), Tunnel::Up);
    }
}
