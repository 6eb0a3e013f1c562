//! The jobs for the steps of `pre_start`.

use skep_compose::Condition;
use skep_objects::volumes::spec_name;

use crate::{container, file, service};

const FILE: &str = "
services:
  web:
    image: shop:2
    entrypoint: serve
    user: app
    environment: {MODE: live, DEBUG: '0'}
    ports: ['80:80']
    depends_on: [db]
    pre_start:
      - {command: migrate --all, environment: {MODE: setup}}
      - {image: busybox, command: [chown, app, /data], working_dir: /data}
  db: {image: postgres}
";

#[test]
fn a_step_waits_for_the_dependencies_and_the_steps_before_it() {
    let objects = file(FILE).objects().unwrap();
    let order = objects.services.iter().map(|service| {
        let after = service.after.iter().map(|dependency| match dependency.condition {
            Condition::Completed => format!(" {} completed", dependency.service),
            _ => format!(" {}", dependency.service),
        });
        format!("{}:{}", spec_name(&service.spec), after.collect::<String>())
    });
    let expected = [
        "shop_web-pre-start-1: shop_db",
        "shop_web-pre-start-2: shop_db shop_web-pre-start-1 completed",
        "shop_web: shop_db shop_web-pre-start-1 completed shop_web-pre-start-2 completed",
        "shop_db:",
    ];
    assert_eq!(Vec::from_iter(order), expected);
}

#[test]
fn a_step_has_what_its_service_has_unless_it_sets_it() {
    let services = file(FILE).services();
    let first = container(&services["web-pre-start-1"]);
    assert_eq!((first.image.as_str(), first.user.as_str()), ("shop:2", "app"));
    assert_eq!(
        (first.command.join(" "), first.args.join(" ")),
        ("".into(), "migrate --all".into())
    );
    assert_eq!(first.env, ["DEBUG=0", "MODE=setup"]);
    let second = container(&services["web-pre-start-2"]);
    assert_eq!([second.image, second.user, second.dir], ["busybox:latest", "", "/data"]);
    assert!(services["web-pre-start-1"].endpoint.as_ref().unwrap().ports.is_empty());
}

#[test]
fn steps_that_cannot_run_as_written_are_refused() {
    for (step, expected) in [
        ("{command: x, per_replica: true}", "a step runs once for its service"),
        ("{command: x, privileged: true}", "not supported in swarm mode"),
        ("{user: root}", "missing 'command: COMMAND'"),
        (&["{command: x}"; 21].join(", "), "more than 20 steps"),
    ] {
        let error = service(&format!("pre_start: [{step}]")).error();
        assert!(error.contains(expected), "{error}");
    }
}
