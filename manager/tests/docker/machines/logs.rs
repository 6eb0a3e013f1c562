//! The limits of containers' logs.

use super::machine::{IMAGE, Machine};

#[tokio::test(flavor = "multi_thread")]
async fn logs_are_rotated_unless_the_service_has_a_setting_and_a_large_one_is_named() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    let create = |name: &str, options: &str| {
        machine.sh(&format!(
            "skep service create --no-resolve-image --update-monitor 1ms --name {name} {options} {IMAGE} sleep 9999"
        ));
        format!("(unset DOCKER_HOST; docker inspect $(docker ps -qf name={name})")
    };
    let log_config =
        |inspect: &str| machine.sh(&format!("{inspect} -f '{{{{.HostConfig.LogConfig}}}}')"));
    assert_eq!(log_config(&create("plain", "")), "{json-file map[max-file:5 max-size:20m]}");
    assert!(!machine.sh("skep service inspect plain").contains("max-size"));

    let unlimited = create("unlimited", "--log-driver json-file");
    assert_eq!(log_config(&unlimited), "{json-file map[]}");
    machine.sh(&format!("truncate -s 2G $( {unlimited} -f '{{{{.LogPath}}}}'))"));
    let report = machine.sh_until("skep doctor; true", "has 2.0 GiB");
    assert!(report.contains("'max-size=20m'") && !report.contains("container plain"), "{report}");
}
