//! Clients of a manager's Control service, which create, list and remove small objects.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use clap::ValueEnum;
use skep_ca::users::UserToken;
use skep_client::channel::{self, OnBehalfOf};
use skep_proto::{
    skep::{GetRaftStatusRequest, raft_admin_client::RaftAdminClient},
    swarmkit::{
        Annotations, ConfigSpec, CreateConfigRequest, CreateSecretRequest, ListClustersRequest,
        ListConfigsRequest, ListNodesRequest, ListSecretsRequest, Node, RemoveConfigRequest,
        RemoveSecretRequest, SecretSpec, control_client::ControlClient, list_configs_request,
        list_secrets_request, watch_client::WatchClient,
    },
};
use tonic::{Code, Request, Status, transport::Channel};

use crate::users::STACK;

/// Timeout of a call under load. A stock manager without a leader may need more than 20 s.
const CALL_LIMIT: Duration = Duration::from_secs(60);
/// Timeout of the call that detects whether a socket speaks TLS.
const HELLO_LIMIT: Duration = Duration::from_secs(10);

const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Type of the created objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Configs
    Config,
    /// Secrets
    Secret,
}

/// Connections to one control socket, used in turn.
pub struct Manager {
    channels: Vec<Channel>,
    /// Set if writers create their objects in a stack.
    stack_user: Option<OnBehalfOf>,
}

impl Manager {
    /// Opens `connections` connections. `skepd` accepts plaintext and TLS on its control socket, a
    /// stock manager only TLS, so plaintext is tried first.
    pub async fn open(socket: &Path, connections: usize) -> anyhow::Result<Manager> {
        let plaintext = skep_ca::connect::unix(socket);
        let open: fn(&Path) -> Channel = match hello(plaintext).await {
            Ok(()) => skep_ca::connect::unix,
            Err(_) => {
                let answer = hello(skep_ca::connect::unix_tls(socket)).await;
                answer.with_context(|| format!("cannot use {}", socket.display()))?;
                skep_ca::connect::unix_tls
            }
        };
        Ok(Manager { channels: (0..connections).map(|_| open(socket)).collect(), stack_user: None })
    }

    /// Makes its writers create their objects in a stack, as the user of this token or as root.
    pub fn write_in_stack(&mut self, token: Option<UserToken>) {
        self.stack_user = Some(OnBehalfOf { token, browser: None });
    }

    /// The client for the Control service.
    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channels[0].clone()).max_decoding_message_size(usize::MAX)
    }

    /// The client for the Watch service.
    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channels[0].clone()).max_decoding_message_size(usize::MAX)
    }

    /// The node that leads and, if the manager tells it, the term.
    pub async fn leadership(&self) -> anyhow::Result<(String, Option<u64>)> {
        let nodes = self.control().list_nodes(within(ListNodesRequest::default())).await?;
        let leads = |node: &Node| node.manager_status.as_ref().is_some_and(|m| m.leader);
        let leader = nodes.into_inner().nodes.into_iter().find(leads).context("no leader")?;
        // Stock managers do not have this service.
        let mut raft = RaftAdminClient::new(self.channels[0].clone());
        let status = raft.get_raft_status(within(GetRaftStatusRequest {})).await;
        Ok((leader.id, status.ok().map(|status| status.into_inner().term)))
    }

    /// The client for a writer, by its number.
    pub fn client(&self, writer: usize) -> Client {
        let mut channel =
            channel::Channel::from(self.channels[writer % self.channels.len()].clone());
        if let Some(user) = &self.stack_user {
            channel = channel.on_behalf_of(user);
        }
        // Thousands of objects are listed at the end.
        Client {
            control: ControlClient::new(channel).max_decoding_message_size(usize::MAX),
            in_stack: self.stack_user.is_some(),
        }
    }
}

/// Opens the managers of several sockets.
pub async fn open_all(sockets: &[PathBuf], connections: usize) -> anyhow::Result<Vec<Manager>> {
    let mut managers = Vec::new();
    for socket in sockets {
        managers.push(Manager::open(socket, connections).await?);
    }
    Ok(managers)
}

/// One writer's client.
#[derive(Clone)]
pub struct Client {
    control: ControlClient<channel::Channel>,
    in_stack: bool,
}

impl Client {
    /// Creates an object and returns its ID.
    pub async fn create(
        &mut self,
        kind: Kind,
        name: String,
        data: Bytes,
    ) -> Result<String, Status> {
        let annotations = Some(if self.in_stack {
            Annotations {
                name: format!("{STACK}_{name}"),
                labels: [(STACK_LABEL.to_owned(), STACK.to_owned())].into(),
                indices: Vec::new(),
            }
        } else {
            Annotations { name, ..Annotations::default() }
        });

        let id = match kind {
            Kind::Config => {
                let spec = Some(ConfigSpec { annotations, data, ..ConfigSpec::default() });
                let reply =
                    self.control.create_config(within(CreateConfigRequest { spec })).await?;
                reply.into_inner().config.map(|c| c.id)
            }
            Kind::Secret => {
                let spec = Some(SecretSpec { annotations, data, ..SecretSpec::default() });
                let reply =
                    self.control.create_secret(within(CreateSecretRequest { spec })).await?;
                reply.into_inner().secret.map(|s| s.id)
            }
        };
        id.ok_or_else(|| Status::internal("the reply has no object"))
    }

    /// Removes an object.
    pub async fn remove(&mut self, kind: Kind, id: String) -> Result<(), Status> {
        match kind {
            Kind::Config => {
                let request = within(RemoveConfigRequest { config_id: id });
                self.control.remove_config(request).await.map(drop)
            }
            Kind::Secret => {
                let request = within(RemoveSecretRequest { secret_id: id });
                self.control.remove_secret(request).await.map(drop)
            }
        }
    }

    /// IDs and names of the objects whose names begin with `prefix`.
    pub async fn list(
        &mut self,
        kind: Kind,
        prefix: &str,
    ) -> Result<Vec<(String, String)>, Status> {
        let name_prefixes = vec![prefix.to_owned()];
        let name = |annotations: Option<Annotations>| annotations.unwrap_or_default().name;

        match kind {
            Kind::Config => {
                let filters = Some(list_configs_request::Filters {
                    name_prefixes,
                    ..list_configs_request::Filters::default()
                });
                let reply =
                    self.control.list_configs(within(ListConfigsRequest { filters })).await?;
                let configs = reply.into_inner().configs.into_iter();
                Ok(configs.map(|c| (c.id, name(c.spec.and_then(|s| s.annotations)))).collect())
            }
            Kind::Secret => {
                let filters = Some(list_secrets_request::Filters {
                    name_prefixes,
                    ..list_secrets_request::Filters::default()
                });
                let reply =
                    self.control.list_secrets(within(ListSecretsRequest { filters })).await?;
                let secrets = reply.into_inner().secrets.into_iter();
                Ok(secrets.map(|s| (s.id, name(s.spec.and_then(|s| s.annotations)))).collect())
            }
        }
    }
}

/// Checks that a manager with a cluster answers.
async fn hello(channel: Channel) -> Result<(), Status> {
    let mut request = Request::new(ListClustersRequest::default());
    request.set_timeout(HELLO_LIMIT);
    let reply = ControlClient::new(channel).list_clusters(request).await?;
    if reply.into_inner().clusters.is_empty() {
        Err(Status::new(Code::FailedPrecondition, "the manager has no cluster"))
    } else {
        Ok(())
    }
}

fn within<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(CALL_LIMIT);
    request
}
