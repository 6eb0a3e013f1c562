//! Answers the requests of one service or data group, one after the other, so that two tasks do not
//! create the same folder on two nodes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use skep_objects::{names, quote::bare, volumes::data_group::DataGroup};
use skep_placement::{
    WaitKind,
    paths::{
        is_held,
        request::{Request, needs_answer, withdraw, write},
        rules::{self, Answer, Host, Verdict},
    },
};
use skep_proto::swarmkit::{Node, Service, Task, TaskState};
use skep_scheduler::candidates::{self, Candidate};
use skep_store::{By, Tables};
use skep_work::Next;
use tokio::time::Instant;

use super::{Answerer, survey::Survey};
use crate::error::{Result, VolumeError};

/// A task that waits is looked at again after this time, and in a large swarm after this time for
/// each node that may have to be asked.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_PER_NODE: Duration = Duration::from_millis(10);

/// Whose tasks a worker has.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    Service(String),
    Group { stack: String, name: String },
}

impl Owner {
    pub fn of(tables: &Tables, task: &Task) -> Option<Owner> {
        let service = tables.get_text::<Service>(&task.service_id)?;
        Some(match DataGroup::of_service(service) {
            Some(group) => Owner::Group { stack: group.stack.into(), name: group.name.into() },
            None => Owner::Service(names::service(service).into()),
        })
    }
}

/// The findings of one pass for those tasks of a service that have the same host paths.
struct Round {
    survey: Survey,
    candidates: Option<Vec<Candidate>>,
}

impl Answerer {
    pub(super) async fn answer_paths(&self, owner: &Owner) -> Result<Next> {
        let view = self.volumes.store.view();
        let is_owned =
            |task: &&Arc<Task>| is_held(task) && Owner::of(&view, task).as_ref() == Some(owner);
        let pending = view.find::<Task>(By::TaskState(TaskState::Pending));
        let held = Vec::from_iter(pending.filter(is_owned).cloned());
        if held.is_empty() {
            return Ok(Next::Gone);
        }
        let nodes = u32::try_from(view.count::<Node>()).unwrap_or(u32::MAX);
        let mut batches: BTreeMap<(String, Vec<String>), Vec<Request>> = BTreeMap::new();
        let mut obsolete = Vec::new();
        for task in held.into_iter().filter(|task| needs_answer(&view, task)) {
            match Request::of(&view, &task) {
                Some(request) => {
                    let paths = request.paths.iter().map(|needed| needed.path.clone()).collect();
                    batches.entry((task.service_id.clone(), paths)).or_default().push(request);
                }
                None => obsolete.push(task.id.clone()),
            }
        }
        drop(view);

        let mut verdicts = Vec::new();
        let mut group_node = None;
        for requests in batches.into_values() {
            let survey = Survey::new(&self.volumes, &requests[0].paths);
            let mut round = Round { survey, candidates: None };
            round.survey.ask(requests.iter().map(|request| request.first.clone()).collect()).await;
            for request in requests {
                let verdict = self.decide(&request, &mut round, group_node.clone()).await?;
                if let Verdict::Run { node_id, .. } | Verdict::Try { node_id } = &verdict
                    && matches!(owner, Owner::Group { .. })
                {
                    group_node = self.volumes.store.view().get_text::<Node>(node_id).cloned();
                }
                verdicts.push((request, verdict));
            }
        }
        let answered =
            self.volumes.store.batch(verdicts, |tx, answer| Ok(write(tx, answer)?)).await;
        let dropped = self.volumes.store.batch(obsolete, |tx, id| Ok(withdraw(tx, id)?)).await;
        let mut written = answered.into_iter().chain(dropped);
        written.try_for_each(|result| result.map_err(VolumeError::from))?;
        Ok(Next::At(Instant::now() + INTERVAL.max(INTERVAL_PER_NODE.saturating_mul(nodes))))
    }

    /// Decides on which node a task can have its host paths, and creates the folders. `group_node`
    /// is the node that an earlier task of the same group got in this pass.
    async fn decide(
        &self,
        request: &Request,
        round: &mut Round,
        group_node: Option<Arc<Node>>,
    ) -> Result<Verdict> {
        let is_free = request.required.is_none() && request.looks_elsewhere;
        let verdict = match group_node.filter(|_| is_free) {
            Some(node) => self.on_one_node(request, round, node).await?,
            None if is_free => self.choose(request, round).await?,
            None => self.on_one_node(request, round, request.first.clone()).await?,
        };
        let Verdict::Run { node_id, create } = &verdict else { return Ok(verdict) };
        let mut chosen = round.candidates.iter_mut().flatten();
        if let Some(candidate) = chosen.find(|candidate| candidate.node.id == *node_id) {
            candidate.tasks += 1;
        }
        let Some(first) = create.first() else { return Ok(verdict) };
        Ok(match round.survey.create(node_id, create.clone()).await {
            Ok(()) => verdict,
            Err(error) => Verdict::Wait(format!("{} to be created: {error}", bare(first))),
        })
    }

    async fn on_one_node(
        &self,
        request: &Request,
        round: &mut Round,
        node: Arc<Node>,
    ) -> Result<Verdict> {
        let slots = request.slots.iter().filter(|slot| slot.node_id == node.id);
        let had = Vec::from_iter(slots.flat_map(|slot| slot.host_paths.clone()));
        let here = round.survey.hosts(&[Candidate { node, fits: true, tasks: 0 }]).await.remove(0);
        let verdict = rules::on_one_node(&request.paths, &had, &here, &[]);
        let creates = matches!(&verdict, Verdict::Run { create, .. } if !create.is_empty());
        if !creates || !request.looks_elsewhere {
            return Ok(verdict);
        }
        let mut others = self.hosts(request, round).await?;
        others.retain(|host| host.id != here.id && !request.has_left(host));
        Ok(rules::on_one_node(&request.paths, &had, &here, &others))
    }

    async fn choose(&self, request: &Request, round: &mut Round) -> Result<Verdict> {
        // Only a new request shows that the scheduler has room there, perhaps that of an old task.
        let is_new = WaitKind::of(&request.task) == Some(WaitKind::CheckingPaths);
        let first = Candidate { node: request.first.clone(), fits: true, tasks: 0 };
        if is_new && round.survey.host(&first).has_all_data() {
            return Ok(Verdict::Run { node_id: first.node.id.clone(), create: Vec::new() });
        }
        let mut hosts = self.hosts(request, round).await?;
        for host in &mut hosts {
            host.is_proposed = host.id == first.node.id;
            host.fits |= host.is_proposed && is_new;
        }
        hosts.retain(|host| host.fits || !request.has_left(host));
        Ok(rules::choose(&request.paths, &hosts))
    }

    async fn hosts(&self, request: &Request, round: &mut Round) -> Result<Vec<Host>> {
        if round.candidates.is_none() {
            let task = request.task.clone();
            let found = self.volumes.compute(move |tables| candidates::for_task(tables, &task));
            round.candidates = Some(found.await?);
        }
        let mut hosts = round.survey.hosts(round.candidates.as_deref().unwrap_or_default()).await;
        for host in hosts.iter_mut().filter(|host| host.answer == Answer::Unknown) {
            if self.rejections.has(&request.task, &host.id) {
                host.answer = Answer::Rejected;
            }
        }
        Ok(hosts)
    }
}
