//! A manager that keeps what it is sent and checks nothing. SwarmKit numbers the fields of all
//! kinds of objects, and of the requests for them, alike, so that no kind needs code of its own.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex},
};

use bytes::{BufMut as _, Bytes, BytesMut};
use futures::stream;
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use prost::Message;
use skep_proto::{
    skep::{DaemonState, GetKeysResponse, GetStatusResponse},
    swarmkit::{
        ListServiceStatusesRequest, ListServiceStatusesResponse, WatchMessage,
        list_service_statuses_response::ServiceStatus,
    },
};
use tonic::{Status, body::Body};

use crate::backend::Backend;

/// The beginning that all objects have.
#[derive(Clone, PartialEq, Message)]
pub struct Object {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub meta: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub spec: Bytes,
}

/// An answer with one object, or with a list of them.
#[derive(Clone, PartialEq, Message)]
struct Found {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    objects: Vec<Bytes>,
}

/// A request for one object.
#[derive(Clone, PartialEq, Message)]
struct ById {
    #[prost(string, tag = "1")]
    id: String,
}

/// The only one of its kind: a network may be asked for by its name, too.
#[derive(Clone, PartialEq, Message)]
struct ByNetworkId {
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(Clone, PartialEq, Message)]
struct Filtered {
    #[prost(message, optional, tag = "1")]
    filters: Option<Filters>,
}

#[derive(Clone, PartialEq, Message)]
struct Filters {
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    id_prefixes: Vec<String>,
}

/// The objects of each kind, as they are encoded, by their ids.
type Objects = BTreeMap<String, BTreeMap<String, Bytes>>;

#[derive(Clone, Default)]
pub struct Manager {
    objects: Arc<Mutex<Objects>>,
    changes: Arc<Mutex<Vec<WatchMessage>>>,
    /// The encoded requests of all calls.
    pub requests: Arc<Mutex<Vec<Bytes>>>,
    /// The state that the daemon reports; active if it is not set.
    state: Option<DaemonState>,
}

impl Manager {
    pub fn in_state(state: DaemonState) -> Manager {
        Manager { state: Some(state), ..Manager::default() }
    }

    /// Adds an object of a kind, or replaces the one of this id.
    pub fn put(&self, kind: &str, id: &str, encoded: impl Into<Bytes>) {
        let mut objects = self.objects.lock().unwrap();
        objects.entry(kind.to_owned()).or_default().insert(id.to_owned(), encoded.into());
    }

    /// Adds a change for those who watch.
    pub fn change(&self, message: WatchMessage) {
        self.changes.lock().unwrap().push(message);
    }

    pub fn backend(&self) -> Backend {
        let manager = self.clone();
        Backend::new(tower::service_fn(move |request: Request<Body>| {
            let manager = manager.clone();
            async move { Ok::<_, Infallible>(manager.call(request).await) }
        }))
    }

    async fn call(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let method = path.rsplit('/').next().unwrap_or_default();
        let body = request.into_body().collect().await.unwrap().to_bytes();
        // Behind the flag for compression and the length.
        let answers = match self.answers(method, body.slice(5..)) {
            Ok(answers) => answers,
            Err(status) => return status.into_http(),
        };
        let message = |message: Vec<u8>| {
            let mut frame = BytesMut::new();
            frame.put_u8(0);
            frame.put_u32(message.len().try_into().unwrap());
            frame.extend(message);
            Frame::data(frame.freeze())
        };
        let end = HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from(0))]);
        let frames = answers.into_iter().map(message).chain([Frame::trailers(end)]);
        let body = StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>)));
        let mut response = Response::new(Body::new(body));
        let grpc = HeaderValue::from_static("application/grpc");
        response.headers_mut().insert(CONTENT_TYPE, grpc);
        response
    }

    fn answers(&self, method: &str, request: Bytes) -> Result<Vec<Vec<u8>>, Status> {
        self.requests.lock().unwrap().push(request.clone());
        let answer = match method {
            "Init" | "Join" | "Leave" | "Unlock" => Vec::new(),
            "Watch" => {
                let changes = self.changes.lock().unwrap();
                return Ok(changes.iter().map(Message::encode_to_vec).collect());
            }
            "GetStatus" => GetStatusResponse {
                state: self.state.unwrap_or(DaemonState::Active).into(),
                role: "swarm-manager".into(),
                ..Default::default()
            }
            .encode_to_vec(),
            "GetKeys" => GetKeysResponse::default().encode_to_vec(),
            "ListServiceStatuses" => {
                let asked = ListServiceStatusesRequest::decode(request).unwrap().services;
                let status = |service_id| ServiceStatus { service_id, ..Default::default() };
                let statuses = asked.into_iter().map(status).collect();
                ListServiceStatusesResponse { statuses }.encode_to_vec()
            }
            _ => Found { objects: self.objects(method, request)? }.encode_to_vec(),
        };
        Ok(vec![answer])
    }

    fn objects(&self, method: &str, request: Bytes) -> Result<Vec<Bytes>, Status> {
        let verbs = ["Create", "Get", "List", "Remove", "Update"];
        let (verb, kind) = verbs
            .into_iter()
            .find_map(|verb| Some((verb, method.strip_prefix(verb)?)))
            .ok_or_else(|| Status::unimplemented(method))?;
        let mut all = self.objects.lock().unwrap();
        let objects = all.entry(kind.trim_end_matches('s').to_owned()).or_default();
        let id = || match kind {
            "Network" => ByNetworkId::decode(request.clone()).unwrap().id,
            _ => ById::decode(request.clone()).unwrap().id,
        };
        let unknown = || Status::not_found(format!("{kind} not found"));
        Ok(match verb {
            "List" => {
                let filters = Filtered::decode(request).unwrap().filters.unwrap_or_default();
                // No object is found by a name, and all of them where no id is asked for.
                let by_id = filters.id_prefixes;
                let fits = |id: &str| {
                    filters.names.is_empty()
                        && (by_id.is_empty() || by_id.iter().any(|part| id.starts_with(part)))
                };
                objects.iter().filter(|(id, _)| fits(id)).map(|(_, o)| o.clone()).collect()
            }
            "Get" => vec![objects.get(&id()).cloned().ok_or_else(unknown)?],
            "Remove" => {
                objects.remove(&id()).ok_or_else(unknown)?;
                Vec::new()
            }
            _ => {
                let (id, spec) = match verb {
                    "Create" => {
                        let specs = Found::decode(request).unwrap().objects;
                        (format!("created-{}", objects.len()), specs[0].clone())
                    }
                    // The version that it is based on stands where an object has its meta.
                    _ => {
                        let update = Object::decode(request).unwrap();
                        (update.id, update.spec)
                    }
                };
                let object = Object { id: id.clone(), spec, ..Default::default() };
                objects.insert(id, object.encode_to_vec().into());
                vec![object.encode_to_vec().into()]
            }
        })
    }
}
