//! Checks the request of each rpc that names an object. The manager that a client calls does that,
//! and the leader does it again in the transaction of a write.

use skep_objects::{labels::STACK, quote::bare, volumes::mounts};
use skep_proto::{
    role_constraint::as_written,
    roles::Permission::{self, Deploy, Logs, Operate, View},
    skep::{self, canary_selector, deployment_request::Source, explain_request::Subject},
    swarmkit::{
        self, Annotations, Config, Network, Secret, Service, ServiceSpec,
        update_service_request::Rollback,
    },
};
use skep_store::{By, Kind, Object};

use crate::{
    Refusal, Scope,
    operate::scaled_or_restarted,
    redact,
    scope::{stack_in, stack_of},
    spec::Checker,
};

/// A request that a user who is no administrator may make, depending on what it names.
pub trait Request {
    /// Checks that the scope's user may make this request.
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal>;
}

macro_rules! checks {
    ($($Request:ty: |$request:ident, $scope:ident| $check:expr;)*) => {$(
        impl Request for $Request {
            fn check(&self, $scope: &Scope<'_>) -> Result<(), Refusal> {
                let $request = self;
                $check.map(drop)
            }
        }
    )*};
}

checks! {
    swarmkit::CreateServiceRequest: |request, scope| new_service(scope, &request.spec);
    swarmkit::UpdateServiceRequest: |request, scope| spec_to_store(scope, request);
    swarmkit::RemoveServiceRequest: |request, scope| scope.object::<Service>(Deploy, &request.service_id);
    swarmkit::RemoveTaskRequest: |request, scope| scope.task(Operate, &request.task_id);
    swarmkit::CreateNetworkRequest: |request, scope| new_network(scope, &request.spec.clone().unwrap_or_default());
    swarmkit::RemoveNetworkRequest: |request, scope| removed_network(scope, request);
    swarmkit::CreateSecretRequest: |request, scope| new_secret(scope, &request.spec.clone().unwrap_or_default());
    swarmkit::UpdateSecretRequest: |request, scope| relabelled::<Secret>(scope, &request.secret_id, request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::RemoveSecretRequest: |request, scope| scope.object::<Secret>(Deploy, &request.secret_id);
    swarmkit::CreateConfigRequest: |request, scope| new_config(scope, request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::UpdateConfigRequest: |request, scope| relabelled::<Config>(scope, &request.config_id, request.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
    swarmkit::RemoveConfigRequest: |request, scope| scope.object::<Config>(Deploy, &request.config_id);
    swarmkit::SubscribeLogsRequest: |request, scope| logs(scope, &request.selector.clone().unwrap_or_default());
    skep::ExplainRequest: |request, scope| explained(scope, request.subject.as_ref());
    skep::PlanRequest: |request, scope| planned(scope, request);
    skep::PlanWritersRequest: |request, scope| planned_writers(scope, request);
    skep::RebalanceRequest: |request, scope| services(scope, if request.leave_data_behind { Deploy } else { Operate }, &request.service_ids);
    skep::CancelRebalanceRequest: |request, scope| services(scope, Operate, &request.service_ids);
    skep::ReleaseSlotsRequest: |request, scope| released(scope, request);
    skep::PromoteCanariesRequest: |request, scope| canaries(scope, request.selector.as_ref());
    skep::AbortCanariesRequest: |request, scope| aborted(scope, request.selector.as_ref());
    skep::ListRevisionsRequest: |request, scope| scope.object::<Service>(View, &request.service_id);
    skep::RestoreRevisionRequest: |request, scope| restored(scope, request);
    skep::StartRunRequest: |request, scope| scope.object::<Service>(Operate, &request.service_id);
    skep::ListRunsRequest: |request, scope| scope.object::<Service>(View, &request.service_id);
    skep::DeploymentRequest: |request, scope| deployment(scope, request);
    skep::WaitDeploymentRequest: |request, scope| scope.require(View, Some(&request.stack));
    skep::CancelDeploymentsRequest: |request, scope| scope.require(Operate, Some(&request.stack));
    skep::ClearDeploymentsRequest: |request, scope| scope.require(Deploy, Some(&request.stack));
    skep::GetDeploymentFilesRequest: |request, scope| scope.require(Deploy, Some(&request.stack));
    skep::GetProjectRequest: |request, scope| scope.require(Deploy, Some(&request.stack));
    skep::SetVariablesRequest: |request, scope| scope.require(Deploy, Some(&request.stack));
    skep::StopServiceRequest: |request, scope| scope.object::<Service>(Operate, &request.service_id).map(drop);
    skep::MergeFilesRequest: |request, scope| merge(scope, request);
    skep::RestoreFilesRequest: |request, scope| scope.require(Operate, Some(&request.stack));
    skep::ListStackVolumesRequest: |request, scope| scope.require(Deploy, Some(&request.stack));
    skep::ListStackObstaclesRequest: |request, scope| deployer_of(scope, &request.stack)?.obstacles(request);
    skep::SeedVolumeRequest: |request, scope| deployer_of(scope, &request.stack)?.seed(request);
    skep::RemoveStackVolumesRequest: |request, scope| scope.require(Deploy, Some(&request.stack));
    skep::UpdateImagesRequest: |request, scope| updated_images(scope, request);
    skep::GetPolicyRequest: |request, scope| scope.require(View, Some(&request.stack));
}

/// Returns the checker for the stack in a new object's label, if the user may deploy that stack.
fn checker_for_new<'c>(
    scope: &Scope<'c>,
    kind: Kind,
    annotations: Option<&'c Annotations>,
) -> Result<Checker<'c>, Refusal> {
    let stack = stack_in(annotations).ok_or_else(|| {
        Refusal::Denied(format!("a {kind} outside of a stack needs the permission 'administer'; give it the label {STACK}=STACK, and a name that begins with STACK_"))
    })?;
    scope.require(Deploy, Some(stack)).map(|()| Checker::new(scope.tables, stack))
}

/// Returns the checker for a stack, if the user may deploy it.
fn deployer_of<'c>(scope: &Scope<'c>, stack: &'c str) -> Result<Checker<'c>, Refusal> {
    scope.require(Deploy, Some(stack)).map(|()| Checker::new(scope.tables, stack))
}

fn merge(scope: &Scope<'_>, request: &skep::MergeFilesRequest) -> Result<(), Refusal> {
    let nothing = skep::VolumeFiles::default();
    let wanted = request.wanted.as_ref().unwrap_or(&nothing);
    deployer_of(scope, &wanted.stack)?.written_volume(&wanted.volume)
}

/// Returns the checker for the stack of a stored object. Refuses an object outside of a stack.
fn checker_for<'c, T: Object>(scope: &Scope<'c>, object: &'c T) -> Result<Checker<'c>, Refusal> {
    let stack = stack_of(object).ok_or_else(|| {
        scope
            .principal
            .lacks(Permission::Administer, &format!(" for a {} outside of a stack", T::KIND))
    })?;
    Ok(Checker::new(scope.tables, stack))
}

fn new_service(scope: &Scope<'_>, spec: &Option<ServiceSpec>) -> Result<(), Refusal> {
    let checker = checker_for_new(
        scope,
        Kind::Service,
        spec.as_ref().and_then(|spec| spec.annotations.as_ref()),
    )?;
    spec.as_ref().map_or(Ok(()), |spec| checker.service(None, spec))
}

/// Returns the spec that an update by this user gives the service: what they sent, plus the stored
/// parts that they could not see.
pub fn spec_to_store(
    scope: &Scope<'_>,
    request: &swarmkit::UpdateServiceRequest,
) -> Result<ServiceSpec, Refusal> {
    let service = as_written(Service::clone(scope.object(Operate, &request.service_id)?));
    let (stored, mut sent) =
        (service.spec.clone().unwrap_or_default(), request.spec.clone().unwrap_or_default());
    if request.rollback == Rollback::Previous as i32 {
        return rolled_back(scope, &service).map(|()| stored);
    }
    let may_deploy = scope.may(Deploy, stack_of(&service));
    let mut seen = stored.clone();
    redact::spec(&mut seen, may_deploy);
    let scaled = scaled_or_restarted(&stored, &seen, &sent);
    if let Some(container) = sent.container_mut()
        && container.pull_options.as_ref().is_none_or(|options| options.registry_auth.is_empty())
    {
        container.pull_options = stored.container().and_then(|stored| stored.pull_options.clone());
    }
    let check = |spec: &ServiceSpec| {
        scope.require_for(Deploy, Kind::Service, stack_of(&service))?;
        checker_for(scope, &service)?.service(Some(&stored), spec)
    };
    match (check(&sent), scaled) {
        (Ok(()), _) => Ok(sent),
        // If the scaled spec passes, the refusal is about a field that Docker's form of a spec
        // lacks.
        (Err(_), Some(scaled)) if check(&scaled).is_err() => {
            Checker::new(scope.tables, stack_of(&service).unwrap_or_default())
                .scale(&stored, &scaled)
                .map(|()| scaled)
        }
        (Err(refusal), _) => Err(refusal),
    }
}

/// Checks a rollback: the previous spec must be one that the stack may have now. That spec has its
/// own registry credentials.
fn rolled_back(scope: &Scope<'_>, service: &Service) -> Result<(), Refusal> {
    let (Some(current), Some(previous)) = (&service.spec, &service.previous_spec) else {
        return Ok(());
    };
    let mut baseline = current.clone();
    redact::spec(&mut baseline, true);
    earlier_spec(scope, service, &baseline, previous)
}

fn earlier_spec(
    scope: &Scope<'_>,
    service: &Service,
    current: &ServiceSpec,
    earlier: &ServiceSpec,
) -> Result<(), Refusal> {
    let mut unscaled = ServiceSpec { mode: current.mode, ..earlier.clone() };
    let mut compared = current.clone();
    for spec in [&mut unscaled, &mut compared] {
        redact::spec(spec, true);
        spec.task.iter_mut().for_each(|task| task.force_update = 0);
    }
    if unscaled == compared {
        Checker::new(scope.tables, stack_of(service).unwrap_or_default()).scale(current, earlier)
    } else {
        checker_for(scope, service)?.service(Some(current), earlier)
    }
}

/// A revision gets the replicas and the registry credentials that the service has now.
fn restored(scope: &Scope<'_>, request: &skep::RestoreRevisionRequest) -> Result<(), Refusal> {
    let service = as_written(Service::clone(scope.object(Operate, &request.service_id)?));
    let revision = skep_records::revision::get(scope.tables, &service.id, request.number)
        .map_err(|error| Refusal::Denied(error.to_string()))?;
    let (Some(current), Some(mut spec)) =
        (&service.spec, revision.and_then(|revision| revision.spec))
    else {
        return Ok(());
    };
    if let Some(swarmkit::service_spec::Mode::Replicated(_)) = current.mode {
        spec.mode = current.mode;
    }
    if let Some(container) = spec.container_mut() {
        container.pull_options =
            current.container().and_then(|current| current.pull_options.clone());
    }
    earlier_spec(scope, &service, current, &spec)
}

fn planned(scope: &Scope<'_>, request: &skep::PlanRequest) -> Result<(), Refusal> {
    if request.service_id.is_empty() {
        return new_service(scope, &request.spec);
    }
    scope.object::<Service>(Deploy, &request.service_id)?;
    swarmkit::UpdateServiceRequest {
        service_id: request.service_id.clone(),
        spec: request.spec.clone(),
        ..Default::default()
    }
    .check(scope)
}

/// A user learns only about volumes that the service has, or may get from this user.
fn planned_writers(scope: &Scope<'_>, request: &skep::PlanWritersRequest) -> Result<(), Refusal> {
    if request.service_id.is_empty() {
        return new_service(scope, &request.spec);
    }
    let service = scope.object::<Service>(Operate, &request.service_id)?;
    let [stored, asked] = [&service.spec, &request.spec]
        .map(|spec| mounts(spec.as_ref().and_then(|spec| spec.task.as_deref())));
    if asked.iter().all(|mount| stored.iter().any(|kept| kept.source == mount.source)) {
        return Ok(());
    }
    swarmkit::UpdateServiceRequest {
        service_id: request.service_id.clone(),
        spec: request.spec.clone(),
        ..Default::default()
    }
    .check(scope)
}

fn new_network(scope: &Scope<'_>, spec: &swarmkit::NetworkSpec) -> Result<(), Refusal> {
    checker_for_new(scope, Kind::Network, spec.annotations.as_ref())?.network(spec)
}

fn removed_network(
    scope: &Scope<'_>,
    request: &swarmkit::RemoveNetworkRequest,
) -> Result<(), Refusal> {
    let id = if request.network_id.is_empty() {
        named::<Network>(scope, &request.name)?.id()
    } else {
        &request.network_id
    };
    checker_for(scope, &**scope.object::<Network>(Deploy, id)?).map(drop)
}

fn named<'s, T: Object>(scope: &Scope<'s>, name: &str) -> Result<&'s T, Refusal> {
    let found = scope.tables.find_one::<T>(By::Name(name.to_owned()));
    found
        .map(|object| &**object)
        .ok_or_else(|| Refusal::NotFound { kind: T::KIND, id: name.to_owned() })
}

fn new_secret(scope: &Scope<'_>, spec: &swarmkit::SecretSpec) -> Result<(), Refusal> {
    let annotations = spec.annotations.as_ref();
    checker_for_new(scope, Kind::Secret, annotations)?.payload(
        Kind::Secret,
        None,
        annotations,
        spec.driver.as_ref(),
    )
}

fn new_config(scope: &Scope<'_>, annotations: Option<&Annotations>) -> Result<(), Refusal> {
    checker_for_new(scope, Kind::Config, annotations)?.payload(
        Kind::Config,
        None,
        annotations,
        None,
    )
}

/// Checks a change of the labels of a secret or config. The plugin of a secret reads its labels, so
/// those cannot change either.
fn relabelled<T: Object>(
    scope: &Scope<'_>,
    id: &str,
    new: Option<&Annotations>,
) -> Result<(), Refusal> {
    let object = scope.object::<T>(Deploy, id)?;
    let secret = scope.tables.get_text::<Secret>(id).and_then(|secret| secret.spec.as_ref());
    checker_for(scope, &**object)?.payload(
        T::KIND,
        object.annotations(),
        new,
        secret.and_then(|spec| spec.driver.as_ref()),
    )
}

fn logs(scope: &Scope<'_>, selector: &swarmkit::LogSelector) -> Result<(), Refusal> {
    if scope.may(Logs, None) {
        return Ok(());
    }
    if !selector.node_ids.is_empty() {
        return scope.require(Logs, None);
    }
    selector.service_ids.iter().try_for_each(|id| scope.object::<Service>(Logs, id).map(drop))?;
    selector.task_ids.iter().try_for_each(|id| scope.task(Logs, id))
}

fn explained(scope: &Scope<'_>, subject: Option<&Subject>) -> Result<(), Refusal> {
    match subject {
        Some(Subject::ServiceId(id)) => scope.object::<Service>(View, id).map(drop),
        Some(Subject::TaskId(id)) => scope.task(View, id),
        None => Ok(()),
    }
}

/// An empty list means all services.
fn services(scope: &Scope<'_>, permission: Permission, ids: &[String]) -> Result<(), Refusal> {
    match ids {
        [] => scope.require(permission, None),
        ids => ids.iter().try_for_each(|id| scope.object::<Service>(permission, id).map(drop)),
    }
}

fn updated_images(scope: &Scope<'_>, request: &skep::UpdateImagesRequest) -> Result<(), Refusal> {
    match (&request.service_ids[..], request.stack.as_str()) {
        ([], "") => Ok(()),
        ([], stack) => scope.require(Deploy, Some(stack)),
        (ids, _) => services(scope, Deploy, ids),
    }
}

fn released(scope: &Scope<'_>, request: &skep::ReleaseSlotsRequest) -> Result<(), Refusal> {
    let checker = match named::<Service>(scope, &request.service_name) {
        Ok(service) => checker_for(scope, &**scope.object::<Service>(Deploy, service.id())?)?,
        // The slots of a removed service remain, and have only its name.
        Err(missing) => {
            let stacks = scope
                .principal
                .grants
                .iter()
                .filter(|grant| grant.has(Deploy) && !grant.stack.is_empty());
            let mut checkers = stacks.map(|grant| Checker::new(scope.tables, &grant.stack));
            checkers
                .find(|checker| checker.owns_name(&request.service_name.to_lowercase()))
                .ok_or(missing)?
        }
    };
    if request.to_node_id.is_empty() {
        Ok(())
    } else {
        checker.choice_of_node(&request.service_name)
    }
}

/// Returns the services that a canary selector names, if the user may operate them.
fn canaries<'s>(
    scope: &Scope<'s>,
    selector: Option<&skep::CanarySelector>,
) -> Result<Vec<&'s Service>, Refusal> {
    match selector.and_then(|selector| selector.target.as_ref()) {
        Some(canary_selector::Target::ServiceId(id)) => {
            Ok(vec![scope.object::<Service>(Operate, id)?])
        }
        Some(canary_selector::Target::Stack(stack)) => {
            scope.require(Operate, Some(stack))?;
            let all = skep_records::canary::services(scope.tables).map(|service| &**service);
            Ok(all.filter(|service| stack_of(*service) == Some(stack)).collect())
        }
        None => Ok(Vec::new()),
    }
}

fn aborted(scope: &Scope<'_>, selector: Option<&skep::CanarySelector>) -> Result<(), Refusal> {
    canaries(scope, selector)?
        .into_iter()
        .try_for_each(|service| rolled_back(scope, &as_written(service.clone())))
}

/// Checks a deployment request: the secrets and configs of its file, and the names of its networks.
/// The rest is checked in the plan, where references have IDs.
fn deployment(scope: &Scope<'_>, request: &skep::DeploymentRequest) -> Result<(), Refusal> {
    let stack = request.stack.as_str();
    let checker = Checker::new(scope.tables, stack);
    let check_record = || request.project.iter().try_for_each(|record| checker.project(record));
    let Some(Source::File(file)) = &request.source else {
        scope.require(Operate, Some(stack))?;
        return check_record();
    };
    scope.require(Deploy, Some(stack))?;
    check_record()?;
    let changed = request.file_changes.iter().flat_map(|change| &change.wanted);
    for list in changed.chain(request.files.iter().flat_map(|files| &files.volume_files)) {
        checker.written_volume(&list.volume)?;
    }
    for spec in &file.networks {
        // A network that exists is not changed.
        if declared::<Network>(scope, stack, spec.annotations.as_ref())?.is_none() {
            checker.network_owner(spec)?;
        }
    }
    for spec in &file.secrets {
        let old = declared::<Secret>(scope, stack, spec.annotations.as_ref())?;
        checker.payload(Kind::Secret, old, spec.annotations.as_ref(), spec.driver.as_ref())?;
    }
    file.configs.iter().try_for_each(|spec| {
        let old = declared::<Config>(scope, stack, spec.annotations.as_ref())?;
        checker.payload(Kind::Config, old, spec.annotations.as_ref(), None)
    })
}

/// Returns the annotations of the stored object that a file declares again. Deployments compare the
/// two, so the object must belong to the stack.
fn declared<'s, T: Object>(
    scope: &Scope<'s>,
    stack: &str,
    annotations: Option<&Annotations>,
) -> Result<Option<&'s Annotations>, Refusal> {
    let name = annotations.map_or("", |annotations| &annotations.name);
    match named::<T>(scope, name) {
        Ok(stored) if stack_of(stored) != Some(stack) => Err(Refusal::Denied(format!(
            "{} {} exists outside of the stack; rename it in the file, or declare it as external if it is shared",
            T::KIND,
            bare(name)
        ))),
        found => Ok(found.ok().and_then(Object::annotations)),
    }
}
