//! Whatever fails in a backup or a restore, the database returns with its rows or with those of a
//! complete backup.

use serde_json::json;
use skep_testkit::minio::Minio;
use tokio::task::block_in_place;

use super::{Database, LOGIN, add_repository, database_service, is_skipped, start_storage, write};
use crate::docker::machines::{
    machine::Machine,
    volumes::{form_swarm, wait_for_cleanup, wait_for_reports},
};

const BACKUP: &str = "skep backup run shop_data";
const RESTORE: &str = "skep volume restore --yes --stop shop_data";
/// restic gives up sooner if the repository is down at its start. Later on, it waits for minutes.
const OUTAGE_SECONDS: u32 = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    KillNode,
    KillLeader,
    Outage,
}

/// The phase of a run, and what happens in it.
type Case = (&'static str, Fault);

/// Each round is a backup and a restore. By default, each phase gets one of the faults.
fn rounds() -> Vec<[Case; 2]> {
    if std::env::var_os("SKEP_TEST_ALL_KILLS").is_none() {
        return vec![
            [("copying", Fault::KillNode), ("downloading", Fault::KillLeader)],
            [("uploading", Fault::Outage), ("replacing", Fault::KillNode)],
        ];
    }
    let with = |fault| {
        [[("copying", fault), ("downloading", fault)], [("uploading", fault), ("replacing", fault)]]
    };
    [Fault::KillNode, Fault::KillLeader, Fault::Outage].into_iter().flat_map(with).collect()
}

/// Whether the phase stops the database. In the others, restic runs.
fn stops_database(phase: &str) -> bool {
    ["copying", "replacing"].contains(&phase)
}

struct Scene<'m> {
    leader: &'m Machine,
    node: &'m Machine,
    storage: Minio,
    database: Database<'m>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_returns_after_each_fault_and_only_complete_backups_count() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    let mut scene = Scene::start(&machines);
    let mut saved = String::new();
    for [in_backup, in_restore] in rounds() {
        let (rows, newest) = (scene.database.insert(1), scene.newest_backup());
        let has_succeeded = scene.run(BACKUP, in_backup);
        assert_eq!(scene.database.digest(), rows, "{in_backup:?}");
        if scene.newest_backup() == newest {
            assert!(!has_succeeded, "{in_backup:?}");
        } else {
            // The restore proves that it is complete.
            saved = rows;
        }

        let rows = scene.database.insert(1);
        let expected = if scene.run(RESTORE, in_restore) { &saved } else { &rows };
        assert_eq!(&scene.database.digest(), expected, "{in_restore:?}");
    }
    scene.check_dumps();
    scene.check_refusals();
    wait_for_cleanup(scene.node);
}

impl<'m> Scene<'m> {
    fn start(machines: &'m [Machine]) -> Scene<'m> {
        let (leader, node) = (&machines[0], &machines[1]);
        let storage = start_storage(leader);
        form_swarm(machines);
        let mut service = database_service();
        service["stop_grace_period"] = "2m".into();
        let stack = json!({ "services": { "db": service }, "volumes": { "data": {} } });
        write(leader, "shop.yaml", &stack.to_string());
        leader.sh(&format!(
            "skep volume pin --force --node {} shop_data && \
             skep stack deploy --detach --resolve-image never -c shop.yaml shop",
            node.host().name()
        ));
        add_repository(leader, &storage);
        let database = Database::of_stack(leader);
        database.create_table();
        Scene { leader, node, storage, database }
    }

    /// Empty if there is none.
    fn newest_backup(&self) -> String {
        self.leader.sh("skep backup ls --format '{{.ID}}' shop_data > ids && head -n 1 ids")
    }

    /// Returns whether the command has succeeded. Only an outage may make it fail.
    fn run(&mut self, command: &str, (phase, fault): Case) -> bool {
        self.leader.sh("rm -f ended");
        if stops_database(phase) {
            self.node.hold_container();
        } else {
            self.node.hold_restic();
        }
        let running =
            self.leader.converse(&format!("{command}; echo \"exit code $?.\"; touch ended"));
        self.wait_for_phase(phase);
        match fault {
            Fault::KillNode => self.restart(self.node),
            Fault::KillLeader => self.restart(self.leader),
            Fault::Outage => self.outage(),
        }
        let printed = running.expect("exit code ");
        let has_succeeded = running.expect(".") == "0";
        println!("{fault:?} in {phase}:\n{printed}");
        assert!(has_succeeded || fault == Fault::Outage, "{fault:?} in {phase}: {printed}");
        self.leader.sh_until("test -e ended && echo ended", "ended");
        wait_for_reports(self.leader);
        has_succeeded
    }

    /// Waits until the run is held in this phase.
    fn wait_for_phase(&self, phase: &str) {
        if stops_database(phase) {
            let operation = "skep volume inspect -f '={{.LastOperation.Phase}}' shop_data";
            self.leader.sh_until(operation, "=stopping");
        } else {
            self.node.wait_until_restic_is_held();
        }
        let format = "{{range .Runs}}{{.Kind}}={{.Phase}} {{end}}";
        let runs = self.leader.sh(&format!("skep backup repository inspect -f '{format}'"));
        let is_in_phase = |kind| runs.contains(&format!("{kind}={phase}"));
        assert!(is_in_phase("volume") || is_in_phase("restore"), "the fault would miss: {runs}");
    }

    fn restart(&self, machine: &Machine) {
        machine.kill_skepd();
        self.node.release();
        machine.start_skepd(&[]);
    }

    /// The database must not wait for the repository.
    fn outage(&mut self) {
        self.storage.kill();
        self.node.release();
        self.leader.sh(&format!(
            "until test -e ended || [ $SECONDS -ge {OUTAGE_SECONDS} ]; do sleep 0.2; done"
        ));
        self.database.digest();
        block_in_place(|| self.storage.restart()).unwrap();
    }

    fn check_dumps(&self) {
        let set_command = |command: &str| {
            self.leader.sh(&format!(
                "skep service update --detach --label-add skep.volume-backup=command \
                 --label-add 'skep.volume-backup.command={command}' shop_db"
            ));
        };
        let (container, newest) = (self.container(), self.newest_backup());
        set_command("echo half of it; echo broken >&2; exit 7");
        self.leader.refuses(BACKUP, 1, "exited with code 7: broken");
        assert_eq!(self.newest_backup(), newest);

        set_command(&format!("{}/pg_dumpall {LOGIN}", self.database.programs));
        self.leader.sh(&format!("{BACKUP} && skep volume restore shop_data > dump.sql"));
        assert_eq!(
            self.leader.sh("grep -E '^[0-9a-f-]{36}$' dump.sql | LC_ALL=C sort"),
            self.leader.sh(&self.database.line("select id from rows order by id"))
        );
        self.leader.sh("tail -n 3 dump.sql | grep 'dump complete' && ! grep skep-end dump.sql");
        assert_eq!(self.container(), container);
    }

    /// Nothing is stopped if the repository is down, or refuses the worker's password.
    fn check_refusals(&mut self) {
        let container = self.container();
        self.leader.sh("skep service update --detach --label-add skep.volume-backup=stop \
             --label-rm skep.volume-backup.command shop_db");
        let entries = self.storage.bucket_folder(super::BUCKET).read_dir().unwrap();
        for keys in entries.map(|entry| entry.unwrap().path().join("keys")).filter(|it| it.exists())
        {
            std::fs::remove_dir_all(keys).unwrap();
        }
        self.leader.refuses(BACKUP, 1, "the key of worker-");
        self.storage.kill();
        self.leader.refuses(BACKUP, 1, "cannot reach the repository");
        assert_eq!(self.container(), container);
    }

    fn container(&self) -> String {
        self.node.sh("docker ps --quiet --filter name=shop_db | grep .")
    }
}
