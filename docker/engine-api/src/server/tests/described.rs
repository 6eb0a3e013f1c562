//! Every answer is as Docker describes it, in each version of its API that has a description.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message as _;
use rand::{SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use skep_proto::{
    ids::Id,
    swarmkit::{self, WatchActionKind, WatchMessage, object::Object as Of, watch_message::Event},
};
use skep_testkit::{
    messages::{filled::message, random, read, unexplained},
    requirements::skipped,
};
use tokio::task::JoinSet;

use super::{
    ask,
    description::{self, Description, VERSIONS},
    manager::{Manager, Object},
    written::IMAGE,
};
use crate::server::Server;

/// Objects of each kind for each version: 10,000 in all.
const OBJECTS: usize = 100;

/// Kinds of objects, and where clients find them.
const KINDS: [(&str, &str); 6] = [
    ("Node", "/nodes"),
    ("Service", "/services"),
    ("Task", "/tasks"),
    ("Secret", "/secrets"),
    ("Config", "/configs"),
    ("Network", "/networks"),
];

/// Where answers differ from what Docker describes, and why. A stock engine answers the same.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("Healthcheck.unknown", "described as HealthCheck"),
    ("PluginSpec", "described in capitals"),
    ("GenericResources.unknown", "described as AssignedGenericResources"),
    ("NetworksAttachments.unknown", "in the example alone"),
    ("PortStatus.unknown", "not described"),
    ("PreviousSpec.unknown", "not described"),
    ("ConfigFrom.unknown", "not described"),
    ("ConfigOnly.unknown", "not described"),
    ("Mounts.Type.cluster.unknown", "described in 1.42"),
    ("RegistryConfig.null", "not described as null before 1.32"),
    ("UpdateStatus.State", "the words for rollbacks are not described"),
    ("RollbackConfig.FailureAction.rollback.unknown", "taken, and means pause"),
    ("create 201.ID.unknown", "described as Id"),
    ("create 201.\"Id\" is a required property", "it is ID"),
    ("\"Name\" is a required property", "an empty name is left out"),
    ("Containers.null", "a map that Go never made"),
    ("Options.null", "a map that Go never made"),
    ("Labels.null", "a map that Go never made"),
    ("Privileges.CredentialSpec.null", "a pointer of Go to nothing"),
    ("Privileges.SELinuxContext.null", "a pointer of Go to nothing"),
    ("Secrets.File.null", "a pointer of Go to nothing"),
    ("Warnings.null", "a list that Go never made"),
    ("AuxiliaryAddresses.object", "described as a text before 1.41"),
    ("IPAM.Options.object", "described as a list before 1.39"),
    ("GET /configs 200.Spec.Data.string", "described as a list in 1.30"),
    ("GET /configs/{id} 200.Spec.Data.string", "described as a list in 1.30"),
];

/// How the answers of version 1.`minor` differ.
async fn differences(minor: u32, newest: &Description) -> BTreeSet<String> {
    let description = Description::read(minor);
    let manager = Manager::default();
    let ids = fill(&manager, minor);
    let server = Server::new(manager.backend(), None);

    let mut found = BTreeSet::new();
    let mut check = async |method: Method, path: &str, id: &str, query: &str, body: Value| {
        if !description.has(method.as_str(), path) {
            return;
        }
        let id = utf8_percent_encode(id, NON_ALPHANUMERIC).to_string();
        let asked = format!("/v1.{minor}{}{query}", path.replace("{id}", &id));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, answer) = ask(&server, method.clone(), &asked, body).await;
        let answers: Vec<Value> = match serde_json::Deserializer::from_str(&answer)
            .into_iter()
            .collect::<Result<Vec<_>, _>>()
        {
            Ok(answers) if !answers.is_empty() => answers,
            _ => vec![answer.into()],
        };
        for answer in answers {
            found.extend(description.differences(newest, method.as_str(), path, status, answer));
        }
    };

    for (kind, path) in KINDS {
        check(Method::GET, path, "", "?status=true", Value::Null).await;
        let one = format!("{path}/{{id}}");
        for id in ids.get(kind).into_iter().flatten() {
            check(Method::GET, &one, id, "", Value::Null).await;
        }
        check(Method::GET, &one, "unknown", "", Value::Null).await;
    }

    let get = |path| (Method::GET, path, "", "", Value::Null);
    let post = |path, body| (Method::POST, path, "", "", body);
    let container =
        json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": IMAGE } } });
    let service = ids["Service"][0].as_str();
    for (method, path, id, query, body) in [
        get("/info"),
        get("/version"),
        get("/events"),
        get("/swarm"),
        get("/swarm/unlockkey"),
        post("/services/create", container.clone()),
        post("/services/create", json!({})),
        (Method::POST, "/services/{id}/update", service, "?version=1", container.clone()),
        (Method::POST, "/services/{id}/update", service, "", container.clone()),
        (Method::POST, "/services/{id}/update", "unknown", "?version=1", container),
        post("/secrets/create", json!({ "Name": "secret" })),
        post("/configs/create", json!({ "Name": "config" })),
        post("/networks/create", json!({ "Name": "network", "Driver": "overlay" })),
        post("/networks/prune", Value::Null),
    ] {
        check(method, path, id, query, body).await;
    }
    found
}

/// Gives the manager random objects, and changes of them; gives their ids.
fn fill(manager: &Manager, minor: u32) -> BTreeMap<&'static str, Vec<String>> {
    let mut rng = StdRng::seed_from_u64(minor.into());
    let mut ids: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (kind, _) in [("Cluster", "")].into_iter().chain(KINDS) {
        let descriptor = message(kind);
        for _ in 0..OBJECTS {
            let id = Id::random(&mut rng).to_string();
            let mut object = random::message(&mut rng, &descriptor);
            // The last id counts.
            object.extend(Object { id: id.clone(), ..Default::default() }.encode_to_vec());
            manager.change(WatchMessage {
                events: change(kind, &object).into_iter().collect(),
                version: None,
            });
            manager.put(kind, &id, object);
            ids.entry(kind).or_default().push(id);
        }
    }
    ids
}

/// The change that made an object, if clients are told of its kind.
fn change(kind: &str, object: &[u8]) -> Option<Event> {
    let object = match kind {
        "Node" => Of::Node(read(object)),
        "Service" => Of::Service(read(object)),
        "Secret" => Of::Secret(read(object)),
        "Config" => Of::Config(read(object)),
        "Network" => Of::Network(read(object)),
        _ => return None,
    };
    Some(Event {
        action: WatchActionKind::WatchActionCreate.into(),
        object: Some(swarmkit::Object { object: Some(object) }),
        old_object: None,
    })
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn every_answer_is_as_docker_describes_it() {
        if skipped(description::missing()) {
            return;
        }
        let newest = Arc::new(Description::read(*VERSIONS.end()));
        let mut checks = JoinSet::new();
        for minor in VERSIONS {
            let newest = newest.clone();
            checks.spawn(async move { (minor, differences(minor, &newest).await) });
        }
        let mut found: BTreeMap<String, BTreeSet<u32>> = BTreeMap::new();
        for (minor, differences) in checks.join_all().await {
            for difference in differences {
                found.entry(difference).or_default().insert(minor);
            }
        }
        let all = found.keys().cloned().collect();
        let unexplained = unexplained(&all, EXCEPTIONS);
        let with_versions = |difference| (found.get(&difference).cloned(), difference);
        let unexplained: Vec<_> = unexplained.into_iter().map(with_versions).collect();
        assert!(unexplained.is_empty(), "{unexplained:#?}");
    }
}
