//! `service create` and `service update` pin images to the digests in a real registry.

use std::{
    io::{BufRead as _, BufReader},
    net::TcpListener,
    process::Command,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use skep_testkit::requirements::{missing_programs, skipped};

use crate::daemon::{
    docker_registry::{ACCOUNT, DOCKER_IMAGE, DockerRegistry, OCI_IMAGE},
    skepd::{Daemon, text},
};

/// A swarm whose user is logged in to a registry.
struct Setup {
    daemon: Daemon,
    registry: DockerRegistry,
}

impl Setup {
    fn start() -> Option<Setup> {
        let setup = Setup { registry: DockerRegistry::start()?, daemon: Daemon::init() };
        setup.log_in(ACCOUNT);
        Some(setup)
    }

    fn log_in(&self, account: &str) {
        let auth = json!({ "auth": BASE64_STANDARD.encode(account) });
        let config = json!({ "auths": { &self.registry.addr: auth } });
        self.daemon.write("config.json", &config.to_string());
    }

    /// Runs a shell command with lookups turned on. `$APP` is the repository. Returns its output
    /// and exit code.
    fn run(&self, command: &str) -> (String, i32) {
        let output = self.daemon.run(&format!(
            "export SKEP_RESOLVE_IMAGE= SKEP_ENGINE_CONFIG=. DOCKER_CONFIG=. APP={}/app; {command}",
            self.registry.addr
        ));
        (text(&output), output.status.code().unwrap())
    }

    /// Runs a command that has to succeed without a warning.
    fn succeed(&self, command: &str) -> String {
        let (output, code) = self.run(command);
        assert!(code == 0 && !output.contains("Warning"), "{command}: {output}");
        output
    }

    /// Runs a command that has to succeed with one warning.
    fn warn(&self, command: &str) -> String {
        let (output, code) = self.run(command);
        assert_eq!((code, output.matches("Warning").count()), (0, 1), "{command}: {output}");
        output
    }

    fn service(&self, name: &str) -> Value {
        let output = self.succeed(&format!("skep service inspect {name}"));
        serde_json::from_str::<Value>(&output).unwrap()[0].take()
    }

    /// The image of a service without its repository, and its platforms.
    fn pinned(&self, name: &str) -> (String, Value) {
        let task = &self.service(name)["Spec"]["TaskTemplate"];
        let image = task["ContainerSpec"]["Image"].as_str().unwrap();
        let image = image.strip_prefix(&format!("{}/app", self.registry.addr)).unwrap();
        (image.to_owned(), task["Placement"]["Platforms"].clone())
    }
}

fn at(tag: &str, descriptor: &Value) -> String {
    format!("{tag}@{}", descriptor["digest"].as_str().unwrap())
}

fn linux(architecture: &str) -> Value {
    json!([{ "Architecture": architecture, "OS": "linux" }])
}

#[test]
fn an_update_deploys_a_tag_that_was_pushed_again() {
    let Some(setup) = Setup::start() else { return };
    let first = at(":latest", &setup.registry.push_image("latest", DOCKER_IMAGE, "amd64", 1));
    assert!(setup.succeed("skep service create --dry-run --name web $APP").contains(&first));
    setup.succeed("skep service create -d --name web $APP");
    assert_eq!(setup.pinned("web"), (first.clone(), linux("amd64")));
    setup.succeed("skep service update -d --image $APP web");
    assert_eq!(setup.service("web")["PreviousSpec"], Value::Null);

    let second = at(":latest", &setup.registry.push_image("latest", DOCKER_IMAGE, "arm64", 2));
    setup.succeed("skep service update -d --force web");
    assert!(setup.succeed("skep service update --dry-run --image $APP web").contains(&second));
    assert_eq!(setup.pinned("web").0, first);
    setup.succeed("skep service update -d --image $APP:latest web");
    assert_eq!(setup.pinned("web"), (second, linux("arm64")));

    setup.succeed(&format!("skep service create -d --name old $APP{first}"));
    assert_eq!(setup.pinned("old"), (first, linux("amd64")));
    setup.succeed("skep service create -d --name flag --no-resolve-image $APP");
    setup.succeed("SKEP_RESOLVE_IMAGE=never skep service create -d --name variable $APP");
    for name in ["flag", "variable"] {
        assert_eq!(setup.pinned(name), (String::new(), Value::Null));
    }
}

#[test]
fn images_and_platforms_are_those_that_the_docker_cli_writes() {
    let Some(setup) = Setup::start() else { return };
    let index =
        setup.registry.push_index("multi", &["linux/amd64", "linux/arm", "unknown/unknown"]);
    let oci = setup.registry.push_image("oci", OCI_IMAGE, "amd64", 1);
    let single = setup.registry.push_image("single", DOCKER_IMAGE, "s390x", 1);
    let platforms = json!([linux("amd64")[0], { "OS": "linux" }, { "Architecture": "unknown", "OS": "unknown" }]);
    let cases = [
        ("multi", index, platforms),
        ("oci", oci, Value::Null),
        ("single", single, linux("s390x")),
    ];
    for (tag, descriptor, platforms) in &cases {
        setup.succeed(&format!("skep service create -d --name {tag} $APP:{tag}"));
        assert_eq!(setup.pinned(tag), (at(&format!(":{tag}"), descriptor), platforms.clone()));
    }
    if skipped(missing_programs("comparisons with Docker's CLI", &["docker"])) {
        return;
    }
    for (tag, ..) in cases {
        setup.succeed(&format!(
            "docker -H unix://$PWD/docker.sock service create -d --with-registry-auth --name docker-{tag} $APP:{tag}"
        ));
        assert_eq!(setup.pinned(&format!("docker-{tag}")), setup.pinned(tag));
        let update = format!("skep service update --dry-run --image $APP:{tag} docker-{tag}");
        assert!(setup.succeed(&update).starts_with("No changes."));
    }
}

#[test]
fn a_failed_lookup_leaves_the_image_as_written() {
    let Some(setup) = Setup::start() else { return };
    setup.registry.push_image("latest", DOCKER_IMAGE, "amd64", 1);
    let output = setup.warn("skep service create -d --name missing $APP:missing");
    assert!(output.contains("the registry has no image"), "{output}");
    setup.log_in("ann:wrong");
    let output = setup.warn("skep service create -d --name web $APP");
    assert!(output.contains("unauthorized") && !output.contains("wrong"), "{output}");
    assert_eq!(setup.pinned("web"), (String::new(), Value::Null));
}

#[test]
fn an_unreachable_registry_restarts_nothing_unless_forced() {
    let Some(mut setup) = Setup::start() else { return };
    let image = at(":latest", &setup.registry.push_image("latest", DOCKER_IMAGE, "amd64", 1));
    setup.succeed("skep service create -d --name web $APP");
    setup.registry.stop();
    let (output, code) = setup.run("skep service update -d --image $APP web");
    assert!(code == 1 && output.starts_with("Error: cannot check"), "{output}");
    assert_eq!(setup.service("web")["PreviousSpec"], Value::Null);

    let output = setup.warn("skep service update -d --image $APP --replicas 2 web");
    assert!(output.contains("keeps its current digest"), "{output}");
    assert_eq!(setup.service("web")["Spec"]["Mode"]["Replicated"]["Replicas"], 2);
    assert_eq!(setup.pinned("web"), (image, linux("amd64")));

    setup.warn("skep service update -d --image $APP --force web");
    assert_eq!(setup.pinned("web").0, "");
}

#[test]
fn a_credential_helper_supplies_the_password() {
    let Some(setup) = Setup::start() else { return };
    let image = at(":latest", &setup.registry.push_image("latest", DOCKER_IMAGE, "amd64", 1));
    setup.daemon.write("config.json", r#"{"credsStore": "test"}"#);
    let output = setup.warn("skep service create --dry-run $APP");
    assert!(output.contains("docker-credential-test: cannot run it"), "{output}");

    let script = r#"#!/bin/sh
[ "$1 $(cat)/app" = "get $APP" ] && echo '{"Username": "ann", "Secret": "secret"}'"#;
    setup.daemon.write("script", script);
    setup.succeed("install script docker-credential-test");
    setup.succeed("PATH=$PWD:$PATH skep service create -d --name web --with-registry-auth $APP");
    assert_eq!(setup.pinned("web").0, image);
}

#[test]
fn lookups_use_the_proxy_in_the_environment() {
    let daemon = Daemon::init();
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut skep = Command::new(crate::daemon::skepd::SKEP);
    skep.args(["service", "create", "--detach", "registry.test/app"]).env_clear();
    skep.env("SKEP_SOCKET", daemon.socket()).env("SKEP_ENGINE_CONFIG", daemon.folder());
    skep.env("HTTPS_PROXY", format!("http://{}", proxy.local_addr().unwrap()));
    let request = std::thread::spawn(move || {
        BufReader::new(proxy.accept().unwrap().0).lines().next().unwrap().unwrap()
    });
    let output = skep.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(request.join().unwrap(), "CONNECT registry.test:443 HTTP/1.1");
}

#[test]
fn a_stack_deploys_a_tag_that_was_pushed_again_and_nothing_else() {
    let Some(mut setup) = Setup::start() else { return };
    // Without tasks, a deployment ends as soon as its specs are stored.
    let service = "{image: $APP, deploy: {replicas: 0, update_config: {monitor: 1ms}}}";
    setup.daemon.write("compose.yaml", &format!("services: {{a: {service}, b: {service}}}"));
    let deploy = "skep stack deploy -q -c compose.yaml shop";
    let first = at(":latest", &setup.registry.push_image("latest", DOCKER_IMAGE, "amd64", 1));
    if !skipped(missing_programs("comparisons with Docker's CLI", &["docker"])) {
        setup.run("docker -H unix://$PWD/docker.sock stack deploy --with-registry-auth -c compose.yaml shop");
        assert_eq!(setup.succeed(deploy), "");
    }
    setup.succeed(deploy);
    assert_eq!(setup.pinned("shop_a"), (first.clone(), linux("amd64")));

    let second = at(":latest", &setup.registry.push_image("latest", DOCKER_IMAGE, "amd64", 2));
    for when in ["never", "changed"] {
        assert_eq!(setup.succeed(&format!("{deploy} --resolve-image {when}")), "");
    }
    assert_eq!(setup.succeed(deploy), "Updating service shop_a\nUpdating service shop_b\n");
    assert_eq!(setup.pinned("shop_b").0, second);
    setup.succeed(&format!("skep service update -d --image $APP{first} shop_a"));
    assert_eq!(setup.succeed(deploy), "Updating service shop_a\n");

    setup.registry.stop();
    assert!(!setup.warn(deploy).contains("Updating"));
    assert_eq!(setup.pinned("shop_a"), (second, linux("amd64")));
    setup.succeed("skep stack rollback -q --to 1 shop");
    assert_eq!(setup.pinned("shop_a").0, first);
}

#[test]
fn no_image_of_a_project_changes_unnoticed_and_a_database_keeps_its_major_version() {
    let Some(setup) = Setup::start() else { return };
    let release = |major: u32, minor: u32| {
        let env = [format!("PG_MAJOR={major}"), format!("MINOR={minor}")];
        let config = json!({ "architecture": "amd64", "os": "linux", "config": { "Env": env } });
        at(":latest", &setup.registry.push_config("latest", OCI_IMAGE, &config))
    };
    let file = "{services: {db: {image: $APP, pull_policy: '${POLICY:-}', volumes: [data:/data]}}, volumes: {data: }}";
    setup
        .daemon
        .write("compose.yaml", &file.replace("volumes: [", "deploy: {replicas: 0}, volumes: ["));
    let up = "skep up -q -p shop";
    let first = release(17, 1);
    setup.succeed(up);

    assert_eq!(setup.pinned("shop_db").0, first);
    let second = release(17, 2);
    let said = setup.succeed(up);
    assert!(
        said.contains("add --pull always") && said.contains(&second[":latest@".len()..]),
        "{said}"
    );
    assert_eq!(setup.pinned("shop_db").0, first);
    setup.succeed(&format!("{up} --yes"));
    assert_eq!(setup.pinned("shop_db").0, second);

    let third = release(18, 0);
    assert!(setup.warn(up).contains("has data of PostgreSQL 17"));
    setup.succeed(&format!("POLICY=never {up}"));
    assert_eq!(setup.pinned("shop_db").0, second);
    assert!(setup.succeed(&format!("POLICY=never {up} --pull always")).contains(&third));
    assert_eq!(setup.pinned("shop_db").0, third);
}

#[test]
fn a_tag_of_another_major_version_needs_consent() {
    let Some(setup) = Setup::start() else { return };
    for (tag, major) in [("17.1", 17), ("17.2", 17), ("18.0", 18)] {
        let config = json!({ "os": "linux", "config": { "Env": [format!("PG_MAJOR={major}")] } });
        setup.registry.push_config(tag, OCI_IMAGE, &config);
    }
    let db = "{image: '$APP:$TAG', deploy: {replicas: 0}, volumes: [data:/data]}";
    setup.daemon.write("compose.yaml", &format!("{{services: {{db: {db}}}, volumes: {{data: }}}}"));
    setup.succeed("TAG=17.1 skep up -q -p shop && TAG=17.2 skep up -q -p shop");

    let (said, code) = setup.run("TAG=18.0 skep up -q -p shop");

    assert!(code == 1 && said.contains("has data of PostgreSQL 17"), "{said}");
    assert!(setup.pinned("shop_db").0.starts_with(":17.2@"));
    setup.warn("TAG=18.0 skep up -q -p shop --yes");
}

#[test]
fn a_database_whose_running_version_is_unknown_keeps_its_image() {
    let Some(setup) = Setup::start() else { return };
    let config = json!({ "os": "linux", "config": { "Env": ["PG_MAJOR=18"] } });
    setup.registry.push_config("latest", OCI_IMAGE, &config);
    let db = "{image: $APP, deploy: {replicas: 0}, volumes: [data:/data]}";
    setup.daemon.write("compose.yaml", &format!("{{services: {{db: {db}}}, volumes: {{data: }}}}"));
    setup.succeed("skep up -q -p shop --pull never");
    assert!(setup.warn("skep up -q -p shop").contains("may be another major version"));
    assert_eq!(setup.pinned("shop_db").0, ":latest");
}

#[test]
fn a_login_goes_to_the_nodes_only_for_an_image_that_needs_it() {
    for (registry, is_sent) in
        [(DockerRegistry::start(), true), (DockerRegistry::start_public(), false)]
    {
        let Some(registry) = registry else { return };
        let setup = Setup { registry, daemon: Daemon::init() };
        setup.log_in(ACCOUNT);
        setup.registry.push_image("latest", OCI_IMAGE, "amd64", 1);
        setup.daemon.write("compose.yaml", "services: {web: {image: $APP, scale: 0}}");

        let said = setup.succeed("skep up -p shop");

        assert_eq!(said.contains("shop_web get your registry login"), is_sent, "{said}");
    }
}
