//! Ports on one address, on real engines.

use super::holders::Home;
use crate::docker::machines::{machine::Machine, volumes::form_swarm};

/// Says who has connected, and returns datagrams with the Perl of the machine.
const SERVER: &str = r#"volumes: ['/usr:/usr:ro', '/lib:/lib:ro', '/lib64:/lib64:ro']
    command:
      - sh
      - -c
      - |
        mkdir -p /tmp/cgi-bin; cd /tmp
        perl -MIO::Socket -e '$$s = IO::Socket::INET->new(Proto => "udp", LocalPort => 53);
          $$s->send(uc $$_) while $$s->recv($$_, 99)' &
        printf '#!/bin/sh\necho; echo $$RELEASE from $$REMOTE_ADDR' > cgi-bin/who; chmod +x cgi-bin/who
        exec httpd -f"#;
const WHO: &str = "curl -sS --noproxy '*' -m 30 127.0.0.1:8080/cgi-bin/who";
const ECHO: &str = "exec 3<> /dev/udp/127.0.0.1/53; echo hello >&3; timeout 1 head -n 1 <&3";

fn save(home: &Home, release: u32, ports: &str) {
    let fields = format!("environment: [RELEASE={release}]\n    ports: [{ports}]\n    {SERVER}");
    home.save(&format!("\n  web:\n    <<: *all\n    {fields}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_is_open_on_its_address_alone_and_opens_without_a_restart() {
    let Some(home) = Home::start().await else { return };
    let (machine, public) = (&home.0, home.0.host().addr());
    save(&home, 1, &format!("'127.0.0.1:8080:80', '127.0.0.1:53:53/udp', '{public}:8081:80'"));
    home.sh("skep up --quiet --ignore host_ip");
    machine.refuses(WHO, 7, "connect");
    let container = home.sh("docker ps -q");

    home.sh("skep up --quiet");
    assert_eq!(home.sh("docker ps -q"), container);
    assert!(home.sh(WHO).starts_with("1 from [::ffff:172."), "not from the container's loopback");
    home.sh(&format!("curl -fsS --noproxy '*' {public}:8081/cgi-bin/who"));
    machine.refuses(&format!("curl -sS --noproxy '*' {public}:8080"), 7, "connect");
    machine.refuses("curl -sS --noproxy '*' 127.0.0.1:8081", 7, "connect");
    home.until(ECHO, "HELLO");
    assert!(home.sh("skep ps").contains("127.0.0.1:8080->80/tcp"));

    // A connection waits for the new task.
    save(&home, 2, "'127.0.0.1:8080:80', '127.0.0.1:53:53/udp'");
    home.sh(&format!(
        "skep up --quiet --detach; until {WHO} > said; grep -q '^2' said; do :; done"
    ));
    home.until(ECHO, "HELLO");

    home.sh("skep stop --quiet");
    home.until("ss -Hltun '( sport = 8080 or sport = 53 )' | grep . || echo closed", "closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_cannot_be_opened_fails_the_deployment_until_it_is_free() {
    let Some(home) = Home::start().await else { return };
    home.sh("busybox httpd -f -p 127.0.0.1:8080 > /dev/null 2>&1 & echo $! > ../taker");
    save(&home, 1, "'127.0.0.1:8080:80'");

    home.0.refuses(&home.line("skep up --quiet"), 3, "Address already in use");
    assert_eq!(home.sh("skep stack history --format '{{.Status}}' home").to_lowercase(), "failed");
    home.0.refuses("skep doctor", 4, "port 127.0.0.1:8080:80 is not open");
    home.until("skep ps", "port not open");
    home.until("skep service explain home_web", "Address already in use");

    home.sh("kill $(cat ../taker); skep up --quiet");
    home.sh(WHO);

    home.sh("sed -i 's/^  web:/  renamed:/' compose.yaml");
    home.0.refuses(&home.line("skep up --quiet"), 1, "home_web has the port 127.0.0.1:8080");
    home.sh("skep up --quiet --remove-orphans");
    home.sh(WHO);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_opens_its_port_again_while_there_is_no_manager() {
    let Some(machines) = Machine::start(2).await else { return };
    form_swarm(&machines);
    let Ok([manager, worker]) = <[Machine; 2]>::try_from(machines) else { unreachable!() };
    manager.sh(&format!(
        "mkdir home; skep node update --availability pause {}",
        manager.host().name()
    ));
    let home = Home(manager);
    save(&home, 1, "'127.0.0.1:8080:80'");
    home.sh("skep up --quiet");
    worker.sh(WHO);
    home.0.refuses(WHO, 7, "connect");

    home.0.kill_skepd();
    worker.kill_skepd();
    worker.start_skepd(&[]);

    worker.sh_until(WHO, "1 from");
}
