//! Lists what deployments read, with calls that every manager knows.

use std::collections::{HashMap, HashSet};

use crate::task;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored},
};
use skep_deployer::{SiteState, Swarm, names::STACK_LABEL, stack_of};
use skep_objects::task::has_ended;
use skep_proto::{
    skep::{Deployment, DeploymentPart},
    swarmkit::{
        Config, ListResourcesRequest, ListServiceStatusesRequest, Network, Node, Resource, Secret,
        Service, StoreSnapshot, Task, list_resources_request, list_tasks_request,
    },
};
use skep_records::{Typed, extension};
use skep_store::Tables;

use crate::deployment::of_stack;

/// The objects of the swarm, with the deployments and the tasks of one stack.
#[derive(Default)]
pub struct Listed {
    pub objects: StoreSnapshot,
    deployments: Vec<Resource>,
    /// The number of tasks that each service of the stack should have.
    desired: HashMap<String, u64>,
    /// The IDs of the stack's services, if none of its removed services had a task left.
    settled_ids: Option<Vec<String>>,
}

impl Listed {
    /// Lists everything.
    pub async fn read(connection: &Connection, stack: &str) -> Result<Listed, Failure> {
        let mut listed = Listed::default();
        listed.refresh(connection, stack).await?;
        Ok(listed)
    }

    /// Lists again what may have changed. The deployments come first, so that nothing else is older
    /// than they are.
    pub async fn refresh(&mut self, connection: &Connection, stack: &str) -> Result<(), Failure> {
        let deployments = resources::<Deployment>(connection, stack).await?;
        let objects = &mut self.objects;
        let all = Selection::default;
        // A deployment is written after the networks, secrets and configs that it needs.
        if deployments.is_empty() || deployments != self.deployments {
            objects.resources = resources::<DeploymentPart>(connection, stack).await?;
            objects.networks = list::<Network>(connection, all()).await?;
            objects.secrets = list::<Secret>(connection, all()).await?;
            objects.configs = list::<Config>(connection, all()).await?;
        }
        objects.services = list::<Service>(connection, all()).await?;
        let own = objects.services.iter().filter(|service| stack_of(*service) == Some(stack));
        let ids: Vec<String> = own.map(|service| service.id.clone()).collect();
        objects.tasks.clear();
        if self.settled_ids.as_ref() != Some(&ids) {
            objects.tasks = tasks_of_removed_services(connection, stack, &ids).await?;
            self.settled_ids = objects.tasks.is_empty().then(|| ids.clone());
        }
        if !ids.is_empty() || !objects.tasks.is_empty() {
            objects.nodes = list::<Node>(connection, all()).await?;
        }
        if !ids.is_empty() {
            let filters =
                list_tasks_request::Filters { service_ids: ids.clone(), ..Default::default() };
            objects.tasks.extend(task::list(connection, filters).await?);
            let request = connection.request(ListServiceStatusesRequest { services: ids });
            let reply = connection.control().list_service_statuses(request).await;
            let statuses = reply.map_err(Failure::call("count tasks"))?.into_inner().statuses;
            self.desired = statuses
                .into_iter()
                .map(|status| (status.service_id, status.desired_tasks))
                .collect();
        }
        self.deployments = deployments;
        Ok(())
    }

    /// Builds store tables from the listed objects, as a manager has them.
    pub fn tables(&self) -> Result<Tables, Failure> {
        let mut objects = self.objects.clone();
        objects.resources.extend(self.deployments.iter().cloned());
        tables(objects)
    }

    /// Calls `decide` with the swarm in `tables`.
    pub fn with_swarm<R>(&self, tables: &Tables, decide: impl FnOnce(Swarm<'_>) -> R) -> R {
        let desired_tasks =
            |service: &Service| self.desired.get(&service.id).copied().unwrap_or_default();
        decide(Swarm {
            tables,
            desired_tasks: &desired_tasks,
            sites: &|_| SiteState::Unchecked,
            closed_port: &|_| None,
        })
    }
}

/// Lists the stack's tasks that have not ended and belong to none of its services. The next writer
/// of their volumes waits for them.
async fn tasks_of_removed_services(
    connection: &Connection,
    stack: &str,
    service_ids: &[String],
) -> Result<Vec<Task>, Failure> {
    let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
    let filters = list_tasks_request::Filters { labels, ..Default::default() };
    let mut tasks = task::list(connection, filters).await?;
    let service_ids: HashSet<&String> = service_ids.iter().collect();
    tasks.retain(|task| !has_ended(task) && !service_ids.contains(&task.service_id));
    Ok(tasks)
}

/// Fetches the objects from which the history of a stack is read.
pub async fn history(connection: &Connection, stack: &str) -> Result<Tables, Failure> {
    let mut objects = StoreSnapshot {
        resources: resources::<Deployment>(connection, stack).await?,
        ..Default::default()
    };
    // A deployment refers to these, so they must not be older than it.
    let (parts, configs, services) = tokio::try_join!(
        resources::<DeploymentPart>(connection, stack),
        list::<Config>(connection, of_stack(stack)),
        list::<Service>(connection, of_stack(stack)),
    )?;
    objects.resources.extend(parts);
    tables(StoreSnapshot { configs, services, ..objects })
}

fn tables(mut objects: StoreSnapshot) -> Result<Tables, Failure> {
    objects.extensions = vec![extension(Deployment::KIND), extension(DeploymentPart::KIND)];
    Tables::from_objects(objects).map_err(|error| {
        Failure::Invalid(format!("the daemon has listed invalid objects: {error}"))
    })
}

async fn list<S: Stored>(connection: &Connection, selection: Selection) -> Result<Vec<S>, Failure> {
    S::list(connection, selection).await.map_err(Failure::call(format!("list {}s", S::NOUN)))
}

async fn resources<T: Typed>(
    connection: &Connection,
    stack: &str,
) -> Result<Vec<Resource>, Failure> {
    let name_prefixes = vec![skep_records::name::<T>(&[stack])];
    let filters = list_resources_request::Filters { name_prefixes, ..Default::default() };
    let reply = connection
        .control()
        .list_resources(connection.request(ListResourcesRequest { filters: Some(filters) }))
        .await;
    let mut resources = reply.map_err(Failure::call("list deployments"))?.into_inner().resources;
    resources.retain(|resource| resource.kind == T::KIND);
    Ok(resources)
}
