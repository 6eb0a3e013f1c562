//! Under which name the swarm has a secret or config of the file, or gets it.
//!
//! Their content cannot be changed. What has new content becomes a new object, whose name ends in a
//! digest.

use std::{cell::OnceCell, collections::HashMap, sync::Arc};

use rand::Rng;
use skep_objects::node::has_no_engine;
use skep_proto::{
    skep::{ChangeAction, PayloadChange, PayloadSummary},
    swarmkit::{Config, Node, NodeRole, Secret},
};
use skep_store::{By, Tables};

use crate::{
    Write,
    fingerprint::{FINGERPRINT_LABEL, Fingerprint},
    names::{
        DIGEST_LEN, FILE_NAME_LABEL, STACK_LABEL, file_name_of, labels_of_file, short_digest,
        with_suffix,
    },
    payload::{Kind, Payload, StoredPayload},
};

/// The side that makes a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Planner {
    /// The leader, which can read the data of the stored secrets.
    Leader,
    Client,
}

/// The secrets and configs of the swarm by their name in a file, the newest first.
pub struct Stored {
    by_name: HashMap<(Kind, String), Vec<StoredPayload>>,
    /// Whether new secrets get fingerprints. Each is slow, and only a client that plans a
    /// deployment needs them. It does that under a stock leader.
    adds_fingerprints: bool,
}

/// The planned action for a secret or config of the file.
pub struct Version {
    /// The name in the file.
    pub file_name: String,
    /// The object under its stored name.
    pub payload: Payload,
    pub action: ChangeAction,
    /// The object that is kept or relabelled, or the newest one with other content.
    old: Option<StoredPayload>,
    /// Whether the stored secret has neither its data nor a fingerprint, and is taken to be the
    /// same.
    pub is_unverified: bool,
}

impl Stored {
    /// Reads all secrets and configs: stacks can share one by its name.
    pub fn read(tables: &Tables, planner: Planner) -> Stored {
        let secrets = tables.all::<Secret>().map(|secret| Secret::clone(secret).into());
        let configs = tables.all::<Config>().map(|config| Config::clone(config).into());
        let mut all: Vec<StoredPayload> = secrets.chain(configs).collect();
        all.sort_by_key(|stored| {
            std::cmp::Reverse(stored.created_at.map(|t| (t.seconds, t.nanos)))
        });
        let mut by_name: HashMap<_, Vec<_>> = HashMap::new();
        for stored in all {
            let key = (stored.payload.kind, file_name_of(&stored.payload).to_owned());
            by_name.entry(key).or_default().push(stored);
        }
        let is_stock = |manager: &Arc<Node>| {
            manager.description.is_some() && !has_no_engine(manager.description.as_ref())
        };
        let adds_fingerprints = planner == Planner::Client
            || tables.find::<Node>(By::Role(NodeRole::Manager)).any(is_stock);
        Stored { by_name, adds_fingerprints }
    }

    /// Finds the stored object that has the content of the file, or names a new one.
    pub fn version(&self, stack: &str, mut wanted: Payload, rng: &mut dyn Rng) -> Version {
        let file_name = wanted.name.clone();
        let known =
            self.by_name.get(&(wanted.kind, file_name.clone())).map_or(&[][..], Vec::as_slice);
        // All versions of a secret have one salt, so that one slow digest compares with them all.
        let salted = known.iter().find_map(|stored| fingerprint_of(&stored.payload));
        let computed = OnceCell::new();
        let comparable = || {
            computed.get_or_init(|| salted.as_ref().map(|s| s.of_same_salt(&wanted.data))).clone()
        };
        for stored in known {
            let is_same = has_content(&stored.payload, &wanted, comparable);
            if is_same == Some(false) {
                continue;
            }
            let (mut payload, mut action) = (stored.payload.clone(), ChangeAction::Keep);
            let is_of_another_stack =
                payload.labels.get(STACK_LABEL).is_some_and(|owner| owner != stack);
            if !is_of_another_stack
                && labels_of_file(&payload.labels) != labels_of_file(&wanted.labels)
            {
                let of_file = labels_of_file(&payload.labels);
                payload.labels.retain(|key, _| !of_file.contains_key(key));
                payload.labels.extend(wanted.labels);
                action = ChangeAction::Update;
            }
            return Version {
                file_name,
                payload,
                action,
                old: Some(stored.clone()),
                is_unverified: is_same.is_none(),
            };
        }
        let mut digest = short_digest(&wanted.data);
        if wanted.kind == Kind::Secret && wanted.driver.is_none() {
            // A name must not reveal a quick digest of the data, so it follows from the last one.
            let last = known.first().map(|last| (&last.payload.name, last.created_at));
            digest = short_digest(format!("{last:?}").as_bytes());
            if self.adds_fingerprints {
                let new = comparable().unwrap_or_else(|| Fingerprint::new(&wanted.data, rng));
                digest = new.digest().chars().take(DIGEST_LEN).collect();
                wanted.labels.insert(FINGERPRINT_LABEL.into(), new.label());
            }
        }
        // The name may be taken, because the same data with another driver has the same digest.
        while known.iter().any(|stored| stored.payload.name == wanted.name) {
            wanted.name = with_suffix(&file_name, &format!("-{digest}"));
            wanted.labels.insert(FILE_NAME_LABEL.into(), file_name.clone());
            digest = short_digest(digest.as_bytes());
        }
        let old = known.first().cloned();
        let action = if old.is_some() { ChangeAction::Replace } else { ChangeAction::Create };
        Version { file_name, payload: wanted, action, old, is_unverified: false }
    }
}

impl Version {
    /// Returns whether this version needs a new object, either the first one or a replacement.
    pub fn is_new(&self) -> bool {
        matches!(self.action, ChangeAction::Create | ChangeAction::Replace)
    }

    /// Returns the write that creates or relabels this version, or `None` if it is unchanged.
    pub fn write(&self) -> Option<Write> {
        match self.action {
            ChangeAction::Keep => None,
            ChangeAction::Update => {
                Some(Write::Relabel(self.old.clone()?, self.payload.labels.clone()))
            }
            _ => Some(Write::CreatePayload(self.payload.clone())),
        }
    }

    /// Builds the plan's entry for this version.
    pub fn change(&self) -> PayloadChange {
        PayloadChange {
            action: self.action.into(),
            is_secret: self.payload.kind == Kind::Secret,
            file_name: self.file_name.clone(),
            old: self.old.as_ref().map(|old| summary(&old.payload)),
            new: Some(summary(&self.payload)),
        }
    }
}

/// Builds the plan's entry for a secret or config that is removed.
pub fn removal(payload: &Payload) -> PayloadChange {
    PayloadChange {
        action: ChangeAction::Remove.into(),
        is_secret: payload.kind == Kind::Secret,
        file_name: file_name_of(payload).to_owned(),
        old: Some(PayloadSummary { name: payload.name.clone(), ..PayloadSummary::default() }),
        new: None,
    }
}

/// Builds the summary that a client may see, which never includes the data of a secret.
fn summary(payload: &Payload) -> PayloadSummary {
    PayloadSummary {
        name: payload.name.clone(),
        labels: labels_of_file(&payload.labels),
        data: if payload.kind == Kind::Config { payload.data.clone() } else { Default::default() },
        driver: payload.driver.as_ref().map(|driver| driver.name.clone()).unwrap_or_default(),
        templating: payload
            .templating
            .as_ref()
            .map(|driver| driver.name.clone())
            .unwrap_or_default(),
    }
}

fn fingerprint_of(payload: &Payload) -> Option<Fingerprint> {
    Fingerprint::parse(payload.labels.get(FINGERPRINT_LABEL)?)
}

/// `None` if it cannot be told: a client gets no data of secrets, and those of other tools have no
/// fingerprint.
fn has_content(
    stored: &Payload,
    wanted: &Payload,
    fingerprint: impl Fn() -> Option<Fingerprint>,
) -> Option<bool> {
    if (&wanted.templating, &wanted.driver) != (&stored.templating, &stored.driver) {
        Some(false)
    } else if wanted.driver.is_some() {
        Some(true)
    } else if stored.kind == Kind::Config || !stored.data.is_empty() {
        Some(stored.data == wanted.data)
    } else {
        fingerprint_of(stored).map(|known| Some(known) == fingerprint())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(data: &'static str, fingerprint: Option<&Fingerprint>) -> Payload {
        Payload {
            kind: Kind::Secret,
            name: "shop_key".into(),
            labels: fingerprint.iter().map(|f| (FINGERPRINT_LABEL.into(), f.label())).collect(),
            data: data.into(),
            templating: None,
            driver: None,
        }
    }

    #[test]
    fn secrets_are_compared_by_data_or_else_by_fingerprint() {
        let known = Fingerprint::new(b"a", &mut rand::rng());
        let compared = |stored: Payload, data: &'static str| {
            has_content(&stored, &secret(data, None), || Some(known.of_same_salt(data.as_bytes())))
        };
        assert_eq!(compared(secret("a", None), "a"), Some(true));
        assert_eq!(compared(secret("a", None), "b"), Some(false));
        assert_eq!(compared(secret("", Some(&known)), "a"), Some(true));
        assert_eq!(compared(secret("", Some(&known)), "b"), Some(false));
        assert_eq!(compared(secret("", None), "a"), None);
    }
}
