//! `skep-sim`: runs seeds of the simulation, each in a process of its own.

use std::{
    fs,
    io::{self, Write as _},
    num::NonZeroUsize,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use anyhow::Context as _;
use clap::{Parser, value_parser};
use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use rustix::time::{ClockId, clock_gettime};
use skep_simulation::{Plan, timeline};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::filter::Targets;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Real time in which virtual time must advance. A seed as a whole may take any time.
const STANDSTILL_TIMEOUT: Duration = Duration::from_secs(120);

const BATCH_OPTIONS: [&str; 6] = ["fail_fast", "first", "seeds", "twice", "cpu_time", "jobs"];

/// Run the whole control plane in virtual time, with a random operator and random faults
#[derive(Parser)]
struct Options {
    /// Run one seed and print its timeline
    #[arg(long, conflicts_with_all = BATCH_OPTIONS)]
    seed: Option<u64>,
    /// Print only the result of --seed
    #[arg(long, requires = "seed", conflicts_with_all = BATCH_OPTIONS)]
    quiet: bool,
    /// Log filter of the timeline, as in RUST_LOG
    #[arg(long, value_name = "FILTER", default_value = "info", requires = "seed")]
    #[arg(conflicts_with_all = BATCH_OPTIONS)]
    log: Targets,
    /// Folder for the files of --seed
    #[arg(long, hide = true)]
    folder: Option<PathBuf>,
    /// First seed to run
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Number of seeds to run
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..))]
    seeds: u64,
    /// Run each seed twice, and fail if the timelines differ
    #[arg(long)]
    twice: bool,
    /// Start no more seeds once they have used this many seconds of CPU time
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u32).range(1..))]
    cpu_time: Option<u32>,
    /// Start no more seeds once one has failed
    #[arg(long)]
    fail_fast: bool,
    /// Seeds at a time [default: the number of cores]
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Simulate 3 managers and 5 workers, whatever the seed
    #[arg(long)]
    reference_size: bool,
    /// Simulate a deployer whose rights change, whatever the seed
    #[arg(long)]
    users: bool,
    /// Simulate moves of a volume, whatever the seed
    #[arg(long, conflicts_with = "users")]
    volumes: bool,
    /// Simulate cluster volumes and a secret driver, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes"])]
    plugins: bool,
    /// Simulate proxies, host names and a CA, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes", "plugins"])]
    https: bool,
    /// Simulate updates of images and reboots, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes", "plugins", "https", "backups", "reference_size"])]
    maintenance: bool,
    /// Simulate a clone of a worker or a manager, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes", "plugins", "https", "maintenance", "backups", "revisions", "reference_size"])]
    clones: bool,
    /// Simulate direct stops and stray containers, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes", "plugins", "https", "maintenance", "clones", "backups", "revisions", "reference_size"])]
    stops: bool,
    /// Simulate months of backups, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes", "plugins", "https", "reference_size"])]
    backups: bool,
    /// Simulate a project that several checkouts deploy, whatever the seed
    #[arg(long, conflicts_with_all = ["users", "volumes", "plugins", "https", "maintenance", "backups", "reference_size"])]
    revisions: bool,
}

impl Options {
    /// The given options that change the history of a seed.
    fn plan_flags(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            (self.reference_size, "--reference-size"),
            (self.users, "--users"),
            (self.volumes, "--volumes"),
            (self.plugins, "--plugins"),
            (self.https, "--https"),
            (self.maintenance, "--maintenance"),
            (self.clones, "--clones"),
            (self.stops, "--stops"),
            (self.backups, "--backups"),
            (self.revisions, "--revisions"),
        ];
        flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag))
    }
}

fn main() -> anyhow::Result<ExitCode> {
    let options = Options::parse();
    let has_passed = match options.seed {
        Some(seed) => run_seed(seed, &options)?,
        None => run_seeds(&options)?,
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// A seed needs a new process: hash keys, thread-local generators and tokio's counters are set up
/// once.
fn run_seed(seed: u64, options: &Options) -> anyhow::Result<bool> {
    // First, because finding a free name may take random bytes.
    let folder = options.folder.as_ref().map_or_else(scratch_folder, TempDir::new_in)?;
    // From here on, the C library's random bytes come from the seed, and its monotonic clock is
    // tokio's.
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    // Paths in the timeline are relative, and so the same in each run.
    std::env::set_current_dir(&folder)?;
    timeline::start(options.log.clone(), !options.quiet)?;
    abort_if_hung(folder.path().to_owned());

    let is_reference = options.reference_size;
    let (is_of_backups, is_of_revisions) = (options.backups, options.revisions);
    let plan_of = if options.users {
        Plan::with_users
    } else if options.volumes {
        Plan::with_volumes
    } else if options.plugins {
        Plan::with_plugins
    } else if options.https {
        Plan::with_https
    } else if options.maintenance {
        Plan::with_maintenance
    } else if options.clones {
        Plan::with_clones
    } else if options.stops {
        Plan::with_stops
    } else {
        Plan::new
    };
    // The main thread has already drawn its hash keys.
    let running = thread::Builder::new().stack_size(64 << 20).spawn(move || {
        if is_of_backups {
            return skep_simulation::backups::run(seed);
        }
        if is_of_revisions {
            return skep_simulation::revisions::run(seed);
        }
        let plan = plan_of(seed);
        skep_simulation::run(if is_reference { plan.with_reference_size() } else { plan })
    });
    let result = running?
        .join()
        .unwrap_or_else(|_| Err(skep_simulation::Violation::new("the simulation has panicked")));
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let outcome = Outcome {
        fingerprint: timeline::fingerprint(),
        simulated_seconds: timeline::now().as_secs_f64(),
        cpu_seconds: Duration::try_from(cpu)?.as_secs_f64(),
        violation: result.err().map(|violation| violation.to_string()),
    };
    // A reader such as `head` may have gone.
    let _ = writeln!(io::stdout(), "{outcome}");
    Ok(outcome.violation.is_none())
}

/// Syncs cost nothing in memory.
fn scratch_folder() -> io::Result<TempDir> {
    TempDir::with_prefix_in("skep-sim-", "/dev/shm").or_else(|_| TempDir::with_prefix("skep-sim-"))
}

fn abort_if_hung(folder: PathBuf) {
    thread::spawn(move || {
        loop {
            let before = timeline::now();
            thread::sleep(STANDSTILL_TIMEOUT);
            if timeline::now() == before {
                break;
            }
        }
        eprintln!(
            "virtual time stands still at {:?}: a task blocks or never sleeps",
            timeline::now()
        );
        let _ = fs::remove_dir_all(folder);
        std::process::exit(1);
    });
}

/// The result of a seed, as its process prints it.
struct Outcome {
    fingerprint: u64,
    simulated_seconds: f64,
    cpu_seconds: f64,
    violation: Option<String>,
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Outcome { fingerprint, simulated_seconds, cpu_seconds, violation } = self;
        write!(
            f,
            "fingerprint={fingerprint:016x} simulated={simulated_seconds:.3} cpu={cpu_seconds:.3}"
        )?;
        violation.iter().try_for_each(|violation| write!(f, " {violation}"))
    }
}

impl Outcome {
    fn parse(text: &str) -> Option<Outcome> {
        let mut words = text.trim().splitn(4, ' ');
        let mut value = || Some(words.next()?.split_once('=')?.1);
        Some(Outcome {
            fingerprint: u64::from_str_radix(value()?, 16).ok()?,
            simulated_seconds: value()?.parse().ok()?,
            cpu_seconds: value()?.parse().ok()?,
            violation: words.next().map(str::to_owned),
        })
    }

    /// Runs a seed in a new process.
    fn of(seed: u64, options: &Options, folder: &Path) -> anyhow::Result<Outcome> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--quiet", "--seed", &seed.to_string()]).stdin(Stdio::null());
        // In a group of its own, Ctrl-C lets it finish.
        command.arg("--folder").arg(folder).process_group(0);
        command.args(options.plan_flags());
        let output = command.output().context("cannot start a process for a seed")?;
        Ok(Outcome::parse(&String::from_utf8_lossy(&output.stdout)).unwrap_or_else(|| {
            let error = String::from_utf8_lossy(&output.stderr);
            let violation = Some(format!("{}: {}", output.status, error.trim()));
            Outcome { fingerprint: 0, simulated_seconds: 0.0, cpu_seconds: 0.0, violation }
        }))
    }
}

#[derive(Default)]
struct Totals {
    seeds: u64,
    failed: u64,
    simulated_seconds: f64,
    cpu_seconds: f64,
}

fn run_seeds(options: &Options) -> anyhow::Result<bool> {
    let (taken, totals) = (AtomicU64::new(0), Mutex::new(Totals::default()));
    let (folder, is_interrupted) = (scratch_folder()?, catch_interrupt()?);
    let work = || -> anyhow::Result<()> {
        loop {
            let number = taken.fetch_add(1, Relaxed);
            let is_out_of_time =
                options.cpu_time.is_some_and(|limit| totals.lock().cpu_seconds >= f64::from(limit));
            let has_failed = options.fail_fast && totals.lock().failed > 0;
            if number >= options.seeds
                || has_failed
                || is_out_of_time
                || is_interrupted.load(Relaxed)
            {
                return Ok(());
            }
            check(options.first.wrapping_add(number), options, folder.path(), &totals)?;
        }
    };

    let jobs = options.jobs.or(thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
    })?;

    let Totals { seeds, failed, simulated_seconds, cpu_seconds } = totals.into_inner();
    println!(
        "{seeds} seeds, {failed} failed; {simulated_seconds:.0} s simulated in {cpu_seconds:.0} s of CPU time, {:.0} times real time",
        simulated_seconds / cpu_seconds
    );
    anyhow::ensure!(!is_interrupted.load(Relaxed), "interrupted before all seeds had run");
    Ok(failed == 0)
}

/// A flag that Ctrl-C sets.
fn catch_interrupt() -> io::Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let is_interrupted = Arc::new(AtomicBool::new(false));
    let flag = is_interrupted.clone();
    thread::spawn(move || flag.store(runtime.block_on(interrupts.recv()).is_some(), Relaxed));
    Ok(is_interrupted)
}

fn check(
    seed: u64,
    options: &Options,
    folder: &Path,
    totals: &Mutex<Totals>,
) -> anyhow::Result<()> {
    let mut outcomes = vec![Outcome::of(seed, options, folder)?];
    if options.twice {
        outcomes.push(Outcome::of(seed, options, folder)?);
    }
    let differs = outcomes.iter().any(|outcome| outcome.fingerprint != outcomes[0].fingerprint);
    let failure = if differs {
        Some("determinism: two runs have different timelines")
    } else {
        outcomes[0].violation.as_deref()
    };
    if let Some(failure) = failure {
        let flags: String = options.plan_flags().flat_map(|flag| [" ", flag]).collect();
        println!("seed {seed}: {failure}\n    replay: cargo sim --seed {seed}{flags}");
    }
    let mut totals = totals.lock();
    totals.seeds += 1;
    totals.failed += u64::from(failure.is_some());
    for outcome in &outcomes {
        totals.simulated_seconds += outcome.simulated_seconds;
        totals.cpu_seconds += outcome.cpu_seconds;
    }
    Ok(())
}
