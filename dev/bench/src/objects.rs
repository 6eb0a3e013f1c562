//! Creates, lists and removes small objects, in each of the measured protocols.

use std::path::PathBuf;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use serde_json::json;

use crate::{
    http,
    manager::{self, Kind, Manager},
    nomad,
};

/// Where the objects are written.
pub enum Server {
    /// SwarmKit's Control service.
    Control(Manager),
    /// An API over HTTP/1, with a connection for each client.
    Http(HttpApi),
}

/// An API over HTTP/1.
#[derive(Clone)]
pub enum HttpApi {
    /// The socket of Docker's Engine API.
    Docker(PathBuf),
    /// Nomad, whose objects are variables.
    Nomad(nomad::Api),
}

/// One writer's client.
pub enum Client {
    Control(Box<manager::Client>),
    /// Connects at the first request, and again after an error.
    Http(HttpApi, Option<http::Client>),
}

/// An object in an answer of an HTTP API.
#[derive(Deserialize)]
struct Named {
    #[serde(rename = "ID", alias = "Id", alias = "Path")]
    id: String,
}

impl Server {
    /// The client for a writer, by its number.
    pub fn client(&self, writer: usize) -> Client {
        match self {
            Server::Control(manager) => Client::Control(manager.client(writer).into()),
            Server::Http(api) => Client::Http(api.clone(), None),
        }
    }
}

impl Client {
    /// Creates an object and returns its ID.
    pub async fn create(
        &mut self,
        kind: Kind,
        name: String,
        data: Bytes,
    ) -> anyhow::Result<String> {
        let (api, connection) = match self {
            Client::Control(client) => return Ok(client.create(kind, name, data).await?),
            Client::Http(api, connection) => (api, connection),
        };
        let (method, path, body) = match api {
            HttpApi::Docker(_) => (
                Method::POST,
                api.path(kind, "create"),
                json!({ "Name": name, "Data": BASE64_STANDARD.encode(data) }),
            ),
            HttpApi::Nomad(_) => (
                Method::PUT,
                api.path(kind, &name),
                json!({ "Items": { "data": String::from_utf8_lossy(&data) } }),
            ),
        };
        let answer = api.call(connection, method, &path, body.to_string()).await?;
        Ok(serde_json::from_slice::<Named>(&answer)?.id)
    }

    /// Removes an object.
    pub async fn remove(&mut self, kind: Kind, id: String) -> anyhow::Result<()> {
        match self {
            Client::Control(client) => Ok(client.remove(kind, id).await?),
            Client::Http(api, connection) => api
                .call(connection, Method::DELETE, &api.path(kind, &id), String::new())
                .await
                .map(drop),
        }
    }

    /// IDs and names of the objects whose names begin with `prefix`.
    pub async fn list(
        &mut self,
        kind: Kind,
        prefix: &str,
    ) -> anyhow::Result<Vec<(String, String)>> {
        match self {
            Client::Control(client) => Ok(client.list(kind, prefix).await?),
            Client::Http(api @ HttpApi::Nomad(_), connection) => {
                let answer = api
                    .call(
                        connection,
                        Method::GET,
                        &format!("/v1/vars?prefix={prefix}"),
                        String::new(),
                    )
                    .await?;
                let listed: Vec<Named> = serde_json::from_slice(&answer)?;
                Ok(listed.into_iter().map(|Named { id }| (id.clone(), id)).collect())
            }
            Client::Http(HttpApi::Docker(_), _) => {
                anyhow::bail!("objects are not listed through Docker's API")
            }
        }
    }
}

impl HttpApi {
    fn path(&self, kind: Kind, name: &str) -> String {
        match (self, kind) {
            (HttpApi::Docker(_), Kind::Config) => format!("/configs/{name}"),
            (HttpApi::Docker(_), Kind::Secret) => format!("/secrets/{name}"),
            (HttpApi::Nomad(_), _) => format!("/v1/var/{name}"),
        }
    }

    async fn call(
        &self,
        connection: &mut Option<http::Client>,
        method: Method,
        path: &str,
        body: String,
    ) -> anyhow::Result<Bytes> {
        let mut client = match (connection.take(), self) {
            (Some(client), _) => client,
            (None, HttpApi::Docker(socket)) => http::Client::open(socket).await?,
            (None, HttpApi::Nomad(api)) => api.connect().await?,
        };
        let answer = client.call(method, path, body).await?;
        *connection = Some(client);
        Ok(answer)
    }
}
