//! How long a service with one replica has no container in an update, by the engines' own times.

use std::{thread::sleep, time::Duration};

use anyhow::{Context as _, ensure};
use jiff::Timestamp;

use super::{
    registry::{BYTES_PER_SECOND, Registry},
    swarm::Swarm,
};
use crate::machine::{IMAGE, SERVICE_LABEL};

const SERVICE: &str = "shop_s1";
/// The time of the slow pull, and for which an update to a missing image is watched.
const PULL_SECONDS: u32 = 20;

/// An update, by its name in reports. It returns the downtime in seconds.
type Update = (&'static str, fn(&Swarm<'_>, &Registry) -> anyhow::Result<f64>);

/// The last one may leave the service down.
pub const UPDATES: [Update; 2] = [("slow pull", slow_pull), ("missing image", missing_image)];

fn slow_pull(swarm: &Swarm<'_>, registry: &Registry) -> anyhow::Result<f64> {
    let (image, bytes) = (format!("{}/app:2", registry.addr), PULL_SECONDS * BYTES_PER_SECOND);
    // One layer, of which the compressed busybox is a part.
    swarm.machine(0).sh(&format!(
        "set -e; docker export $(docker create {IMAGE} true) > layer.tar
         head -c $(({bytes} - $(gzip < layer.tar | wc -c))) /dev/urandom > filling
         tar -rf layer.tar filling; docker import layer.tar {image}
         docker push {image}; docker rmi {image}"
    ))?;
    let (old, started) = (container(swarm)?, Timestamp::now());
    update(swarm, &image)?;
    swarm.wait_for_containers(std::slice::from_ref(&old))?;
    let running = time(swarm, &container(swarm)?, "StartedAt")?;
    let took = running.duration_since(started).as_secs_f64();
    ensure!(took >= f64::from(PULL_SECONDS) * 0.95, "the pull took only {took:.1} s");
    Ok(running.duration_since(time(swarm, &old, "FinishedAt")?).as_secs_f64())
}

fn missing_image(swarm: &Swarm<'_>, registry: &Registry) -> anyhow::Result<f64> {
    let old = container(swarm)?;
    update(swarm, &format!("{}/app:mistyped", registry.addr))?;
    sleep(Duration::from_secs(PULL_SECONDS.into()));
    let state =
        swarm.docker(0, &format!("service inspect {SERVICE} -f '{{{{.UpdateStatus.State}}}}'"))?;
    ensure!(state == "paused", "the update is {state}");
    if swarm.containers(SERVICE_LABEL)?.contains(&old) {
        return Ok(0.0);
    }
    Ok(Timestamp::now().duration_since(time(swarm, &old, "FinishedAt")?).as_secs_f64())
}

/// Updates the service to `image`. The long restart delay allows only few attempts, so the old
/// container stays in the history of its slot.
fn update(swarm: &Swarm<'_>, image: &str) -> anyhow::Result<()> {
    let options = "--detach --no-resolve-image --restart-delay 15s";
    swarm.docker(0, &format!("service update {options} --image {image} {SERVICE}")).map(drop)
}

fn container(swarm: &Swarm<'_>) -> anyhow::Result<String> {
    swarm.containers(&format!("{SERVICE_LABEL}={SERVICE}"))?.pop().context("no container runs")
}

fn time(swarm: &Swarm<'_>, container: &str, field: &str) -> anyhow::Result<Timestamp> {
    let inspect = ["inspect", "--format", &format!("{{{{.State.{field}}}}}"), container];
    let text = swarm.hosts.iter().find_map(|host| host.docker(&inspect).ok());
    Ok(text.context("the container was removed")?.trim().parse()?)
}
