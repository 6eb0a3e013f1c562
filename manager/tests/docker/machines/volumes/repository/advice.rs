//! Each finding about backups ends when its advice is typed as `skep doctor` prints it.

use serde_json::Value;
use skep_testkit::requirements::{missing_programs, skipped};

use super::PAUSED;
use crate::docker::machines::{
    machine::{IMAGE, Machine, eventually},
    volumes::{form_swarm, wait_for_reports},
};

/// A folder on another file system than the data.
const ELSEWHERE: &str = "/var/lib/elsewhere";

struct Operator<'m>(&'m Machine);

impl Operator<'_> {
    /// The problem or the warning with this ID.
    fn finding(&self, id: &str) -> Option<Value> {
        let (_, printed) = self.0.try_sh("skep doctor --format json 2> /dev/null");
        let mut all = printed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        all.find(|found| {
            found["ID"] == id && ["problem", "warning"].iter().any(|it| found["Severity"] == *it)
        })
    }

    /// Runs the commands of a finding that have one of these words, and waits for its end.
    fn follow(&self, id: &str, words: &[&str], url: &str) {
        let finding = eventually(id, || self.finding(id).ok_or("doctor does not report it"));
        let quoted = finding["Advice"].as_str().unwrap().split('\'');
        let listed = finding["Commands"].as_array().unwrap().iter().filter_map(Value::as_str);
        let commands = Vec::from_iter(quoted.chain(listed).filter(|it| it.starts_with("skep ")));
        for word in words {
            let command = commands.iter().find(|command| command.contains(word));
            let command = command.unwrap_or_else(|| panic!("no {word} in {finding}"));
            self.0.sh(&command.replace("FILE", "password").replace("URL", url));
        }
        self.wait_for_end(id);
    }

    fn wait_for_end(&self, id: &str) {
        eventually(&format!("the end of {id}"), || self.finding(id).map_or(Ok(()), Err));
    }

    fn set_up_repository(&self) {
        self.0.sh(&format!(
            "echo secret > password; mkdir {ELSEWHERE}; mount -t tmpfs none {ELSEWHERE}
             skep service create --quiet --no-resolve-image --name db --stop-signal KILL \
             --mount src=data,dst=/data --mount src=logs,dst=/logs {PAUSED} {IMAGE} sleep 9999
             skep exec db sh -c 'head -c 2000000 /dev/urandom > /data/table'"
        ));
        self.follow("backup-repository", &["add"], "/var/lib/backups");
        self.0.sh("skep backup run --quiet");
        self.follow("backup-same-disk", &["add", "run"], &format!("{ELSEWHERE}/backups"));
    }

    fn repeat_after_an_outage(&self) {
        self.0.sh(&format!("mv {ELSEWHERE}/backups {ELSEWHERE}/away"));
        for command in ["run", "check", "prune"] {
            self.0.refuses(&format!("skep backup {command} --quiet"), 1, "has failed");
        }
        self.0.sh(&format!("mv {ELSEWHERE}/away {ELSEWHERE}/backups"));
        self.follow("backup-failed", &["status", "run"], "");
        self.follow("swarm-backup", &["run"], "");
        self.follow("backup-check", &["check"], "");
        self.follow("backup-cleanup", &["prune"], "");
    }

    fn accept_smaller_backup(&self) {
        self.0.sh("skep exec db sh -c 'echo row > /data/table'; skep backup run --quiet data");
        self.follow("backup-shrunk", &["ls", "accept"], "");
    }

    fn repeat_or_accept_drill(&self) {
        let fail = "skep backup drill --quiet --check-timeout 1s --command false db";
        self.0
            .sh("skep service update --quiet --label-add skep.volume-backup.drill-command=true db");
        for word in ["drill", "accept"] {
            self.0.refuses(fail, 1, "has failed");
            self.follow("backup-drill", &[word], "");
        }
    }

    fn check_after_repair(&self) {
        let data = format!("{ELSEWHERE}/backups/data");
        self.0.sh(&format!("cp -a {data} intact; for pack in {data}/*/*; do echo x > $pack; done"));
        self.0.refuses("skep backup check --quiet --all", 1, "has failed");
        self.0.sh(&format!("cp -a intact/. {data}"));
        self.follow("backup-damage", &["check"], "");
    }

    /// The state folder goes back to a time before a backup, as with a provider's snapshot.
    fn accept_foreign_backups(&self) {
        let restart_after = |line| {
            self.0.stop_skepd();
            self.0.sh(line);
            self.0.start_skepd(&[]);
            wait_for_reports(self.0);
            self.0.sh_until("skep backup run --quiet --swarm", "backed up as");
        };
        restart_after("cp -a skep snapshot");
        restart_after("rm -r skep; mv snapshot skep");
        self.follow("backup-foreign", &["ls", "accept"], "");
    }

    /// This advice is a label, which the user writes into the project.
    fn set_label_again(&self) {
        self.0.sh("skep service update --quiet --label-rm skep.volume-backup \
                   --label-rm skep.volume-backup.schedule --label-rm skep.volume-backup.drill-command db");
        let finding = eventually("the finding", || self.finding("backup-missing").ok_or("none"));
        assert!(finding["Advice"].as_str().unwrap().contains("with the value off"), "{finding}");
        self.0.sh("skep service update --quiet --label-add skep.volume-backup=off db");
        self.wait_for_end("backup-missing");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_finding_about_backups_ends_with_its_advice() {
    if skipped(missing_programs("the advice about backups", &["restic"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    form_swarm(&machines);
    let operator = Operator(&machines[0]);
    operator.set_up_repository();
    operator.repeat_after_an_outage();
    operator.accept_smaller_backup();
    operator.repeat_or_accept_drill();
    operator.check_after_repair();
    operator.accept_foreign_backups();
    operator.set_label_again();
}
