//! Fields without effect get a warning that says what to write instead.

use super::service;

fn notes(fields: &str) -> Vec<String> {
    let files = service(fields);
    let project = files.load().unwrap();
    assert!(files.objects().is_ok(), "notes are not errors");
    project.notes().iter().map(|note| files.short(&note.to_string())).collect()
}

#[test]
fn unsupported_fields_have_notes() {
    assert_eq!(
        notes("build: .\ncontainer_name: web\nprivileged: true\ndevices: [\"/dev/a:/dev/a\"]"),
        [
            "compose.yaml:4: services.web.build: swarm mode does not build images; add --build, or push the image to a registry and set 'image' to it",
            "compose.yaml:5: services.web.container_name: the tasks of a service cannot share a name; use the service name to reach it",
            "compose.yaml:6: services.web.privileged: not supported in swarm mode; list the capabilities it needs in cap_add",
            "compose.yaml:7: services.web.devices: not supported in swarm mode; a task cannot open a device, not even a mounted one; deploy the project with 'skep up'",
        ]
    );
}

#[test]
fn misleading_values_have_notes() {
    assert_eq!(
        notes(
            "restart: \"no\"\nports: [\"127.0.0.1:80:80\"]\nsecurity_opt: [\"apparmor:mine\"]\nenvironment: {TAG: 1.10}"
        ),
        [
            "compose.yaml:4: services.web.restart: a swarm restarts tasks that exit; write deploy.restart_policy.condition: none, or a job with deploy.mode: replicated-job",
            "compose.yaml:5: services.web.ports: the port is open on all addresses of a node, not only on 127.0.0.1; limit it with a firewall",
            "compose.yaml:6: services.web.security_opt: 'apparmor:mine' is not supported in swarm mode",
            "compose.yaml:7: services.web.environment.TAG: 1.10 is not a string in YAML, so the value becomes 1.1; write \"1.10\" in quotes",
        ]
    );
}

#[test]
fn empty_and_false_values_have_no_note() {
    let fields = "privileged: false\nlinks: []\nrestart: always\nipc: \"\"\nenvironment: {TAG: \"1.10\", B: 2}\nexpose: [80]\nx-mine: {build: 1}";
    assert_eq!(notes(fields), Vec::<String>::new());
}

#[test]
fn a_relative_bind_is_a_warning_that_strict_does_not_count() {
    let files = service("volumes: [./a:/a, /b:/b, {type: bind, source: c, target: /c}]");
    let project = files.load().unwrap();
    assert!(project.notes().is_empty());
    let warnings = Vec::from_iter(project.relative_binds().iter().map(ToString::to_string));
    assert!(warnings.len() == 2 && warnings[0].contains("'./a' is not sent"), "{warnings:?}");
}
