//! No fault during an upload or a pull leaves a deployment without its image.

use skep_testkit::requirements::{missing_programs, skipped};

use super::{form_swarm, make_leader, write_project};
use crate::docker::machines::{holds::FROM_OTHERS, machine::Machine};

/// Firewall options that match the packets from a machine's registry to its engine.
const PULLS: &str = "--in-interface lo --protocol tcp --source-port 377";
const UP: &str = "unset DOCKER_HOST; cd /var/lib/shop; skep up";
const FIELDS: &str = "    deploy:
      mode: global
      restart_policy: { delay: 1s }
      update_config: { parallelism: 0, monitor: 100ms, failure_action: continue }
";

struct Scene<'a> {
    machines: &'a [Machine],
    /// The machine that runs the commands. It uses the containerd image store, and is a follower.
    client: &'a Machine,
}

#[tokio::test(flavor = "multi_thread")]
async fn images_outlast_kills_a_full_disk_a_damaged_file_and_the_loss_of_all_machines() {
    if skipped(missing_programs("the test of builds", &["docker-compose", "restic"])) {
        return;
    }
    let Some(all) = Machine::start_with_both_stores(4).await else { return };
    let (machines, replacement) = (&all[..3], &all[3]);
    all.iter().for_each(|machine| machine.start_skepd(&[]));
    form_swarm(machines);
    let scene = Scene { machines, client: &machines[2] };
    write_project(scene.client, FIELDS);
    scene.client.sh(UP);

    for victim in machines {
        scene.kill_during_upload_and_pull(victim);
    }
    scene.push_twice_beside_a_removal();
    scene.fill_disk();
    scene.damage_files();
    scene.rebuild(replacement);
}

impl Scene<'_> {
    fn change(&self, release: &str) {
        self.client
            .sh(&format!("cd shop; head -c 30M /dev/urandom > large; echo {release} > hostname"));
    }

    fn wait_for_release(&self, machines: &[Machine], release: &str) {
        let page = "unset DOCKER_HOST; docker exec $(docker ps -qf name=shop_web) /bin/busybox cat /www/hostname";
        for machine in machines {
            machine.sh_until(page, release);
        }
    }

    fn wait_for_copies(&self) {
        self.client.sh_until(
            "skep image ls --format '{{.Copies}}' | sort -u | paste -s | sed 's/.*/[&]/'",
            "[3/3]",
        );
    }

    /// The client's upload uses a unix socket, and its engine has the layers. So neither transfer
    /// can be held, and one that has passed is not waited for.
    fn kill_client(&self, release: &str) {
        let has_release = format!(
            "docker exec $(docker ps -qf name=shop_web) /bin/busybox grep -q {release} /www/hostname"
        );
        for state in [
            "find skep/images/temporary -size +1M | grep -q .",
            "ss -tnH 'sport = :377' | grep -q ESTAB",
        ] {
            self.client.sh(&format!(
                "unset DOCKER_HOST; until {state}; do (( ++tries % 50 )) || ! {has_release} || break; \
                 [ $SECONDS -lt 150 ] || exit 1; sleep 0.02; done"
            ));
            self.client.kill_skepd();
            self.client.start_skepd(&[]);
        }
    }

    fn kill_during_upload_and_pull(&self, victim: &Machine) {
        make_leader(&self.machines[0]);
        let release = victim.host().name();
        self.change(release);
        let is_client = std::ptr::eq(victim, self.client);
        if !is_client {
            victim.stall(FROM_OTHERS);
        }
        let deployment = self.client.converse(&format!("{UP} --quiet; echo \"exit code $?.\""));
        if is_client {
            self.kill_client(release);
        } else {
            for next in [Some(PULLS), None] {
                victim.wait_until_stalled();
                victim.kill_skepd();
                victim.release();
                if let Some(transfers) = next {
                    victim.stall(transfers);
                }
                victim.start_skepd(&[]);
            }
        }
        let printed = deployment.expect("exit code ");
        let code = deployment.expect(".");
        // A task whose pull was cut off counts as a failure of the release.
        assert!(["0", "3"].contains(&code.as_str()), "{printed}");
        self.wait_for_release(self.machines, release);
        self.wait_for_copies();
    }

    fn push_twice_beside_a_removal(&self) {
        self.change("twice");
        self.client.sh(&format!(
            "unset DOCKER_HOST; cd shop; docker-compose build --quiet && docker save shop-web | gzip -1 > ../web.tar.gz
             push='skep image push --quiet --stack shop'
             head -c 20M ../web.tar.gz | $push --archive - 2>&1 | grep 'cut or damaged' > /dev/null || [ ${{PIPESTATUS[2]}} = 0 ] || exit
             $push --name other shop-web & $push --name other --archive ../web.tar.gz && wait $! || exit
             skep image rm shop/other & {UP} --quiet && wait $!"
        ));
        self.wait_for_release(self.machines, "twice");
        self.wait_for_copies();
    }

    fn fill_disk(&self) {
        self.change("full");
        let images = self.client.sh("skep image ls --quiet");
        self.client.sh("mount -t tmpfs -o size=17m small skep/images");
        self.client.refuses(UP, 1, "free some space there");
        self.client.sh("umount --lazy skep/images; skep swarm update --image-quota 10M");
        self.client.refuses(UP, 1, "the largest images are shop/web");
        self.client.sh("skep swarm update --image-quota 1G");
        assert_eq!(self.client.sh("skep image ls --quiet"), images);
    }

    fn damage_files(&self) {
        let machine = &self.machines[1];
        let sums = "sha256sum skep/images/blobs/shop/* | grep -vP '^(\\w+) .*\\1$' | wc -l | sed 's/$/ damaged/; s/^/=/'";
        machine.stop_skepd();
        machine.sh("cd skep/images/blobs/shop; set -- $(ls -t); rm $1; truncate -s 1 $2");
        machine.start_skepd(&[]);
        machine.sh_until(sums, "=0 damaged");
        self.wait_for_copies();
    }

    fn rebuild(&self, new: &Machine) {
        let repository = new.host().lib_dir().join("repository");
        let access = format!("--password-file password {}", repository.display());
        self.client.sh(&format!("echo secret > password; skep backup repository add {access}"));
        self.client.sh("skep backup run --quiet --swarm && skep backup prune");
        let snapshots = format!(
            "restic --no-cache -r {} -p password snapshots --tag images",
            repository.display()
        );
        assert!(self.client.sh(&snapshots).contains("1 snapshots"));
        for machine in self.machines {
            machine.kill_skepd();
            machine.host().kill().unwrap();
        }
        new.sh(&format!(
            "echo secret > password; skep backup restore --new-machines --advertise-addr {} --password-file password --repository {}",
            new.host().addr(),
            repository.display()
        ));
        self.wait_for_release(std::slice::from_ref(new), "twice");
    }
}
