//! A drill passes only if PostgreSQL works on the backup, and never stops the live database.

use serde_json::{Value, json};

use super::{
    Database, LOGIN, SERVER, add_repository, database_service, is_skipped, postgres_programs,
    start_storage, write,
};
use crate::docker::machines::{
    machine::Machine,
    volumes::{form_swarm, wait_for_cleanup},
};

/// Answers each request, and appends its body to the file `messages`.
const RECEIVER: &str = r#"
import http.server as h
class Handler(h.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("messages", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()
h.HTTPServer(("127.0.0.1", 8099), Handler).serve_forever()
"#;

struct Scene<'m> {
    machine: &'m Machine,
    /// `psql` with its options.
    psql: String,
    dump: String,
}

impl<'m> Scene<'m> {
    /// The log of the database is in a second volume, and it needs a secret to start.
    fn deploy(&self, labels: Value) {
        let mut service = database_service();
        let server = SERVER.replace("initdb", "initdb --waldir=/wal/log");
        let server =
            format!("grep -q swordfish /run/secrets/key || exit 9; chown 65534 /wal\n{server}");
        service["command"][2] = server.replace('$', "$$").into();
        service["volumes"].as_array_mut().unwrap().push("wal:/wal".into());
        service["secrets"] = json!(["key"]);
        service["deploy"]["labels"] = labels;
        let file = json!({
            "services": { "db": service },
            "volumes": { "data": {}, "wal": {} },
            "secrets": { "key": { "file": "key" } },
        });
        write(self.machine, "key", "swordfish");
        write(self.machine, "shop.json", &file.to_string());
        self.machine.sh("skep stack deploy --quiet --resolve-image=never -c shop.json shop");
    }

    fn start(machines: &'m [Machine]) -> Scene<'m> {
        form_swarm(machines);
        let programs = postgres_programs(&machines[0]);
        Scene {
            machine: &machines[0],
            psql: format!("{programs}/psql {LOGIN} -d postgres -qAt -v ON_ERROR_STOP=1"),
            dump: format!("{programs}/pg_dump {LOGIN} postgres"),
        }
    }

    fn fill(&self) {
        let database = Database::of_stack(self.machine);
        database.create_table();
        database.insert(5000);
    }

    fn back_up(&self) {
        self.machine.sh("skep backup run --quiet shop_data");
    }

    /// Checks the result of a drill, and that it leaves the live container and nothing else.
    fn drill(&self, options: &str, result: Result<&str, &str>) {
        let running = "env -u DOCKER_HOST docker ps --quiet";
        let live = self.machine.sh(running);
        let count = format!("{} -c \"select count(*) from rows\"", self.psql);
        let line = format!("skep backup drill --quiet --command '{count}' {options} shop_db");
        match result {
            Ok(text) => assert!(self.machine.sh(&line).contains(text)),
            Err(text) => self.machine.refuses(&line, 1, text),
        }
        assert_eq!(self.machine.sh(running), live);
        assert_eq!(
            self.machine.sh("env -u DOCKER_HOST docker ps -aq --filter label=skep.drill"),
            ""
        );
        wait_for_cleanup(self.machine);
    }

    fn verdict(&self) -> String {
        self.machine.sh("skep backup status --format '{{.Name}}={{.Status}}' | grep ^shop_data=")
    }

    fn receive_notifications(&self) {
        write(self.machine, "receiver.py", RECEIVER);
        self.machine.sh("setsid python3 receiver.py > receiver.log 2>&1 < /dev/null &");
        self.machine
            .sh_until("skep notify add --problems-only hook http://127.0.0.1:8099/", "accepted");
    }

    fn wait_for_message(&self) {
        self.machine.sh_until("cat messages", "shop_db did not work on its restored backup");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_proves_a_stopped_copy_and_fails_for_a_volume_without_its_log() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let scene = Scene::start(&machines);
    let storage = start_storage(scene.machine);
    add_repository(scene.machine, &storage);
    scene.receive_notifications();
    let keep = "skep.volume-backup.keep";
    scene.deploy(json!({ "skep.volume-backup": "stop", keep: "last=1" }));
    scene.fill();
    scene.back_up();
    scene.machine.refuses("skep backup drill --quiet shop_db", 1, "has no health check");
    scene.drill("", Ok("has printed: 5000"));
    assert_eq!(scene.verdict(), "shop_data=ok");
    scene.machine.refuses("skep volume restore --stop shop_data", 1, "add --together");

    let only = "skep.volume-backup.only";
    scene.deploy(json!({ "skep.volume-backup": "stop", keep: "last=1", only: super::DATA }));
    scene.back_up();
    scene.drill("", Err("the container exited with code 1"));
    assert_eq!(scene.verdict(), "shop_data=drill failed");
    scene.wait_for_message();
    scene.machine.sh("skep backup accept shop_data && skep backup prune --quiet");
    assert_eq!(scene.machine.sh("skep backup ls --format '{{.Drill}}.' shop_data"), ".\npassed.");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_proves_a_dump_and_fails_for_one_that_is_cut() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let scene = Scene::start(&machines);
    let storage = start_storage(scene.machine);
    add_repository(scene.machine, &storage);
    scene.receive_notifications();
    let dump = |command: String| {
        let covered = format!("{},/wal", super::DATA);
        scene.deploy(
            json!({ "skep.volume-backup.command": command, "skep.volume-backup.dump-of": covered }),
        );
    };
    // The server has no TCP port, so the load begins when the wait for one has timed out.
    let load = format!("--check-timeout 20s --load '{}'", scene.psql);
    dump(scene.dump.clone());
    scene.fill();
    scene.back_up();
    scene.drill("", Err("add --load with the command"));
    scene.drill(&load, Ok("has printed: 5000"));

    dump(format!("{} --no-such-option | gzip", scene.dump));
    scene.machine.refuses("skep backup run --quiet shop_data", 1, "exited with code 1");
    // psql loads these lines without an error.
    dump(format!("{} > /dev/shm/dump; head -n 4000 /dev/shm/dump", scene.dump));
    scene.machine.refuses("skep backup run --quiet shop_data", 1, "the dump is cut");
    dump(format!("{} | sed s/^COPY/KOPY/", scene.dump));
    scene.back_up();
    scene.drill(&load, Err("the command that loads the dump exited"));
    assert_eq!(scene.verdict(), "shop_data=drill failed");
    scene.wait_for_message();
}
