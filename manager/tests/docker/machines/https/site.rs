//! An ordinary site in five labels: a redirect from `www`, and `/api` with a password.

use std::{collections::BTreeSet, error::Error};

use super::lab::Lab;
use crate::docker::machines::machine::{Machine, eventually};

pub const SHOP: &str = "shop.example.org";
const WWW: &str = "www.shop.example.org";
/// The hash of `password`.
const HASH: &str = "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const ANN: &str = "Authorization: Basic YW5uOnBhc3N3b3Jk\r\n";
const BOB: &str = "Authorization: Basic Ym9iOnBhc3N3b3Jk\r\n";
/// The service `web` has no such file, and `api` has it only without the first segment.
const API: &str = "/api/hostname";

/// Adds the rest of the site to the service `web`.
pub fn deploy(lab: &Lab) {
    let first = &lab.machines[0];
    first.sh(&format!("echo 'ann:{HASH}' | skep secret create users -"));
    first.sh(&format!("skep service update --detach --https-redirect {WWW}={SHOP} web"));
    lab.serve(&format!(
        "--name api --replicas 3 --network skep-proxy \
         --https {SHOP}:8080/api --https-strip --https-password users"
    ));
    for machine in &lab.machines {
        eventually("the whole site", || visit(lab, machine));
    }
}

/// Requests the redirect and the path.
pub fn visit(lab: &Lab, machine: &Machine) -> Result<(), Box<dyn Error>> {
    let (response, _) = lab.request(machine, WWW, "/a%2Fb?c=d", "")?;
    if !response.contains(&format!("Location: https://{SHOP}/a%2Fb?c=d\r\n")) {
        return Err(response.into());
    }
    get(lab, machine, API, ANN, 200).map(drop)
}

fn get(
    lab: &Lab,
    machine: &Machine,
    path: &str,
    headers: &str,
    status: u16,
) -> Result<String, Box<dyn Error>> {
    let (response, _) = lab.request(machine, SHOP, path, headers)?;
    if !response.starts_with(&format!("HTTP/1.0 {status}")) {
        return Err(format!("{path}: {response}").into());
    }
    Ok(response)
}

/// Changes the options of `api`, none of which replaces a task.
pub fn check_options(lab: &Lab) {
    let first = &lab.machines[0];
    let wait_for =
        |headers: &str, status| eventually(API, || get(lab, first, API, headers, status));
    for path in ["/api", API, "//api/hostname", "/%61pi/hostname", "/x/../api/hostname"] {
        get(lab, first, path, BOB, 401).unwrap();
    }
    get(lab, first, "/apix/hostname", "", 404).unwrap();
    let tasks = first.sh("skep service ps --quiet api");

    first.refuses("skep secret rm users", 1, "in use by the following service: api");
    first.refuses("skep service update --https-password nobody api", 1, "does not exist");
    first.sh(&format!("printf 'ann:{HASH}\\nbob:{HASH}' | skep secret replace --detach users -"));
    first.sh("skep secret rm users");
    wait_for(BOB, 200);

    first.sh("skep service update --https-allow 203.0.113.7 api");
    get(lab, first, API, &format!("{ANN}X-Forwarded-For: 203.0.113.7\r\n"), 403).unwrap();
    first.sh("skep service rollback --detach api");
    first.sh_until("skep service explain api", "and an address of skep.https-allow");
    let last = lab.machines.last().unwrap();
    last.stop_skepd();
    first.refuses("skep service update --https-allow 203.0.113.8 api", 1, "not keep visitors out");
    last.start_skepd(&[]);
    first.refuses("skep service create --https a.org --https-password '' x", 1, "is empty");
    first.sh("skep service update --detach --https-allow 0.0.0.0/0 --https-sticky api");
    let response = wait_for(ANN, 200);
    let cookie = response.split("Set-Cookie: ").nth(1).and_then(|rest| rest.split(';').next());
    let headers = format!("{ANN}Cookie: {}\r\n", cookie.expect(&response));
    let host_name = |response: String| response.split_once("\r\n\r\n").unwrap().1.to_owned();
    let reached = |headers: &str| {
        BTreeSet::from_iter((0..6).map(|_| host_name(wait_for(headers, 200)))).len()
    };
    assert_eq!(reached(&headers), 1);
    assert!(reached(ANN) > 1);
    first.sh("skep service update --detach --label-rm skep.https-allow --https-sticky=false api");
    assert_eq!(first.sh("skep service ps --quiet api"), tasks);
}
