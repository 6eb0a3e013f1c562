//! Exports, imports, restores and a drain keep everything of a volume.

use super::{form_swarm, wait_for_cleanup};
use crate::docker::machines::machine::{IMAGE, Machine};

const FILL: &str = "cd docker/volumes/files/_data && mkdir folder && echo text > folder/file && ln folder/file hard && \
    ln -s /etc link && mkfifo pipe && mknod null c 1 3 && truncate -s 50M holes && chown -R 70:71 . && \
    chmod 6750 folder hard && chmod 700 .";

fn describe(machine: &Machine, volume: &str) -> String {
    machine.sh(&format!("cd docker/volumes/{volume}/_data && find . -printf '%p %M %U %G %n %b %T@ %l\\n' | sort && cat hard"))
}

pub async fn a_volume_is_exported_imported_and_drained_whole() {
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    let [here, there] = [manager, worker].map(|machine| machine.host().name());
    form_swarm(&machines);
    worker.sh(&format!("docker volume create --label kept=yes files && {FILL}"));
    let expected = describe(worker, "files");
    manager.sh_until("skep volume ls", "files");
    manager.sh(&format!(
        "skep volume pin --node {there} files && skep service create --quiet --no-resolve-image --name app \
         --update-monitor 100ms --stop-signal KILL --mount src=files,dst=/files {IMAGE} sleep 9999"
    ));
    let events = manager.converse("skep events --type volume-operation");

    assert_eq!(manager.sh("skep volume export files | gzip > live.tar.gz"), "");
    manager.sh(&format!("skep volume import --node {here} copy live.tar.gz"));
    assert_eq!(describe(manager, "copy"), expected);
    manager.sh("skep volume export --stop -o files.tar files");
    events.expect("volume-operation done files");

    manager.sh("skep exec app touch /files/later");
    manager.refuses("skep volume import --replace files files.tar", 1, "in use by app; add --stop");
    manager.refuses("skep volume import --stop files files.tar", 1, "has data; --replace");
    manager.refuses(
        "head -c 3072 files.tar | skep volume import --stop --replace files",
        1,
        "cut off",
    );
    manager.sh("head -c 2560 files.tar > zeros.tar && truncate -r files.tar zeros.tar");
    manager.refuses("skep volume import --stop --replace files zeros.tar", 1, "is missing");
    manager.sh("mkdir -p unpacked/top && tar -C unpacked/top -xpf files.tar && tar -C unpacked --format=pax --sparse -cf top.tar top");
    for input in ["top.tar", "< top.tar"] {
        let import = format!("skep volume import --stop --replace files {input}");
        manager.refuses(&import, 1, "or --keep-top-folder");
    }
    manager.sh(&format!("skep volume import --node {here} --from-folder top inner top.tar"));
    manager.sh("cd docker/volumes/inner/_data && test hard -ef folder/file && test $(stat -c %u.%a .) = 70.700");
    manager.sh("skep exec app test -e /files/later");
    // The stopped container of the earlier task still has the volume.
    manager.sh("skep volume import --stop --replace files < files.tar");
    manager.sh("skep exec app test ! -e /files/later");
    assert_eq!(describe(worker, "files"), expected);
    manager.sh_until("skep volume ls files", "kept data");
    manager.refuses("skep volume restore files", 1, "in use by app; add --stop");
    manager.sh("skep volume restore --yes --stop files && skep exec app test -e /files/later");
    manager.sh("skep volume restore --yes --stop files");
    assert_eq!(describe(worker, "files"), expected);

    manager.refuses(&format!("skep volume rm --node {there} files"), 1, "app uses volume files");
    assert!(
        manager
            .sh(&format!("skep node drain --move-volumes --dry-run {there}"))
            .contains("would move")
    );
    manager.sh(&format!("skep node drain --move-volumes {there}"));
    assert_eq!([describe(manager, "files"), describe(worker, "files")], [expected.as_str(); 2]);
    assert_eq!(manager.sh("docker volume inspect -f '{{.Labels.kept}}' files"), "yes");
    let listed =
        manager.sh("skep volume ls --format '{{.Node}},{{.Pinned}},{{.UsedBy}},{{.Status}}' files");
    assert_eq!(listed, format!("{here},yes,app,\n{there},no,,old copy"));
    assert!(!manager.try_sh("skep doctor").1.contains("may be split"));
    assert!(manager.sh(&format!("skep volume rm --node {there} files")).contains("is kept until"));
    manager.refuses(&format!("skep volume restore --node {there} files"), 1, "pinned on another");
    worker.sh("test $(docker volume ls -q | grep -c skep-kept) = 2");
    manager.sh(&format!("skep volume rm --purge --node {there} files"));
    worker.sh("! ls docker/volumes | grep skep-kept");
    worker.sh("test ! -e docker/volumes/files && docker volume create files && echo other > docker/volumes/files/_data/file");
    manager.sh_until("skep doctor", "its data may be split");
    machines.iter().for_each(wait_for_cleanup);
}
