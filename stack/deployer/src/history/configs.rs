//! Deployments in configs of the stack, such as `shop.deployment-2`.
//!
//! Older command lines store their deployments so, and read no others. So these are read and
//! migrated, and each deployment that starts gets a copy in this form. `docker stack rm` removes
//! the copies, which shows that the stack is gone.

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
/// Which part of the deployment a config has: `1/2`.
const PART_LABEL: &str = "skep.stack.part";
const STATE_LABEL: &str = "skep.stack.state";
const ORIGIN_LABEL: &str = "skep.stack.origin";
/// The states that older command lines know, besides `started`.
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

    /// Their content. `None` if a part is missing: an interrupted command leaves such.
    pub fn packed(&self) -> Option<Packed> {
        let count = self.0.len();
        let is_whole =
            (1..).zip(&self.0).all(|(part, config)| part_of(config) == Some((part, count)));
        is_whole.then(|| Packed(self.0.iter().map(|config| config.payload.data.clone()).collect()))
    }

    /// The state in their labels.
    pub fn state(&self) -> DeploymentState {
        let word = self.label(STATE_LABEL);
        STATES
            .into_iter()
            .find(|state| state_word(*state) == word)
            .unwrap_or(DeploymentState::Started)
    }

    /// What their labels say about the deployment.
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

/// Whether a config holds a deployment.
pub fn is_copy(payload: &Payload) -> bool {
    payload.labels.contains_key(NUMBER_LABEL)
}

/// The first config of a deployment.
pub fn first(tables: &Tables, deployment: &Deployment) -> Option<StoredPayload> {
    let found = tables.find_one::<Config>(By::Name(name(deployment, 1)))?;
    Some(Config::clone(found).into())
}

/// Brings the state of a deployment's copy up to date. An older command line may have taken the
/// name for other content.
pub fn relabel(tables: &Tables, deployment: &Deployment, packed: &Packed) -> Option<Write> {
    let first =
        first(tables, deployment).filter(|first| packed.0.first() == Some(&first.payload.data))?;
    let mut labels = first.payload.labels.clone();
    labels.insert(STATE_LABEL.to_owned(), state_label(deployment));
    (labels != first.payload.labels).then(|| Write::Relabel(first, labels).optional())
}

fn state_label(deployment: &Deployment) -> String {
    match deployment.state() {
        DeploymentState::Cancelled => state_word(DeploymentState::Failed).to_owned(),
        state => state_word(state).to_owned(),
    }
}

/// Creates the copy of a deployment, or brings its state up to date.
pub fn copy(tables: &Tables, deployment: &Deployment, packed: &Packed) -> Vec<Write> {
    if first(tables, deployment).is_some() {
        return relabel(tables, deployment, packed).into_iter().collect();
    }
    let create = |(part, data): (usize, &bytes::Bytes)| {
        let labels = [
            (STACK_LABEL, deployment.stack.clone()),
            (NUMBER_LABEL, deployment.number.to_string()),
            (PART_LABEL, format!("{part}/{}", packed.0.len())),
            (STATE_LABEL, state_label(deployment)),
            (ORIGIN_LABEL, deployment.origin.clone()),
        ];
        let payload = Payload {
            kind: Kind::Config,
            name: name(deployment, part),
            labels: labels.map(|(key, value)| (key.to_owned(), value)).into(),
            data: data.clone(),
            templating: None,
            driver: None,
        };
        Write::CreatePayload(payload).optional()
    };
    (1..).zip(&packed.0).map(create).collect()
}

fn name(deployment: &Deployment, part: usize) -> String {
    let number = deployment.number;
    let suffix = match part {
        1 => format!(".deployment-{number}"),
        part => format!(".deployment-{number}.{part}"),
    };
    with_suffix(&deployment.stack, &suffix)
}

/// Which part a config is, and of how many.
fn part_of(config: &StoredPayload) -> Option<(usize, usize)> {
    let (part, count) = config.payload.labels.get(PART_LABEL)?.split_once('/')?;
    Some((part.parse().ok()?, count.parse().ok()?))
}
