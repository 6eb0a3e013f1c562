//! The fixed addresses of services.

use skep_objects::labels::RESERVED_ADDRESSES;

use super::*;

/// An allocator with the network `lan`, whose gateway is 172.20.0.1.
async fn begin() -> Running {
    let running = Running::begin().await;
    running.put(sized("lan", &["172.20.0.0/29"])).await;
    running
}

fn on_lan(address: Option<&str>) -> TaskSpec {
    let addresses = Vec::from_iter(address.map(str::to_owned));
    let config =
        NetworkAttachmentConfig { target: "n-lan".into(), addresses, ..Default::default() };
    TaskSpec { networks: vec![config], ..Default::default() }
}

/// A service without a virtual IP.
fn member(id: &str, address: Option<&str>) -> Service {
    let mut service = service(id, Some(EndpointSpec { mode: 1, ports: Vec::new() }));
    service.spec.as_mut().unwrap().task = Some(on_lan(address).into());
    service
}

fn replica(id: &str, service: &str, slot: u64, address: Option<&str>) -> Task {
    Task { slot, spec: Some(on_lan(address).into()), ..task(id, service, &[]) }
}

impl Running {
    async fn gets(&self, task: Task, address: &str) {
        let id = task.id.clone();
        self.put(task).await;
        self.eventually(format!("n-lan {address}/29"), |view| addresses(view, &id)).await;
    }

    async fn waits(&self, task: Task, assignee: &str) {
        let id = task.id.clone();
        self.put(task).await;
        let why = format!("address 172.20.0.2 is in use by {assignee}; choose another");
        self.until(&id, &format!("NEW network lan: {why}")).await;
    }
}

#[tokio::test]
async fn the_address_of_a_stopped_service_is_given_to_nobody_until_the_service_is_removed() {
    let mut running = begin().await;
    running.put(member("dns", Some("172.20.0.2"))).await;
    running.put(member("web", None)).await;
    running.change_leader();

    running.gets(replica("web1", "web", 1, None), "172.20.0.3").await;
    running.waits(replica("plain", "", 0, Some("172.20.0.2")), "service dns").await;

    running.remove::<Service>("dns").await;
    running.eventually("n-lan 172.20.0.2/29".into(), |view| addresses(view, "plain")).await;
}

#[tokio::test]
async fn a_service_reserves_the_addresses_of_those_that_are_created_later() {
    let running = begin().await;
    running.settle().await;
    let mut first = member("db", None);
    let spec = first.spec.as_mut().unwrap();
    spec.endpoint = None;
    let labels = &mut spec.annotations.as_mut().unwrap().labels;
    labels.insert(RESERVED_ADDRESSES.into(), "172.20.0.2,172.20.0.4".into());

    running.put(first).await;
    running.gets(replica("db1", "db", 1, None), "172.20.0.5").await;

    assert_eq!(vips(&running.store.view(), "db"), "n-lan 172.20.0.3/29");
    running.put(member("dns", Some("172.20.0.2"))).await;
    running.gets(replica("dns1", "dns", 1, Some("172.20.0.2")), "172.20.0.2").await;
}

#[tokio::test]
async fn only_the_tasks_of_one_slot_share_an_address_and_the_last_one_frees_it() {
    for changes_leader in [false, true] {
        let mut running = begin().await;
        let fixed = |id, slot| replica(id, "dns", slot, Some("172.20.0.2"));
        running.put(member("dns", Some("172.20.0.2"))).await;
        running.gets(fixed("old", 1), "172.20.0.2").await;

        running.gets(fixed("successor", 1), "172.20.0.2").await;
        if changes_leader {
            running.change_leader();
        }
        running.waits(fixed("second", 2), "task old").await;
        assert_eq!(audit::audit(&running.store.view()), []);

        running.report("old", TaskState::Shutdown).await;
        running.settle().await;
        assert!(running.shown("second").contains("in use by task successor"));
        running.report("successor", TaskState::Failed).await;
        running.until("second", "pending task scheduling ").await;
    }
}
