//! The repositories of released versions stay usable.

use skep_testkit::{
    released::with_repository,
    requirements::{missing_programs, skipped},
};

use super::write;
use crate::docker::machines::{machine::Machine, volumes::wait_for_reports};

#[tokio::test(flavor = "multi_thread")]
async fn a_project_is_rebuilt_with_its_image_volume_file_and_secret() {
    if skipped(missing_programs("released repositories", &["restic"])) {
        return;
    }
    for release in with_repository() {
        let Some(machines) = Machine::start(1).await else { return };
        let machine = &machines[0];
        let recorded = |name| release.recorded("repository", name);
        release.unpack("repository", "repository.tar.xz", &machine.host().lib_dir().join("saved"));
        write(machine, "password", &recorded("password.txt"));
        machine.start_skepd(&[]);
        machine.sh(&format!(
            "skep backup restore --new-machines --advertise-addr {} \
             --repository /var/lib/saved --password-file password",
            machine.host().addr()
        ));
        machine.wait_until_engine_joined();
        wait_for_reports(machine);
        machine.sh("skep volume restore --all --yes --quiet");

        let read = "skep exec notes_app cat /data/notes.txt /etc/app.conf /run/secrets/key";
        machine.sh_until(read, recorded("contents.txt").trim());
        assert_eq!(machine.sh("skep stack files notes"), recorded("stack-files.txt").trim());
    }
}
