//! `skepd`: the manager daemon.

#![forbid(unsafe_code)]

use std::{process::ExitCode, time::Duration};

use anyhow::{Context as _, anyhow};
use clap::{CommandFactory as _, FromArgMatches as _};
use skep_backups::state::Schedule;
use skep_ca::Clock;
use skep_engine::local_engine;
use skep_host::errln;
use skep_manager::{
    comments::{kept_comments, restart_without_comments},
    dev, docker_api, metrics,
    options::{Command, DaemonOptions, Options},
    systemd::{self, ActivatedSockets},
    unused_options::unused_options,
};
use skep_node::{
    config::manager_addr,
    control_socket,
    daemon::{Daemon, InitOptions, JoinOptions, State},
    node::NewClusterOptions,
};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    signal::unix::{SignalKind, signal},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

/// Every thread creates and frees thousands of objects. jemalloc takes an eighth less CPU for that
/// than the C library, which grows its heaps page by page.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// How long readiness waits for the node in the state folder. Resuming can depend on other
/// managers.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> ExitCode {
    // This comes first, while the sockets of systemd can still be inherited.
    if let Err(error) = restart_without_comments() {
        errln!("skepd: cannot restart without the comments in its variables: {error}");
        return ExitCode::from(2);
    }
    let activated = match ActivatedSockets::from_env() {
        Ok(activated) => activated,
        Err(error) => {
            errln!("skepd: {error:#}");
            return ExitCode::from(2);
        }
    };
    let code = parse_and_run(&activated);
    if code != ExitCode::SUCCESS {
        activated.reject_waiting();
    }
    code
}

fn parse_and_run(activated: &ActivatedSockets) -> ExitCode {
    let arguments = skep_input::without_empty_variables(Options::command()).try_get_matches();
    let options = arguments.and_then(|arguments| Options::from_arg_matches(&arguments));
    let options = options.unwrap_or_else(|error| {
        activated.reject_waiting();
        error.exit()
    });

    let (format, level) = match &options.command {
        Some(Command::Dev(dev)) => (dev.log_format, &dev.log_level),
        Some(Command::ReplaceSocket(replacement)) => return replacement.main(),
        Some(Command::StopTasks { .. } | Command::ResumeTasks) | None => {
            (options.daemon.log_format, &options.daemon.log_level)
        }
    };
    let logger = match skep_logging::install(format, level) {
        Ok(logger) => logger,
        Err(error) => {
            errln!("skepd: {error}");
            return ExitCode::from(2);
        }
    };

    // Encode and decode long messages off the runtime's workers. Two long lists would otherwise
    // occupy both threads of a small machine, and delay the heartbeats of nodes.
    skep_proto::codec::run_long_messages_with(|work| match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
        _ => work(),
    });

    let result = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("the async runtime cannot be started")
        .and_then(|runtime| {
            runtime.spawn(logger.report_drops());
            runtime.block_on(run(&options, activated))
        });
    drop(logger);
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            errln!("skepd: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(options: &Options, activated: &ActivatedSockets) -> anyhow::Result<()> {
    if let Some(Command::StopTasks { control }) = &options.command {
        return skep_engine::shutdown::run(control).await;
    }
    if let Some(Command::ResumeTasks) = &options.command {
        skep_engine_volumes::paused::resume_abandoned().await;
        return Ok(());
    }
    let shutdown = CancellationToken::new();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let asked = shutdown.clone();
    tokio::spawn(async move {
        let name = tokio::select! {
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
        };
        info!(signal = name, "received a signal; stopping");
        asked.cancel();
    });
    match &options.command {
        Some(Command::Dev(dev)) => dev::run(dev, shutdown).await,
        _ => daemon(&options.daemon, activated, shutdown).await,
    }
}

async fn daemon(
    options: &DaemonOptions,
    activated: &ActivatedSockets,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let config = skep_manager::config::from_options(options)?;
    for (option, reason) in unused_options(options) {
        warn!("{option} has no effect {reason}");
    }
    for warning in kept_comments() {
        warn!("{warning}");
    }

    let schedule = Schedule::new(&options.backups)?;
    let socket = control_socket::bind(&config.control).with_context(|| {
        format!("the control socket {} cannot be opened", config.control.display())
    })?;
    let docker = docker_api::bind_activated(&options.docker, &config.control, activated).await?;
    let metrics_listener = match config.metrics {
        Some(addr) => Some(
            tokio::net::TcpListener::bind(addr)
                .await
                .with_context(|| format!("the metrics endpoint cannot listen on {addr}"))?,
        ),
        None => None,
    };

    info!(
        version = env!("CARGO_PKG_VERSION"),
        state_dir = %config.state_dir.display(),
        control = %config.control.display(),
        "starting skepd"
    );
    let (daemon, actor) = Daemon::start(config, Clock::system(), shutdown.clone())?;
    let mut tasks = JoinSet::new();
    if options.dev_manager {
        dev::exit_with_parent();
    } else {
        tasks.spawn(skep_engine_volumes::paused::resume_abandoned());
        tasks.spawn(local_engine::start(docker.engine(), daemon.clone(), shutdown.clone()));
    }
    tasks.spawn(control_socket::serve(socket, daemon.clone(), shutdown.clone()));
    if let Some(schedule) = schedule {
        let daemon = daemon.clone();
        let status = daemon.schedule_status().clone();
        tasks.spawn(schedule.run(move || daemon.manager_for_backups(), status, shutdown.clone()));
    }
    if let Some(listener) = metrics_listener {
        tasks.spawn(metrics::serve(listener, daemon.clone(), shutdown.clone()));
    }
    tasks.spawn(actor);

    if !activated.is_empty() {
        // Clients that connected during a restart stay queued until the manager can answer them.
        let mut state = daemon.watch_state();
        let resumed = state.wait_for(|state| !matches!(state, State::Pending));
        let _ = tokio::time::timeout(RESUME_TIMEOUT, resumed).await;
    }
    tasks.spawn(docker_api::run(docker, daemon.clone(), shutdown.clone()));
    systemd::notify_ready();

    let entered = tokio::select! {
        result = enter(&daemon, options) => result,
        () = shutdown.cancelled() => Ok(()),
    };
    if let Err(error) = &entered {
        error!(error = %format!("{error:#}"), "initializing or joining the swarm failed");
        shutdown.cancel();
    }

    while tasks.join_next().await.is_some() {}
    entered
}

/// Creates or joins a cluster as the command line says, if the state folder is empty.
async fn enter(daemon: &Daemon, options: &DaemonOptions) -> anyhow::Result<()> {
    let mut state = daemon.watch_state();
    let state = state.wait_for(|state| !matches!(state, State::Pending)).await?.clone();
    if !matches!(state, State::Inactive { .. }) {
        if !options.default_addr_pool.is_empty()
            || options.default_addr_pool_mask_length.is_some()
            || options.data_path_port.is_some()
        {
            warn!(
                "the address pools and the data path port are those of the existing swarm; the options have no effect"
            );
        }
        return Ok(());
    }

    if options.init {
        let cluster = NewClusterOptions {
            default_address_pool: options.default_addr_pool.clone(),
            subnet_size: options.default_addr_pool_mask_length.unwrap_or_default(),
            data_path_port: options.data_path_port.unwrap_or_default(),
            ..NewClusterOptions::default()
        };
        let init = InitOptions { cluster, ..InitOptions::default() };
        daemon.init(init).await.context("cannot initialize a swarm")?;
    } else if let (Some(addr), Some(token)) = (&options.join, &options.token) {
        let manager = manager_addr(addr).map_err(|error| anyhow!("--join {addr:?}: {error}"))?;
        let join = JoinOptions {
            remotes: vec![manager],
            // A variable that was filled from a file may hold more than the token.
            token: skep_input::find_key(token, skep_input::JOIN_TOKEN_PREFIX)
                .unwrap_or_default()
                .to_owned(),
            ..JoinOptions::default()
        };
        daemon.join(join).await.with_context(|| format!("cannot join the swarm of {addr}"))?;
    } else {
        if options.force_new_cluster {
            warn!("--force-new-cluster has no effect: the state folder has no node");
        }
        info!("this node is not part of a swarm yet; use `skep swarm init` or `skep swarm join`");
    }
    Ok(())
}
