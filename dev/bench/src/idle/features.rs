//! HTTPS, backups and notifications for an idle swarm. The first machine also runs the CA, the DNS
//! server and the receiver.

use std::fs;

use serde_json::json;
use skep_testkit::{skepd_process::SETTLE_LIMIT, wait::until_blocking};

use crate::machine::{IMAGE, Machine};

const TRAEFIK: &str = "127.0.0.1:1/traefik:latest";

/// Gives the service `s0` a name with a certificate, and the volume of `s2` a daily backup.
pub fn set_up(machines: &[Machine<'_>]) -> anyhow::Result<()> {
    let (first, addr) = (machines[0], machines[0].0.addr());
    for machine in machines {
        // The image takes the program from the proxy's folder, which saves a large import.
        machine.sh(&format!(
            "cp \"$(command -v traefik)\" skep/proxy/ && \
             docker commit -c 'ENTRYPOINT [\"/etc/traefik/skep/traefik\"]' \
                 $(docker create {IMAGE} true) {TRAEFIK} || exit
             pebble-challtestsrv -dnsserver 127.0.0.1:53 -defaultIPv4 {addr} -defaultIPv6= \
                 -doh= -http01= -https01= -tlsalpn01= > dns.log 2>&1 &"
        ))?;
    }
    start_ca(first)?;
    first.sh(&format!(
        "set -e; export SKEP_RESOLVE_IMAGE=never
         skep proxy enable --quiet --image {TRAEFIK} --email you@example.org \
             --directory https://{addr}:14000/dir --ca-file ca.pem
         skep service update --quiet --update-parallelism 0 --stop-grace-period 0s \
             --network-add skep-proxy --https idle.example.org:80 s0
         echo benchmark > password; mkdir backups
         skep backup repository add --quiet --password-file password /var/lib/backups
         skep service update --quiet --volume-backup files s2
         skep backup run --quiet data2
         mkdir -p www/cgi-bin; printf '#!/bin/sh\\necho\\n' > www/cgi-bin/hook; chmod +x www/cgi-bin/*
         busybox httpd -p 8080 -h www > httpd.log 2>&1
         skep notify add hook http://{addr}:8080/cgi-bin/hook"
    ))?;
    Ok(())
}

fn start_ca(machine: Machine<'_>) -> anyhow::Result<()> {
    let config = json!({ "pebble": {
        "listenAddress": "0.0.0.0:14000",
        "certificate": "server.pem",
        "privateKey": "server.key",
        "httpPort": 80,
        "tlsPort": 443,
        "keyAlgorithm": "ecdsa",
        "profiles": { "default": { "validityPeriod": 90 * 24 * 3600 } },
    } });
    fs::write(machine.0.lib_dir().join("pebble.json"), config.to_string())?;
    let addr = machine.0.addr();
    machine.sh(&format!(
        "set -e; new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
         $new -subj /CN=ca -keyout ca.key -out ca.pem
         $new -subj /CN=server -CA ca.pem -CAkey ca.key -keyout server.key -out server.pem \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{addr}
         PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 \
             pebble -config pebble.json -dnsserver 127.0.0.1:53 > pebble.log 2>&1 &"
    ))?;
    let directory = format!("curl -s --noproxy '*' --cacert ca.pem https://{addr}:14000/dir");
    until_blocking("the CA to answer", SETTLE_LIMIT, || machine.sh(&directory))?;
    Ok(())
}
