//! The requests that the deployer sends. Many of them are not allowed.

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_agent::simulated::script;
use skep_objects::{labels, names, service::is_job_spec};
use skep_proto::{
    skep::{
        DeploymentRequest, RestoreRevisionRequest, StartRunRequest, deployment_request::Source,
    },
    swarmkit::{Mount, Service, ServiceSpec, UpdateConfig, update_config::FailureAction},
};
use skep_records::{canary, revision};
use skep_store::{By, Tables};

use crate::{
    operator::{
        calls::{Call, Request},
        features::{abort, promote},
        specs::{self, CRON_SECONDS, JOB_SCRIPT, STACK, container_of, set_label},
    },
    plan::pick,
};

pub const USER: &str = "ci";
pub const SOCKET: &str = "/var/run/docker.sock";
/// The exceptions that the administrator gives and takes.
pub const EXCEPTIONS: [&str; 3] = ["discovery", "bind=/srv", "capability=NET_ADMIN"];
/// The image of the administrator's services, and the path that only they may mount.
pub const ADMIN_IMAGE: &str = "app:0";
pub const ADMIN_PATH: &str = "/etc";
pub const OTHER_SERVICE: &str = "bank_db";
const OTHER_STACK: &str = "bank";
const APP: &str = "shop_app";
const JOB: &str = "shop_report";

/// The administrator's services: one in the user's stack, and one in another.
pub fn admin_services() -> [Call; 2] {
    [("shop_agent", STACK), (OTHER_SERVICE, OTHER_STACK)].map(|(name, stack)| {
        let mut spec = specs::service(name, specs::replicated(1), "");
        set_label(&mut spec, labels::STACK, stack);
        container_of(&mut spec).mounts =
            vec![Mount { source: ADMIN_PATH.into(), target: "/mnt".into(), ..Default::default() }];
        Call::new(format!("create: {name}"), Request::CreateService(Box::new(spec)))
    })
}

/// A random request. `number` is new each time, and not 0.
pub fn random(tables: &Tables, number: u32, rng: &mut StdRng) -> Call {
    let named = |name: &str| tables.find_one::<Service>(By::Name(name.to_owned()));
    let any = tables.all::<Service>().choose(rng).filter(|_| rng.random_bool(0.4));
    let Some(service) = any.or(named(APP)) else { return create(APP, number, rng) };
    let (name, service_id) = (names::service(service), service.id.clone());
    let (is_job, has_canary) =
        (service.spec.as_ref().is_some_and(is_job_spec), canary::is_in_progress(tables, service));

    match rng.random_range(0..16) {
        0 if named(JOB).is_none() => create(JOB, number, rng),
        1 | 2 => deploy(number, rng),
        3 => Call::remove_service(service),
        4 => Call::roll_back(service),
        5 => {
            let number =
                revision::numbers(tables, &service_id).into_iter().choose(rng).unwrap_or(1);
            Call::new(
                format!("roll back to {number}: {name}"),
                Request::RestoreRevision(RestoreRevisionRequest { service_id, number }),
            )
        }
        6..=8 if is_job => {
            Call::new(format!("run: {name}"), Request::StartRun(StartRunRequest { service_id }))
        }
        6..=8 => Call::update_service("scale", service, |spec| {
            spec.mode = Some(specs::replicated(rng.random_range(1..=3)))
        }),
        9 => Call::update_service("restart", service, |spec| {
            spec.task.get_or_insert_default().force_update += 1
        }),
        10 if has_canary => promote(service, true),
        11 if has_canary => abort(service),
        _ => Call::update_service("update", service, |spec| release(spec, number, rng)),
    }
}

fn create(name: &str, number: u32, rng: &mut StdRng) -> Call {
    let mut spec =
        specs::service(name, if name == JOB { specs::job(1, 1) } else { specs::replicated(2) }, "");
    if name == JOB {
        set_label(&mut spec, labels::CRON, &format!("*/{CRON_SECONDS} * * * * *"));
    } else {
        spec.update = Some(specs::random_update(rng));
        spec.rollback = spec
            .update
            .map(|update| UpdateConfig { failure_action: FailureAction::Pause.into(), ..update });
        if rng.random_bool(0.6) {
            set_label(&mut spec, labels::CANARY, "1");
        }
    }
    release(&mut spec, number, rng);
    Call::new(format!("create: {name}"), Request::CreateService(Box::new(spec)))
}

/// A stack whose last service is written some seconds after the first.
fn deploy(number: u32, rng: &mut StdRng) -> Call {
    let mut file = specs::stack(number, rng);
    file.services
        .iter_mut()
        .flat_map(|service| &mut service.spec)
        .for_each(move_script_to_variable);
    file.services[2].spec.iter_mut().for_each(|spec| release(spec, number, rng));
    let source =
        Some(if rng.random_bool(0.2) { Source::RollbackTo(0) } else { Source::File(file) });
    let stack = if rng.random_bool(0.1) { OTHER_STACK } else { STACK }.to_owned();
    Call::new(
        format!("deploy {number}: {stack}"),
        Request::Deploy(Box::new(DeploymentRequest { stack, source, ..Default::default() })),
    )
}

/// A new image, which may fail. It mostly has other privileges, and sometimes another stack.
fn release(spec: &mut ServiceSpec, number: u32, rng: &mut StdRng) {
    let script = if is_job_spec(spec) {
        JOB_SCRIPT
    } else {
        pick(rng, &["", "", "run=2s exit=1", "fail=prepare"])
    };
    specs::set_image(spec, number, script);
    move_script_to_variable(spec);
    set_label(spec, labels::STACK, if rng.random_bool(0.05) { OTHER_STACK } else { STACK });
    if rng.random_bool(0.2) {
        return;
    }
    let path = pick(rng, &[None, None, Some("/srv"), Some(SOCKET), Some(SOCKET)]);
    spec.annotations.get_or_insert_default().labels.remove(labels::API_ROLE);
    if path == Some(SOCKET) && rng.random_bool(0.9) {
        set_label(spec, labels::API_ROLE, "discovery");
    }
    let container = container_of(spec);
    container.mounts = Vec::from_iter(path.map(|path| Mount {
        source: path.into(),
        target: path.into(),
        ..Default::default()
    }));
    container.capability_add = Vec::from_iter(rng.random_bool(0.2).then(|| "NET_ADMIN".to_owned()));
}

/// A deployer may not set the script's label.
fn move_script_to_variable(spec: &mut ServiceSpec) {
    let container = container_of(spec);
    let text = container.labels.remove(script::LABEL).unwrap_or_default();
    container.env = vec![format!("{}={text}", script::VARIABLE)];
}
