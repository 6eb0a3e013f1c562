//! No task stays paused beyond the limit, whichever `skepd` is killed in whichever step.

use std::time::{Duration, Instant};

use skep_testkit::requirements::{missing_programs, skipped};

use super::{PAUSED, write};
use crate::docker::machines::{
    machine::{IMAGE, Machine, wait_for_output},
    volumes::{form_swarm, wait_for_reports},
};

const LIMIT: Duration = Duration::from_secs(5);
/// How long a pause may outlast its limit after a kill.
const GRACE: Duration = Duration::from_secs(5);
/// A single file is copied during the pause. A lease keeps it from being opened, as a disk that
/// hangs would.
const LEASE: &str = "import fcntl, os, signal, time
signal.signal(signal.SIGIO, signal.SIG_IGN)
fcntl.fcntl(os.open('table', os.O_RDWR), fcntl.F_SETLEASE, fcntl.F_WRLCK)
print('taken', flush=True)
time.sleep(300)";
const DATA: &str = "docker/volumes/data/_data";
const BACKUP: &str = "skep backup run --quiet data";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    LiveCopy,
    Pause,
    Upload,
}

struct Scene<'m> {
    leader: &'m Machine,
    node: &'m Machine,
    container: String,
}

impl Scene<'_> {
    /// The service runs on the last machine.
    fn start(machines: &[Machine]) -> Scene<'_> {
        let (leader, node) = (&machines[0], machines.last().unwrap());
        form_swarm(machines);
        node.sh("echo rows > table");
        write(node, "lease.py", LEASE);
        leader.sh(&format!(
            "skep service create --quiet --no-resolve-image --name db --stop-signal KILL \
             --mount src=data,dst=/data --mount type=bind,src=/var/lib/table,dst=/table \
             --constraint node.hostname=={} {PAUSED} {IMAGE} sleep 9999",
            node.host().name()
        ));
        let container = node.engine_docker(&["ps", "--quiet"]).unwrap();
        Scene { leader, node, container }
    }

    fn wait_until_paused_is(&self, expected: &str) {
        let inspect = ["inspect", "--format", "{{.State.Paused}}", &self.container];
        wait_for_output(expected, || self.node.engine_docker(&inspect));
    }

    fn take_lease(&self) {
        self.node.sh(": > lease.log; python3 lease.py >> lease.log 2>&1 & echo $! > lease.pid");
        self.node.sh_until("cat lease.log", "taken");
    }

    fn end_lease(&self) {
        self.node.sh("if test -e lease.pid; then kill $(< lease.pid) && rm lease.pid; fi");
    }

    /// Starts a backup, and returns when it is in this step. The lease keeps it from passing the
    /// pause before the kill.
    fn run_until(&self, step: Step) {
        if step == Step::Upload {
            self.node.hold_restic();
        } else {
            self.take_lease();
        }
        // The live copy of this file takes long enough for a kill.
        let file = format!("{step:?}-{}", rand::random::<u32>());
        self.node.sh(&format!("cd {DATA}; rm -f ./*; head -c 200M /dev/zero > {file}"));
        self.leader.sh("skep backup run --detach data");
        match step {
            Step::LiveCopy => {
                let is_copied = format!("ls docker/volumes/skep-transfer-*/_data/{file}");
                self.node
                    .sh(&format!("timeout 60 bash -c 'until {is_copied}; do sleep 0.01; done'"));
            }
            Step::Pause => self.wait_until_paused_is("true"),
            Step::Upload => self.node.wait_until_restic_is_held(),
        }
    }

    fn check_backup_without_restart(&self) {
        self.leader.sh_until(BACKUP, "backed up as");
        assert_eq!(self.node.engine_docker(&["ps", "--quiet"]).unwrap(), self.container);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_task_stays_paused_after_a_kill_of_the_node_or_the_leader_in_any_step() {
    if super::is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    let scene = Scene::start(&machines);
    let storage = super::start_storage(scene.leader);
    super::add_repository(scene.leader, &storage);
    for victim in [scene.node, scene.leader] {
        for step in [Step::LiveCopy, Step::Pause, Step::Upload] {
            scene.run_until(step);
            let killed_at = Instant::now();
            victim.kill_skepd();
            // The unit does this whenever `skepd` has ended. The daemon stays down.
            victim.sh("skepd resume-tasks");
            scene.wait_until_paused_is("false");
            let waited = killed_at.elapsed();
            println!("{step:?}, kill on {}: running after {waited:?}", victim.host().name());
            assert!(waited < LIMIT + GRACE, "{step:?}: {waited:?}");

            scene.end_lease();
            scene.node.release();
            victim.start_skepd(&[]);
            wait_for_reports(scene.leader);
            scene.check_backup_without_restart();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_with_a_health_check_is_thawed_after_a_kill() {
    if skipped(missing_programs("paused backups", &["restic"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let (machine, scene) = (&machines[0], Scene::start(&machines));
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    machine.sh("skep service update --quiet --volume-backup-max-downtime 10m --health-cmd true --health-interval 2s --health-retries 1000 db");
    let engine = "unset DOCKER_HOST; id=$(docker ps --quiet)";
    let probe = format!("{engine}; timeout 5 docker exec $id true && echo runs || echo frozen");

    for resume in ["by the unit", "by the next start"] {
        scene.take_lease();
        machine.sh("skep backup run --detach data");
        machine.sh_until(&probe, "frozen");
        assert_eq!(
            machine.sh(&format!("{engine}; docker inspect -f '{{{{.State.Paused}}}}' $id")),
            "false"
        );

        machine.kill_skepd();
        scene.end_lease();
        if resume == "by the unit" {
            machine.sh("skepd resume-tasks");
            assert_eq!(machine.sh(&probe), "runs");
        }
        machine.start_skepd(&[]);
        machine.sh_until(&probe, "runs");
        machine.sh_until(BACKUP, "backed up as");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_or_the_next_start_ends_a_pause_and_one_of_somebody_else_is_reported() {
    if skipped(missing_programs("paused backups", &["restic"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let (machine, scene) = (&machines[0], Scene::start(&machines));
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    machine.sh("skep service update --quiet --volume-backup-max-downtime 1s db");
    scene.take_lease();
    machine.refuses(BACKUP, 1, "need a longer pause than 1s");
    scene.wait_until_paused_is("false");
    scene.end_lease();

    machine.sh("skep service update --quiet --volume-backup-max-downtime 10m db");
    scene.run_until(Step::Pause);
    machine.kill_skepd();
    scene.end_lease();
    machine.start_skepd(&[]);
    scene.wait_until_paused_is("false");
    scene.check_backup_without_restart();

    machine.engine_docker(&["pause", &scene.container]).unwrap();
    machine.sh(BACKUP);
    let said = machine.sh_until("skep doctor", "db.1 is paused");
    let advice = said.lines().find(|line| line.contains("docker unpause")).unwrap();
    machine.sh(&format!("unset DOCKER_HOST; {}", &advice[advice.find("docker").unwrap()..]));
    machine.sh_until("skep doctor | grep -c task-paused", "0");
}
