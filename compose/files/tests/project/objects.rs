//! Fields that `docker stack deploy` refuses or ignores, and errors in values. What both do is
//! compared with Docker itself in `ctl/tests/stack_files`.

use skep_compose::{Condition, Dependency};
use skep_proto::swarmkit::{mount, secret_reference::Target, service_spec::Mode};

use super::{file, service};

#[test]
fn services_start_after_what_they_depend_on() {
    let text = "\
services:
  web:
    image: a
    depends_on:
      db: {condition: service_healthy}
      migration: {condition: service_completed_successfully}
      cache: {condition: service_started, required: false}
      none: {condition: service_started, required: false}
  worker: {image: a, depends_on: [db]}
  db: {image: a}
  migration: {image: a}
  cache: {image: a}
";

    let objects = file(text).objects().unwrap();
    let after = |service: &str, condition, required| Dependency {
        service: service.into(),
        condition,
        required,
        restart: false,
    };
    assert_eq!(
        objects.services[0].after,
        [
            after("shop_db", Condition::Healthy, true),
            after("shop_migration", Condition::Completed, true),
            after("shop_cache", Condition::Started, false),
        ]
    );
    assert_eq!(objects.services[1].after, [after("shop_db", Condition::Started, true)]);
}

#[test]
fn older_fields_set_what_newer_ones_set() {
    let services = service("cpus: 0.5\nmem_limit: 1g\nmemswap_limit: 1.5g\nmem_reservation: 512m\npids_limit: 50\nscale: 3").services();
    let task = services["web"].task.clone().unwrap();
    let resources = task.resources.clone().unwrap();
    let limits = resources.limits.unwrap();
    assert_eq!((limits.nano_cpus, limits.memory_bytes), (500_000_000, 1 << 30));
    assert_eq!(
        (resources.swap_bytes, resources.reservations.unwrap().memory_bytes),
        (Some(1 << 29), 1 << 29)
    );
    assert_eq!(super::container(&services["web"]).pids_limit, 50);
    assert!(matches!(&services["web"].mode, Some(Mode::Replicated(own)) if own.replicas == 3));
}

#[test]
fn tmpfs_and_shm_size_become_mounts() {
    let container =
        service("shm_size: 128m\ntmpfs: [/run, \"/tmp:size=64m,mode=1777,noexec\"]").container();
    let mounts: Vec<_> = container
        .mounts
        .iter()
        .map(|mount| {
            assert_eq!(mount.r#type(), mount::Type::Tmpfs);
            let options = mount.tmpfs_options.clone().unwrap_or_default();
            (mount.target.as_str(), options.size_bytes, options.mode, options.options)
        })
        .collect();
    assert_eq!(
        mounts,
        [
            ("/run", 0, 0, String::new()),
            ("/tmp", 64 << 20, 0o1777, r#"[["noexec"]]"#.into()),
            ("/dev/shm", 128 << 20, 0, String::new()),
        ]
    );
}

#[test]
fn tmpfs_options_that_engines_reject_are_left_out_with_a_note() {
    let files = service("tmpfs: /t:rw,nosuid,uid=1000,size=50%,noexec,exec,ro");
    let mount = files.container().mounts.remove(0);
    assert!(mount.readonly);
    assert_eq!(mount.tmpfs_options.unwrap().options, r#"[["exec"]]"#);
    assert_eq!(
        files.load().unwrap().notes()[0].reason,
        "'uid=1000,size=50%' is not supported in swarm mode, so /t is mounted without it"
    );
}

#[test]
fn a_mode_in_a_string_is_octal() {
    for (mode, expected) in
        [("'440'", 0o440), ("'${M:-440}'", 0o440), ("0440", 0o440), ("0o440", 0o440), ("440", 440)]
    {
        let files = file(&format!(
            "services: {{a: {{image: a, secrets: [{{source: k, mode: {mode}}}]}}}}\nsecrets: {{k: {{external: true}}}}"
        ));
        for files in [file(&files.load().unwrap().to_yaml()), files] {
            let Target::File(target) = files.container().secrets.remove(0).target.unwrap();
            assert_eq!(target.mode, expected, "{mode}");
        }
    }
}

#[test]
fn a_platform_is_a_system_or_an_architecture_or_both() {
    for (platform, expected) in [
        ("linux", &["linux/"][..]),
        ("Windows", &["windows/"]),
        ("amd64", &["/amd64"]),
        ("linux/x86-64", &["linux/amd64"]),
        ("linux/arm64/v8", &["linux/arm64"]),
        ("''", &[]),
    ] {
        let task =
            service(&format!("platform: {platform}")).services()["web"].task.clone().unwrap();
        let platforms = &task.placement.as_ref().unwrap().platforms;
        let found: Vec<_> = platforms
            .iter()
            .map(|platform| format!("{}/{}", platform.os, platform.architecture))
            .collect();
        assert_eq!(found, expected);
    }
}

#[test]
fn logging_options_need_no_driver() {
    let task =
        service("logging: {options: {max-size: 1m}}").services()["web"].task.clone().unwrap();
    let driver = task.log_driver.as_ref().unwrap();
    assert_eq!((driver.name.as_str(), driver.options["max-size"].as_str()), ("", "1m"));
}

#[test]
fn groups_dns_options_and_privileges_are_set() {
    let container = service("group_add: [audio, 44]\ndns_opt: [ndots:1]\nsecurity_opt: [no-new-privileges, \"label:type:spc_t\"]").container();
    assert_eq!(container.groups, ["audio", "44"]);
    assert_eq!(container.dns_config.unwrap().options, ["ndots:1"]);
    let privileges = container.privileges.unwrap();
    assert!(privileges.no_new_privileges);
    assert_eq!(privileges.selinux_context.unwrap().r#type, "spc_t");
}

#[test]
fn errors_name_the_value_and_what_to_write() {
    for (fields, error) in [
        ("deploy: {replicas: many}", "services.web.deploy.replicas: 'many': write a number"),
        (
            "deploy: {mode: global, replicas: 2}",
            "services.web.deploy.replicas: a global service has a task on each node: remove it",
        ),
        (
            "deploy: {mode: single}",
            "services.web.deploy.mode: 'single': write replicated, global, replicated-job or global-job",
        ),
        (
            "stop_grace_period: 30",
            "services.web.stop_grace_period: '30': write a duration such as 10s, 1m30s or 500ms",
        ),
        (
            "mem_limit: 1q",
            "services.web.mem_limit: '1q': write a number and b, k, m, g, t or p, such as 512m",
        ),
        ("tty: maybe", "services.web.tty: 'maybe': write true or false"),
        ("ports: [web]", "services.web.ports: invalid port 'web'"),
        (
            "volumes: [\"data:/data\"]",
            "services.web.volumes: 'data' is not declared: add it under 'volumes'",
        ),
        (
            "networks: [front]",
            "services.web.networks: 'front' is not declared: add it under 'networks'",
        ),
        ("secrets: [key]", "services.web.secrets: 'key' is not declared: add it under 'secrets'"),
        ("environment: text", "services.web.environment: a string: write a mapping"),
        ("command: \"echo 'a\"", "services.web.command: missing closing quote"),
        ("depends_on: [db]", "services.web.depends_on: there is no service 'db'"),
        (
            "restart: sometimes",
            "services.web.restart: 'sometimes': write no, always, unless-stopped, on-failure or on-failure:COUNT",
        ),
        (
            "secrets:\n  - source: a\n    mode: 999",
            "services.web.secrets: 'a' is not declared: add it under 'secrets'",
        ),
    ] {
        assert_eq!(
            service(fields).error(),
            format!("compose.yaml:{}: {error}", if fields.contains('\n') { 5 } else { 4 })
        );
    }

    assert_eq!(
        file("services:\n  web: {}").error(),
        "compose.yaml:2: services.web: missing 'image: NAME'"
    );
    assert_eq!(
        file("services:\n  web: {image: A}").error(),
        "compose.yaml:2: services.web.image: invalid image 'A': write the name in lower case"
    );
}
