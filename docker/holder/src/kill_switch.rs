//! Keeps the traffic of guests from leaving outside their owner's full tunnel.
//!
//! While there are guests, rules in the kernel block the way around a tunnel for all traffic. So
//! nothing has to react in time when the tunnel is gone. A VPN may need that way to connect again,
//! so after a while the guests are stopped and the rules are removed. A tunnel for only some
//! destinations, such as the peers of a mesh, is left alone.

use std::{
    collections::BTreeSet,
    io,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use crate::{
    RUN_MOUNT,
    engine::Engine,
    expectation::Expectation,
    guests::Guests,
    log,
    network::Interfaces,
    remove_orphans,
    routes::{self, Coverage, PREFIXES_MAX, Prefix, Tunnel},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the guests keep running without the tunnel.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an owner may be without its tunnel after that, before it counts as unhealthy.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The kill switch of one container.
pub struct KillSwitch {
    interfaces: Interfaces,
    guests: Guests,
    expectation: Expectation,
    /// The most that the tunnel has carried. Guests run only while it still does.
    guarded: Coverage,
    blocked: BTreeSet<Prefix>,
}

impl KillSwitch {
    pub fn new(interfaces: Interfaces, guests: Guests, expectation: Expectation) -> KillSwitch {
        let (guarded, blocked) = (Coverage::None, BTreeSet::new());
        KillSwitch { interfaces, guests, expectation, guarded, blocked }
    }

    /// Blocks the way around a full tunnel, and follows the routes on another thread. No guest
    /// starts while such a tunnel is expected. Calls `on_loss` if a tunnel does not return.
    pub fn start(mut self, on_loss: impl Fn() + Send + 'static) {
        let must_wait = match self.must_wait(Duration::ZERO) {
            Ok(must_wait) => must_wait,
            Err(error) => return self.give_up(&error, &on_loss),
        };
        if must_wait {
            log("the guests wait for a tunnel for all traffic; a health check replaces this wait");
            self.guests.dismiss();
        }
        thread::spawn(move || {
            let waited = if must_wait { self.wait_for_first_tunnel() } else { Ok(()) };
            if let Err(error) = waited.and_then(|()| self.follow(&on_loss)) {
                self.give_up(&error, &on_loss);
            }
        });
    }

    fn must_wait(&mut self, waited: Duration) -> io::Result<bool> {
        let tunnel = self.guard()?;
        Ok(self.guarded == Coverage::None && self.expectation.must_wait(tunnel.is_up, waited))
    }

    fn wait_for_first_tunnel(&mut self) -> io::Result<()> {
        let started = Instant::now();
        while self.must_wait(started.elapsed())? {
            thread::sleep(POLL_INTERVAL);
        }
        if self.guarded == Coverage::None {
            log("there is no tunnel for all traffic, so the guests start without one");
        }
        self.resume()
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
            if self.guard()?.coverage < self.guarded {
                if seen_at.elapsed() < TUNNEL_TIMEOUT {
                    continue;
                }
                self.let_reconnect()?;
                self.wait_for_return(on_loss)?;
            }
            seen_at = Instant::now();
        }
    }

    fn let_reconnect(&mut self) -> io::Result<()> {
        log("the tunnel is gone, so the guests stop until it is back");
        self.guests.dismiss();
        // The holder of a guest may have been killed.
        remove_orphans(Engine::mounted().0, Path::new(RUN_MOUNT))?;
        self.unblock();
        Ok(())
    }

    fn wait_for_return(&mut self, on_timeout: &dyn Fn()) -> io::Result<()> {
        let mut deadline = Some(Instant::now() + RECONNECT_TIMEOUT);
        loop {
            if Tunnel::read(&self.interfaces)?.coverage >= self.guarded {
                // The rules must exist before the guests, also if the tunnel goes again at once.
                if self.guard()?.coverage >= self.guarded {
                    return self.resume();
                }
                self.unblock();
            }
            if deadline.take_if(|at| Instant::now() > *at).is_some() {
                on_timeout();
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn unblock(&mut self) {
        std::mem::take(&mut self.blocked).iter().for_each(routes::unblock);
    }

    /// Admits guests again.
    fn resume(&mut self) -> io::Result<()> {
        // A VPN adds its routes one by one.
        thread::sleep(POLL_INTERVAL);
        self.guard()?;
        self.guests.resume();
        Ok(())
    }

    /// Reads the tunnel, and blocks the way around it if it carries all traffic.
    fn guard(&mut self) -> io::Result<Tunnel> {
        let tunnel = Tunnel::read(&self.interfaces)?;
        for prefix in &tunnel.prefixes {
            let is_widest = self.blocked.first().is_none_or(|widest| prefix < widest);
            if !self.blocked.contains(prefix) && (is_widest || self.blocked.len() < PREFIXES_MAX) {
                routes::block(prefix)?;
                self.blocked.insert(prefix.clone());
            }
        }
        if tunnel.coverage > self.guarded {
            self.guarded = tunnel.coverage;
            if let Err(error) = self.expectation.record_full_tunnel() {
                log(format_args!("cannot record the tunnel for the next task: {error}"));
            }
        }
        Ok(tunnel)
    }
}
