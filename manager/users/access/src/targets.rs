//! The target of a request, for the audit log: names, never payloads.

use skep_objects::{images::swarm_images::repository, names};
use skep_proto::{
    roles::Permission,
    skep::{self, canary_selector, deployment_request::Source},
    swarmkit::{
        self, Annotations, Config, Network, Node, Secret, Service, Task, Volume,
        update_service_request::Rollback,
    },
};
use skep_records::volumes::hostname;
use skep_store::{By, Object, Tables};

use crate::{
    Principal, changes, images, redact,
    scope::{stack_in, stack_of_task},
    spec::stack_of_volume,
};

/// Objects that are named of a list.
const LISTED_MAX: usize = 5;

/// The object of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The object's name, or its ID if it does not exist. What is done to it follows, if the method
    /// does not say so.
    pub object: String,
    pub stack: String,
}

/// A request that names its object.
pub(crate) trait Targeted {
    fn target(&self, tables: &Tables) -> Target;
}

macro_rules! targets {
    ($($Request:ty: |$request:ident, $tables:pat_param| $target:expr;)*) => {$(
        impl Targeted for $Request {
            fn target(&self, $tables: &Tables) -> Target {
                let $request = self;
                $target
            }
        }
    )*};
}

targets! {
    swarmkit::CreateServiceRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::UpdateServiceRequest: |request, tables| service_update(tables, request, None);
    swarmkit::RemoveServiceRequest: |request, tables| stored::<Service>(tables, &request.service_id);
    swarmkit::RemoveTaskRequest: |request, tables| task(tables, &request.task_id);
    swarmkit::CreateNetworkRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::RemoveNetworkRequest: |request, tables| stored::<Network>(tables, if request.network_id.is_empty() { &request.name } else { &request.network_id });
    swarmkit::CreateSecretRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::UpdateSecretRequest: |request, tables| stored::<Secret>(tables, &request.secret_id);
    swarmkit::RemoveSecretRequest: |request, tables| stored::<Secret>(tables, &request.secret_id);
    swarmkit::CreateConfigRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::UpdateConfigRequest: |request, tables| stored::<Config>(tables, &request.config_id);
    swarmkit::RemoveConfigRequest: |request, tables| stored::<Config>(tables, &request.config_id);
    swarmkit::CreateVolumeRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::UpdateVolumeRequest: |request, tables| stored::<Volume>(tables, &request.volume_id);
    swarmkit::RemoveVolumeRequest: |request, tables| stored::<Volume>(tables, &request.volume_id);
    swarmkit::UpdateNodeRequest: |request, tables| nodes(tables, std::slice::from_ref(&request.node_id)).with(&changes::of_node(tables, request));
    swarmkit::UpdateClusterRequest: |request, tables| named("swarm").with(&changes::of_cluster(tables, request));
    swarmkit::CreateExtensionRequest: |request, _| annotated(request.annotations.as_ref());
    swarmkit::RemoveExtensionRequest: |request, tables| stored::<swarmkit::Extension>(tables, &request.extension_id);
    swarmkit::CreateResourceRequest: |request, _| annotated(request.annotations.as_ref());
    swarmkit::UpdateResourceRequest: |request, tables| stored::<swarmkit::Resource>(tables, &request.resource_id);
    swarmkit::RemoveResourceRequest: |request, tables| stored::<swarmkit::Resource>(tables, &request.resource_id);
    swarmkit::RemoveNodeRequest: |request, tables| nodes(tables, std::slice::from_ref(&request.node_id));
    swarmkit::SubscribeLogsRequest: |request, tables| services(tables, &request.selector.clone().unwrap_or_default().service_ids);
    skep::ExplainRequest: |request, tables| explained(tables, request.subject.as_ref());
    skep::PlanRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    skep::PlanWritersRequest: |request, _| annotated(request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    skep::ContainerFrame: |request, tables| request.call().map(|call| container(tables, call)).unwrap_or_default();
    skep::GetUsageRequest: |request, tables| services(tables, &request.service_ids);
    skep::GetUsageHistoryRequest: |_request, _| Target::default();
    skep::ListServiceHealthRequest: |request, _| stack(&request.stack);
    skep::PruneImagesRequest: |request, tables| nodes(tables, std::slice::from_ref(&request.node_id)).flag(request.dry_run, "dry run");
    skep::ListMissingBlobsRequest: |request, _| stack(&request.stack);
    skep::UploadBlobRequest: |request, _| stack(&request.stack).with(&request.digest);
    skep::PutSwarmImageRequest: |request, _| Target { stack: request.stack.clone(), ..named(&format!("{}:{}", repository(&request.stack, &request.name), request.tag)) }.with(&request.configs.join(", "));
    skep::SwarmImageRequest: |request, tables| Target { stack: images::stack_of(tables, request), ..named(&format!("{}@{}", request.repository, request.digest)) };
    skep::PinVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id).flag(request.dry_run, "dry run");
    skep::AcceptVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id).flag(request.empty, "empty").flag(request.dry_run, "dry run");
    skep::UnpinVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id).flag(request.dry_run, "dry run");
    skep::RemoveLocalVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id).flag(request.purge, "purge").flag(request.dry_run, "dry run");
    skep::PruneStickySlotsRequest: |request, _| list(&request.service_names, named);
    skep::DetachVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id).flag(request.forget, "forget");
    skep::SnapshotVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id);
    skep::ExportVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id);
    skep::UploadVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id);
    skep::ImportVolumeRequest: |request, tables| volume(tables, &request.name, &request.node_id).flag(request.replace, "replace").flag(request.dry_run, "dry run");
    skep::RestoreVolumeRequest: |request, tables| saved_volume(tables, &request.name).flag(!request.node_id.is_empty(), &format!("on {}", hostname(tables, &request.node_id))).flag(request.dry_run, "dry run");
    skep::MoveVolumesRequest: |request, tables| moved_volumes(tables, request).flag(request.replace, "replace").flag(request.dry_run, "dry run");
    skep::CancelVolumeOperationsRequest: |request, _| named(&request.name);
    skep::AddRepositoryRequest: |request, _| named("repository").flag(request.replace, "replace");
    skep::RemoveRepositoryRequest: |_request, _| named("repository");
    skep::ReadBackupRequest: |request, _| named(&format!("backup {}", request.id));
    skep::ListBackupsRequest: |request, tables| saved_volume(tables, &request.volume);
    skep::StartBackupRunsRequest: |request, tables| started_runs(tables, request);
    skep::StartDrillsRequest: |request, tables| if request.names.is_empty() { named("all services") } else { list(&request.names, |name| saved_volume(tables, name)) };
    skep::AcceptBackupsRequest: |request, tables| list(&request.volumes, |name| saved_volume(tables, name)).flag(request.foreign, "foreign backups");
    skep::RestoreBackupsRequest: |request, tables| restored_volumes(tables, request);
    skep::CancelBackupRunsRequest: |request, tables| if request.volume.is_empty() { named("all runs") } else { saved_volume(tables, &request.volume) };
    skep::SetAcmeAccountRequest: |request, _| named("account").with(request.directory());
    skep::ImportCertificateRequest: |request, _| named("certificate").flag(request.dry_run, "dry run");
    skep::RenewCertificateRequest: |request, _| named(&request.name);
    skep::RemoveCertificateRequest: |request, _| named(&request.name).flag(request.dry_run, "dry run");
    skep::OrderWildcardRequest: |request, _| named(&request.name);
    skep::DashboardRoute: |request, _| named(&request.name);
    skep::AddDnsZoneRequest: |request, _| named(request.zone.as_ref().map_or("", |zone| &zone.name));
    skep::RemoveDnsZoneRequest: |request, _| named(&request.name);
    skep::AddReceiverRequest: |request, _| named(&request.name);
    skep::ReceiverRequest: |request, _| named(&request.name);
    skep::UpdateImagesRequest: |request, tables| if request.service_ids.is_empty() { stack(&request.stack) } else { services(tables, &request.service_ids) }.flag(request.dry_run, "dry run");
    skep::StartRebootsRequest: |request, tables| if request.node_ids.is_empty() { named("all machines") } else { nodes(tables, &request.node_ids) }.flag(request.daemon_only, "only skepd").flag(request.dry_run, "dry run");
    skep::DrainRequest: |request, tables| nodes(tables, &request.node_ids);
    skep::RebalanceRequest: |request, tables| services(tables, &request.service_ids).flag(request.dry_run, "dry run");
    skep::CancelRebalanceRequest: |request, tables| services(tables, &request.service_ids);
    skep::ReleaseSlotsRequest: |request, tables| stored::<Service>(tables, &request.service_name);
    skep::PromoteCanariesRequest: |request, tables| canaries(tables, request.selector.as_ref());
    skep::AbortCanariesRequest: |request, tables| canaries(tables, request.selector.as_ref());
    skep::ListRevisionsRequest: |request, tables| stored::<Service>(tables, &request.service_id);
    skep::RestoreRevisionRequest: |request, tables| stored::<Service>(tables, &request.service_id).with(&format!("revision {}", request.number));
    skep::StartRunRequest: |request, tables| stored::<Service>(tables, &request.service_id);
    skep::ListRunsRequest: |request, tables| stored::<Service>(tables, &request.service_id);
    skep::DeploymentRequest: |request, _| deployment(request);
    skep::WaitDeploymentRequest: |request, _| stack(&request.stack);
    skep::CancelDeploymentsRequest: |request, _| stack(&request.stack);
    skep::ListStackVolumesRequest: |request, _| stack(&request.stack);
    skep::ListStackObstaclesRequest: |request, _| stack(&request.stack);
    skep::SeedVolumeRequest: |request, _| stack(&request.stack).with(&request.name);
    skep::RemoveStackVolumesRequest: |request, _| stack(&request.stack).flag(request.dry_run, "dry run");
    skep::ClearDeploymentsRequest: |request, _| stack(&request.stack);
    skep::GetDeploymentFilesRequest: |request, _| stack(&request.stack);
    skep::GetProjectRequest: |request, _| stack(&request.stack);
    skep::SetVariablesRequest: |request, _| variables(request);
    skep::MergeFilesRequest: |request, _| merged_files(request);
    skep::RestoreFilesRequest: |request, _| stack(&request.stack).with(&format!("deployment {}", request.deployment)).flag(request.dry_run, "dry run");
    skep::StopServiceRequest: |request, tables| stored::<Service>(tables, &request.service_id);
    skep::CreateOneOffRequest: |request, tables| one_off(tables, request);
    skep::StartOneOffRequest: |request, tables| stored::<Service>(tables, &request.job_id);
    skep::WaitOneOffRequest: |request, tables| stored::<Service>(tables, &request.job_id);
    skep::GetPolicyRequest: |request, _| stack(&request.stack);
    skep::UpdatePolicyRequest: |request, _| policy(request);
    skep::TransferLeadershipRequest: |request, tables| nodes(tables, std::slice::from_ref(&request.target));
    skep::SignInRequest: |request, _| named(&request.provider);
    skep::CreateUserRequest: |request, _| named(&request.name);
    skep::RemoveUserRequest: |request, _| named(&request.name);
    skep::AddGrantRequest: |request, _| grant(&request.name, request.grant.as_ref());
    skep::RemoveGrantRequest: |request, _| grant(&request.name, request.grant.as_ref());
    skep::CreateTokenRequest: |request, _| named(&request.name);
    skep::CreateCertificateRequest: |request, _| named(&request.name);
    skep::RemoveCredentialRequest: |request, _| named(&request.name).with(&request.id);
    skep::SetProviderRequest: |request, _| named(request.provider.as_ref().map_or("", |provider| &provider.name));
    skep::RemoveProviderRequest: |request, _| named(&request.name);
}

impl Target {
    fn flag(self, is_set: bool, detail: &str) -> Target {
        if is_set { self.with(detail) } else { self }
    }

    fn with(self, detail: &str) -> Target {
        match detail {
            "" => self,
            _ => Target { object: format!("{} ({detail})", self.object), ..self },
        }
    }
}

fn named(name: &str) -> Target {
    Target { object: name.to_owned(), stack: String::new() }
}

fn stack(name: &str) -> Target {
    Target { object: name.to_owned(), stack: name.to_owned() }
}

fn annotated(annotations: Option<&Annotations>) -> Target {
    Target {
        stack: stack_in(annotations).unwrap_or_default().to_owned(),
        ..named(annotations.map_or("", |annotations| &annotations.name))
    }
}

fn stored<T: Object>(tables: &Tables, id_or_name: &str) -> Target {
    let found = tables
        .get_text::<T>(id_or_name)
        .or_else(|| tables.find_one::<T>(By::Name(id_or_name.to_owned())));
    found.map_or_else(|| named(id_or_name), |object| annotated(object.annotations()))
}

/// Describes the target of a service update: the service, and all that changes. `user` is `None`
/// for root.
pub(crate) fn service_update(
    tables: &Tables,
    request: &swarmkit::UpdateServiceRequest,
    user: Option<&Principal>,
) -> Target {
    let target = stored::<Service>(tables, &request.service_id);
    let old =
        tables.get_text::<Service>(&request.service_id).and_then(|service| service.spec.clone());
    let detail = match old.zip(request.spec.as_ref()) {
        _ if request.rollback() == Rollback::Previous => "rollback".to_owned(),
        Some((mut old, new)) => {
            if user.is_some_and(|user| {
                !user.may(Permission::Deploy, stack_in(old.annotations.as_ref()))
            }) {
                redact::spec(&mut old, false);
            }
            changes::of_service(old, new)
        }
        None => String::new(),
    };
    target.with(&detail)
}

fn task(tables: &Tables, id: &str) -> Target {
    let found = tables.get_text::<Task>(id);
    found.map_or_else(
        || named(id),
        |task| Target {
            object: names::task(task),
            stack: stack_of_task(task).unwrap_or_default().to_owned(),
        },
    )
}

/// Returns the target of a call to a container. For a command it has only the program, because the
/// arguments may be secret.
fn container(tables: &Tables, call: &skep::ContainerCall) -> Target {
    let path = || skep_client::query::parameter(&call.query, "path").unwrap_or_default();
    let detail = match call.operation() {
        skep::ContainerOperation::GetArchive => format!("from {}", path()),
        skep::ContainerOperation::PutArchive => format!("to {}", path()),
        skep::ContainerOperation::Attach => "attach".to_owned(),
        skep::ContainerOperation::Forward => format!("port {}", call.port),
        _ => call
            .exec
            .iter()
            .flat_map(|exec| exec.command.first()?.split_whitespace().next())
            .collect(),
    };
    task(tables, &call.task_id).with(&detail)
}

/// Describes the target of a change of variables: the stack and their names, but no values.
fn variables(request: &skep::SetVariablesRequest) -> Target {
    let names = request.values.keys().chain(&request.removed).map(String::as_str);
    stack(&request.stack).with(&Vec::from_iter(names).join(", "))
}

fn merged_files(request: &skep::MergeFilesRequest) -> Target {
    let nothing = skep::VolumeFiles::default();
    let wanted = request.wanted.as_ref().unwrap_or(&nothing);
    stack(&wanted.stack).with(&wanted.volume).flag(request.dry_run, "dry run")
}

fn deployment(request: &skep::DeploymentRequest) -> Target {
    let is_rollback = matches!(request.source, Some(Source::RollbackTo(_)));
    let program = request.one_off.as_ref().map(program).unwrap_or_default();
    stack(&request.stack).flag(is_rollback, "rollback").with(&program)
}

fn one_off(tables: &Tables, request: &skep::CreateOneOffRequest) -> Target {
    stored::<Service>(tables, &request.service_id).with(&program(request))
}

/// Returns the program that a one-off job runs. Its arguments may be secret, as those of an exec.
fn program(request: &skep::CreateOneOffRequest) -> String {
    let options = request.options.clone().unwrap_or_default();
    let entrypoint = options.entrypoint.iter().flat_map(|entrypoint| &entrypoint.words);
    let program =
        entrypoint.chain(&options.command).flat_map(|word| word.split_whitespace()).next();
    program.unwrap_or_default().to_owned()
}

fn nodes(tables: &Tables, ids: &[String]) -> Target {
    list(ids, |id| named(tables.get_text::<Node>(id).map_or(id, |node| names::hostname(node))))
}

fn volume(tables: &Tables, name: &str, node_id: &str) -> Target {
    named(name).flag(!node_id.is_empty(), &format!("on {}", hostname(tables, node_id)))
}

fn moved_volumes(tables: &Tables, request: &skep::MoveVolumesRequest) -> Target {
    let skep::MoveVolumesRequest { names, from_node_ids, to_node_id, .. } = request;
    let moved = if names.is_empty() { nodes(tables, from_node_ids) } else { list(names, named) };
    moved.flag(!to_node_id.is_empty(), &format!("to {}", hostname(tables, to_node_id)))
}

fn saved_volume(tables: &Tables, name: &str) -> Target {
    Target { stack: stack_of_volume(tables, name).unwrap_or_default().to_owned(), ..named(name) }
}

fn started_runs(tables: &Tables, request: &skep::StartBackupRunsRequest) -> Target {
    match request.kind() {
        skep::backup_run::Kind::Volumes if request.volumes.is_empty() => named("all backups"),
        skep::backup_run::Kind::Volumes => {
            list(&request.volumes, |name| saved_volume(tables, name))
        }
        kind => named(kind.word()),
    }
}

fn restored_volumes(tables: &Tables, request: &skep::RestoreBackupsRequest) -> Target {
    let skep::RestoreBackupsRequest { volumes, node_id, backup_id, slot, new_name, .. } = request;
    let restored = if volumes.is_empty() {
        named("all volumes without data")
    } else {
        list(volumes, |name| saved_volume(tables, name))
    };
    restored
        .flag(!backup_id.is_empty(), &format!("backup {backup_id}"))
        .flag(*slot > 0, &format!("slot {slot}"))
        .flag(!new_name.is_empty(), &format!("as {new_name}"))
        .flag(!node_id.is_empty(), &format!("on {}", hostname(tables, node_id)))
        .flag(request.stop, "stop")
        .flag(request.together, "together")
        .flag(request.may_mix, "mix")
        .flag(request.dry_run, "dry run")
}

fn services(tables: &Tables, ids: &[String]) -> Target {
    list(ids, |id| stored::<Service>(tables, id))
}

fn list(ids: &[String], one: impl Fn(&str) -> Target) -> Target {
    let joined = ids
        .iter()
        .take(LISTED_MAX)
        .map(|id| one(id))
        .reduce(|all, next| Target { object: format!("{}, {}", all.object, next.object), ..all });
    let more = if ids.len() > LISTED_MAX { format!("{} in all", ids.len()) } else { String::new() };
    joined.unwrap_or_default().with(&more)
}

fn explained(tables: &Tables, subject: Option<&skep::explain_request::Subject>) -> Target {
    match subject {
        Some(skep::explain_request::Subject::ServiceId(id)) => stored::<Service>(tables, id),
        Some(skep::explain_request::Subject::TaskId(id)) => task(tables, id),
        None => Target::default(),
    }
}

fn canaries(tables: &Tables, selector: Option<&skep::CanarySelector>) -> Target {
    match selector.and_then(|selector| selector.target.as_ref()) {
        Some(canary_selector::Target::ServiceId(id)) => stored::<Service>(tables, id),
        Some(canary_selector::Target::Stack(name)) => stack(name),
        None => Target::default(),
    }
}

fn grant(name: &str, grant: Option<&skep::Grant>) -> Target {
    let grant = grant.cloned().unwrap_or_default();
    Target { stack: grant.stack.clone(), ..named(name).with(&grant.to_string()) }
}

fn policy(request: &skep::UpdatePolicyRequest) -> Target {
    let (added, removed) = (
        request.add.iter().map(|text| format!("+{text}")),
        request.remove.iter().map(|text| format!("-{text}")),
    );
    stack(&request.stack).with(&added.chain(removed).collect::<Vec<_>>().join(" "))
}
