//! Keeps some of the proxy's networks for projects free, and removes those that nobody needs.
//!
//! An engine cannot add a network to a running task, and connects a task's container only to a
//! network that it has set up already. So each running proxy gets an attachment in a new network,
//! which stays in the state `Ready`. That makes the engine set the network up, and holds an address
//! until the proxy ends. The node's daemon then connects the container, with that address.

use skep_objects::{
    https::{
        project_networks::{self, has_proxy_task, late_attachments, proxy_task_id},
        proxy::{PROJECTS_MAX, SERVICE, STACK},
    },
    network::{dns_names::attachments, encryption},
    task::{
        self,
        containers::{self, tasks_of},
        has_ended, is_wanted, state,
    },
};
use skep_proto::{
    ids::{NetworkId, TaskId},
    skep::{Deployment, DeploymentState},
    swarmkit::{
        Annotations, Network, NetworkAttachmentConfig, NetworkSpec, Service, Task, TaskState,
    },
};
use skep_store::{By, StoreError, Tables, Tx};

use super::{Pool, SPARES, has_pool};
use crate::{machine_routes, write::id_for};

/// The most changes in one transaction, so that its log entry stays small.
const STEPS_MAX: usize = 50;

enum Step {
    Create(Box<NetworkSpec>),
    Attach { proxy_task_id: String, node_id: String, network_id: String },
    Detach { task_id: String },
    Remove { network_id: String },
}

/// Returns Skep's proxy, if it has networks for projects.
pub fn own_proxy(tables: &Tables) -> Option<&Service> {
    containers::service(tables, SERVICE).filter(|service| has_pool(service))
}

/// Returns whether [`replenish`] would change anything.
pub fn is_due(tables: &Tables) -> bool {
    !steps(tables).is_empty()
}

/// Makes the changes that are due. The transaction that gives a site a network calls it, so that
/// the next site finds a free one.
pub fn replenish(tx: &mut Tx) -> Result<(), StoreError> {
    let mut count = 0;
    loop {
        let due = steps(tx);
        if due.is_empty() || count == STEPS_MAX {
            return Ok(());
        }
        for step in due.into_iter().take(STEPS_MAX - count) {
            take(tx, step)?;
            count += 1;
        }
    }
}

/// Returns the next changes. Those of a later paragraph wait for those of an earlier one.
fn steps(tables: &Tables) -> Vec<Step> {
    let all = project_networks::all(tables);
    let is_obsolete = |attachment: &&Task| {
        let proxy = proxy_task_id(attachment).and_then(|id| tables.get_text::<Task>(id));
        has_ended(attachment) || proxy.is_none_or(|proxy| has_ended(proxy))
    };
    let late = all.iter().flat_map(|network| late_attachments(tables, network));
    let detach = |attachment: &Task| Step::Detach { task_id: attachment.id.clone() };
    let mut steps = Vec::from_iter(late.filter(is_obsolete).map(detach));
    let Some(service) = own_proxy(tables).filter(|_| steps.is_empty()) else { return steps };

    let pool = Pool::of(tables);
    let is_named = |network: &Network| {
        service.spec.iter().flat_map(attachments).any(|config| config.target == network.id)
    };
    if let Some(model) = all.iter().find(|network| is_named(network))
        && pool.spare.len() < SPARES
        && all.len() < PROJECTS_MAX as usize
    {
        return vec![Step::Create(Box::new(spec_like(tables, model)))];
    }

    // A task that is still new gets all networks from the allocator. A machine without a record has
    // no daemon that could connect its proxy.
    let proxies = Vec::from_iter(tasks_of(tables, service).filter(|task| !has_ended(task)));
    let connectable = proxies.iter().filter(|task| {
        is_wanted(task)
            && state(task) > TaskState::New as i32
            && machine_routes::get(tables, &task.node_id).is_some()
    });
    for task in connectable {
        let missing = pool.served().filter(|network| !has_proxy_task(tables, network, task));
        steps.extend(missing.map(|network| Step::Attach {
            proxy_task_id: task.id.clone(),
            node_id: task.node_id.clone(),
            network_id: network.id.clone(),
        }));
    }

    // A deployment of the proxy creates its networks before it names them in the spec.
    let mut deployments = crate::list_readable::<Deployment>(tables, &[STACK]);
    if deployments
        .any(|it| matches!(it.state(), DeploymentState::Queued | DeploymentState::Started))
    {
        return steps;
    }
    for network in pool.spare.iter().skip(SPARES).chain(&pool.unfit) {
        if !is_named(network) && proxies.iter().all(|task| !has_proxy_task(tables, network, task)) {
            steps.push(Step::Remove { network_id: network.id.clone() });
        }
    }
    steps
}

/// Returns the spec of a further network: that of `model`, with the first unused name.
fn spec_like(tables: &Tables, model: &Network) -> NetworkSpec {
    let is_unused = |name: &String| tables.find_one::<Network>(By::Name(name.clone())).is_none();
    let name = (1..).map(project_networks::name).find(is_unused).unwrap_or_default();
    let mut spec = model.spec.clone().unwrap_or_default();
    // With the label of the stack, its next deployment would remove the network as unused.
    spec.annotations = Some(Annotations { name, ..Default::default() });
    spec.ipam.iter_mut().for_each(|ipam| ipam.configs.clear());
    if encryption::is_default(tables) {
        encryption::encrypt(&mut spec);
    }
    spec
}

fn take(tx: &mut Tx, step: Step) -> Result<(), StoreError> {
    // No two changes have the same time, version and position, so this needs no random source.
    let id = id_for(&format!("{}/{}/{}", tx.now(), tx.version(), tx.changes()));
    match step {
        Step::Create(spec) => {
            tx.create(Network { id, spec: Some(*spec), ..Default::default() })?;
        }
        Step::Attach { proxy_task_id, node_id, network_id } => {
            let config = NetworkAttachmentConfig { target: network_id, ..Default::default() };
            let attachment = task::attachment(id, node_id, config, proxy_task_id, tx.now());
            tx.create(Task { desired_state: TaskState::Ready.into(), ..attachment })?;
        }
        Step::Detach { task_id } => {
            if let Ok(id) = task_id.parse::<TaskId>() {
                tx.remove::<Task>(&id)?;
            }
        }
        Step::Remove { network_id } => {
            if let Ok(id) = network_id.parse::<NetworkId>() {
                tx.remove::<Network>(&id)?;
            }
        }
    }
    Ok(())
}
