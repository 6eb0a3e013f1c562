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

        let (guests, line) = (self.clone(), format!("{container_id}\n"));
        thread::spawn(move || {
            let mut incoming = listener.incoming().flatten().peekable();
            incoming.peek();
            prepare();
            for mut guest in incoming {
                let mut state = guests.state();
                if state.dismissals > 0 {
                    continue;
                }
                // An empty write fails if the guest has left.
                state.connections.retain(|earlier| (&**earlier).write(&[]).is_ok());
                if guest.write_all(line.as_bytes()).is_ok() {
                    state.connections.push(guest.into());
                }
            }
        });
        Ok(())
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
        let connection = UnixStream::connect(sockets().join(service)).ok()?;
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
