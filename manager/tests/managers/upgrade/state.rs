//! State folders of released versions can be opened completely.

use std::path::{Path, PathBuf};

use regex_lite::Regex;
use skep_objects::{
    names,
    task::holder::{Fields, owner_of},
};
use skep_proto::{
    skep::{
        DaemonState, GetProjectRequest, VolumePin, deployments_client::DeploymentsClient,
        pinned_data::State,
    },
    swarmkit::{ListResourcesRequest, ListServicesRequest},
};
use skep_testkit::{
    described::{Described, differences},
    network::{self, Subnet},
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdOptions},
};

use super::released::{
    ReleasedState, json_values, previous_release, run_skep, states, with_repository,
};
use crate::managers::support::{create_surely, skepd, start};

/// The recorded commands, and the fields that may differ: relative times, node states, which a new
/// leader has to learn, and the size of the manager's machine.
const RECORDED: &[(&str, &[&str], &[&str])] = &[
    ("config.json", &["config", "ls"], &["CreatedAt", "UpdatedAt"]),
    ("config.inspect.json", &["config", "inspect"], &[]),
    ("secret.json", &["secret", "ls"], &["CreatedAt", "UpdatedAt"]),
    ("secret.inspect.json", &["secret", "inspect"], &[]),
    ("network.json", &["network", "ls"], &[]),
    ("network.inspect.json", &["network", "inspect"], &[]),
    ("service.json", &["service", "ls"], &[]),
    ("service.inspect.json", &["service", "inspect"], &[]),
    ("node.json", &["node", "ls"], &["Status", "EngineVersion"]),
    (
        "node.inspect.json",
        &["node", "inspect"],
        &[
            "Version",
            "UpdatedAt",
            "Status",
            "ManagerStatus",
            "EngineVersion",
            "MemoryBytes",
            "NanoCPUs",
        ],
    ),
    ("tasks.json", &["task", "ls"], &["CurrentState", "Error"]),
];

/// Starts this version with the state folder of a released one.
async fn open(release: &ReleasedState, kind: &str) -> Skepd {
    let mut manager = start("manager-1").await;
    manager.kill();
    release.unpack_state(kind, &manager.state_dir());
    manager.restart().await.unwrap();
    manager
}

/// Which `skep` reads a state.
enum Client {
    /// The client of the current version. It may add fields and omit empty ones.
    Current,
    /// The client of the release. It must print exactly what was recorded.
    Released(PathBuf),
}

impl Client {
    fn run(&self, manager: &Skepd, arguments: &[&str], input: &str) -> String {
        let current = skepd().with_file_name("skep");
        let program: &Path = match self {
            Client::Current => &current,
            Client::Released(program) => program,
        };
        run_skep(program, manager, arguments, input)
    }
}

/// Times have been printed as Go prints them since 2c7079a.
fn without_trailing_zeros(json: &str) -> String {
    Regex::new(r#"(\.\d*[1-9])0+Z""#).unwrap().replace_all(json, r#"${1}Z""#).into_owned()
}

fn compare(release: &ReleasedState, kind: &str, client: &Client, manager: &Skepd) {
    let skep = |arguments: &[&str]| client.run(manager, arguments, "");
    let mut found = Vec::new();
    for (file, command, changing) in RECORDED {
        let text = match command {
            [object, "inspect"] => {
                let ids = skep(&[object, "ls", "--quiet"]);
                let ids: Vec<&str> = ids.split_whitespace().collect();
                skep(&[*command, &ids].concat())
            }
            _ => skep(&[*command, &["--format", "json"]].concat()),
        };

        let described = |text: &str| {
            let mut described = Described::default();
            described.add_json(file, &json_values(text).into());
            described.without(changing)
        };
        let recorded = release.recorded(kind, file);
        let (recorded, printed) = match client {
            Client::Current => {
                let [recorded, printed] = [&recorded, &text]
                    .map(|text| described(&without_trailing_zeros(text)).without_empty());
                let printed = printed.within(&recorded);
                (recorded, printed)
            }
            Client::Released(_) => (described(&recorded), described(&text)),
        };
        found.extend(differences(&recorded, &printed, &[]));
    }

    assert!(
        found.is_empty(),
        "{}: {} differences:\n{}",
        release.name(),
        found.len(),
        found.join("\n")
    );
}

async fn check_open(release: &ReleasedState, client: &Client) {
    let manager = open(release, "open").await;
    manager.wait_until_active().await.unwrap();
    compare(release, "open", client, &manager);
    create_surely(&manager, "written-by-the-new-version").await;
}

async fn check_locked(release: &ReleasedState, client: &Client) {
    let manager = open(release, "locked").await;
    let locked = async |manager: &Skepd| match manager.status().await {
        Ok(status) if status.state() == DaemonState::Locked => Ok(()),
        other => Err(format!("{other:?}")),
    };
    manager.wait_for("the manager to be locked", SETTLE_LIMIT, locked).await.unwrap();
    client.run(&manager, &["swarm", "unlock"], &release.recorded("locked", "unlock-key.txt"));
    manager.wait_until_active().await.unwrap();
    compare(release, "locked", client, &manager);
    create_surely(&manager, "written-by-the-new-version").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_folder_of_a_released_version_can_be_opened() {
    for release in states() {
        check_open(&release, &Client::Current).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_state_folder_of_a_released_version_can_be_unlocked() {
    for release in states() {
        check_locked(&release, &Client::Current).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_command_line_unlocks_and_reads_its_state_as_before() {
    let Some(release) = previous_release() else { return };
    let client = Client::Released(release.skep_program());
    check_open(&release.state, &client).await;
    check_locked(&release.state, &client).await;
}

/// Each row that the release recorded of these lists is still there, apart from changing fields.
async fn check_rows(release: &ReleasedState, lists: &[(&str, &str)], changing: &[&str]) {
    let manager = open(release, "open").await;
    manager.wait_until_active().await.unwrap();
    for (file, command) in lists {
        let words: Vec<&str> = command.split(' ').chain(["--format", "json"]).collect();
        let printed = json_values(&Client::Current.run(&manager, &words, ""));
        let described = |row: &serde_json::Value| {
            let mut described = Described::default();
            described.add_json(file, row);
            described.without(changing)
        };
        let recorded = json_values(&release.recorded("open", file));
        assert!(!recorded.is_empty(), "{file} is empty");
        // A schedule may have added runs since.
        for recorded in recorded.iter().map(described) {
            let is_kept = printed.iter().any(|row| described(row).within(&recorded) == recorded);
            assert!(is_kept, "{command}: {recorded:?} is not in {printed:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_users_revisions_and_runs_are_kept() {
    let lists = [
        ("users.json", "user ls"),
        ("service-history.json", "service history held"),
        ("runs.json", "service runs nightly"),
    ];
    for release in states().into_iter().filter(ReleasedState::has_users) {
        check_rows(&release, &lists, &["CreatedAt", "Started"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_pins_certificates_and_receivers_are_kept() {
    let lists = [
        ("volumes.json", "volume ls"),
        ("certificates.json", "certificate ls"),
        ("receivers.json", "notify ls"),
    ];
    let releases = Vec::from_iter(states().into_iter().filter(ReleasedState::has_volumes));
    assert!(!releases.is_empty());
    for release in releases {
        // The manager may already have found something to tell the receiver, which is not there.
        check_rows(&release, &lists, &["Queued", "Error"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_variables_are_kept() {
    let releases: Vec<_> = states().into_iter().filter(ReleasedState::has_variables).collect();
    assert!(!releases.is_empty());
    for release in releases {
        let manager = open(&release, "open").await;
        manager.wait_until_active().await.unwrap();
        let list = ["env", "ls", "--project-name", "wiki", "--show-values"];
        assert_eq!(Client::Current.run(&manager, &list, ""), release.recorded("open", "env.txt"));
    }
}

/// The labels of `home` and the SSH address are also in the recorded output, which other tests
/// compare. Here the code that acts on them reads them.
#[tokio::test(flavor = "multi_thread")]
async fn released_origins_holders_and_ssh_addresses_are_kept() {
    let releases = Vec::from_iter(states().into_iter().filter(ReleasedState::has_origins));
    assert!(!releases.is_empty());
    for release in releases {
        let manager = open(&release, "open").await;
        manager.wait_until_active().await.unwrap();

        let request = GetProjectRequest { stack: "home".into(), ..Default::default() };
        let project = DeploymentsClient::new(manager.channel()).get_project(request).await;
        let inputs = project.unwrap().into_inner().record.unwrap().inputs;
        let key = inputs.iter().find(|input| input.name == "KEY").unwrap();
        assert!(key.digest != 0 && key.origins.len() == 1, "{inputs:?}");

        let listed = manager.control_client().list_services(ListServicesRequest::default()).await;
        let services = listed.unwrap().into_inner().services;
        let service = |name| services.iter().find(|it| names::service(it) == name).unwrap();
        assert_eq!(owner_of(service("home_guest")).as_deref(), Some("home_vpn"));
        let vpn = service("home_vpn").spec.as_ref().unwrap();
        assert_eq!(Fields::of(vpn.task.as_deref()).unwrap().host_config["Privileged"], true);

        let skep = |words: &[&str]| Client::Current.run(&manager, words, "");
        assert!(skep(&["service", "inspect", "home_vpn"]).contains("127.0.0.1:8090:80"));
        assert!(skep(&["node", "inspect", "worker-1"]).contains("ssh://root@worker-1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_machine_keeps_its_image_and_the_mark_in_its_pin() {
    if network::skipped() {
        return;
    }
    for release in with_repository() {
        // The state names the address of that machine, so it runs in a network of its own.
        let mut subnet = Subnet::claim().unwrap();
        let options = SkepdOptions::new(skepd(), "m1").on(subnet.add_host().unwrap());
        let mut manager = Skepd::start(options).await.unwrap();
        manager.kill();
        release.unpack("repository", "machine.tar.xz", &manager.state_dir());
        manager.restart().await.unwrap();
        manager.wait_until_active().await.unwrap();

        let image = |text: &str| {
            let row = json_values(text).remove(0);
            ["Name", "Tags", "Digest", "Copies", "UsedBy"].map(|field| row[field].clone())
        };
        let recorded = image(&release.recorded("repository", "images.json"));
        let has_copy = async |manager: &Skepd| {
            let listed = Client::Current.run(manager, &["image", "ls", "--format", "json"], "");
            if image(&listed) == recorded { Ok(()) } else { Err(listed) }
        };
        manager.wait_for("the copy of the image", SETTLE_LIMIT, has_copy).await.unwrap();

        let listed = manager.control_client().list_resources(ListResourcesRequest::default()).await;
        let resources = listed.unwrap().into_inner().resources;
        let pin: VolumePin =
            resources.iter().find_map(|resource| skep_records::decode(resource).ok()).unwrap();
        let data = pin.data.unwrap();
        assert!(
            data.state() == State::Matching && !data.id.is_empty() && data.generation > 0,
            "{data:?}"
        );
    }
}
