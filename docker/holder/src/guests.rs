//! Keeps the guests of a network within the life of its owner.
//!
//! The holder of a healthy container listens on a socket with the name of its service. A guest's
//! holder connects, and reads the container's ID. The owner ends its side to make the guest stop,
//! and stops only when the guest has closed the other. So a VPN's tunnel outlasts its guests.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};

use crate::{RUN_MOUNT, folder::create_private};

fn sockets() -> PathBuf {
    Path::new(RUN_MOUNT).join("skep/held/networks")
}

/// The guests of an owner.
#[derive(Clone, Default)]
pub struct Guests(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    connections: Vec<Arc<UnixStream>>,
    /// The number of reasons for which no guest may run.
    dismissals: u32,
}

impl Guests {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a guest has been admitted.
    pub fn has_any(&self) -> bool {
        !self.state().connections.is_empty()
    }

    /// Begins to admit guests to the network of this container. Calls `prepare` before the first.
    pub fn admit(
        &self,
        service: &str,
        container_id: &str,
        prepare: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let path = sockets().join(service);
        create_private(&sockets())?;
        // The socket of an earlier task may be left. Otherwise the bind reports the cause.
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(path)?;

        let (guests, container_id) = (self.clone(), container_id.to_owned());
        thread::spawn(move || {
            let mut incoming = listener.incoming().flatten().peekable();
            incoming.peek();
            prepare();
            for guest in incoming {
                guests.answer(guest, &container_id);
            }
        });
        Ok(())
    }

    /// Sends the container's ID to a guest, or closes the connection if no guest may run.
    fn answer(&self, mut guest: UnixStream, container_id: &str) {
        let mut state = self.state();
        if state.dismissals > 0 {
            return;
        }
        // An empty write fails if the guest has left.
        state.connections.retain(|earlier| (&**earlier).write(&[]).is_ok());
        if guest.write_all(format!("{container_id}\n").as_bytes()).is_ok() {
            state.connections.push(guest.into());
        }
    }

    /// Makes all guests stop, and waits until their holders have closed their connections.
    pub fn dismiss(&self) {
        self.state().dismissals += 1;
        let connections = self.state().connections.clone();
        // An error means that the guest is gone.
        for guest in &connections {
            let _ = guest.shutdown(Shutdown::Write);
        }
        for guest in &connections {
            let _ = io::copy(&mut &**guest, &mut io::sink());
        }
    }

    /// Undoes one call of [`Guests::dismiss`].
    pub fn resume(&self) {
        self.state().dismissals -= 1;
    }
}

/// A guest's permission to run. Dropping it tells the owner that the guest has stopped.
pub struct Lease {
    /// The ID of the container with the network.
    pub owner_id: String,
    connection: UnixStream,
}

impl Lease {
    /// Returns a lease if a healthy container of this service runs on the machine.
    pub fn request(service: &str) -> Option<Lease> {
        Lease::read(UnixStream::connect(sockets().join(service)).ok()?)
    }

    /// Reads the owner's answer. Returns `None` if it has refused.
    fn read(connection: UnixStream) -> Option<Lease> {
        let mut line = String::new();
        BufReader::new(&connection).read_line(&mut line).ok()?;
        Some(Lease { owner_id: line.strip_suffix('\n')?.to_owned(), connection })
    }

    /// Calls `then` on another thread when the owner is stopping, or has ended.
    pub fn on_end(&self, then: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut connection = self.connection.try_clone()?;
        thread::spawn(move || {
            let _ = io::copy(&mut connection, &mut io::sink());
            then();
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc::channel, time::Duration};

    use super::*;

    impl Guests {
        /// Requests a lease for the container `vpn`.
        pub fn lease(&self) -> Option<Lease> {
            let (of_owner, of_guest) = UnixStream::pair().unwrap();
            self.answer(of_owner, "vpn");
            Lease::read(of_guest)
        }
    }

    #[test]
    fn no_guest_starts_until_each_reason_to_stop_the_guests_is_gone() {
        let guests = Guests::default();
        guests.dismiss();
        guests.dismiss();
        assert!(guests.lease().is_none());

        guests.resume();
        assert!(guests.lease().is_none(), "one reason is left");
        assert!(!guests.has_any());

        guests.resume();
        assert_eq!(guests.lease().unwrap().owner_id, "vpn");
        assert!(guests.has_any());
    }

    #[test]
    fn an_owner_stops_only_after_its_guest() {
        let (guests, (sender, steps)) = (Guests::default(), channel());
        let (lease, of_guest) = (guests.lease().unwrap(), sender.clone());
        lease.on_end(move || of_guest.send("the guest must stop").unwrap()).unwrap();
        let next_step = || steps.recv_timeout(Duration::from_secs(10)).unwrap();

        thread::spawn(move || {
            guests.dismiss();
            sender.send("the owner may stop").unwrap();
        });
        assert_eq!(next_step(), "the guest must stop");
        assert!(steps.try_recv().is_err(), "the guest still has its lease");

        drop(lease);
        assert_eq!(next_step(), "the owner may stop");
    }
}
