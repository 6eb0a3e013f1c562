//! `skep node update`, `promote` and `demote`.

use std::collections::BTreeMap;

use clap::ValueEnum;
use skep_ctl_base::{
    errors::Failure,
    input::{self, pairs},
    name_arg::NameArg,
    resolve::resolve_node,
    session::Session,
    stored,
};
use skep_ctl_operations::cluster::update_node;
use skep_objects::images::auto_update::REBOOT_WINDOW_LABEL;
use skep_proto::swarmkit::{NodeRole, NodeSpec, node_spec};

use super::{
    demotion::warn_about_demotion,
    left_behind::{confirm_left_data, leaving_tasks, warn_about_drain},
    preview,
};
use crate::swarm::Availability;

/// Update the availability, role or labels of a node
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  skep node update --availability drain --label-add disk=ssd worker-1"
)]
pub struct Update {
    /// Availability of the node
    #[arg(long, ignore_case = true)]
    availability: Option<Availability>,
    /// Role of the node
    #[arg(long, ignore_case = true)]
    role: Option<Role>,
    /// Add or update a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = input::label)]
    label_add: Vec<String>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Drain also if tasks then start without their local data
    #[arg(long, requires = "availability")]
    leave_data_behind: bool,
    /// Only print the tasks that would have to leave the node
    #[arg(long)]
    dry_run: bool,

    /// ID, ID prefix, host name, or 'self'
    #[arg(add = NameArg::NODE)]
    node: String,
}

/// Promote workers to managers
#[derive(Debug, clap::Args)]
pub struct Promote {
    /// Only print the tasks that would have to leave the node
    #[arg(long)]
    dry_run: bool,

    /// IDs, ID prefixes or host names
    #[arg(required = true, add = NameArg::NODE)]
    nodes: Vec<String>,
}

/// Demote managers to workers
#[derive(Debug, clap::Args)]
pub struct Demote {
    /// Only print the tasks that would have to leave the node
    #[arg(long)]
    dry_run: bool,

    /// IDs, ID prefixes or host names
    #[arg(required = true, add = NameArg::NODE)]
    nodes: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Run tasks
    Worker,
    /// Manage the swarm
    Manager,
}

impl From<Role> for NodeRole {
    fn from(role: Role) -> NodeRole {
        match role {
            Role::Worker => NodeRole::Worker,
            Role::Manager => NodeRole::Manager,
        }
    }
}

fn is_misspelled_window(key: &str) -> bool {
    let lowercase = key.to_ascii_lowercase();
    key != REBOOT_WINDOW_LABEL && lowercase.starts_with("skep") && lowercase.contains("reboot")
}

impl Update {
    /// Makes the changes and prints the node as it was named.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let node = resolve_node(&session.connection, &self.node).await?;
        let present = |spec: &NodeSpec, key: &String| {
            spec.annotations.as_ref().is_some_and(|a| a.labels.contains_key(key))
        };
        let spec = node.spec.clone().unwrap_or_default();
        if let Some(key) = self.label_rm.iter().find(|key| !present(&spec, key)) {
            let text = format!("cannot update node {}: label {key} not found", self.node);
            return Err(Failure::Invalid(text));
        }
        let added = pairs(&self.label_add);
        if added.keys().any(|key| is_misspelled_window(key)) {
            eprintln!("Warning: this label has no effect; did you mean {REBOOT_WINDOW_LABEL}?");
        }
        if self.role == Some(Role::Worker) {
            warn_about_demotion(&session.connection, std::slice::from_ref(&self.node)).await;
        }
        if self.dry_run {
            let nodes = std::slice::from_ref(&self.node);
            return preview::change(session, nodes, |spec| self.apply(spec, &added)).await;
        }
        if self.availability == Some(Availability::Drain) {
            let nodes = std::slice::from_ref(&node);
            let leaving = leaving_tasks(&session.connection, nodes).await?;
            warn_about_drain(&session.connection, nodes, &leaving, &[]).await;
            if !self.leave_data_behind {
                confirm_left_data(&leaving)?;
            }
        }

        update_node(&session.connection, node, |spec| {
            self.apply(spec, &added);
            true
        })
        .await?;
        session.output.line(&self.node)
    }

    fn apply(&self, spec: &mut NodeSpec, added: &BTreeMap<String, String>) {
        if let Some(availability) = self.availability {
            spec.set_availability(match availability {
                Availability::Active => node_spec::Availability::Active,
                Availability::Pause => node_spec::Availability::Pause,
                Availability::Drain => node_spec::Availability::Drain,
            });
        }
        if let Some(role) = self.role {
            spec.set_desired_role(role.into());
        }
        if added.is_empty() && self.label_rm.is_empty() {
            return;
        }
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.extend(added.clone());
        for key in &self.label_rm {
            labels.remove(key);
        }
    }
}

impl Promote {
    /// Asks for each node to become a manager.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        if self.dry_run {
            return preview::change(session, &self.nodes, |spec| {
                spec.set_desired_role(NodeRole::Manager)
            })
            .await;
        }
        let done = |node: &str| format!("Node {node} promoted to a manager in the swarm.");
        let already = |node: &str| format!("Node {node} is already a manager.");
        set_role(&self.nodes, Role::Manager, done, already, session).await
    }
}

impl Demote {
    /// Asks for each node to become a worker.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        warn_about_demotion(&session.connection, &self.nodes).await;
        if self.dry_run {
            return preview::change(session, &self.nodes, |spec| {
                spec.set_desired_role(NodeRole::Worker)
            })
            .await;
        }
        let done = |node: &str| format!("Manager {node} demoted in the swarm.");
        let already = |node: &str| format!("Node {node} is already a worker.");
        set_role(&self.nodes, Role::Worker, done, already, session).await
    }
}

/// Sets what each node is to be. One that fails does not keep the others.
async fn set_role(
    nodes: &[String],
    role: Role,
    done: impl Fn(&str) -> String,
    already: impl Fn(&str) -> String,
    mut session: Session,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for given in nodes {
        let changed = async {
            let node = resolve_node(&session.connection, given).await?;
            let change = |spec: &mut NodeSpec| {
                let changes = spec.desired_role() != role.into();
                spec.set_desired_role(role.into());
                changes
            };
            update_node(&session.connection, node, change).await
        };
        match changed.await {
            Ok(true) => session.output.line(done(given))?,
            Ok(false) => session.output.line(already(given))?,
            Err(failure) => failures.push(failure),
        }
    }
    stored::all_done(failures)
}
