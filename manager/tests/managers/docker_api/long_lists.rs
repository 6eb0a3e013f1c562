//! Lists of tasks that have several pages.

use serde_json::{Value, json};
use skep_client::backend::PAGE_TASKS;
use skep_proto::{
    skep::{ListTaskPagesRequest, lists_client::ListsClient},
    swarmkit::ListTasksRequest,
};
use skep_testkit::skepd_process::SETTLE_LIMIT;

use super::client::ask;
use crate::managers::support::cluster;

const TASKS: usize = 2 * PAGE_TASKS + 1;

#[tokio::test(flavor = "multi_thread")]
async fn each_manager_lists_every_task_once() {
    let cluster = cluster(2).await;
    let leader = &cluster.managers[cluster.leader().await.unwrap()];
    let template = json!({ "ContainerSpec": { "Image": "nginx" } });
    let spec = json!({ "Name": "web", "TaskTemplate": template, "Mode": { "Replicated": { "Replicas": TASKS } } });
    assert_eq!(ask(leader, "POST", "/services/create", spec.to_string()).await.0, 201);
    let created = leader.wait_for("all tasks", SETTLE_LIMIT, async |leader| {
        let listed = leader.control_client().list_tasks(ListTasksRequest::default()).await.unwrap();
        let ids = Vec::from_iter(listed.into_inner().tasks.into_iter().map(|task| task.id));
        if ids.len() == TASKS { Ok(ids) } else { Err(ids.len()) }
    });
    let ids = created.await.unwrap();

    for manager in &cluster.managers {
        let (status, text) = ask(manager, "GET", "/tasks", "").await;
        let tasks: Vec<Value> = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (
                status,
                Vec::from_iter(tasks.iter().map(|task| task["ID"].as_str().unwrap().to_owned()))
            ),
            (200, ids.clone())
        );
        assert!(tasks.iter().all(|task| task["Spec"]["ContainerSpec"]["Image"] == "nginx"));

        let request = ListTaskPagesRequest::default();
        let mut pages = ListsClient::new(manager.channel())
            .list_task_pages(request)
            .await
            .unwrap()
            .into_inner();
        for expected in ids.chunks(PAGE_TASKS) {
            let page = pages.message().await.unwrap().unwrap().tasks;
            assert_eq!(Vec::from_iter(page.into_iter().map(|task| task.id)), expected);
        }
        assert_eq!(pages.message().await.unwrap(), None);
    }
}
