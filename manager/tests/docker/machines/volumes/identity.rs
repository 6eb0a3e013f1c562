//! PostgreSQL starts only on its own data: after an upgrade, a prune, a rename, and the restore of
//! an old backup of the swarm.

use skep_testkit::{
    released::release,
    requirements::{missing_programs, skipped},
};

use super::{host_paths, wait_for_reports};
use crate::docker::machines::machine::{IMAGE, Machine};

/// Like the official image, it creates a database in a folder that has none.
const SERVER: &str = "PATH=/bin:$$(ls -d /usr/lib/postgresql/*/bin | tail -n 1); cd /data; \
    test -d db || { initdb --no-sync -A trust db && echo host all all all trust >> db/pg_hba.conf; }; \
    exec postgres -D db -h 0.0.0.0 -k /dev/shm";
const DEPLOY: &str = "skep stack deploy --quiet --resolve-image never";

struct Shop<'a> {
    manager: &'a Machine,
    worker: &'a Machine,
    psql: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_never_starts_on_other_data() {
    if skipped(missing_programs("the data of a database", &["psql", "pg_lsclusters"])) {
        return;
    }
    let Some(release) = release("dbdec68") else { return };
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    manager.start_release(&release);
    manager.init();
    let shop = Shop::deploy(manager, worker);

    shop.upgrade();
    shop.rename();
    shop.restore_a_backup_from_before_a_move();
    shop.prune();
}

impl<'a> Shop<'a> {
    fn deploy(manager: &'a Machine, worker: &'a Machine) -> Shop<'a> {
        let mounts = String::from_iter(host_paths().map(|path| format!(", '{path}:{path}:ro'")));
        for name in ["db", "postgres"] {
            let file = format!(
                "{{volumes: {{data: {{}}}}, services: {{{name}: {{image: '{IMAGE}', user: '65534', \
                 command: [/bin/sh, -c, '{SERVER}'], stop_signal: SIGINT, volumes: ['data:/data'{mounts}], \
                 ports: [{{mode: host, published: 5432, target: 5432}}], \
                 deploy: {{labels: {{skep.sticky: 'true'}}, restart_policy: {{delay: 1s}}, update_config: {{monitor: 1s}}}}}}}}}}"
            );
            std::fs::write(manager.host().lib_dir().join(format!("{name}.yml")), file).unwrap();
        }
        let program = manager.sh("ls /usr/lib/postgresql/*/bin/psql | tail -n 1");
        let hosts = [manager, worker].map(|machine| machine.host().addr().to_string()).join(",");
        let psql = format!("timeout 10 {program} -h {hosts} -U nobody -d postgres -qAtc");
        manager.sh(&format!(
            "docker volume create shop_data && chown nobody docker/volumes/shop_data/_data && {DEPLOY} -c db.yml shop"
        ));
        manager.sh_until(
            &format!("{psql} 'create table if not exists orders ()' && echo created"),
            "created",
        );
        let shop = Shop { manager, worker, psql };
        shop.order(1);
        shop
    }

    /// Adds an order, which must get this number.
    fn order(&self, number: u32) {
        self.manager.sh_until(&format!("{} 'select 1' && echo answers", self.psql), "answers");
        let sql = "insert into orders default values; select count(*) from orders";
        assert_eq!(self.manager.sh(&format!("{} '{sql}'", self.psql)), number.to_string());
    }

    fn upgrade(&self) {
        let (manager, containers) = (self.manager, "docker ps --all --quiet");
        let before = manager.sh(containers);
        manager.stop_skepd();
        manager.start_skepd(&[]);
        manager.sh_until("cat docker/volumes/shop_data/skep-identity", "generation");
        assert_eq!(manager.sh("ls docker/volumes/shop_data/_data"), "db");
        self.order(2);
        assert_eq!(manager.sh(containers), before);
        self.worker.start_skepd(&[]);
        self.worker.join(manager, "worker");
        wait_for_reports(manager);
    }

    fn rename(&self) {
        let deploy = format!("{DEPLOY} -c postgres.yml shop");
        self.manager.refuses(&deploy, 1, "would write to volume shop_data beside shop_db");
        self.manager.sh(&format!("{deploy} --prune"));
        self.order(3);
    }

    fn restore_a_backup_from_before_a_move(&self) {
        let (manager, target) = (self.manager, self.worker.host().name());
        manager.sh(&format!(
            "skep backup create swarm.backup && skep volume move shop_data --to {target}"
        ));
        self.order(4);
        manager.kill_skepd();
        manager.sh("mv skep skep.damaged");
        manager.start_skepd(&[]);
        manager.sh("skep backup restore swarm.backup");
        manager
            .sh_until("skep volume ls --format '{{.Node}} {{.Pinned}}'", &format!("{target} yes"));
        manager.sh_until(
            "skep service ps --format '{{.Node}} {{.CurrentState}}' shop_postgres",
            &format!("{target} Running"),
        );
        self.order(5);
    }

    fn prune(&self) {
        let (manager, worker) = (self.manager, self.worker);
        manager.sh("skep service scale shop_postgres=0");
        worker.sh_until("docker volume rm shop_data && echo removed", "removed");
        manager.sh("skep service scale --detach shop_postgres=1");
        manager.sh_until("skep service explain shop_postgres", "but does not exist there");
        manager.refuses("skep doctor", 4, "skep volume accept --empty");
        assert_eq!(worker.sh("docker volume ls --quiet --filter name=shop_data"), "");

        // An administrator creates the volume again, with the owner that the database needs.
        worker.sh("docker volume create shop_data && chown nobody docker/volumes/shop_data/_data");
        manager.refuses("skep volume accept shop_data", 1, "add --empty");
        manager.sh("skep volume accept --empty shop_data");
        manager.sh_until(
            &format!("{} 'create table orders ()' && echo created", self.psql),
            "created",
        );
    }
}
