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

struct KillSwitch {
    interfaces: Interfaces,
    guests: Guests,
    blocked: BTreeSet<Prefix>,
}

/// Blocks the way around the present routes, and follows their changes on another thread.
pub fn start(interfaces: Interfaces, guests: Guests) {
    let report =
        |error| log(format_args!("cannot keep the guests' traffic in the tunnel: {error}"));
    let mut switch = KillSwitch { interfaces, guests, blocked: BTreeSet::new() };
    match switch.block_routes() {
        Ok(_) => drop(thread::spawn(move || switch.follow().map_err(report))),
        Err(error) => report(error),
    }
}

impl KillSwitch {
    fn follow(&mut self) -> io::Result<()> {
        let mut seen_at = Instant::now();
        loop {
            thread::sleep(POLL_INTERVAL);
            let present = self.block_routes()?;
            // Narrower routes come and go with the peers of a mesh.
            let lost = self.blocked.first().filter(|widest| !present.contains(widest));
            match lost.map(|widest| widest.bits) {
                Some(_) if seen_at.elapsed() < TUNNEL_TIMEOUT => continue,
                Some(bits) => self.await_tunnel(bits)?,
                None => {}
            }
            seen_at = Instant::now();
        }
    }

    /// Lets the VPN connect without guests, until it has a route that is as wide as before.
    fn await_tunnel(&mut self, bits: u8) -> io::Result<()> {
        log("the tunnel is gone, so the guests stop until it is back");
        self.guests.dismiss();
        // The holder of a guest may have been killed.
        remove_orphans(Path::new(SOCKET_MOUNT), Path::new(RUN_MOUNT))?;
        std::mem::take(&mut self.blocked).iter().for_each(routes::unblock);

        while routes::into_tunnel(&self.interfaces)?.first().is_none_or(|it| it.bits > bits) {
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
