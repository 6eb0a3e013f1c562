//! Many releases on a small disk.

use skep_testkit::requirements::{missing, skipped};

use super::machine::{IMAGE, Machine};

const REPOSITORY: &str = "127.0.0.1:5000/app";
/// The revisions of a service, with the current one.
const KEPT: u32 = 10;

/// Pushes an image of 6 MB, and removes it here.
fn publish(machine: &Machine, release: u32) {
    machine.sh(&format!(
        "echo release {release}. > files/version && head -c 4M /dev/urandom > files/data && \
         tar -C files -c . | docker import - {REPOSITORY} && docker push {REPOSITORY} && \
         docker rmi {REPOSITORY}"
    ));
}

fn deploy(machine: &Machine, release: u32) {
    publish(machine, release);
    machine.sh(&format!("skep service update --detach --image {REPOSITORY} app"));
    wait_for(machine, release);
}

#[track_caller]
fn wait_for(machine: &Machine, release: u32) {
    machine.sh_until("skep exec app /busybox cat /version", &format!("release {release}."));
}

#[track_caller]
fn wait_for_images(machine: &Machine, count: u32) {
    let list = format!("docker images --all --format '{{{{.Repository}}}}' | grep -c {REPOSITORY}");
    machine.sh_until(&format!("echo has $({list})."), &format!("has {count}."));
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_do_not_fill_the_disk_and_can_be_rolled_back_without_the_registry() {
    if skipped(missing("a registry", &["docker-registry"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.host().stop().unwrap();
    machine.sh("mount -t tmpfs -o size=240m small docker && mkdir files && cp /bin/busybox files");
    machine.restart_engine();
    machine.host().import_busybox(IMAGE).unwrap();
    machine.start_skepd(&[]);
    machine.init();
    let config =
        "{version: 0.1, storage: {filesystem: {rootdirectory: data}}, http: {addr: ':5000'}}";
    let mut registry = machine.converse(&format!(
        "echo \"{config}\" > config; docker-registry serve config & read; kill $!; wait; echo ended."));
    registry.expect("listening on");
    machine.start_box();
    publish(machine, 1);
    machine.sh(&format!(
        "skep service create --detach --name app --stop-signal KILL --update-monitor 1ms \
         --mount src=data,dst=/volume {REPOSITORY} /busybox sleep 9999"
    ));
    wait_for(machine, 1);
    (2..=KEPT + 1).for_each(|release| deploy(machine, release));
    machine.sh("skep service rm box");

    assert!(machine.sh("skep node prune --dry-run").contains("would remove 1 image\n"));
    wait_for_images(machine, KEPT + 1);
    assert!(machine.sh("skep node prune").contains("removed 1 image,"));
    wait_for_images(machine, KEPT);

    machine.sh("skep swarm update --image-cleanup 20%");
    let last = std::env::var("SKEP_TEST_RELEASES").map_or(13, |text| text.parse().unwrap());
    (KEPT + 2..=last).for_each(|release| deploy(machine, release));
    wait_for_images(machine, KEPT);
    machine.sh(&format!("docker image inspect {IMAGE} && docker volume inspect data"));

    registry.send("\n");
    registry.expect("ended.");
    let oldest = last + 1 - KEPT;
    machine.sh(&format!("skep service rollback --detach --yes --to {oldest} app"));
    wait_for(machine, oldest);
}
