//! `skep port-forward`.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use skep_client::containers;
use skep_ctl_base::{connect::Connection, errors::Failure, name_arg::NameArg, session::Session};
use skep_input::InvalidValue;
use skep_proto::skep::{ContainerCall, ContainerOperation as Operation};
use tokio::net::{TcpListener, TcpStream};

use super::{Chosen, broken, described, find};

/// Connections at the same time. A manager takes 256 calls on the connection of a remote user, and
/// each needs a lookup too.
const CONNECTIONS_MAX: usize = 200;
/// Delay after a failed accept, to avoid a busy loop when descriptors run out.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);

/// Forward local TCP ports to a task, also those that it does not publish
///
/// The task is looked up for each connection, so forwarding continues after the task is replaced.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep port-forward shop_db 5432
  skep port-forward web.2 8080:80 :9090")]
pub struct PortForward {
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    listen: IpAddr,
    /// SERVICE, SERVICE.SLOT, SERVICE.NODE or TASK
    #[arg(value_name = "SERVICE[.SLOT]|TASK", add = NameArg::SERVICE_OR_TASK)]
    subject: String,
    /// Local port and port in the container; one number for both, or no local one for any that is
    /// free
    #[arg(required = true, value_name = "LOCAL:REMOTE", value_parser = ports)]
    ports: Vec<PortPair>,
}

/// A local port, and the port in the container that it is forwarded to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PortPair {
    /// The local port to listen on. 0 selects any free port.
    local: u16,
    remote: u16,
}

fn ports(text: &str) -> Result<PortPair, InvalidValue> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() { Some(0) } else { local.parse().ok() };
    local
        .zip(remote.parse().ok().filter(|port| *port != 0))
        .map(|(local, remote)| PortPair { local, remote })
        .ok_or_else(|| InvalidValue::new("write TCP ports such as 8080:80"))
}

impl PortForward {
    /// Forwards until it is interrupted.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let container = find(&session.connection, &self.subject).await?.container;
        // This needs the same permission and the same path as a connection, and the task sees
        // nothing of it.
        let probe = ContainerCall {
            query: "path=/".into(),
            ..ContainerCall::new(&container.task_id, Operation::StatPath)
        };
        let reached = containers::ask(&session.connection.backend(), probe).await;
        reached.map_err(Failure::call(format!("forward to {}", described(&container))))?;
        let mut listeners = Vec::new();
        for PortPair { local, remote } in self.ports {
            let addr = SocketAddr::new(self.listen, local);
            let cannot_listen = |error| {
                Failure::Invalid(format!(
                    "cannot listen on {addr}: {error}; choose another port, or :{remote} for a free one"
                ))
            };
            let listener = TcpListener::bind(addr).await.map_err(cannot_listen)?;
            let addr = listener.local_addr().map_err(cannot_listen)?;
            session
                .output
                .line(format!("Forwarding {addr} to port {remote} of {}", described(&container)))?;
            listeners.push(stream::poll_fn(move |cx| {
                listener.poll_accept(cx).map(|accepted| Some((accepted, remote)))
            }));
        }
        let serve = async |(accepted, port): (std::io::Result<(TcpStream, SocketAddr)>, u16)| {
            match accepted {
                Ok((local, _)) => {
                    if let Err(failure) =
                        forward(&session.connection, &self.subject, local, port).await
                    {
                        eprintln!("Warning: {failure}");
                    }
                }
                Err(error) => {
                    eprintln!("Warning: cannot accept a connection: {error}");
                    tokio::time::sleep(ACCEPT_DELAY).await;
                }
            }
        };
        stream::select_all(listeners).for_each_concurrent(CONNECTIONS_MAX, serve).await;
        Ok(())
    }
}

async fn forward(
    connection: &Connection,
    subject: &str,
    mut local: TcpStream,
    port: u16,
) -> Result<(), Failure> {
    let Chosen { container, .. } = find(connection, subject).await?;
    let failed = |status| broken(format!("forward to {}", described(&container)), status);
    let call = ContainerCall {
        port: port.into(),
        ..ContainerCall::new(&container.task_id, Operation::Forward)
    };
    let (sender, mut receiver) =
        containers::open(&connection.backend(), call).await.map_err(failed)?;
    receiver.success().await.map_err(failed)?;
    let _ = local.set_nodelay(true);
    let (reader, mut writer) = local.split();
    let receiving = async {
        while let Some(data) = receiver.data().await? {
            if tokio::io::AsyncWriteExt::write_all(&mut writer, &data).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    // A local client that resets its connection is no failure.
    let forwarded = tokio::select! {
        received = receiving => received.map_err(failed),
        Err(_) = sender.copy_from(reader) => Ok(()),
    };
    // A reset tells the client that its answer is not complete.
    forwarded.inspect_err(|_| drop(local.set_zero_linger()))
}
