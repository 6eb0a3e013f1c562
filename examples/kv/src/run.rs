//! The process of a member. It first checks everything that can fail early, then joins its group
//! and serves until it is stopped.

use std::{process::ExitCode, sync::Arc};

use anyhow::Context as _;
use axum::serve::ListenerExt as _;
use skep_raft::{Config, StopReason, Timing};
use skep_raft_peers::{Bootstrap, EnterError, Group, Security, Setup, make_certificates};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::watch,
};

use crate::{
    http,
    machine::Machine,
    member::Member,
    options::{Command, Options, Peers, ServeOptions},
    store::Store,
};

/// Exit code after the member was removed from its group, when a restart is useless.
pub const EXIT_REMOVED: u8 = 3;

/// Runs the command. Returns the exit code on success.
pub async fn run(options: Options) -> anyhow::Result<ExitCode> {
    match (options.command, options.serve) {
        (Some(Command::Certificates { out, ids }), _) => {
            make_certificates(&out, &ids)?;
            Ok(ExitCode::SUCCESS)
        }
        (None, Some(serve)) => serve_member(serve).await,
        (None, None) => anyhow::bail!("no command; see --help"),
    }
}

/// Builds the settings of the transport.
fn setup(options: &ServeOptions) -> anyhow::Result<Setup> {
    let security = match &options.tls {
        Some(folder) => Security::from_folder(folder)?,
        None => Security::Loopback,
    };
    let (bootstrap, addr) = match &options.peers {
        Some(peers) => {
            let listed = peers.get(&options.id);
            let listed = listed.with_context(|| format!("--peers has no id {}", options.id))?;
            (Bootstrap::Peers(peers.clone()), options.addr.as_ref().unwrap_or(listed).clone())
        }
        None if options.join.is_empty() => anyhow::bail!("set --peers or --join"),
        None => {
            let addr = options.addr.clone().context("--join needs --addr")?;
            (Bootstrap::Join(options.join.clone()), addr)
        }
    };
    let (name, folder) = (options.id.clone(), options.dir.clone());
    Ok(Setup { name, addr, folder, bootstrap, security })
}

async fn listen(what: &str, addr: &str) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(addr).await;
    listener.with_context(|| format!("cannot listen for {what} on {addr}"))
}

async fn serve_member(options: ServeOptions) -> anyhow::Result<ExitCode> {
    let setup = setup(&options)?;
    let members = listen("members", options.listen.as_ref().unwrap_or(&setup.addr)).await?;
    let clients = listen("clients", &options.http).await?;
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut asked = async || {
        tokio::select! {
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
        }
    };

    let member = Member::new(Store::default());
    let (stop, stopping) = watch::channel(false);
    let http_addr = clients.local_addr()?;
    let serving = tokio::spawn(serve_clients(clients, member.clone(), stopping));
    // The last line before it serves; scripts wait for it.
    tracing::info!("member {} serves clients on http://{http_addr}", options.id);

    let machine = Machine::new(member.store().clone());
    let config = Config::new(Timing::fast(), rand::random());
    let entering = Group::enter(setup, config, members, machine, Arc::new(member.clone()));
    let group = tokio::select! {
        entered = entering => match entered {
            Ok(group) => group,
            Err(error @ EnterError::Removed) => {
                tracing::error!("{error}");
                return Ok(ExitCode::from(EXIT_REMOVED));
            }
            Err(error) => return Err(error.into()),
        },
        signal = asked() => {
            tracing::info!("{signal}: stopped before it joined a group");
            return Ok(ExitCode::SUCCESS);
        }
    };
    member.entered(group.clone());
    tracing::info!("member {} is in group {:016x}", options.id, group.cluster());
    if let Some(peers) = options.peers.clone() {
        tokio::spawn(admit_founders(member.clone(), peers));
    }

    let reason = tokio::select! {
        reason = group.stopped() => reason,
        signal = asked() => {
            tracing::info!("{signal}: stops");
            member.store().end_watches();
            // New requests are refused meanwhile, and pending ones are answered.
            let reason = group.stop(true).await;
            stop.send_replace(true);
            let _ = tokio::time::timeout(CLIENTS_MAX, serving).await;
            reason
        }
    };
    match reason {
        StopReason::Asked => Ok(ExitCode::SUCCESS),
        StopReason::Removed => {
            tracing::info!("{reason}; its folder {} cannot be used again", options.dir.display());
            Ok(ExitCode::from(EXIT_REMOVED))
        }
        reason => anyhow::bail!("{reason}"),
    }
}

/// Time for clients to receive their last responses.
const CLIENTS_MAX: std::time::Duration = std::time::Duration::from_secs(2);

/// Delay between attempts to store the list of founding members.
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(200);

async fn serve_clients(listener: TcpListener, member: Member, mut stop: watch::Receiver<bool>) {
    let listener = listener.tap_io(|tcp| {
        if let Err(error) = tcp.set_nodelay(true) {
            tracing::debug!("cannot set TCP_NODELAY: {error}");
        }
    });
    let stopped = async move {
        // A dropped sender means that the process is ending.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    let serving = axum::serve(listener, http::router(member)).with_graceful_shutdown(stopped);
    if let Err(error) = serving.await {
        tracing::error!("the server for clients failed: {error}");
    }
}

/// Allows the founding members to join. The first member stores the list in a single entry, so that
/// any later leader has it. After that, only users change it.
async fn admit_founders(member: Member, peers: Peers) {
    let Ok(group) = member.group() else { return };
    let mut status = group.node().watch_status();
    loop {
        let leads = status.borrow_and_update().leads();
        let written = !member.store().state().admitted.is_empty();
        if leads && written {
            return;
        }
        if leads {
            if let Err(error) = member.admit(peers.clone()).await {
                tracing::warn!("cannot store the list of members: {error}");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        } else if status.changed().await.is_err() {
            return;
        }
    }
}
