//! The words that describe a swarm. A word is about node2, unless it ends like `@3`.

use skep_objects::{cluster, images::auto_update::REBOOT_WINDOW_LABEL, node::SIMULATED_LABEL};
use skep_proto::{
    moves::DRAIN_LABEL,
    pairing::{DAEMON_LABEL, ENGINE_LABEL, labels_mut},
    skep::reboot_round::Phase,
    swarmkit::{
        Cluster, EncryptionKey, Node, NodeRole, Service, Task, TaskState,
        node_spec::Availability::{self, Active, Drain, Pause},
        node_status,
        service_spec::Mode,
        update_status::UpdateState,
    },
};
use skep_records::{Typed, get, save};
use skep_resource_usage::Reports;
use skep_store::{Object, StoreError, Tx};
use skep_volumes::testing::{Spec, of_project, service};

use super::*;

const NODES: [&str; 3] = ["node1", "node2", "node3"];

/// The words about reports, the raft group, the rest of the manager, and the step itself.
const NOT_STORED: &str = "silent old-skepd no-access no-systemd no-engine rebooted restarted \
    outdated dpkg needs-reboot unreachable learner deposed problem starting refuses disconnects \
    new-leader just-commanded --if-needed --daemon-only --dry-run";

#[derive(Clone, Copy)]
pub struct State(pub &'static str);

impl State {
    pub fn has(self, word: &str) -> bool {
        self.words().any(|(found, _)| found == word)
    }

    /// The value of a word like `key=value`.
    pub fn value(self, key: &str) -> Option<&'static str> {
        self.words().find_map(|(word, _)| word.strip_prefix(key)?.strip_prefix('='))
    }

    /// In `managers=2,1`, the first is the leader.
    pub fn group(self) -> TestGroup {
        let ids: Vec<_> = self.value("managers").unwrap_or("1,2,3").split(',').map(id).collect();
        let group = TestGroup::of(&ids);
        for (raft_id, node) in (1..).zip(ids) {
            group.set_reachable(raft_id, !self.is(node, "unreachable"));
            if self.is(node, "learner") {
                group.set_learner(raft_id);
            }
        }
        group.set_leads(!self.has("deposed"));
        group
    }

    pub fn reports(self) -> Reports {
        let reports = Reports::default();
        for node in NODES.into_iter().filter(|node| !self.is(node, "silent")) {
            let is = |word| self.is(node, word);
            let machine = MachineReport {
                boot_id: is("rebooted").into(),
                run_id: (is("rebooted") || is("restarted")).into(),
                has_systemd: !is("no-systemd"),
                needs_reboot: is("needs-reboot"),
                is_daemon_outdated: is("outdated"),
                busy_program: if is("dpkg") { "dpkg".into() } else { String::new() },
                ..Default::default()
            };
            let access = if is("no-access") { ContainerAccess::None } else { ContainerAccess::All };
            let report = NodeReport {
                machine: (!is("old-skepd")).then_some(machine),
                access: access.into(),
                problem: if is("no-engine") { "no engine".into() } else { String::new() },
                ..Default::default()
            };
            reports.put(if is("paired") { "daemon" } else { node }.into(), report);
        }
        reports
    }

    pub async fn write_to(self, store: &Store) {
        let written = store.update(|tx| {
            self.words().for_each(|(word, node)| Writer { tx, node }.add(word));
            Ok::<_, StoreError>(())
        });
        written.await.unwrap();
    }

    fn is(self, node: &str, word: &str) -> bool {
        self.words().any(|found| found == (word, node))
    }

    fn words(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let words = self.0.split_whitespace();
        words.map(|text| text.split_once('@').map_or((text, "node2"), |(word, at)| (word, id(at))))
    }
}

fn id(number: &str) -> &'static str {
    NODES.into_iter().find(|node| node.ends_with(number)).unwrap()
}

struct Writer<'t> {
    tx: &'t mut Tx,
    node: &'static str,
}

impl Writer<'_> {
    fn add(&mut self, word: &str) {
        let now = self.tx.now().seconds;
        match word {
            // The node.
            "down" => self.node(&|node| {
                node.status.get_or_insert_default().set_state(node_status::State::Down);
            }),
            "removed" => drop(self.tx.remove::<Node>(&self.node.parse().unwrap()).unwrap()),
            "active" => self.availability(Active),
            "paused" => self.availability(Pause),
            "drained" => self.availability(Drain),
            "draining" => {
                self.availability(Pause);
                self.label(DRAIN_LABEL, "");
            }
            "paired" => {
                let mut daemon = Node { id: "daemon".into(), ..Default::default() };
                labels_mut(&mut daemon).insert(ENGINE_LABEL.into(), self.node.into());
                self.tx.create(daemon).unwrap();
                self.label(DAEMON_LABEL, "daemon");
            }
            "window" => self.label(REBOOT_WINDOW_LABEL, "0 7 * * *"),
            "closed-window" => self.label(REBOOT_WINDOW_LABEL, "0 4 * * *"),
            "simulated" => self.node(&|node| {
                let engine =
                    node.description.get_or_insert_default().engine.get_or_insert_default();
                engine.labels.insert(SIMULATED_LABEL.into(), "true".into());
            }),
            "skep-0.7" | "docker-28" => self.node(&|node| {
                node.spec.get_or_insert_default().set_desired_role(NodeRole::Manager);
                let engine =
                    node.description.get_or_insert_default().engine.get_or_insert_default();
                engine.engine_version = word.into();
            }),

            // The steps of its stop.
            "moving" => {
                self.add("draining");
                let (node_id, return_by) = (self.node.into(), now + 600);
                self.save(MachineStop { node_id, return_by, ..Default::default() });
            }
            "stopping" => {
                self.add("moving");
                self.add("drained");
                self.node(&|node| drop(labels_mut(node).remove(DRAIN_LABEL)));
                self.stop(&|stop| stop.stop_by = now + 30);
            }
            "empty" => {
                self.add("stopping");
                self.stop(&|stop| stop.is_empty = true);
            }
            "returned" | "returned-long-ago" => {
                let returned_at = if word == "returned" { now } else { now - 3600 };
                let (node_id, service_ids) = (self.node.into(), vec!["web".into()]);
                self.save(MachineStop { node_id, returned_at, service_ids, ..Default::default() });
            }
            "grace-over" => self.stop(&|stop| stop.stop_by = now),
            "overdue" => self.stop(&|stop| stop.return_by = now - 1),
            "was-drained" => self.stop(&|stop| stop.availability = Drain.into()),
            "was-draining" => self.stop(&|stop| {
                (stop.availability, stop.drain_label) = (Pause.into(), Some(String::new()));
            }),

            // The round, and for how long it has had its phase.
            "Waiting" | "Emptying" | "Restarting" | "Done" | "Failed" | "Cancelled" => {
                let phase = Phase::from_str_name(&format!("PHASE_{}", word.to_uppercase()));
                let phase = phase.unwrap().into();
                self.save(RebootRound { phase, phase_began_at: now, ..Default::default() });
                self.add("next");
            }
            "next" => {
                let (node_id, hostname) = (self.node.into(), self.node.into());
                let turn = RebootedMachine { node_id, hostname, ..Default::default() };
                self.round(&|round| round.machines.push(turn.clone()));
            }
            "automatic" => self.round(&|round| round.is_automatic = true),
            "daemon-only" => self.round(&|round| round.machines[0].daemon_only = true),
            "had-turn" => self.round(&|round| round.machines[0].is_done = true),
            "10m" => self.round(&|round| round.phase_began_at -= 600),
            "30m" => self.round(&|round| round.phase_began_at -= 1800),
            "24h" => self.round(&|round| round.phase_began_at -= 86_400),

            // The service `web`, and its only task.
            "task" => self.run(of_project("web")),
            "data-task" => self.run(service("web")),
            "bound-task" => self.run(of_project("web").on(self.node)),
            "global-task" => self.run(of_project("web").mode(Mode::Global(Default::default()))),
            "job-task" => {
                self.run(of_project("web").once());
                self.task(&|task| task.job_iteration = Some(Default::default()));
            }
            "replaced" => self.task(&|task| task.set_desired_state(TaskState::Shutdown)),
            "exited" => self.task_state(TaskState::Complete),
            "no-service" => self.task(&|task| task.service_id.clear()),
            "pending" => {
                self.task_state(TaskState::Pending);
                self.task(&|task| {
                    let node = std::mem::take(&mut task.node_id);
                    skep_proto::sticky::pin(task, node.parse().ok());
                });
            }
            "updating" => self.update(UpdateState::Updating, ""),
            "rolling-back" => self.update(UpdateState::RollbackStarted, ""),
            "canary" => self.update(UpdateState::Paused, skep_proto::canary::STEP_MESSAGE),
            "failed-update" => self.update(UpdateState::Paused, ""),

            // The swarm.
            "backup" => self.save(BackupRun::default()),
            "move" => self.save(VolumeOperation::default()),
            "image-update" => {
                let services = vec![UpdatedService { name: "web".into(), ..Default::default() }];
                self.save(ImageUpdate { services, ..Default::default() });
            }
            "deployment" => {
                let state = DeploymentState::Started.into();
                self.save(Deployment { stack: "shop".into(), state, ..Default::default() });
            }
            "locked" => self.change::<Cluster>("cluster", &|cluster| {
                let subsystem = cluster::UNLOCK_KEY_SUBSYSTEM.into();
                cluster.unlock_keys.push(EncryptionKey { subsystem, ..Default::default() });
            }),
            _ => assert!(word.contains('=') || State(NOT_STORED).has(word), "unknown: {word}"),
        }
    }

    fn run(&mut self, Spec(spec): Spec) {
        let task = Task {
            id: "task".into(),
            service_id: "web".into(),
            slot: 1,
            node_id: self.node.into(),
            spec: spec.task.clone(),
            ..Default::default()
        };
        let service = Service { id: "web".into(), spec: Some(spec), ..Default::default() };
        self.tx.create(service).unwrap();
        self.tx.create(task).unwrap();
        self.task_state(TaskState::Running);
    }

    fn update(&mut self, state: UpdateState, message: &str) {
        self.change::<Service>("web", &|service| {
            let status = service.update_status.get_or_insert_default();
            (status.state, status.message) = (state.into(), message.into());
        });
    }

    fn task_state(&mut self, state: TaskState) {
        self.task(&|task| task.status.get_or_insert_default().set_state(state));
    }

    fn availability(&mut self, availability: Availability) {
        self.node(&|node| node.spec.get_or_insert_default().set_availability(availability));
    }

    fn label(&mut self, key: &str, value: &str) {
        self.node(&|node| drop(labels_mut(node).insert(key.into(), value.into())));
    }

    fn node(&mut self, change: &dyn Fn(&mut Node)) {
        self.change(self.node, change);
    }

    fn task(&mut self, change: &dyn Fn(&mut Task)) {
        self.change("task", change);
    }

    fn stop(&mut self, change: &dyn Fn(&mut MachineStop)) {
        let mut stop = get(self.tx, &[self.node]).unwrap().unwrap();
        change(&mut stop);
        self.save(stop);
    }

    fn round(&mut self, change: &dyn Fn(&mut RebootRound)) {
        let mut round = reboots::round(self.tx).unwrap();
        change(&mut round);
        self.save(round);
    }

    fn change<T: Object>(&mut self, id: &str, change: &dyn Fn(&mut T)) {
        let mut object = T::clone(self.tx.get_text::<T>(id).unwrap());
        change(&mut object);
        self.tx.update(object).unwrap();
    }

    fn save(&mut self, record: impl Typed) {
        save(self.tx, &record).unwrap();
    }
}
