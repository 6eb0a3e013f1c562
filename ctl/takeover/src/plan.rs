//! Decides the next step from the state of the swarm at one moment, without a clock or calls. A run
//! can therefore be interrupted anywhere and started again: it depends only on the current state,
//! and never on the steps of an earlier run.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::NodeRole;

use crate::observe::{Kind, Local, Member, Node, SwarmView};

/// A part of the takeover. They follow each other in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Check for problems
    Check,
    /// Join the swarm as a manager
    Join,
    /// Wait for the other Skep managers
    Managers,
    /// Transfer leadership to a Skep manager
    Lead,
    /// Demote the stock managers one by one
    Demote,
    /// Enable fast raft timing
    Finish,
}

impl Phase {
    /// Returns the value's name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

/// Whether Skep replaces the stock managers, or the reverse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// Skep managers replace the stock ones.
    #[default]
    Takeover,
    /// Stock managers replace Skep's.
    Undo,
}

/// The target of a takeover or an undo, and the progress that the swarm itself does not show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    pub direction: Direction,
    /// The number of Skep managers that a takeover needs.
    pub managers: usize,
    /// IDs of the nodes that an undo makes managers.
    pub back_to: BTreeSet<String>,
    /// Nodes that were demoted, and whether each was ready before.
    pub demoted: BTreeMap<String, bool>,
}

/// The next thing to do. Nodes are named by their IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The local daemon joins the swarm.
    Join,
    /// No change is possible until this condition holds.
    Await(WaitCondition),
    /// Make this node the leader.
    Lead(String),
    /// Promote this worker to a manager.
    Promote(String),
    /// Demote this manager to a worker.
    Demote(String),
    /// The raft group gets fast timing, or SwarmKit's.
    SetTiming { fast: bool },
    /// The node object of a former Skep manager goes.
    Remove(String),
    /// The labels of pairs are removed from this engine's node.
    Unpair(String),
    /// The local daemon, a worker by now, leaves the swarm.
    Leave,
    /// All is as it should be.
    Done,
}

/// A condition that a takeover waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitCondition {
    /// The local node, a worker, is promoted on another manager.
    OwnPromotion,
    /// This manager has reported its description. Until then its implementation is unknown.
    Report(String),
    /// `want` Skep managers are raft members and reachable. `have` is the current number.
    Managers { have: usize, want: usize },
    /// This manager is a member, answers and has the log.
    Member(String),
    /// This node has left the raft group and is a worker that is ready.
    Worker(String),
    /// Enough managers answer for this one to leave the group.
    Quorum(String),
    /// The leader has restored the role constraints that it translated for stock managers.
    Constraints,
}

impl Step {
    /// Returns whether the step changes the swarm, as all but `Await` and `Done` do.
    pub fn changes(&self) -> bool {
        !matches!(self, Step::Await(_) | Step::Done)
    }

    /// Returns the phase of a takeover that this step belongs to.
    pub fn phase(&self) -> Phase {
        match self {
            Step::Join | Step::Await(WaitCondition::OwnPromotion) => Phase::Join,
            Step::Await(
                WaitCondition::Report(_)
                | WaitCondition::Managers { .. }
                | WaitCondition::Member(_),
            ) => Phase::Managers,
            Step::Lead(_) => Phase::Lead,
            Step::Await(WaitCondition::Worker(_) | WaitCondition::Quorum(_)) => Phase::Demote,
            Step::Demote(_) | Step::Promote(_) | Step::Remove(_) | Step::Leave => Phase::Demote,
            Step::Await(WaitCondition::Constraints) | Step::Unpair(_) => Phase::Demote,
            Step::SetTiming { .. } | Step::Done => Phase::Finish,
        }
    }
}

/// Decides the next step towards the goal.
pub fn next_step(view: &SwarmView, goal: &Goal) -> Step {
    if let Some(node) = view.managers(Kind::Unknown).next() {
        return Step::Await(WaitCondition::Report(node.id.clone()));
    }
    match goal.direction {
        Direction::Takeover => takeover(view, goal),
        Direction::Undo => undo(view, goal),
    }
}

fn takeover(view: &SwarmView, goal: &Goal) -> Step {
    match view.local {
        Local::Outside => return Step::Join,
        Local::Worker => return Step::Await(WaitCondition::OwnPromotion),
        Local::Manager => {}
    }
    let under_way = |node: &&Node| {
        let settled = node.ready && node.certified == NodeRole::Worker;
        let returns = goal.demoted.get(&node.id) == Some(&true) && !settled;
        node.kind == Kind::Stock && node.wanted == NodeRole::Worker && (node.manages() || returns)
    };
    if let Some(node) = view.nodes.iter().find(under_way) {
        return Step::Await(WaitCondition::Worker(node.id.clone()));
    }
    let mut stock: Vec<&Node> = view.managers(Kind::Stock).collect();
    if stock.is_empty() {
        return if view.fast_timing { Step::Done } else { Step::SetTiming { fast: true } };
    }
    let skep = || view.managers(Kind::Skep).filter(|node| node.is_reachable_member());
    let have = skep().count();
    if have < goal.managers {
        return Step::Await(WaitCondition::Managers { have, want: goal.managers });
    }
    // The leader alone knows how far the others are.
    if view.leader().is_none_or(|leader| leader.id != view.own) {
        return Step::Lead(view.own.clone());
    }
    if let Some(node) = skep().find(|node| !is_caught_up(node)) {
        return Step::Await(WaitCondition::Member(node.id.clone()));
    }
    // One that does not answer counts against the quorum, so it goes first.
    stock.sort_by_key(|node| node.is_reachable_member());
    match stock.iter().find(|node| view.keeps_quorum_without(&node.id)) {
        Some(node) => Step::Demote(node.id.clone()),
        None => Step::Await(WaitCondition::Quorum(stock[0].id.clone())),
    }
}

fn undo(view: &SwarmView, goal: &Goal) -> Step {
    match view.local {
        Local::Outside => return Step::Done,
        Local::Worker => return Step::Leave,
        Local::Manager => {}
    }
    if view.fast_timing {
        return Step::SetTiming { fast: false };
    }
    let leader = view.leader();
    let stock_leads = leader.is_some_and(|leader| goal.back_to.contains(&leader.id));
    for node in view.nodes.iter().filter(|node| goal.back_to.contains(&node.id)) {
        if node.wanted == NodeRole::Worker {
            // A demotion that is under way ends first, unless the quorum holds it up.
            let ends = node.manages() && view.keeps_quorum_without(&node.id);
            return if ends {
                Step::Await(WaitCondition::Worker(node.id.clone()))
            } else {
                Step::Promote(node.id.clone())
            };
        }
        // The leader alone knows how far the others are. A stock leader does not tell.
        if !node.is_reachable_member() || !(stock_leads || is_caught_up(node)) {
            let blind = !stock_leads && node.member.is_some_and(|m| m.caught_up.is_none());
            return if blind && node.is_reachable_member() {
                Step::Lead(view.own.clone())
            } else {
                Step::Await(WaitCondition::Member(node.id.clone()))
            };
        }
    }
    // A Skep leader restores role constraints once the engine of every paired manager is a manager
    // itself.
    let all_promoted = view.nodes.iter().all(|node| !node.is_manager_by_pair || node.manages());
    if all_promoted && view.nodes.iter().any(|node| node.kind == Kind::Stock && node.has_role_label)
    {
        return if leader.is_some_and(|leader| leader.id == view.own) {
            Step::Await(WaitCondition::Constraints)
        } else {
            Step::Lead(view.own.clone())
        };
    }
    // They go while this one leads, if it does: a stock leader does not tell nodes that they were
    // removed.
    let others = view.nodes.iter().filter(|n| n.kind == Kind::Skep && n.id != view.own);
    for node in others {
        if node.wanted == NodeRole::Manager {
            return demotion(view, node);
        }
        if node.manages() {
            return Step::Await(WaitCondition::Worker(node.id.clone()));
        }
        if goal.demoted.contains_key(&node.id) || node.partner.is_some() {
            return Step::Remove(node.id.clone());
        }
    }
    if !stock_leads {
        let next = view.nodes.iter().find(|node| goal.back_to.contains(&node.id));
        return next.map_or(Step::Done, |node| Step::Lead(node.id.clone()));
    }
    // Engines that stay workers come last, or the labels of the others would look like constraints
    // to restore.
    let engines = view.nodes.iter().filter(|node| node.kind == Kind::Stock);
    let labelled = engines.filter(|node| node.partner.is_some() || node.has_role_label);
    if let Some(node) = labelled.min_by_key(|node| !node.manages()) {
        return Step::Unpair(node.id.clone());
    }
    match view.node(&view.own) {
        Some(own) if own.wanted == NodeRole::Manager => demotion(view, own),
        // Its certificate follows, and then it is a worker.
        _ => Step::Await(WaitCondition::Worker(view.own.clone())),
    }
}

fn demotion(view: &SwarmView, node: &Node) -> Step {
    if view.keeps_quorum_without(&node.id) {
        Step::Demote(node.id.clone())
    } else {
        Step::Await(WaitCondition::Quorum(node.id.clone()))
    }
}

fn is_caught_up(node: &Node) -> bool {
    node.member.is_some_and(|member| member.caught_up == Some(true))
}

/// More steps than any swarm takes: a group has 64 members at most.
const FORECAST_MAX: usize = 1000;

/// All steps from here to the goal, if each has its effect. Ends with a join: what follows is not
/// known before it.
pub fn forecast(mut view: SwarmView, mut goal: Goal) -> Vec<Step> {
    let mut steps = Vec::new();
    while steps.len() < FORECAST_MAX {
        let step = next_step(&view, &goal);
        if step == Step::Done {
            break;
        }
        predict(&step, &mut view, &mut goal);
        steps.push(step);
        if steps.last() == Some(&Step::Join) {
            break;
        }
    }
    steps
}

const FOLLOWER: Member = Member { leader: false, reachable: true, caught_up: Some(true) };

/// Applies the expected effect of a step to the view and the goal.
fn predict(step: &Step, view: &mut SwarmView, goal: &mut Goal) {
    let own = view.own.clone();
    let mut change = |id: &str, change: &dyn Fn(&mut Node)| {
        view.nodes.iter_mut().filter(|node| node.id == id).for_each(change);
    };

    match step {
        Step::Lead(id) => {
            for node in &mut view.nodes {
                let leader = node.id == *id;
                if let Some(member) = &mut node.member {
                    *member = Member { leader, caught_up: Some(true), ..*member };
                }
            }
        }
        Step::Promote(id) => change(id, &|node| node.wanted = NodeRole::Manager),
        Step::Demote(id) => {
            change(id, &|node| node.wanted = NodeRole::Worker);
            goal.demoted.insert(id.clone(), true);
        }
        Step::SetTiming { fast } => view.fast_timing = *fast,
        Step::Remove(id) => view.nodes.retain(|node| node.id != *id),
        Step::Join | Step::Leave => view.local = Local::Outside,
        Step::Await(WaitCondition::OwnPromotion) => view.local = Local::Manager,
        Step::Await(WaitCondition::Report(id)) => change(id, &|node| node.kind = Kind::Skep),
        Step::Await(WaitCondition::Managers { have, want }) => {
            let missing = (*have..*want).map(|number| Node {
                id: format!("new manager {number}"),
                name: String::new(),
                kind: Kind::Skep,
                wanted: NodeRole::Manager,
                role: NodeRole::Manager,
                certified: NodeRole::Manager,
                ready: true,
                member: Some(FOLLOWER),
                partner: None,
                is_manager_by_pair: false,
                has_role_label: false,
            });
            view.nodes.extend(missing);
        }
        Step::Await(WaitCondition::Member(id)) => change(id, &|node| {
            let leader = node.member.is_some_and(|member| member.leader);
            node.member = Some(Member { leader, ..FOLLOWER });
        }),
        Step::Await(WaitCondition::Worker(id)) => {
            change(id, &|node| {
                (node.role, node.certified) = (NodeRole::Worker, NodeRole::Worker);
                (node.member, node.ready) = (None, true);
            });
            if *id == own {
                view.local = Local::Worker;
            }
        }
        Step::Await(WaitCondition::Quorum(_)) => {
            let members = view.nodes.iter_mut().filter_map(|node| node.member.as_mut());
            members.for_each(|member| member.reachable = true);
        }
        Step::Await(WaitCondition::Constraints) => {
            view.nodes.iter_mut().for_each(|node| node.has_role_label = false);
        }
        Step::Unpair(id) => change(id, &|node| {
            (node.partner, node.is_manager_by_pair, node.has_role_label) = (None, false, false);
        }),
        Step::Done => {}
    }
}

#[cfg(test)]
mod tests;
