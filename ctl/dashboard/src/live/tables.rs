//! The rows that browsers have, as JSON, and what has changed since the last batch. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{machines::PairedNodes, restarts::Restarts, verdicts::Verdicts};

/// The kind of a row. The pages use these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The connection to the daemon; one row.
    Daemon,
    /// The raft group; one row.
    Raft,
    Cluster,
    /// A member of the raft group.
    Manager,
    /// How many managers work; one row.
    Quorum,
    /// The heading of the overview; one row.
    Headline,
    Node,
    Service,
    Network,
    Secret,
    Config,
    /// A deployment of a stack.
    Deployment,
    /// The addresses of a network.
    Usage,
    /// Networks that run out of addresses; one row.
    Shortage,
    /// The findings of `skep doctor`, in one row.
    Finding,
    /// The health of all services, in one row.
    Health,
    /// The verdicts on all stacks, in one row.
    StackHealth,
    /// The scheduled backups of each manager, in one row.
    Backup,
    /// Whether the swarm has a repository, and the volumes that get no backups; one row.
    Protection,
    /// The local volumes of all nodes, in one row.
    Volume,
    /// The cluster volumes, in one row.
    ClusterVolume,
    /// The CPU, memory and disk in use; one row.
    Load,
    /// The certificates of services, in one row.
    Certificate,
    /// Numbers at a time, for plots.
    Sample,
    /// An entry of the timeline.
    Event,
    Task,
}

/// The category of a task in plots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The task has ended or is stopping, or the row is not a task.
    #[default]
    Ended,
    /// The task has no node yet.
    Waiting,
    Starting,
    Running,
}

struct Row {
    /// Version of the object.
    version: u64,
    phase: Phase,
    json: Box<str>,
}

type Key = (Kind, String);

/// Rows in one message of a snapshot: browsers read it piece by piece.
const PIECE_ROWS_MAX: usize = 2_000;

/// All rows.
#[derive(Default)]
pub struct Tables {
    rows: BTreeMap<Key, Row>,
    changed: BTreeSet<Key>,
    pub restarts: Restarts,
    pub paired: PairedNodes,
    pub verdicts: Verdicts,
    /// Whether the rows of objects are there, and up to date.
    pub is_current: bool,
}

impl Tables {
    /// Sets a row, unless it is older than the one that is there.
    pub fn set(&mut self, kind: Kind, id: &str, version: u64, phase: Phase, row: &impl Serialize) {
        let key = (kind, id.to_owned());
        let before = self.rows.get_mut(&key);
        if before.as_ref().is_some_and(|before| before.version > version) {
            return;
        }
        // Only maps whose keys are no text fail, and rows have none.
        let json = serde_json::to_string(row).unwrap_or_else(|_| "null".into()).into_boxed_str();
        match before {
            Some(before) if before.json == json => before.version = version,
            _ => {
                self.rows.insert(key.clone(), Row { version, phase, json });
                self.changed.insert(key);
            }
        }
    }

    /// Sets a row that has no version, or removes it if there is none.
    pub fn set_known(&mut self, kind: Kind, id: &str, row: Option<impl Serialize>) {
        match row {
            Some(row) => self.set(kind, id, 0, Phase::default(), &row),
            None => self.remove(kind, id),
        }
    }

    /// Removes a row.
    pub fn remove(&mut self, kind: Kind, id: &str) {
        let key = (kind, id.to_owned());
        if self.rows.remove(&key).is_some() {
            self.changed.insert(key);
        }
    }

    /// Removes the rows of a kind that `keep` does not want.
    pub fn retain(&mut self, kind: Kind, keep: impl Fn(&str) -> bool) {
        let gone: Vec<String> = self.ids(kind).filter(|id| !keep(id)).map(str::to_owned).collect();
        gone.iter().for_each(|id| self.remove(kind, id));
    }

    /// Removes the first rows of a kind until there are at most `max`.
    pub fn shorten(&mut self, kind: Kind, max: usize) {
        let excess = self.ids(kind).count().saturating_sub(max);
        let first: Vec<String> = self.ids(kind).take(excess).map(str::to_owned).collect();
        first.iter().for_each(|id| self.remove(kind, id));
    }

    /// Whether there is such a row.
    pub fn has(&self, kind: Kind, id: &str) -> bool {
        self.rows.contains_key(&(kind, id.to_owned()))
    }

    /// Counts the tasks that are waiting, starting and running, in that order.
    pub fn phases(&self) -> [u64; 3] {
        let mut counts = [0; 3];
        for row in self.rows.range((Kind::Task, String::new())..).map(|(_, row)| row) {
            match row.phase {
                Phase::Ended => {}
                Phase::Waiting => counts[0] += 1,
                Phase::Starting => counts[1] += 1,
                Phase::Running => counts[2] += 1,
            }
        }
        counts
    }

    /// Whether there is something for [`Tables::take_changes`].
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Serializes the rows that have changed since the last call. Removed rows are `null`.
    pub fn take_changes(&mut self) -> String {
        let changed = std::mem::take(&mut self.changed);
        let row = |key: &Key| self.rows.get(key).map_or("null", |row| &row.json);
        object(changed.iter().map(|key| (key, row(key))))
    }

    /// All rows, in pieces.
    pub fn snapshot(&self) -> Vec<String> {
        let rows: Vec<(&Key, &str)> =
            self.rows.iter().map(|(key, row)| (key, &*row.json)).collect();
        rows.chunks(PIECE_ROWS_MAX).map(|piece| object(piece.iter().copied())).collect()
    }

    fn ids(&self, kind: Kind) -> impl Iterator<Item = &str> {
        let rows = self.rows.range((kind, String::new())..);
        rows.take_while(move |((of, _), _)| *of == kind).map(|((_, id), _)| id.as_str())
    }
}

/// `{"node":{"id":row,…},…}` of rows in the order of their kinds.
fn object<'a>(rows: impl Iterator<Item = (&'a Key, &'a str)>) -> String {
    let mut text = String::from("{");
    let mut last = None;
    for ((kind, id), json) in rows {
        if last != Some(kind) {
            text.push_str(if last.is_some() { "}," } else { "" });
            text.push_str(&quoted(kind));
            text.push_str(":{");
            last = Some(kind);
        } else {
            text.push(',');
        }
        text.push_str(&quoted(id));
        text.push(':');
        text.push_str(json);
    }
    text.push_str(if last.is_some() { "}}" } else { "}" });
    text
}

/// A name or an ID as JSON.
fn quoted(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(tables: &mut Tables, kind: Kind, id: &str, version: u64, row: &str) {
        tables.set(kind, id, version, Phase::Running, &row);
    }

    #[test]
    fn a_batch_has_what_has_changed() {
        let mut tables = Tables::default();
        assert_eq!(tables.take_changes(), "{}");
        set(&mut tables, Kind::Task, "a", 1, "one");
        set(&mut tables, Kind::Node, "b", 1, "\"quoted\"\n");
        set(&mut tables, Kind::Task, "c", 1, "two");
        assert_eq!(
            tables.take_changes(),
            r#"{"node":{"b":"\"quoted\"\n"},"task":{"a":"one","c":"two"}}"#
        );
        set(&mut tables, Kind::Task, "a", 2, "one");
        assert!(!tables.has_changes(), "pages would see no difference");
        set(&mut tables, Kind::Task, "a", 1, "older");
        assert!(!tables.has_changes());
        tables.remove(Kind::Task, "a");
        tables.remove(Kind::Task, "never");
        assert_eq!(tables.take_changes(), r#"{"task":{"a":null}}"#);
        assert_eq!(
            tables.snapshot().concat(),
            r#"{"node":{"b":"\"quoted\"\n"},"task":{"c":"two"}}"#
        );
    }

    #[test]
    fn old_rows_make_room() {
        let mut tables = Tables::default();
        for id in ["1", "2", "3"] {
            set(&mut tables, Kind::Event, id, 0, id);
            set(&mut tables, Kind::Sample, id, 0, id);
        }
        tables.take_changes();
        tables.shorten(Kind::Event, 2);
        tables.retain(Kind::Sample, |id| id == "2");
        assert_eq!(tables.take_changes(), r#"{"sample":{"1":null,"3":null},"event":{"1":null}}"#);
        assert!(tables.has(Kind::Event, "2") && !tables.has(Kind::Event, "1"));
    }

    #[test]
    fn a_large_snapshot_comes_in_pieces() {
        let mut tables = Tables::default();
        (0..PIECE_ROWS_MAX + 1).for_each(|n| set(&mut tables, Kind::Task, &n.to_string(), 0, "x"));
        let pieces = tables.snapshot();
        assert_eq!(pieces.len(), 2);
        assert_eq!(pieces.iter().map(|piece| piece.matches("x").count()).sum::<usize>(), 2_001);
        assert_eq!(tables.phases(), [0, 0, 2_001]);
    }
}
