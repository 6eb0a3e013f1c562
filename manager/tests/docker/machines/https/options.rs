//! The options of the proxy, and the addresses of its visitors.

use std::{io::Read as _, net::TcpStream, time::Duration};

use super::lab::{Lab, TRAEFIK};

const VISITOR: &str = "2001:db8::254";

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_keeps_its_options_and_gives_no_visitor_a_private_address() {
    let Some(lab) = Lab::start(1).await else { return };
    let (machine, addr) = (&lab.machines[0], lab.machines[0].host().addr());
    machine.sh("ip link add six type bridge && ip link set six up");
    machine.sh(&format!("ip address add {VISITOR}/64 dev six nodad"));
    machine.init();
    let enable = "SKEP_RESOLVE_IMAGE=never skep proxy enable";
    machine.sh(&format!(
        "{enable} --image {TRAEFIK} --access-log --upload-timeout 2s --trusted-proxy {addr}"
    ));
    let list = "docker ps --quiet --filter name=skep-proxy";
    let proxy = machine.sh(list);
    machine.sh(enable);
    assert_eq!(machine.sh(list), proxy);

    let logged = |host: &str, expected: &str| {
        let request = format!(
            "curl -sk --noproxy '*' -H 'X-Forwarded-For: 192.0.2.7' https://{host}/; \
             docker logs {proxy} | tail -n 1"
        );
        machine.sh_until(&request, &format!("{expected} - - "));
    };
    logged(&addr.to_string(), "192.0.2.7");
    let version = machine.sh("docker version --format '{{.Server.Version}}'");
    if version.split('.').next().unwrap().parse::<u32>().unwrap() >= 27 {
        logged(&format!("[{VISITOR}]"), VISITOR);
    } else {
        logged(&format!("[{VISITOR}]"), "198.19.255.1");
        machine.sh_until("skep doctor || true", "Upgrade the Docker Engine there");
    }

    let mut silent = TcpStream::connect((addr, 443)).unwrap();
    silent.set_read_timeout(Some(Duration::from_secs(50))).unwrap();
    assert_eq!(silent.read(&mut [0]).unwrap(), 0);

    let config = machine.sh("skep proxy config --access-log=false --trusted-proxy none");
    assert!(config.contains("readtimeout=2s") && !config.contains("accesslog"), "{config}");
    assert!(!config.contains("trustedips"), "{config}");
}
