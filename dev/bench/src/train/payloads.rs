//! Clients that replace their secrets and configs, over gRPC and over Docker's API.

use bytes::Bytes;
use futures::future::try_join_all;
use skep_ca::users::UserToken;
use skep_testkit::skepd_process::Skepd;

use crate::{
    manager::{Kind, Manager},
    objects::{Client, HttpApi, Server},
};

/// The numbers of concurrent clients to train with: a single one, and a burst.
const CLIENTS: [usize; 2] = [1, 24];
const CONNECTIONS: usize = 3;
const REPLACEMENTS_PER_WORKER: usize = 25;
/// A password, a key, a certificate and a configuration file.
const PAYLOAD_BYTES: [usize; 4] = [24, 240, 1_200, 3_000];

/// Writes in a stack, as the user of the token or as root. Docker's socket is root's.
pub async fn rotate(
    manager: &Skepd,
    token: Option<UserToken>,
    workers: usize,
) -> anyhow::Result<()> {
    let docker = token.is_none().then(|| HttpApi::Docker(manager.docker_socket()));
    let mut control = Manager::open(&manager.control(), CONNECTIONS).await?;
    control.write_in_stack(token);
    for server in [Server::Control(control)].into_iter().chain(docker.map(Server::Http)) {
        for clients in CLIENTS {
            let count = (workers * REPLACEMENTS_PER_WORKER).div_ceil(clients);
            try_join_all((0..clients).map(|number| replace(server.client(number), number, count)))
                .await?;
        }
    }
    Ok(())
}

/// Creates each version, and then removes the one before.
async fn replace(mut client: Client, number: usize, count: usize) -> anyhow::Result<()> {
    let mut current = None;
    for version in 0..count {
        let kind = if version.is_multiple_of(3) { Kind::Secret } else { Kind::Config };
        let data = Bytes::from(vec![b's'; PAYLOAD_BYTES[version % PAYLOAD_BYTES.len()]]);
        let id = client.create(kind, format!("settings-{number}-v{version}"), data).await?;
        if let Some((kind, id)) = current.replace((kind, id)) {
            client.remove(kind, id).await?;
        }
    }
    match current {
        Some((kind, id)) => client.remove(kind, id).await,
        None => Ok(()),
    }
}
