//! A project with host paths and two volumes comes back on a new machine, with every file.

use super::{
    ACCESS, BUCKET, PAUSED, add_repository, is_skipped, start_storage, write, write_access,
};
use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::{form_swarm, wait_for_reports},
};

const FILL: &str = "for folder in /data /logs /media; do
  mkdir -p $folder/sub/empty && head -c 300000 /dev/urandom > $folder/sub/file && ln -s sub/file $folder/link
  ln $folder/sub/file $folder/hard && chown -R 70:71 $folder && chmod 750 $folder
done; echo saved > /settings";
/// The names, types, owners, modes, link counts and contents of all files.
const LIST: &str = "find /data /logs /media /settings | sort | xargs stat -c \"%N %F %u %g %a %h\"
  find /data /logs /media /settings -type f | sort | xargs md5sum";

#[tokio::test(flavor = "multi_thread")]
async fn a_project_with_host_paths_is_rebuilt_from_nothing_and_restored_in_place() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    let [old, new] = &machines[..] else { unreachable!() };
    let storage = start_storage(new);
    form_swarm(&machines[..1]);
    deploy(old);
    add_repository(old, &storage);
    let url = storage.restic_url(BUCKET);
    let rehearse = format!("skep backup restore --rehearse --repository {url} {ACCESS}");
    old.refuses(&rehearse, 1, "would lack the data of shop_app:/var/lib/srv/media");
    old.sh(&format!("skep exec shop_app sh -c '{FILL}'"));
    old.sh("skep exec shop_notes sh -c 'echo saved > /notes/note'");
    let list = |machine: &Machine| {
        machine.sh_until(&format!("skep exec shop_app sh -c '{LIST}'"), "/settings")
    };
    let saved = list(old);
    old.sh("skep backup run --quiet");
    old.sh(&rehearse);

    old.kill_skepd();
    old.host().kill().unwrap();
    new.start_skepd(&[]);
    write_access(new, &storage);
    let addr = new.host().addr();
    new.sh(&format!(
        "skep backup restore --new-machines --advertise-addr {addr} --repository {url} {ACCESS}"
    ));
    new.wait_until_engine_joined();
    wait_for_reports(new);
    new.sh("test ! -e /var/lib/srv && skep volume restore --all --yes --quiet");
    assert_eq!(list(new), saved);
    assert_eq!(new.sh("skep exec shop_notes cat /notes/note"), "saved");

    new.sh("skep exec shop_app sh -c 'echo newer | tee /media/link /data/link /settings'");
    new.sh("skep volume restore --quiet --yes --stop --together shop_data");
    assert_eq!(list(new), saved);
    assert_eq!(new.sh("cat srv/media.replaced-*/link srv/settings.replaced-*"), "newer\nnewer");
    assert!(!new.sh("ls -A srv").contains(".skep-restore"));
}

fn deploy(machine: &Machine) {
    let idle = r#"[sh, -c, "trap exit TERM; while :; do sleep 1 & wait; done"]"#;
    let file = format!(
        "name: shop
services:
  app:
    image: {IMAGE}
    command: {idle}
    volumes: [data:/data, logs:/logs, /var/lib/srv/media:/media, /var/lib/srv/settings:/settings]
    labels: {{ skep.volume-backup: stop }}
  notes:
    image: {IMAGE}
    command: {idle}
    volumes: [/var/lib/srv/notes:/notes]
    labels: {{ skep.volume-backup: files }}
volumes: {{ data: {{}}, logs: {{}} }}
"
    );
    machine.sh("mkdir -p srv shop && touch srv/settings");
    write(machine, "shop/compose.yaml", &file);
    machine.sh("skep up --quiet --pull never -f shop/compose.yaml");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_below_a_host_path_stays_and_an_oversized_path_costs_no_other_backup() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let storage = start_storage(machine);
    add_repository(machine, &storage);
    machine.sh(&format!(
        "set -e; mkdir -p 'app/a disk'; mount -t tmpfs none 'app/a disk'
         skep service create --quiet --no-resolve-image --name app --stop-signal KILL \
         --mount src=data,dst=/data --mount type=bind,src=/var/lib/app,dst=/app \
         {PAUSED} {IMAGE} sleep 9999"
    ));
    let files = "/data/row /app/page '/app/a disk/photo'";
    machine
        .sh(&format!("echo saved | skep exec -i app tee {files} && skep backup run --quiet app"));
    machine.sh(&format!("echo newer | skep exec -i app tee {files}"));
    machine.refuses("skep volume restore --stop --together data", 1, "add --mix");
    let said = machine.sh("skep volume restore --quiet --yes --stop --together --mix data");
    assert!(said.contains("is a mount point, and keeps its present files"), "{said}");
    assert_eq!(machine.sh(&format!("skep exec app cat {files}")), "saved\nsaved\nnewer");
    assert_eq!(machine.sh("mountpoint -q 'app/a disk' && ls app.replaced-*"), "page");
    assert_eq!(machine.sh("cat app.unrestored-*/'a disk'/photo"), "saved");

    // No file that a task creates makes its path look like a restore that has stopped halfway.
    machine.sh("skep exec app touch /app/.skep-incomplete-restore && skep backup run --quiet app");

    // The volumes move to a disk that is too small for a copy of the host path.
    machine.sh(
        "set -e; mkdir small; mount -t tmpfs -o size=128m none small; cp -a docker/volumes/. small
         mount --bind small docker/volumes; head -c 150M /dev/zero > 'app/a disk/film'",
    );
    let said = machine.try_sh("skep backup run --quiet app");
    assert!(said.0 == 1 && said.1.contains("left out app:/var/lib/app, because"), "{said:?}");
    assert!(said.1.contains("data (") && said.1.contains("backed up as"), "{said:?}");
    machine.refuses("skep volume restore --stop data", 1, "was saved without app:/var/lib/app");
    let said = machine.sh("skep backup drill --quiet --command 'cat /data/row' app");
    assert!(said.contains("saved; it has run without app:/var/lib/app"), "{said}");
    let url = storage.restic_url(BUCKET);
    let rehearse = format!("skep backup restore --rehearse --repository {url} {ACCESS}");
    machine.refuses(&format!("skep backup run --quiet --swarm; {rehearse}"), 1, "partial run");
    machine.sh("skep service update --quiet --label-add skep.volume-backup.only=/data app");
    machine.sh("skep backup run --quiet app");
    machine.sh_until("skep doctor | grep -c backup-failed", "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_path_that_cannot_fit_is_refused_before_its_download() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let storage = start_storage(machine);
    add_repository(machine, &storage);
    machine.sh(&format!(
        "set -e; mkdir disk; mount -t tmpfs -o size=32m none disk; mkdir disk/media
         head -c 20M /dev/urandom > disk/media/film
         skep service create --quiet --no-resolve-image --name app --stop-signal KILL \
         --mount type=bind,src=/var/lib/disk/media,dst=/media --volume-backup files {IMAGE} sleep 9999
         skep backup run --quiet app"
    ));
    let restore = "skep volume restore --quiet --yes --stop app:/var/lib/disk/media";
    machine.refuses(restore, 1, "the backup needs at least");
}
