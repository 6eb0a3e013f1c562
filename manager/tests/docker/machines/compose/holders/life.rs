//! Tests that a service with a holder behaves like any other.

use skep_testkit::{
    docker_hosts::skipped_before,
    requirements::{missing_programs, skipped},
};

use super::Home;

const MEDIA: &str = r#"
  media:
    <<: *all
    devices: ['/dev/zero:/dev/stick']
    user: '65534'
    read_only: true
    cap_drop: [ALL]
    tmpfs: [/www]
    stop_signal: USR1
    secrets: [{source: password, uid: '65534', mode: 0400}]
    environment: [LD_PRELOAD=/none.so]
    healthcheck: {test: [CMD, test, -e, /www/index.html], interval: 200ms, retries: 2}
    command:
      - sh
      - -c
      - |
        trap 'echo goodbye; exit 0' USR1; trap 'exit 7' USR2
        echo out; echo err >&2; httpd -p 8096 -h /www; echo hello > /www/index.html
        while :; do sleep 9999 & wait; done
  client: *all
secrets: {password: {file: password}}"#;

#[tokio::test(flavor = "multi_thread")]
async fn commands_reach_the_real_container_and_its_ends_reach_the_task() {
    let Some(home) = Home::start().await else { return };
    home.save(MEDIA);
    home.sh("echo sesame > password; skep up --quiet");

    assert_eq!(home.holder("client"), "");
    assert_eq!(home.sh("skep exec client wget -Y off -qO- media:8096"), "hello");
    let probe =
        "sh -c 'test -c /dev/stick && test ! -e /.skep && id -u && cat /run/secrets/password'";
    let through_api =
        format!("docker -H unix:///run/skep/docker.sock exec {}", home.holder("media"));
    for client in ["skep exec media", &through_api, "skep run -T media", "true | skep run media"] {
        assert!(home.sh(&format!("{client} {probe}")).ends_with("65534\nsesame"), "{client}");
    }
    let typed = "script -qec \"skep run media sh -c 'test -t 0 && exit 9'\" /dev/null; echo $?";
    assert!(home.0.sh(&format!("cd home; SKEP_RESOLVE_IMAGE=never {typed}")).ends_with('9'));
    home.sh("skep cp media:/bin/busybox copy; cmp copy /bin/busybox");
    home.until("skep logs media | grep -cE '\\| (out|err)$'", "2");
    home.until("skep stats --no-stream", "home_media");

    // The end of the container may kill this command too.
    home.sh("skep exec media kill -USR2 1 || test $? = 137");
    home.until("skep service ps --no-trunc home_media", "exit (7)");
    // Before its first success, a check that fails is within the start period.
    home.until("skep service ps --format '{{.CurrentState}}' home_media", "Running");
    home.sh("skep exec media rm /www/index.html || test $? = 137");
    home.until("skep logs media", "the container is unhealthy");
    home.until("skep logs media", "goodbye");

    home.until("skep exec media cat /www/index.html", "hello");
    home.sh("skep down");
    home.wait_for_held(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_waits_for_its_device() {
    let Some(home) = Home::start().await else { return };
    home.save("\n  zigbee: {<<: *all, devices: [/dev/shm/stick]}");
    // The machine has its own mounts, so this hides nothing from others.
    home.sh("mount -t tmpfs -o dev none /dev/shm");

    let (code, said) = home.0.try_sh(&home.line("skep up --wait 8s"));
    assert!(code != 0 && said.contains("/dev/shm/stick, which"), "{said}");
    home.until("skep service explain home_zigbee", "connect the device");

    home.sh("mknod /dev/shm/stick c 1 5");
    home.until("skep exec zigbee test -c /dev/shm/stick && echo found", "found");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guest_of_a_stopped_owner_is_shown_as_waiting_and_starts_with_it() {
    let Some(home) = Home::start().await else { return };
    let guest = "{<<: *all, network_mode: 'service:vpn', restart: 'no'}";
    home.save(&format!("\n  vpn: *all\n  guest: {guest}\n  ended: {guest}"));
    home.sh("skep up --quiet");
    home.sh(&format!("docker kill {}", home.real("ended")));
    home.until("skep service ps --no-trunc home_ended", "exit (137)");
    home.0.refuses("skep service scale --detach home_vpn=2", 1, "only one replica");

    home.sh("skep stop --quiet vpn");
    home.until("skep ps", "waits for home_vpn");
    home.0.refuses("skep doctor", 4, "home_guest uses the network of home_vpn");

    // The guest gives up after a minute.
    home.until("skep service ps --no-trunc home_guest", "exit (125)");
    assert!(!home.sh("skep service explain home_ended").contains("needs the network"));
    let explained = home.sh("skep service explain home_guest");
    assert!(explained.contains("needs the network of home_vpn"), "{explained}");
    assert!(!explained.contains("health check"), "{explained}");

    assert_eq!(home.sh("skep start --quiet vpn"), "vpn\nguest");
    home.sh("skep exec guest true");
    assert_eq!(home.holder("ended"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_container_of_a_killed_holder_is_stopped_also_without_a_next_task() {
    let Some(home) = Home::start().await else { return };
    home.save("\n  once: {<<: *all, devices: [/dev/zero], restart: 'no'}");
    home.sh("skep up --quiet");

    home.sh(&format!("docker kill {}", home.holder("once")));

    home.wait_for_held(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_goes_through_an_adoption_an_update_a_backup_a_rollback_and_the_way_back() {
    if skipped_before(28, 2) || skipped(missing_programs("backups", &["restic"])) {
        return;
    }
    let Some(home) = Home::start().await else { return };
    super::vpn::prepare(&home);
    let save = |release: u32| {
        home.save(&format!(
            "
  zigbee: {{<<: *all, devices: ['/dev/zero:/dev/stick'], volumes: ['zigbee:/data'], environment: [RELEASE={release}]}}
  media: {{<<: *all, devices: [example.org/gpu=0], container_name: media, environment: [RELEASE={release}]}}{}
  zigbee: {{}}",
            super::vpn::services(release)
        ));
    };
    let check = |exec: &str, release: u32| {
        let probe = format!("sh -c 'test -c $0 && test $RELEASE = {release}'");
        home.sh(&format!("{exec} zigbee {probe} /dev/stick; {exec} media {probe} /dev/gpu0"));
        assert_eq!(home.sh(&format!("{exec} zigbee cat /data/paired")), "lamp");
        super::vpn::wait_for_traffic(&home);
    };

    // Compose starts a guest before its tunnel is up, so the count begins at the adoption.
    save(1);
    home.sh("docker compose up -d --wait; docker compose exec -T zigbee sh -c 'echo lamp > /data/paired'");
    home.sh("iptables -t raw -Z; skep up --adopt --quiet");
    check("skep exec", 1);

    home.sh("echo secret > ../password; skep backup repository add --password-file ../password /var/lib/backups");
    save(2);
    home.sh("skep up --quiet");
    check("skep exec", 2);

    let before = [home.real("zigbee"), home.real("guest")];
    home.sh("skep backup run --quiet");
    assert_eq!([home.real("zigbee"), home.real("guest")], before);
    home.sh(
        "skep exec zigbee rm /data/paired; skep volume restore --quiet --yes --stop home_zigbee",
    );
    home.sh("skep stack rollback --quiet --yes home");
    check("skep exec", 1);

    // The guest must stay with its owner when only that is deployed.
    save(1);
    home.sh("skep up --quiet vpn; skep restart --quiet vpn");
    check("skep exec", 1);
    assert_eq!(super::vpn::leaks(&home), 0);

    let said = home.sh("skep down --to-compose --yes");
    let listed = said.lines().take_while(|line| !line.starts_with("Removing"));
    let mut warnings = listed.filter(|line| line.starts_with("Warning"));
    assert!(warnings.all(|line| line.contains("its backups would end")), "{said}");
    check("docker compose exec -T", 1);
    home.wait_for_held(0);
}
