//! Histories in which tags get new digests and machines need reboots, while managers fail. All
//! windows are open. `computers` report and obey, and `rules` has what their user expects. At the
//! end, the user reboots a machine by hand (`patch_run`).

mod computers;
mod patch_run;
mod rules;

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_agent::simulated::script::{self, CRASHING_DIGEST};
use skep_deployer::{names::STACK_LABEL, references::container};
use skep_objects::{images::auto_update::REBOOT_WINDOW_LABEL, labels};
use skep_proto::{
    skep::{StackFile, StackService, deployment_request::Source, image_update::Phase},
    swarmkit::{Mount, Node, Service, ServiceSpec, mount},
};
use skep_records::{image_updates, reboots};
use skep_store::{By, View};

use self::{computers::Computer, rules::Rules};
use crate::{
    Plan, Simulation, Violation, invariants,
    operator::{
        calls::{Call, Request},
        specs::{self, STACK},
        workload::deploy,
    },
    plan::pick,
    timeline,
};

const WEB: &str = "shop_web";
const DATABASE: &str = "shop_db";
/// A service that is in no stack.
const CACHE: &str = "cache";
const SERVICES: [&str; 3] = [WEB, DATABASE, CACHE];
const ALWAYS: &str = "* * * * *";
const TICK: Duration = Duration::from_millis(100);
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Long enough for a machine that returns too late, and for the next round of reboots.
const END_TIMEOUT: Duration = Duration::from_secs(1800);

struct History<'s> {
    simulation: &'s mut Simulation,
    computers: Vec<Computer>,
    rules: Rules,
    revisions: u32,
    rng: StdRng,
}

pub fn run(simulation: &mut Simulation, plan: &Plan) -> Result<(), Violation> {
    let computers = computers::pair(simulation, plan.managers)?;
    let rules = Rules::new(plan.faults.is_empty());
    let mut history =
        History { simulation, computers, rules, revisions: 0, rng: plan.rng("maintenance") };
    history.set_up()?;

    timeline::record("phase", "new images, reboots and faults");
    let Simulation { faults, world, .. } = &mut *history.simulation;
    faults.start(world);
    let end = world.now() + plan.duration;
    while history.simulation.world.now() < end {
        if history.rng.random_bool(TICK.div_duration_f64(plan.duration) * 4.0) {
            history.revision();
        }
        history.tick()?;
    }

    timeline::record("phase", "convergence");
    history.simulation.faults.pause();
    let end = history.simulation.world.now() + END_TIMEOUT;
    while let Err(missing) = history.has_ended() {
        if history.simulation.world.now() > end {
            return Err(violation!("patched: after {END_TIMEOUT:?}, {missing}"));
        }
        history.tick()?;
    }

    timeline::record("phase", "a reboot by hand");
    history.patch_run()
}

/// Returns the image tag of a service. Each service has its own registry, because a check asks a
/// registry that is down for no further tag.
fn tag(service: &str) -> String {
    format!("{}.example.org/app:1", service.replace('_', "-"))
}

fn digest(revision: u32, is_bad: bool) -> String {
    let start = if is_bad { CRASHING_DIGEST } else { "sha256:600d" };
    format!("{start}{revision:060}")
}

fn spec(name: &str) -> ServiceSpec {
    let mut spec = specs::service(name, specs::replicated(if name == WEB { 2 } else { 1 }), "");
    specs::set_label(&mut spec, labels::AUTO_UPDATE, ALWAYS);
    specs::set_label(&mut spec, labels::VOLUME_BACKUP, "off");
    if name == DATABASE {
        specs::set_label(&mut spec, labels::STICKY, "true");
    }
    if name != CACHE {
        specs::set_label(&mut spec, STACK_LABEL, STACK);
    }
    let container = spec.task.as_deref_mut().and_then(container).expect("it has a container");
    container.labels.remove(script::LABEL);
    container.image = format!("{}@{}", tag(name), digest(0, false));
    if name == DATABASE {
        let (source, target) = ("files".into(), "/data".into());
        container.mounts.push(Mount {
            r#type: mount::Type::Volume.into(),
            source,
            target,
            ..Default::default()
        });
    }
    spec
}

impl History<'_> {
    fn tables(&self) -> View {
        self.simulation.world.committed().expect("the swarm is formed").clone()
    }

    fn set_up(&mut self) -> Result<(), Violation> {
        let member = |name| StackService { spec: Some(spec(name)), ..Default::default() };
        let file =
            StackFile { services: vec![member(WEB), member(DATABASE)], ..Default::default() };
        let mut calls = vec![
            deploy("deploy".into(), Source::File(file)),
            Call::new("create", Request::CreateService(Box::new(spec(CACHE)))),
        ];
        let tables = self.tables();
        let nodes =
            self.computers.iter().filter_map(|computer| tables.get_text::<Node>(&computer.node_id));
        calls.extend(nodes.map(|node| {
            Call::update_node("opt in", node, |spec| {
                let labels = &mut spec.annotations.get_or_insert_default().labels;
                labels.insert(REBOOT_WINDOW_LABEL.into(), ALWAYS.into());
            })
        }));
        for call in calls.into_iter().rev() {
            self.simulation.send(call)?.map_err(|status| violation!("setup: {status}"))?;
        }
        self.simulation.run_until("setup", SETUP_TIMEOUT, |simulation| {
            invariants::convergence::check(&simulation.world)
        })
    }

    /// Moves a tag to a new image, or takes its registry down until the next one.
    fn revision(&mut self) {
        self.revisions += 1;
        let tag = tag(pick(&mut self.rng, &SERVICES));
        let digest = digest(self.revisions, self.rng.random_bool(0.4));
        let mut registry = self.simulation.world.registry.0.lock();
        if self.rng.random_bool(0.1) {
            timeline::record("registry", format_args!("{tag} is down"));
            registry.remove(&tag);
        } else {
            timeline::record("registry", format_args!("{tag} is {digest}"));
            registry.insert(tag, digest);
        }
    }

    fn tick(&mut self) -> Result<(), Violation> {
        self.simulation.run_for(TICK)?;
        self.rules.check(&self.simulation.world, &self.computers)?;
        for index in 0..self.computers.len() {
            if self.computers[index].has_command() {
                self.rules.check_reboot(&self.simulation.world, &self.computers, index)?;
                self.computers[index].reboot(self.simulation, &mut self.rng);
            }
            self.computers[index].keep_reporting(&self.simulation.world);
        }
        self.repair_database();
        Ok(())
    }

    /// The user goes back to the old image, some time after its update has stopped.
    fn repair_database(&mut self) {
        let tables = self.tables();
        let Some(service) = tables.find_one::<Service>(By::Name(DATABASE.into())) else { return };
        let image = image_updates::image_of(service.task_spec());
        let mut updates = image_updates::updates(&tables).into_iter();
        let stopped =
            updates.find(|update| update.phase() == Phase::Stopped && update.image == image);
        if let Some((update, leader)) = stopped.zip(self.simulation.world.leader())
            && self.rng.random_bool(0.005)
        {
            self.rules.allow_old_database();
            let call = Call::update_service("go back", service, |spec| {
                let container = spec.task.as_deref_mut().and_then(container);
                container
                    .expect("it has a container")
                    .image
                    .clone_from(&update.services[0].old_image);
            });
            call.start(leader, &self.simulation.operator.shared_ledger());
        }
    }

    fn has_ended(&self) -> Result<(), Violation> {
        let (world, tables) = (&self.simulation.world, self.tables());
        if let Some(computer) = self.computers.iter().find(|computer| computer.reboots == 0) {
            let round = reboots::round(&tables).unwrap_or_default();
            return Err(violation!("{} has not rebooted: {round:?}", computer.name));
        }
        if !reboots::round(&tables).is_ok_and(|round| reboots::has_ended(&round))
            || !image_updates::updates(&tables).iter().all(image_updates::has_ended)
        {
            return Err(violation!("a round or an update has not ended"));
        }
        rules::check_at_rest(world, &self.computers)?;
        invariants::convergence::check(world)
    }
}
