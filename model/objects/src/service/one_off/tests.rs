use skep_proto::{
    skep::one_off_options::Entrypoint,
    swarmkit::{Mount, NetworkAttachmentConfig, PortConfig, task_spec::Runtime},
};

use super::*;

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn web() -> ServiceSpec {
    let labels = |text: &str| {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let source = "{{.Service.Name}}-{{ .Task.Slot }}-{{.Node.ID}}".into();
    let container = ContainerSpec {
        command: words("server"),
        args: words("--listen"),
        env: words("A=1 B=2"),
        hostname: "www".into(),
        labels: labels("traefik.enable=true com.docker.stack.namespace=shop"),
        mounts: vec![Mount { source, ..Default::default() }],
        ..Default::default()
    };
    let network = NetworkAttachmentConfig { aliases: words("web"), ..Default::default() };
    let runtime = Some(Runtime::Container(container));
    let labels = labels(
        "com.docker.stack.namespace=shop skep.api-role=discovery skep.https=a.example \
         skep.canary=1 skep.volume-backup=files caddy=a.example swarm.cronjob.enable=true",
    );
    ServiceSpec {
        annotations: Some(Annotations { name: "shop_web".into(), labels, ..Default::default() }),
        task: Some(TaskSpec { runtime, networks: vec![network], ..Default::default() }.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 0 })),
        endpoint: Some(EndpointSpec { ports: vec![PortConfig::default()], ..Default::default() }),
        ..Default::default()
    }
}

fn container(spec: &ServiceSpec) -> &ContainerSpec {
    match &spec.task.as_ref().unwrap().runtime {
        Some(Runtime::Container(container)) => container,
        _ => panic!("no container"),
    }
}

#[test]
fn a_job_has_the_data_and_the_restrictions_of_its_service_but_not_its_traffic() {
    let job = run(&web(), "abc", &OneOffOptions::default());
    let Annotations { name, labels, .. } = job.annotations.clone().unwrap();
    assert_eq!(name, "shop_web-run-abc");
    assert_eq!(
        Vec::from_iter(labels.iter().map(|(key, value)| format!("{key}={value}"))),
        words(
            "com.docker.stack.namespace=shop skep.api-role=discovery skep.data-slot=1 \
             skep.run=shop_web skep.sticky=true"
        )
    );
    let container = container(&job);
    assert_eq!(container.mounts[0].source, "shop_web-1-{{.Node.ID}}");
    assert_eq!((container.hostname.as_str(), container.labels.len()), ("", 1));
    assert_eq!(container.healthcheck.as_ref().unwrap().test, ["NONE"]);
    assert!(job.task.as_ref().unwrap().networks[0].aliases.is_empty());
    assert!(job.endpoint.as_ref().unwrap().ports.is_empty());
    assert_eq!(ServiceSettings::of(&job).validate(), Ok(()));
    assert!(!sticky::is_sticky_in(|| None, &job), "the slot of its service is");
}

#[test]
fn options_replace_the_command_as_with_docker_run() {
    for (entrypoint, command, expected) in [
        (None, "", "server --listen"),
        (None, "migrate", "server migrate"),
        (Some("sh"), "", "sh"),
        (Some("sh"), "-c true", "sh -c true"),
    ] {
        let options = OneOffOptions {
            entrypoint: entrypoint.map(|text| Entrypoint { words: words(text) }),
            command: words(command),
            env: words("A=3"),
            ..Default::default()
        };
        let job = run(&web(), "abc", &options);
        let ContainerSpec { command, args, env, .. } = container(&job).clone();
        assert_eq!(([command, args].concat(), env), (words(expected), words("B=2 A=3")));
    }
}

#[test]
fn the_output_of_a_run_reaches_no_log_server() {
    for (given, expected) in
        [(None, "json-file"), (Some("syslog"), "json-file"), (Some("none"), "none")]
    {
        let log_driver = given.map(|name| Driver { name: name.into(), ..Default::default() });
        let task = Some(TaskSpec { log_driver, ..Default::default() }.into());
        let job = run(&ServiceSpec { task, ..Default::default() }, "key", &Default::default());
        assert_eq!(job.task.unwrap().log_driver.as_ref().unwrap().name, expected);
    }
}
