//! The requests that are refused while the group has a manager of Skep 0.4 or older. Such a manager
//! has the whole state, and does not hide the secret parts of records and labels that it does not
//! know.

use skep_objects::{
    backups::BackupPolicy, names::hostname, node::manager_before, volumes::spec_name,
};
use skep_proto::{
    skep::{
        AddDnsZoneRequest, AddReceiverRequest, AddRepositoryRequest, DashboardRoute,
        DeploymentRequest, NotificationFormat, PutSwarmImageRequest, deployment_request::Source,
    },
    swarmkit::{CreateServiceRequest, Service, ServiceSpec, UpdateServiceRequest},
};
use skep_store::{By, Tables};
use tonic::Status;

use crate::rules::Decoded;

/// The first version that knows all of these features.
const SINCE: (u32, u32) = (0, 5);

/// The methods whose requests [`check`] may refuse.
const METHODS: [&str; 9] = [
    "/docker.swarmkit.v1.Control/CreateService",
    "/docker.swarmkit.v1.Control/UpdateService",
    "/skep.v1.Certificates/AddDnsZone",
    "/skep.v1.Certificates/SetDashboardRoute",
    "/skep.v1.Deployments/PlanDeployment",
    "/skep.v1.Deployments/SubmitDeployment",
    "/skep.v1.Notifications/AddReceiver",
    "/skep.v1.Repository/AddRepository",
    "/skep.v1.SwarmImages/PutSwarmImage",
];

/// Whether a method can use such a feature.
pub fn concerns(path: &str) -> bool {
    METHODS.contains(&path)
}

/// Whether the group has such a manager.
pub fn exist(tables: &Tables) -> bool {
    manager_before(tables, SINCE).is_some()
}

/// Refuses a request that such a manager would reveal, or get wrong.
pub fn check(tables: &Tables, request: &Decoded) -> Result<(), Status> {
    let Some((manager, harm)) = manager_before(tables, SINCE).zip(harm(tables, request)) else {
        return Ok(());
    };
    Err(Status::failed_precondition(format!(
        "manager {} runs a version of Skep before {}.{}, and would {harm}; upgrade or demote it first",
        hostname(manager),
        SINCE.0,
        SINCE.1
    )))
}

fn harm(tables: &Tables, request: &Decoded) -> Option<&'static str> {
    let is_mail = |receiver: &AddReceiverRequest| {
        receiver.format() == NotificationFormat::Email
            || receiver.url.trim().to_ascii_lowercase().starts_with("smtp")
    };
    let has_dump = specs(request).into_iter().any(|spec| has_new_dump(tables, spec));
    let harms = [
        (has_dump, "show the command of a backup to viewers"),
        (request.get::<AddRepositoryRequest>().is_some(), "show the keys of the repository"),
        (request.get::<AddDnsZoneRequest>().is_some(), "show the credentials of the zone"),
        (request.get::<DashboardRoute>().is_some(), "show the key of the dashboard"),
        (request.get().is_some_and(is_mail), "send no e-mail while it leads"),
        (request.get::<PutSwarmImageRequest>().is_some(), "keep no copy of the image"),
    ];
    harms.into_iter().find_map(|(applies, harm)| applies.then_some(harm))
}

fn specs(request: &Decoded) -> Vec<&ServiceSpec> {
    let created = request.get::<CreateServiceRequest>().and_then(|create| create.spec.as_ref());
    let updated = request.get::<UpdateServiceRequest>().and_then(|update| update.spec.as_ref());
    let deployed = match request.get::<DeploymentRequest>().and_then(|new| new.source.as_ref()) {
        Some(Source::File(file)) => file.services.as_slice(),
        _ => &[],
    };
    let deployed = deployed.iter().flat_map(|service| &service.spec);
    created.into_iter().chain(updated).chain(deployed).collect()
}

/// A service that has its command already can still be updated. An operator sends it back hidden.
fn has_new_dump(tables: &Tables, spec: &ServiceSpec) -> bool {
    let command = |spec: &ServiceSpec| BackupPolicy::command_in(spec.annotations.as_ref());
    let stored = tables.find_one::<Service>(By::Name(spec_name(spec).to_owned()));
    let Some(mut stored) = stored.and_then(|service| service.spec.clone()) else {
        return command(spec).is_some();
    };
    let whole = command(&stored);
    crate::redact::spec(&mut stored, false);
    ![None, whole, command(&stored)].contains(&command(spec))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use skep_objects::labels::VOLUME_BACKUP_COMMAND;
    use skep_proto::swarmkit::{
        Annotations, EngineDescription, Node, NodeDescription, NodeRole, NodeSpec,
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::rules::Rule;

    fn with_command(command: &str) -> Option<ServiceSpec> {
        let labels = [(VOLUME_BACKUP_COMMAND.to_owned(), command.to_owned())].into();
        let annotations = Some(Annotations { name: "db".into(), labels, ..Default::default() });
        Some(ServiceSpec { annotations, ..Default::default() })
    }

    #[tokio::test]
    async fn a_new_dump_command_and_a_repository_wait_for_the_upgrade() {
        for (version, is_older) in [("skep-0.4.0", true), ("skep-0.5.0", false), ("28.5.1", false)]
        {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let engine = EngineDescription { engine_version: version.into(), ..Default::default() };
            let description = NodeDescription { engine: Some(engine), ..Default::default() };
            let manager = Node {
                id: "manager".into(),
                spec: Some(NodeSpec {
                    desired_role: NodeRole::Manager.into(),
                    ..Default::default()
                }),
                description: Some(description),
                ..Default::default()
            };
            let service =
                Service { id: "db".into(), spec: with_command("old"), ..Default::default() };
            store.update(|tx| tx.create(manager)).await.unwrap();
            store.update(|tx| tx.create(service)).await.unwrap();
            let is_refused = |method: &str, message: Vec<u8>| {
                let path = METHODS.into_iter().find(|path| path.ends_with(method)).unwrap();
                let request = Rule::of(path).decode.unwrap()(vec![message.into()]).unwrap();
                check(&store.view(), &request).is_err()
            };
            let update = |command| {
                UpdateServiceRequest { spec: with_command(command), ..Default::default() }
                    .encode_to_vec()
            };
            assert_eq!(is_refused("UpdateService", update("new")), is_older);
            assert_eq!(is_refused("AddRepository", Vec::new()), is_older);
            assert!(!is_refused("UpdateService", update("old")));
            assert!(!is_refused("AddReceiver", Vec::new()));
        }
    }
}
