//! Filters the replies of each rpc for a user who is no administrator.

use skep_diagnosis::{Id, ObjectKind};
use skep_proto::{
    roles::Permission::{Deploy, Discover, View},
    skep::{self, AddressAssigneeKind, PlacementExplanation, TaskSummary},
    swarmkit::{self, Network, Task, WatchActionKind, watch_message::Event},
};
use skep_store::Kind;

use crate::{
    Refusal, Scope,
    redact::{self, Tasks, Visible},
    scope::stack_of_task,
    volumes::hide_foreign_volumes,
};

/// A message that a user receives.
pub(crate) trait Reply: prost::Message + Default + Clone + 'static {
    /// Removes what the user may not see. Returns whether anything is left to send.
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal>;
}

/// Replies with one object. One that the user may not see does not exist.
macro_rules! one {
    ($($Reply:ty: $field:ident, $kind:ident;)*) => {$(
        impl Reply for $Reply {
            fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
                match self.$field.take_if(|object| !object.show(scope)) {
                    Some(hidden) => Err(Refusal::NotFound { kind: Kind::$kind, id: hidden.id }),
                    None => Ok(true),
                }
            }
        }
    )*};
}

one! {
    swarmkit::GetNodeResponse: node, Node;
    swarmkit::GetTaskResponse: task, Task;
    swarmkit::GetServiceResponse: service, Service;
    swarmkit::CreateServiceResponse: service, Service;
    swarmkit::UpdateServiceResponse: service, Service;
    swarmkit::GetNetworkResponse: network, Network;
    swarmkit::GetClusterResponse: cluster, Cluster;
    swarmkit::GetSecretResponse: secret, Secret;
    swarmkit::GetConfigResponse: config, Config;
    skep::RestoreRevisionResponse: service, Service;
}

/// Replies that are changed in place, and always sent.
macro_rules! changed {
    ($($Reply:ty: |$reply:ident, $scope:ident| $change:expr;)*) => {$(
        impl Reply for $Reply {
            fn filter(&mut self, $scope: &Scope<'_>) -> Result<bool, Refusal> {
                let $reply = self;
                $change;
                Ok(true)
            }
        }
    )*};
}

changed! {
    swarmkit::ListNodesResponse: |reply, scope| retain(&mut reply.nodes, scope);
    swarmkit::ListServicesResponse: |reply, scope| retain(&mut reply.services, scope);
    swarmkit::ListNetworksResponse: |reply, scope| retain(&mut reply.networks, scope);
    swarmkit::ListClustersResponse: |reply, scope| retain(&mut reply.clusters, scope);
    swarmkit::ListSecretsResponse: |reply, scope| retain(&mut reply.secrets, scope);
    swarmkit::ListConfigsResponse: |reply, scope| retain(&mut reply.configs, scope);
    swarmkit::ListResourcesResponse: |reply, scope| retain(&mut reply.resources, scope);
    swarmkit::ListTasksResponse: |reply, scope| tasks(&mut reply.tasks, scope);
    swarmkit::ListServiceStatusesResponse: |reply, scope| statuses(reply, scope);
    skep::CanariesResponse: |reply, scope| retain(&mut reply.services, scope);
    skep::ListRevisionsResponse: |reply, scope| revisions(reply, scope);
    skep::WaitDeploymentResponse: |reply, scope| reply.deployment.take_if(|deployment| !deployment.show(scope));
    skep::DeploymentPlan: |reply, scope| deployment_plan(reply, scope);
    skep::ExplainResponse: |reply, scope| explanation(reply, scope);
    skep::PlanResponse: |reply, scope| placements(reply.placement.iter_mut(), reply.notes.iter_mut(), scope);
    skep::PlanWritersResponse: |reply, scope| reply.warnings.iter_mut().for_each(|text| scope.scrub(text));
    skep::ListLocalVolumesResponse: |reply, scope| {
        retain(&mut reply.cluster_volumes, scope);
        retain(&mut reply.kept, scope);
        retain(&mut reply.volumes, scope)
    };
    skep::ListNodeDataResponse: |reply, scope| retain(&mut reply.data, scope);
    skep::VolumeOperations: |reply, scope| retain(&mut reply.operations, scope);
    skep::ListCertificatesResponse: |reply, scope| certificates(reply, scope);
    skep::ListMovesResponse: |reply, scope| moves(reply, scope);
    skep::NetworkUsageResponse: |reply, scope| usage(reply, scope);
    skep::NetworkShortagesResponse: |reply, scope| if !scope.may(Discover, None) { *reply = Default::default() };
    skep::ListImageUpdatesResponse: |reply, scope| image_updates(reply, scope);
    skep::DiagnoseResponse: |reply, scope| diagnosis(reply, scope);
    skep::ListServiceHealthResponse: |reply, scope| health(reply, scope);
}

fn retain(objects: &mut Vec<impl Visible>, scope: &Scope<'_>) {
    objects.retain_mut(|object| object.show(scope));
}

fn tasks(tasks: &mut Vec<Task>, scope: &Scope<'_>) {
    let mut redacted = Tasks::default();
    tasks.retain_mut(|task| redacted.show(task, scope));
}

fn image_updates(reply: &mut skep::ListImageUpdatesResponse, scope: &Scope<'_>) {
    reply.updates.retain_mut(|update| {
        scope.scrub(&mut update.message);
        update.watched_service_ids.clear();
        scope.may(View, Some(update.stack.as_str()).filter(|stack| !stack.is_empty()))
    });
}

fn health(reply: &mut skep::ListServiceHealthResponse, scope: &Scope<'_>) {
    reply.services.retain(|health| scope.may_for_service(Discover, &health.service_id));
    reply.stacks.retain(|stack| scope.may(View, Some(&stack.name)));
}

/// Clients match the statuses to their request by position.
fn statuses(reply: &mut swarmkit::ListServiceStatusesResponse, scope: &Scope<'_>) {
    for status in reply
        .statuses
        .iter_mut()
        .filter(|status| !scope.may_for_service(Discover, &status.service_id))
    {
        (status.desired_tasks, status.running_tasks, status.completed_tasks) = (0, 0, 0);
    }
}

fn revisions(reply: &mut skep::ListRevisionsResponse, scope: &Scope<'_>) {
    let mut seen = Vec::new();
    for revision in &mut reply.revisions {
        let may_deploy = scope.may_for_service(Deploy, &revision.service_id);
        let hidden = revision.spec.as_mut().map(|spec| redact::spec(spec, may_deploy));
        revision.hidden_version = seen.iter().take_while(|other| **other != hidden).count() as u64;
        seen.push(hidden);
    }
}

fn deployment_plan(plan: &mut skep::DeploymentPlan, scope: &Scope<'_>) {
    plan.deployment.take_if(|deployment| !deployment.show(scope));
    plan.warnings.iter_mut().for_each(|text| scope.scrub(text));
    let may_deploy = plan
        .deployment
        .as_ref()
        .is_some_and(|deployment| scope.may(Deploy, Some(&deployment.stack)));
    for change in &mut plan.services {
        let [old, new] = [&mut change.old, &mut change.new].map(|spec| {
            spec.as_mut().map(|spec| redact::spec(spec, may_deploy)).unwrap_or_default()
        });
        change.has_hidden_changes = old != new;
    }
    if !may_deploy {
        let payloads = plan
            .payloads
            .iter_mut()
            .flat_map(|change| change.old.iter_mut().chain(&mut change.new));
        payloads.for_each(|payload| payload.data.clear());
    }
}

fn explanation(reply: &mut skep::ExplainResponse, scope: &Scope<'_>) {
    let of_tasks = reply.tasks.iter_mut().flat_map(|task| {
        task.hints.iter_mut().chain([&mut task.reason, &mut task.message, &mut task.err])
    });
    placements(reply.placements.iter_mut(), reply.notes.iter_mut().chain(of_tasks), scope);
}

/// Removes hidden names from placement explanations and from `texts`. The reasons against a node
/// may name the services that are in the way.
fn placements<'r>(
    placements: impl Iterator<Item = &'r mut PlacementExplanation>,
    texts: impl Iterator<Item = &'r mut String>,
    scope: &Scope<'_>,
) {
    texts.for_each(|text| scope.scrub(text));
    for placement in placements {
        let rejections = placement.rejections.iter_mut();
        let details = rejections.flat_map(|rejection| {
            rejection.nodes.iter_mut().map(|node| &mut node.detail).chain([&mut rejection.hint])
        });
        details.chain(&mut placement.hints).for_each(|text| scope.scrub(text));
    }
}

fn certificates(reply: &mut skep::ListCertificatesResponse, scope: &Scope<'_>) {
    reply.account = None;
    reply.route_warnings.retain(|warning| scope.may_for_service(View, &warning.service_id));
    reply.route_warnings.iter_mut().for_each(|warning| scope.scrub(&mut warning.text));
    reply.certificates.retain(|summary| scope.may_for_service(View, &summary.service_id));
    for summary in &mut reply.certificates {
        summary.route_problems.iter_mut().for_each(|text| scope.scrub(text));
    }
}

fn moves(reply: &mut skep::ListMovesResponse, scope: &Scope<'_>) {
    reply.moves.retain(|planned| scope.may_for_service(View, &planned.service_id));
    reply.moves.iter_mut().for_each(|planned| scope.scrub(&mut planned.waits_for));
    if !scope.may(View, None) {
        reply.moves_total = reply.moves.len() as u64;
    }
}

fn usage(reply: &mut skep::NetworkUsageResponse, scope: &Scope<'_>) {
    reply.networks.retain(|usage| {
        scope.find::<Network>(&usage.network_id).is_ok_and(|network| scope.sees_network(network))
    });
    for usage in &mut reply.networks {
        scope.scrub(&mut usage.waits);
        usage.assignees.retain(|assignee| match assignee.kind() {
            AddressAssigneeKind::Service => scope.may_for_service(View, &assignee.id),
            AddressAssigneeKind::Task
            | AddressAssigneeKind::Container
            | AddressAssigneeKind::Unspecified => scope.task(View, &assignee.id).is_ok(),
            AddressAssigneeKind::Gateway
            | AddressAssigneeKind::Reserved
            | AddressAssigneeKind::Node => true,
        });
    }
}

/// Redacts a diagnosis. The managers' reports are removed, because they contain their logs. A user
/// who sees only some stacks gets the findings that are about nothing else.
fn diagnosis(reply: &mut skep::DiagnoseResponse, scope: &Scope<'_>) {
    reply.managers.clear();
    // The finding about credentials names users and their credentials, which only administrators
    // may see.
    reply.findings.retain(|finding| finding.id != Id::UserCredentials.as_str());
    for finding in &mut reply.findings {
        if !finding.advice.is_empty()
            && Id::QUOTING_REPOSITORY.iter().any(|id| finding.id == id.as_str())
        {
            finding.advice = "An administrator can see the details:".to_owned();
        }
    }
    if scope.may(View, None) {
        return;
    }
    let is_own = |id: &String| {
        scope.may_for_service(View, id)
            || scope.find::<Task>(id).is_ok_and(|task| scope.may(View, stack_of_task(task)))
    };
    let is_about_own = |object: &skep::DiagnosisObject| {
        let is_stack = object.kind == ObjectKind::Stack.as_str();
        if is_stack { scope.may(View, Some(&object.name)) } else { is_own(&object.id) }
    };
    reply.findings.retain(|finding| finding.objects.iter().any(is_about_own));
    hide_foreign_volumes(&mut reply.findings, scope);
    let is_visible = |text: &String| {
        let mut scrubbed = text.clone();
        scope.scrub(&mut scrubbed);
        scrubbed == *text
    };
    let may_see = |object: &skep::DiagnosisObject| {
        let has_only_a_name = object.id.is_empty() && object.kind != ObjectKind::Stack.as_str();
        if has_only_a_name { is_visible(&object.name) } else { is_about_own(object) }
    };
    for finding in &mut reply.findings {
        finding.objects.retain(may_see);
        finding.actions.retain(|action| {
            let object = action.object.iter().flat_map(|object| [&object.id, &object.name]);
            action.skep_args.iter().chain([&action.shell_line]).chain(object).all(is_visible)
        });
        scope.scrub(&mut finding.what);
        scope.scrub(&mut finding.advice);
    }
}

impl Visible for Event {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        let show = |object: &mut swarmkit::Object| {
            object.object.as_mut().is_some_and(|object| object.show(scope))
        };
        self.old_object.take_if(|old| !show(old));
        self.object.as_mut().is_some_and(show)
    }
}

/// The empty message at the start of a watch is sent; one that becomes empty is not.
impl Reply for swarmkit::WatchMessage {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        let is_first = self.events.is_empty();
        retain(&mut self.events, scope);
        Ok(is_first || !self.events.is_empty())
    }
}

impl Visible for TaskSummary {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        if scope.may_for_service(Discover, &self.service_id) {
            return true;
        }
        // Nothing says any more which stack the task of a removed service was in.
        let is_orphan = scope.find::<swarmkit::Service>(&self.service_id).is_err();
        *self = TaskSummary {
            action: self.action,
            id: std::mem::take(&mut self.id),
            ..Default::default()
        };
        is_orphan && self.action() == WatchActionKind::WatchActionRemove
    }
}

impl Reply for skep::WatchSummariesResponse {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        let is_empty = |message: &Self| message.events.is_empty() && message.tasks.is_empty();
        let is_first = is_empty(self);
        retain(&mut self.events, scope);
        retain(&mut self.tasks, scope);
        Ok(is_first || !is_empty(self))
    }
}

#[cfg(test)]
mod tests {
    use skep_diagnosis::{Action, ActionKind, Finding, Object, ObjectKind, Risk, title};
    use skep_objects::labels::STACK;
    use skep_proto::swarmkit::{
        Annotations, ContainerSpec, Mount, Service, ServiceSpec, TaskSpec, mount::Type,
        task_spec::Runtime,
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::Principal;

    #[tokio::test]
    async fn a_finding_shows_no_object_or_action_of_another_stack() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let (title, what) = (title!("the data may be split"), "shop_db and bank_db share it");
        let mut finding = Finding::warning(Id::VolumeSplit, title, what);
        for stack in ["shop", "bank"] {
            let (id, name) = (format!("id-{stack}"), format!("{stack}_db"));
            let object = Object::new(ObjectKind::Service, &id, &name);
            let show = Action::skep(Risk::None, ActionKind::ShowService, ["service", "ps", &name]);
            finding = finding
                .actions([
                    show.on(object.clone()),
                    Action::run(Risk::StopsTasks, ["docker", "restart", &name]),
                ])
                .objects([object, Object::named(ObjectKind::Service, &name)]);
            let labels = [(STACK.to_owned(), stack.to_owned())].into();
            let annotations = Some(Annotations { name, labels, ..Default::default() });
            let spec = Some(ServiceSpec { annotations, ..Default::default() });
            let service = Service { id, spec, ..Default::default() };
            store.update(|tx| tx.create(service)).await.unwrap();
        }

        let principal = Principal {
            name: "ann".into(),
            grants: vec![skep::Grant::new(skep::Role::Viewer, "shop")],
            credential: String::new(),
            expires_at: None,
        };
        let mut reply =
            skep::DiagnoseResponse { findings: vec![finding.into()], ..Default::default() };
        diagnosis(&mut reply, &Scope { tables: &store.view(), principal: &principal });

        assert!(!format!("{reply:?}").contains("bank"), "{reply:?}");
        let shown = &reply.findings[0];
        assert_eq!((shown.objects.len(), shown.actions.len()), (2, 2));
    }

    #[test]
    fn a_deployer_sees_the_verdict_and_the_failed_deployment_of_only_their_stack() {
        let principal = Principal {
            name: "ci".into(),
            grants: vec![skep::Grant::new(skep::Role::Deployer, "shop")],
            credential: String::new(),
            expires_at: None,
        };
        let tables = Store::system().view();
        let (scope, stacks) = (Scope { tables: &tables, principal: &principal }, ["shop", "bank"]);
        let failed = |stack| {
            let finding = Finding::warning(Id::DeploymentFailed, title!("it has failed"), stack);
            finding.objects([Object::named(ObjectKind::Stack, stack)]).into()
        };
        let verdict = |name: &str| skep::StackHealth { name: name.into(), verdict: None };
        let mut found =
            skep::DiagnoseResponse { findings: stacks.map(failed).into(), ..Default::default() };
        let mut verdicts = skep::ListServiceHealthResponse {
            stacks: stacks.map(verdict).into(),
            services: Vec::new(),
        };

        diagnosis(&mut found, &scope);
        health(&mut verdicts, &scope);

        for shown in [format!("{found:?}"), format!("{verdicts:?}")] {
            assert!(shown.contains("shop") && !shown.contains("bank"), "{shown}");
        }
    }

    #[tokio::test]
    async fn a_finding_about_backups_shows_neither_foreign_volumes_nor_the_repository() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let (title, what) = (title!("the backup has failed"), "volumes bank_data, shop_data");
        let advice = "The cause: cannot reach s3:example.org.";
        let mut finding =
            Finding::problem(Id::BackupFailed, title, what).advice(Risk::None, advice);
        for stack in ["shop", "bank"] {
            let (name, volume) = (format!("{stack}_db"), format!("{stack}_data"));
            finding = finding
                .actions([Action::skep(
                    Risk::None,
                    ActionKind::RunBackup,
                    ["backup", "run", &volume],
                )])
                .objects([
                    Object::named(ObjectKind::Volume, &volume),
                    Object::new(ObjectKind::Service, stack, &name),
                ]);
            let mount = Mount { r#type: Type::Volume.into(), source: volume, ..Default::default() };
            let container = ContainerSpec { mounts: vec![mount], ..Default::default() };
            let runtime = Some(Runtime::Container(container));
            let labels = [(STACK.to_owned(), stack.to_owned())].into();
            let spec = Some(ServiceSpec {
                annotations: Some(Annotations { name, labels, ..Default::default() }),
                task: Some(TaskSpec { runtime, ..Default::default() }.into()),
                ..Default::default()
            });
            let service = Service { id: stack.into(), spec, ..Default::default() };
            store.update(|tx| tx.create(service)).await.unwrap();
        }

        for (role, stack) in
            [(skep::Role::Viewer, "shop"), (skep::Role::Deployer, "shop"), (skep::Role::Viewer, "")]
        {
            let grants = vec![skep::Grant::new(role, stack)];
            let principal = Principal {
                name: "ann".into(),
                grants,
                credential: String::new(),
                expires_at: None,
            };
            let findings = vec![finding.clone().into()];
            let mut reply = skep::DiagnoseResponse { findings, ..Default::default() };
            diagnosis(&mut reply, &Scope { tables: &store.view(), principal: &principal });

            let shown = format!("{reply:?}");
            assert!(reply.findings[0].what.contains("shop_data"), "{shown}");
            assert!(!shown.contains("example.org"), "{shown}");
            assert_eq!(shown.contains("bank"), stack.is_empty(), "{shown}");
        }
    }
}
