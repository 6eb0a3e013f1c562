//! PostgreSQL moves under writes, and keeps every row that it has acknowledged.

use std::collections::BTreeSet;

use skep_testkit::requirements::{missing_programs, skipped};

use super::{form_swarm, host_paths, wait_for_cleanup, wait_for_reports};
use crate::docker::machines::{
    holds::FROM_OTHERS,
    machine::{IMAGE, Machine},
    shell::Conversation,
};

const PHASES: [&str; 4] = ["copying", "stopping", "stopped", "starting"];
/// The file that it writes at its stop makes the last round of the copy large enough to stall.
const SERVER: &str = r#"PATH=/bin:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1); cd /data
    test -d db || { initdb --no-sync -A trust db && echo host all all all trust >> db/pg_hba.conf; }
    trap "kill -INT \$!; wait; head -c 50000000 /dev/urandom > filler; exit" TERM
    postgres -D db -h 0.0.0.0 -k /dev/shm & wait"#;

struct Scene<'a> {
    leader: &'a Machine,
    source: &'a Machine,
    target: &'a Machine,
    psql: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_moves_with_all_its_rows_through_kills_and_a_full_disk() {
    if skipped(missing_programs("moves of a database", &["psql", "pg_lsclusters"])) {
        return;
    }
    let Some(machines) = Machine::start(3).await else { return };
    machines[2].host().stop().unwrap();
    machines[2].sh("mount -t tmpfs -o size=400m small docker/volumes");
    machines[2].restart_engine();
    form_swarm(&machines);
    let mut scene = Scene::start(&machines);
    let _writer = scene.leader.converse(&format!(
        "while sleep 0.05; do {} 'insert into rows default values returning id' >> acknowledged 2> /dev/null; done", scene.psql
    ));
    scene.fail_on_a_full_disk();
    scene.finish(scene.start_move());
    scene.leader.refuses(&scene.move_command(), 1, "has data; --replace");

    // By default each machine is killed in one phase.
    let kills_in_all_phases = std::env::var_os("SKEP_TEST_ALL_KILLS").is_some();
    for (number, phase) in PHASES.into_iter().enumerate() {
        for victim in (0..3).filter(|victim| kills_in_all_phases || *victim == number) {
            let victim = [scene.source, scene.target, scene.leader][victim];
            let moving = scene.hold_move(phase);
            victim.kill_skepd();
            println!("killed skepd on {} in the phase {phase}", victim.host().name());
            scene.source.release();
            scene.target.release();
            victim.start_skepd(&[]);
            scene.finish(moving);
        }
    }
    machines.iter().for_each(wait_for_cleanup);
}

impl<'a> Scene<'a> {
    fn start(machines: &'a [Machine]) -> Scene<'a> {
        let [leader, source, target] = [0, 1, 2].map(|number| &machines[number]);
        let mounts = String::from_iter(
            host_paths().map(|path| format!(" --mount type=bind,src={path},dst={path},ro")),
        );
        source.sh("docker volume create pg && chown nobody docker/volumes/pg/_data");
        leader.sh(&format!(
            "skep volume pin --force --node {} pg && skep service create --detach --no-resolve-image --name db --sticky \
             --user $(id -u nobody) --stop-grace-period 1m --publish mode=host,published=5432,target=5432 \
             --mount src=pg,dst=/data {mounts} {IMAGE} /bin/sh -c '{SERVER}'", source.host().name()
        ));
        let program = leader.sh("ls /usr/lib/postgresql/*/bin/psql | tail -n 1");
        let psql = format!(
            "timeout 10 {program} -h {},{} -U nobody -d postgres -qAtc",
            source.host().addr(),
            target.host().addr()
        );
        // With random IDs, no new row can hide a lost one.
        leader.sh_until(&format!("{psql} 'create table if not exists rows (id uuid default gen_random_uuid())' && echo created"), "created");
        leader.sh("touch acknowledged");
        Scene { leader, source, target, psql }
    }

    fn move_command(&self) -> String {
        format!("skep volume move pg --to {}", self.target.host().name())
    }

    fn start_move(&self) -> Conversation {
        wait_for_reports(self.leader);
        self.leader.converse(&format!("{} --replace; echo \"exit code $?.\"", self.move_command()))
    }

    /// Starts a move, and holds it in this phase. `starting` lasts for 5 s by itself.
    fn hold_move(&self, phase: &str) -> Conversation {
        match phase {
            "copying" => self.target.stall(FROM_OTHERS),
            "stopping" | "stopped" => self.source.hold_container(),
            _ => {}
        }
        let moving = self.start_move();
        if phase == "stopped" {
            self.wait_for_phase("stopping");
            self.target.stall(FROM_OTHERS);
            self.source.release_container();
        }
        if matches!(phase, "copying" | "stopped") {
            self.target.wait_until_stalled();
        }
        self.wait_for_phase(phase);
        moving
    }

    fn wait_for_phase(&self, phase: &str) {
        let last = "skep volume inspect -f '{{.LastOperation.To}} {{.LastOperation.Phase}}' pg";
        self.leader.sh_until(last, &format!("{} {phase}", self.target.host().name()));
    }

    fn finish(&mut self, moving: Conversation) {
        let printed = moving.expect("exit code ");
        assert_eq!(moving.expect("."), "0", "{printed}");
        std::mem::swap(&mut self.source, &mut self.target);
        self.check_rows();
    }

    /// First the check refuses the move. Then it passes, and the last changes do not fit.
    fn fail_on_a_full_disk(&self) {
        self.target.sh("fallocate -l 370M docker/volumes/filler");
        self.leader.refuses(&self.move_command(), 1, "has room for");
        self.target.sh("truncate -s 310M docker/volumes/filler");
        self.leader.refuses(
            &self.move_command(),
            1,
            "its disk is full; the data and its tasks stay on",
        );
        self.check_rows();
        wait_for_cleanup(self.target);
        self.target.sh("rm docker/volumes/filler");
    }

    /// Waits until the database on the source has taken a new row, and checks that it has all.
    fn check_rows(&self) {
        let count = self.leader.sh("wc -l < acknowledged");
        self.leader
            .sh_until(&format!("[ $(wc -l < acknowledged) -gt {count} ] && echo more"), "more");
        let acknowledged = self.leader.sh("cat acknowledged");
        let stored = self.leader.sh(&format!("{} 'select id from rows'", self.psql));
        let stored: BTreeSet<&str> = stored.lines().collect();
        assert_eq!(Vec::from_iter(acknowledged.lines().filter(|id| !stored.contains(id))), [""; 0]);
        assert_eq!(
            [self.source, self.target].map(|machine| machine.sh("docker ps --quiet | wc -l")),
            ["1", "0"]
        );
    }
}
