//! Every way into a container, against a task that is older than its service's spec and has more.

use prost_reflect::DescriptorPool;
use skep_objects::{
    labels::{RUN, STACK, VOLUME_BACKUP_COMMAND},
    service::one_off,
};
use skep_proto::{
    skep::{
        ContainerCall, ContainerFrame, CreateOneOffRequest, Grant, Role, ServiceRevision,
        container_frame,
    },
    swarmkit::{
        ContainerSpec, LogContext, LogMessage, Mount, SubscribeLogsMessage, TaskSpec, mount::Type,
        task_spec::Runtime,
    },
};
use skep_store::{Store, solo::lead_alone};

use super::*;
use crate::{Request as _, replies::Reply as _};

const COMMAND: &str = "cat /host/key";

fn spec(has_bind: bool, label: Option<(&str, &str)>) -> ServiceSpec {
    let bind = Mount { r#type: Type::Bind.into(), source: "/root".into(), ..Default::default() };
    let mounts = Vec::from_iter(has_bind.then_some(bind));
    let container = ContainerSpec { image: "nginx".into(), mounts, ..Default::default() };
    let runtime = Some(Runtime::Container(container));
    let labels = [(STACK, "shop")].into_iter().chain(label);
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    ServiceSpec {
        annotations: Some(Annotations { name: "shop_db".into(), labels, ..Default::default() }),
        task: Some(TaskSpec { runtime, ..Default::default() }.into()),
        ..Default::default()
    }
}

fn with_command(has_bind: bool) -> ServiceSpec {
    spec(has_bind, Some((VOLUME_BACKUP_COMMAND, COMMAND)))
}

/// The service `db`, whose spec `author` has written, and its task `task`.
async fn swarm(of_task: ServiceSpec, of_service: ServiceSpec, author: &str) -> (Store, Task) {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let task = Task {
        id: "task".into(),
        service_id: "db".into(),
        spec: of_task.task,
        service_annotations: of_task.annotations,
        ..Default::default()
    };
    let service = Service { id: "db".into(), spec: Some(of_service), ..Default::default() };
    let revision = ServiceRevision {
        service_id: "db".into(),
        replaced_by: author.into(),
        ..Default::default()
    };
    store.update(|tx| tx.create(service)).await.unwrap();
    store.update(|tx| tx.create(task.clone())).await.unwrap();
    store.update(|tx| skep_records::save(tx, &revision)).await.unwrap();
    (store, task)
}

fn user(name: &str) -> Principal {
    let grants = [Role::Deployer, Role::Debugger].map(|role| Grant::new(role, "shop")).into();
    Principal { name: name.into(), grants, credential: String::new(), expires_at: None }
}

fn descriptors() -> DescriptorPool {
    DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).unwrap()
}

fn call_passes(scope: &Scope<'_>, operation: ContainerOperation) -> bool {
    let call = container_frame::Kind::Call(ContainerCall::new("task", operation));
    ContainerFrame::from(call).check(scope).is_ok()
}

/// Whether a way is allowed for a task with more rights than its stack. A new way needs a row.
fn is_allowed(entry: Entry<'_>) -> bool {
    use ContainerOperation::*;
    match entry {
        Entry::Call { operation, .. } => match operation {
            // These stay outside of the container.
            Inspect | State | Logs | Stats => true,
            // exec
            CreateExec | StartExec | ResizeExec | InspectExec => false,
            // cp
            StatPath | GetArchive | PutArchive => false,
            // port-forward
            Forward => false,
            // run
            Attach | Resize => false,
            Unspecified => false,
        },
        Entry::Dump { .. } => false,
    }
}

#[tokio::test]
async fn no_way_leads_into_a_task_that_has_more_than_its_stack() {
    let operations = descriptors().get_enum_by_name("skep.v1.ContainerOperation").unwrap();
    let user = &user("ci");
    let calls = operations.values().map(|value| value.number().try_into().unwrap());
    let calls = calls.map(|operation| Entry::Call { user, operation });
    for entry in calls.chain([Entry::Dump { command: COMMAND }]) {
        for has_bind in [false, true] {
            let (store, task) = swarm(spec(has_bind, None), with_command(false), "ci").await;
            let tables = &store.view();
            let passes = match entry {
                Entry::Call { operation, .. } => {
                    call_passes(&Scope { tables, principal: user }, operation)
                }
                Entry::Dump { .. } => check(tables, &task, entry).is_ok(),
            };
            assert_eq!(passes, !has_bind || is_allowed(entry), "{entry:?}, {has_bind}");
        }
    }
}

#[tokio::test]
async fn a_run_gets_the_container_of_the_service_and_not_that_of_its_task() {
    let request = CreateOneOffRequest { service_id: "db".into(), ..Default::default() };
    for has_bind in [false, true] {
        let (store, _) = swarm(spec(true, None), spec(has_bind, None), "ci").await;
        let scope = Scope { tables: &store.view(), principal: &user("ci") };
        assert_eq!(request.check(&scope).is_ok(), !has_bind);
        let job = one_off::run(&spec(has_bind, None), "key", &Default::default());
        assert_eq!(job.container().unwrap().mounts.len(), usize::from(has_bind));
    }
}

/// A node enters only a container that a command names.
#[test]
fn each_command_that_names_a_container_is_known() {
    let known = [
        // Entry::Call
        "skep.v1.NodeCommand.container_id",
        // Entry::Dump
        "skep.v1.ResticCommand.container_id",
        // The proxy, which only administrators deploy. No user's command reaches it.
        "skep.v1.LateNetwork.container_id",
        "skep.v1.ProxyCommand.checked_container_id",
        "skep.v1.ProxyCommand.container_ids",
    ];
    let pool = descriptors();
    for message in pool.all_messages().filter(|message| message.package_name() == "skep.v1") {
        for field in message.fields().filter(|field| field.name().contains("container_id")) {
            let name = field.full_name();
            assert!(known.contains(&name), "check the sender of {name} with a new Entry");
        }
    }
}

#[tokio::test]
async fn a_dump_runs_in_a_privileged_task_if_it_was_written_for_it() {
    let plain = || spec(true, None);
    for (of_task, of_service, author, is_allowed) in [
        (with_command(true), spec(false, None), "ci", true),
        (plain(), with_command(true), "ci", true),
        (plain(), with_command(false), "", true),
        (plain(), with_command(false), "ci", false),
        // The run has waited while the user's spec was rolled back.
        (plain(), plain(), "ci", false),
    ] {
        let (store, task) = swarm(of_task, of_service, author).await;
        let checked = check(&store.view(), &task, Entry::Dump { command: COMMAND });
        assert_eq!(checked.is_ok(), is_allowed, "{:?}", store.view().get_text::<Service>("db"));
    }
}

#[tokio::test]
async fn the_output_of_a_run_is_only_for_its_user() {
    use ContainerOperation::{Attach, Logs};
    let job = || spec(false, Some((RUN, "shop_web")));
    for (spec, author, is_shown) in [
        (job(), "ci", true),
        (job(), "ann", false),
        (job(), "", false),
        (spec(false, None), "ann", true),
    ] {
        let (store, _) = swarm(spec.clone(), spec, author).await;
        let scope = Scope { tables: &store.view(), principal: &user("ci") };
        assert_eq!([Logs, Attach].map(|operation| call_passes(&scope, operation)), [is_shown; 2]);
        let context = Some(LogContext { service_id: "db".into(), ..Default::default() });
        let messages = vec![LogMessage { context, ..Default::default() }];
        assert_eq!(SubscribeLogsMessage { messages }.filter(&scope), Ok(is_shown));
    }
}

#[tokio::test]
async fn a_deployer_runs_commands_only_in_the_task_of_its_own_run() {
    let of_run = Some((skep_objects::labels::RUN, "shop_web"));
    for (label, name, is_allowed) in
        [(of_run, "ci", true), (of_run, "other", false), (None, "ci", false)]
    {
        let (store, _) = swarm(spec(false, label), spec(false, label), "ci").await;
        let principal =
            Principal { grants: vec![Grant::new(Role::Deployer, "shop")], ..user(name) };
        let scope = Scope { tables: &store.view(), principal: &principal };

        assert_eq!(call_passes(&scope, ContainerOperation::CreateExec), is_allowed, "{name}");
        assert!(!call_passes(&scope, ContainerOperation::Forward));
    }
}
