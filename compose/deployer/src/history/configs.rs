//! Deployments in configs of the stack, such as `shop.deployment-2`.
//!
//! Each deployment that starts gets such a config as a marker. `docker stack rm` removes the
//! markers, which shows that the stack is gone. Releases before 0.8 stored the content there too,
//! and 0.1 nowhere else, so that is still read.

use std::collections::BTreeMap;

use skep_proto::{
    skep::{Deployment, DeploymentState},
    swarmkit::Config,
};
use skep_store::{By, Tables};

use super::{packed::Packed, state_word};
use crate::{
    Write,
    names::{STACK_LABEL, with_suffix},
    payload::{Kind, Payload, StoredPayload},
};

/// The number of a deployment, in a label of each of its configs.
const NUMBER_LABEL: &str = "skep.stack.deployment";
/// The label that says which part of a deployment a config holds, such as `1/2`.
const PART_LABEL: &str = "skep.stack.part";
const STATE_LABEL: &str = "skep.stack.state";
const ORIGIN_LABEL: &str = "skep.stack.origin";
/// A config cannot be empty.
const MARKER_TEXT: &str = "Marks a deployment; see 'skep stack history'.\n";
/// The states in those labels, besides `started`.
const STATES: [DeploymentState; 3] =
    [DeploymentState::Complete, DeploymentState::Failed, DeploymentState::Detached];

/// The configs of one deployment, in order.
pub struct Configs(pub Vec<StoredPayload>);

impl Configs {
    /// Groups the configs of a stack by their number.
    pub fn group(configs: impl Iterator<Item = StoredPayload>) -> BTreeMap<u64, Configs> {
        let mut groups: BTreeMap<u64, Configs> = BTreeMap::new();
        for config in configs {
            let number = config.payload.labels.get(NUMBER_LABEL);
            if let Some(number) = number.and_then(|number| number.parse().ok()) {
                groups.entry(number).or_insert_with(|| Configs(Vec::new())).0.push(config);
            }
        }
        groups.values_mut().for_each(|group| group.0.sort_by_key(part_of));
        groups
    }

    /// Joins the content of these configs. Returns `None` for a marker, and if a part is missing.
    pub fn packed(&self) -> Option<Packed> {
        let count = self.0.len();
        let is_whole =
            (1..).zip(&self.0).all(|(part, config)| part_of(config) == Some((part, count)));
        is_whole.then(|| Packed(self.0.iter().map(|config| config.payload.data.clone()).collect()))
    }

    /// Reads the deployment's state from the labels of its configs.
    pub fn state(&self) -> DeploymentState {
        let word = self.label(STATE_LABEL);
        STATES
            .into_iter()
            .find(|state| state_word(*state) == word)
            .unwrap_or(DeploymentState::Started)
    }

    /// Reconstructs the deployment's record from the labels of its configs.
    pub fn deployment(&self, stack: &str, number: u64) -> Deployment {
        let created_at = self.0.first().and_then(|config| config.created_at);
        Deployment {
            stack: stack.to_owned(),
            number,
            state: self.state().into(),
            origin: self.label(ORIGIN_LABEL).to_owned(),
            created_at,
            submitted_at: created_at,
            has_worked: matches!(
                self.state(),
                DeploymentState::Complete | DeploymentState::Detached
            ),
            has_copy: true,
            ..Deployment::default()
        }
    }

    fn label(&self, key: &str) -> &str {
        self.0.first().and_then(|config| config.payload.labels.get(key)).map_or("", String::as_str)
    }
}

/// Returns whether a config marks or holds a deployment, which its `NUMBER_LABEL` shows.
pub fn is_copy(payload: &Payload) -> bool {
    payload.labels.contains_key(NUMBER_LABEL)
}

/// Finds the config that holds the first part of a deployment.
pub fn first(tables: &Tables, deployment: &Deployment) -> Option<StoredPayload> {
    let found = tables.find_one::<Config>(By::Name(name(deployment)))?;
    Some(Config::clone(found).into())
}

/// Creates the marker of a deployment, unless it has one.
pub fn mark(tables: &Tables, deployment: &Deployment) -> Option<Write> {
    if first(tables, deployment).is_some() {
        return None;
    }
    let labels =
        [(STACK_LABEL, deployment.stack.clone()), (NUMBER_LABEL, deployment.number.to_string())];
    let payload = Payload {
        kind: Kind::Config,
        name: name(deployment),
        labels: labels.map(|(key, value)| (key.to_owned(), value)).into(),
        data: MARKER_TEXT.into(),
        templating: None,
        driver: None,
    };
    Some(Write::CreatePayload(payload).optional())
}

fn name(deployment: &Deployment) -> String {
    with_suffix(&deployment.stack, &format!(".deployment-{}", deployment.number))
}

/// Parses a config's part label into the part's number and the total number of parts.
fn part_of(config: &StoredPayload) -> Option<(usize, usize)> {
    let (part, count) = config.payload.labels.get(PART_LABEL)?.split_once('/')?;
    Some((part.parse().ok()?, count.parse().ok()?))
}
