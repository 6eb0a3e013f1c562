//! A machine: one process with a runtime of its own, a disk, and a wall clock.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::{Duration, UNIX_EPOCH},
};

use futures::{FutureExt as _, future::BoxFuture};
use rand::rngs::StdRng;
use skep_ca::Clock;
use skep_host::simulated::{self, SimulatedHost, SimulatedListener, SimulatedStream};
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinHandle,
    time::{Instant, advance, sleep_until},
};

use super::{
    HostId,
    disk::Disk,
    sockets::{self, SharedNetwork},
};
use crate::timeline;

/// The wall clock at the start of each history, in seconds since 1970.
const START_SECONDS: u64 = 1_800_000_000;

pub struct Host {
    pub id: HostId,
    pub name: String,
    /// The process does not run, while its clocks go on.
    pub is_stalled: bool,
    pub disk: Arc<Disk>,
    network: SharedNetwork,
    /// How far the wall clock is ahead, in milliseconds.
    clock_offset: Arc<AtomicI64>,
    process: Option<Process>,
}

struct Process {
    runtime: Runtime,
    devices: Arc<Devices>,
    /// The time of its start, in the world and on its own monotonic clock.
    started: (Duration, Instant),
}

impl Host {
    pub fn new(id: HostId, name: String, network: SharedNetwork, rng: StdRng) -> Host {
        let disk = Arc::new(Disk::new(PathBuf::from(&name).join("raft"), rng));
        Host {
            id,
            name,
            is_stalled: false,
            disk,
            network,
            clock_offset: Arc::default(),
            process: None,
        }
    }

    /// Starts a process without tasks.
    pub fn start_process(&mut self, now: Duration) {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        builder.on_thread_start(|| {
            panic!("a thread is not deterministic; use skep_host::spawn_blocking")
        });
        let runtime = builder.build().expect("a runtime without I/O needs no resources");
        let started = (now, runtime.block_on(async { Instant::now() }));
        let devices =
            Devices { host: self.id, network: self.network.clone(), disk: self.disk.clone() };
        self.process = Some(Process { runtime, devices: Arc::new(devices), started });
    }

    /// Drops all tasks of the process, which closes its sockets and files.
    pub fn kill_process(&mut self) {
        if let Some(Process { runtime, devices, .. }) = self.process.take() {
            timeline::set_host(&self.name);
            simulated::enter(devices, || drop(runtime));
        }
    }

    pub fn has_process(&self) -> bool {
        self.process.is_some()
    }

    /// Runs code in the process, which must exist.
    pub fn enter<R>(&self, work: impl FnOnce() -> R) -> R {
        let process = self.process.as_ref().expect("the machine runs a process");
        timeline::set_host(&self.name);
        let _runtime = process.runtime.enter();
        simulated::enter(process.devices.clone(), work)
    }

    /// Starts a task in the process, which must exist.
    pub fn spawn<F: Future<Output: Send> + Send + 'static>(
        &self,
        task: F,
    ) -> JoinHandle<F::Output> {
        self.enter(|| tokio::spawn(task))
    }

    /// The wall clock of the process, which must exist. It can be read only inside the process.
    pub fn clock(&self) -> Clock {
        let (at, instant) = self.process.as_ref().expect("the machine runs a process").started;
        let offset = self.clock_offset.clone();
        Clock::from_fn(move || {
            let right = Duration::from_secs(START_SECONDS) + at + instant.elapsed();
            let milliseconds =
                (right.as_millis() as u64).saturating_add_signed(offset.load(Relaxed));
            UNIX_EPOCH + Duration::from_millis(milliseconds)
        })
    }

    pub fn set_clock_offset(&self, milliseconds: i64) {
        self.clock_offset.store(milliseconds, Relaxed);
    }

    /// Runs the process from one time to another.
    pub fn run(&self, from: Duration, to: Duration) {
        let Some(process) = self.process.as_ref().filter(|_| !self.is_stalled) else { return };
        let (at, instant) = process.started;
        timeline::set_host(&self.name);
        simulated::enter(process.devices.clone(), || {
            process.runtime.block_on(async {
                // After a stall, all timers that have expired meanwhile fire at once.
                let missed = (instant + (from - at)).saturating_duration_since(Instant::now());
                if !missed.is_zero() {
                    advance(missed).await;
                }
                sleep_until(instant + (to - at)).await;
            });
        });
    }
}

/// The machine as product code sees it.
struct Devices {
    host: HostId,
    network: SharedNetwork,
    disk: Arc<Disk>,
}

impl SimulatedHost for Devices {
    fn connect(&self, addr: &str) -> BoxFuture<'static, io::Result<Box<dyn SimulatedStream>>> {
        sockets::connect(self.network.clone(), self.host, addr.to_owned()).boxed()
    }

    fn listen(&self, addr: &str) -> io::Result<Box<dyn SimulatedListener>> {
        sockets::listen(self.network.clone(), self.host, addr)
    }

    fn before_disk_operation(&self) -> BoxFuture<'static, ()> {
        let disk = self.disk.clone();
        async move { disk.before_operation().await }.boxed()
    }

    fn after_disk_operation(&self) -> BoxFuture<'static, ()> {
        let disk = self.disk.clone();
        async move { disk.after_operation().await }.boxed()
    }
}
