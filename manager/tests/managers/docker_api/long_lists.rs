//! Lists that have several pages.

use serde_json::{Value, json};
use skep_client::backend::PAGE_OBJECTS_MAX;
use skep_proto::{
    skep::{ListTaskPagesRequest, lists_client::ListsClient},
    swarmkit::ListTasksRequest,
};
use skep_testkit::skepd_process::SETTLE_LIMIT;

use super::client::ask;
use crate::managers::support::cluster;

const TASKS: usize = 2 * PAGE_OBJECTS_MAX + 1;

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
        for expected in ids.chunks(PAGE_OBJECTS_MAX) {
            let page = pages.message().await.unwrap().unwrap().tasks;
            assert_eq!(Vec::from_iter(page.into_iter().map(|task| task.id)), expected);
        }
        assert_eq!(pages.message().await.unwrap(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn services_configs_and_secrets_are_whole_on_every_page() {
    let cluster = cluster(2).await;
    let leader = &cluster.managers[cluster.leader().await.unwrap()];
    let (count, large) = (PAGE_OBJECTS_MAX + 2, "eHl6".repeat(130_000));
    let data = |number: usize| if number.is_multiple_of(50) { &large } else { "eA==" };
    let template = json!({ "ContainerSpec": { "Image": "nginx" } });
    for number in 0..count {
        let name = number.to_string();
        let mode = if number == 0 {
            json!({ "Global": {} })
        } else {
            json!({ "Replicated": { "Replicas": number % 2 } })
        };
        let service = json!({ "Name": name, "TaskTemplate": template, "Mode": mode });
        let payload = json!({ "Name": name, "Data": data(number) });
        for (kind, spec) in [("services", &service), ("configs", &payload), ("secrets", &payload)] {
            assert_eq!(
                ask(leader, "POST", &format!("/{kind}/create"), spec.to_string()).await.0,
                201
            );
        }
    }

    for manager in &cluster.managers {
        let list = async |path: &str| {
            let objects: Vec<Value> =
                serde_json::from_str(&ask(manager, "GET", path, "").await.1).unwrap();
            let number =
                |object: &Value| object["Spec"]["Name"].as_str().unwrap().parse::<usize>().unwrap();
            let mut objects =
                Vec::from_iter(objects.into_iter().map(|object| (number(&object), object)));
            objects.sort_by_key(|(number, _)| *number);
            objects
        };
        let numbers =
            |objects: &[(usize, Value)]| Vec::from_iter(objects.iter().map(|(number, _)| *number));
        let (configs, secrets) = (list("/configs").await, list("/secrets").await);
        assert_eq!(
            [numbers(&configs), numbers(&secrets)],
            [(); 2].map(|()| Vec::from_iter(0..count))
        );
        assert!(configs.iter().all(|(number, config)| config["Spec"]["Data"] == data(*number)));
        assert!(secrets.iter().all(|(_, secret)| secret["Spec"]["Data"].is_null()));

        let replicated = "filters=%7B%22mode%22%3A%5B%22replicated%22%5D%7D";
        let services = list(&format!("/services?status=true&{replicated}")).await;
        assert_eq!(numbers(&services), Vec::from_iter(1..count));
        assert!(
            services
                .iter()
                .all(|(number, service)| service["ServiceStatus"]["DesiredTasks"] == number % 2)
        );
    }
}
