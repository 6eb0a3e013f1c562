//! Clients that open a stream and do not read it: a manager buffers only a limited amount for each.

use prost::Message as _;
use skep_proto::swarmkit::{
    Annotations, AssignmentsRequest, ConfigReference, ConfigSpec, CreateConfigRequest, FileTarget,
    RemoveConfigRequest, RemoveServiceRequest, TaskState, WatchRequest, assignment::Item,
    config_reference, control_client::ControlClient, watch_client::WatchClient,
    watch_request::WatchEntry,
};
use skep_testkit::{skepd_process::SETTLE_LIMIT, wait};
use tokio::time::timeout;
use tonic::{Code, transport::Channel};

use crate::managers::{refusals::scene::Scene, support::start};

/// Size of each config.
const CONFIG_BYTES: usize = 900_000;
/// More than the buffer of a watch: 144 MB.
const WATCHED_CONFIGS: usize = 160;
/// Maximum growth of a manager's memory after all configs were created and removed.
const GROWTH_BYTES_MAX: u64 = 80 << 20;
/// Configs that are created and removed while a worker does not read.
const ASSIGNED_CONFIGS: usize = 20;
/// Maximum data in flight to the worker: the buffers of its connection, and one message.
const ASSIGNED_BYTES_MAX: usize = 8 << 20;

#[tokio::test]
async fn an_unread_watch_ends_and_uses_bounded_memory() {
    let manager = start("manager-1").await;
    manager.init().await.unwrap();
    let entry = WatchEntry { kind: "config".into(), action: 7, filters: Vec::new() };
    let request = WatchRequest { entries: vec![entry], ..Default::default() };
    let mut client = WatchClient::new(skep_ca::connect::unix(&manager.control()));
    let mut watch = client.watch(request).await.unwrap().into_inner();
    watch.message().await.unwrap().expect("it stands");

    let before = manager.resident_bytes().unwrap();
    let mut control = manager.control_client();
    for number in 0..WATCHED_CONFIGS {
        let id = create(&mut control, &format!("config-{number}")).await;
        control.remove_config(RemoveConfigRequest { config_id: id }).await.unwrap();
    }
    // Freed memory is returned to the system after a while.
    manager
        .wait_for("to need little memory", SETTLE_LIMIT, async |manager| {
            let grown = manager.resident_bytes().unwrap().saturating_sub(before);
            manager.status().await.map_err(|status| status.to_string())?;
            if grown < GROWTH_BYTES_MAX { Ok(()) } else { Err(format!("{} MiB more", grown >> 20)) }
        })
        .await
        .unwrap();

    let ended = async {
        loop {
            if let Err(status) = watch.message().await {
                return status;
            }
        }
    };
    let ended = timeout(SETTLE_LIMIT, ended).await.expect("the watch ends");
    assert_eq!(ended.code(), Code::Aborted, "{ended}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_does_not_read_gets_only_current_assignments() {
    let scene = Scene::new().await;
    let worker = scene.worker_session(0).await;
    let request = AssignmentsRequest { session_id: worker.session_id.clone() };
    let mut stream = worker.dispatcher().assignments(request).await.unwrap().into_inner();
    stream.message().await.unwrap().expect("a first message");

    let mut control = scene.control();
    for number in 0..ASSIGNED_CONFIGS {
        let name = format!("passing-{number}");
        let config_id = create(&mut control, &name).await;
        let task = scene
            .run_with(&name, &worker.node_id, vec![], vec![reference(&name, &config_id)])
            .await;
        let request = RemoveServiceRequest { service_id: task.service_id.clone() };
        control.remove_service(request).await.unwrap();
        let ended = worker.report(&task.id, TaskState::Shutdown);
        worker.dispatcher().update_task_status(ended).await.unwrap();
        // The report is written a moment later; until then the task uses the config.
        wait::until("the config to be removed", SETTLE_LIMIT, async || {
            let request = RemoveConfigRequest { config_id: config_id.clone() };
            control.remove_config(request).await
        })
        .await
        .unwrap();
    }
    let last = scene.run("last", &worker.node_id).await;

    let mut bytes = 0;
    let last_task = async {
        loop {
            let message = stream.message().await.unwrap().expect("the stream goes on");
            bytes += message.encoded_len();
            let items = message.changes.into_iter().filter_map(|it| it.assignment?.item);
            if items.into_iter().any(|item| matches!(item, Item::Task(task) if task.id == last.id))
            {
                return;
            }
        }
    };
    timeout(SETTLE_LIMIT, last_task).await.expect("the worker is told of its last task");
    assert!(bytes < ASSIGNED_BYTES_MAX, "{bytes} bytes had waited for the worker");
}

/// Creates a large config, and returns its ID.
async fn create(control: &mut ControlClient<Channel>, name: &str) -> String {
    let spec = ConfigSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        data: vec![b'x'; CONFIG_BYTES].into(),
        ..Default::default()
    };
    let created = control.create_config(CreateConfigRequest { spec: Some(spec) }).await.unwrap();
    created.into_inner().config.unwrap().id
}

fn reference(name: &str, id: &str) -> ConfigReference {
    let file = FileTarget { name: name.into(), mode: 0o444, ..Default::default() };
    ConfigReference {
        config_id: id.into(),
        config_name: name.into(),
        target: Some(config_reference::Target::File(file)),
    }
}
