//! Decides which node gets a task with host paths, and which folders are created. Pure.
//!
//! A folder is created only if no node has, or may have, data at its path.

use skep_diagnosis::finding::shortened;
use skep_objects::{quote::bare, volumes::host_paths::HostPath};
use skep_proto::skep::found_paths::State::{self, Filled, Missing};

const CONNECT_DEVICE: &str = "connect the device, or load its driver";

/// A node's answer about a task's host paths, or why there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The state of each.
    Has(Vec<State>),
    /// The node cannot be asked. Only its engine can tell, by accepting or rejecting a task.
    Unknown,
    /// The node's engine has rejected a task.
    Rejected,
    /// The node is down, or has not answered.
    Silent,
}

/// A node that the task's constraints allow.
#[derive(Clone, Debug)]
pub struct Host {
    pub id: String,
    pub name: String,
    pub answer: Answer,
    /// Whether it can take the task now.
    pub fits: bool,
    /// Whether the scheduler would choose it.
    pub is_proposed: bool,
    /// The tasks of the service that it has.
    pub tasks: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The task gets this node, once that has created these paths.
    Run { node_id: String, create: Vec<String> },
    /// The task gets this node unchecked.
    Try { node_id: String },
    /// The text of [`crate::DataWait::MissingPath`].
    Wait(String),
}

impl Host {
    /// Returns whether the node has reported data in every host path, so that no other node can be
    /// better.
    pub fn has_all_data(&self) -> bool {
        matches!(&self.answer, Answer::Has(states) if states.iter().all(|state| *state == Filled))
    }

    fn state(&self, index: usize) -> Option<State> {
        if let Answer::Has(states) = &self.answer { states.get(index).copied() } else { None }
    }

    fn missing<'p>(&self, paths: &'p [HostPath]) -> Vec<(usize, &'p HostPath)> {
        paths.iter().enumerate().filter(|(index, _)| self.state(*index) == Some(Missing)).collect()
    }

    fn run(&self, paths: &[HostPath]) -> Verdict {
        let create =
            self.missing(paths).into_iter().map(|(_, missing)| missing.path.clone()).collect();
        Verdict::Run { node_id: self.id.clone(), create }
    }
}

/// Decides whether a task that can only run `here` may start. `had` lists the paths that its slot
/// has had there before.
pub fn on_one_node(paths: &[HostPath], had: &[String], here: &Host, others: &[Host]) -> Verdict {
    if !matches!(here.answer, Answer::Has(_)) {
        // A stopped skepd must not keep a crashed database down.
        return Verdict::Try { node_id: here.id.clone() };
    }
    let name = &here.name;
    for (index, HostPath { path, may_create, .. }) in here.missing(paths) {
        let with_data = names(others, |host| host.state(index) == Some(Filled));
        let silent = names(others, |host| host.answer == Answer::Silent);
        let why = if is_device(path) && !may_create {
            format!(", which {name} lacks; {CONNECT_DEVICE}")
        } else if had.contains(path) {
            format!(", which {name} has had, and lacks now; mount its disk, or create it there")
        } else if !may_create {
            format!(", which {name} lacks; create it there")
        } else if let Some(other) = with_data {
            format!(
                ", which has files on {other}, but the task must run on {name}; copy them there, or create the folder there"
            )
        } else if let Some(other) = silent {
            may_be_on(&other, name)
        } else {
            continue;
        };
        return wait(path, &why);
    }
    here.run(paths)
}

/// Chooses a node by its host paths, for a task that may run on any of `hosts`.
pub fn choose(paths: &[HostPath], hosts: &[Host]) -> Verdict {
    let known = || hosts.iter().filter(|host| matches!(host.answer, Answer::Has(_)));
    let has_data = Vec::from_iter(
        (0..paths.len()).map(|at| known().any(|host| host.state(at) == Some(Filled))),
    );
    let is_complete = |host: &&Host| {
        (0..paths.len()).all(|at| !has_data[at] || host.state(at) == Some(Filled))
            && host.missing(paths).iter().all(|(_, missing)| missing.may_create)
    };
    let rank =
        |host: &&Host| (!host.fits, host.missing(paths).len(), !host.is_proposed, host.tasks);
    let has_all = || known().filter(|host| host.missing(paths).is_empty()).min_by_key(rank);
    let best = known().filter(is_complete).min_by_key(rank).or_else(has_all);
    if let Some(host) = best.filter(|host| host.missing(paths).is_empty()) {
        // If it cannot take the task, the scheduler says why.
        return host.run(paths);
    }
    let untried = hosts.iter().filter(|host| host.answer == Answer::Unknown && host.fits);
    if let Some(host) = untried.min_by_key(rank) {
        return Verdict::Try { node_id: host.id.clone() };
    }

    let is_nowhere = |at: &usize| known().all(|host| host.state(*at) == Some(Missing));
    let nowhere = Vec::from_iter((0..paths.len()).filter(is_nowhere).map(|at| &paths[at]));
    let lacked = best.and_then(|host| Some(host.missing(paths).first()?.1));
    let lacked = lacked.or(nowhere.iter().copied().min_by_key(|path| path.may_create));
    let Some(HostPath { path, may_create, .. }) = lacked.or(paths.first()) else {
        return Verdict::Wait("to be checked".to_owned());
    };
    let doubtful = names(hosts, |host| matches!(host.answer, Answer::Silent | Answer::Unknown));
    match (best, doubtful) {
        (best, Some(other)) => {
            wait(path, &may_be_on(&other, best.map_or("another node", |host| &host.name)))
        }
        (Some(host), None) if host.fits => host.run(paths),
        (Some(host), None) => wait(
            path,
            &format!(", which is not created, because {} cannot take the task", host.name),
        ),
        (None, None) if known().next().is_none() => wait(
            path,
            " or another one, which every engine has rejected; create it on a node or install skepd there, and deploy again",
        ),
        (None, None) if !nowhere.is_empty() && is_device(path) => {
            wait(path, &format!(", which no node has; {CONNECT_DEVICE}"))
        }
        (None, None) if !nowhere.is_empty() && !may_create => {
            wait(path, ", which no node has; create it on the node that should run the task")
        }
        (None, None) => wait(path, " and its others, which are not on one node; copy them to one"),
    }
}

fn is_device(path: &str) -> bool {
    path.starts_with("/dev/")
}

fn may_be_on(other: &str, here: &str) -> String {
    format!(
        ", which may have data on {other}, which cannot be asked now; bring that back or remove it, or create the path on {here}"
    )
}

/// `why` continues the sentence after the path, with its own comma or space.
fn wait(path: &str, why: &str) -> Verdict {
    Verdict::Wait(format!("{}{why}", bare(path)))
}

fn names(hosts: &[Host], is_meant: impl Fn(&Host) -> bool) -> Option<String> {
    let names = Vec::from_iter(hosts.iter().filter(|host| is_meant(host)).map(|host| &host.name));
    (!names.is_empty()).then(|| shortened(&names))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node is its state of each path (`-` missing, `e` empty, `F` filled), or `?` unknown, `x`
    /// rejected, `.` silent. With `!` it cannot take the task. The first one is proposed.
    fn decide(nodes: &str, may_create: bool) -> String {
        let host = |(number, text): (usize, &str)| {
            let state = |letter| match letter {
                '-' => Missing,
                'e' => State::Empty,
                _ => Filled,
            };
            let answer = match text.trim_end_matches('!') {
                "?" => Answer::Unknown,
                "x" => Answer::Rejected,
                "." => Answer::Silent,
                states => Answer::Has(states.chars().map(state).collect()),
            };
            let (id, fits) = (format!("n{number}"), !text.ends_with('!'));
            Host { name: id.clone(), id, answer, fits, is_proposed: number == 0, tasks: 0 }
        };
        let hosts = Vec::from_iter(nodes.split(' ').enumerate().map(host));
        let count = if hosts[0].state(1).is_some() { 2 } else { 1 };
        let path = |path: &&str| HostPath { path: (*path).into(), may_create, is_written: true };
        match choose(&Vec::from_iter(["/a", "/b"][..count].iter().map(path)), &hosts) {
            Verdict::Run { node_id, create } => format!("run {node_id} {create:?}"),
            Verdict::Try { node_id } => format!("try {node_id}"),
            Verdict::Wait(why) => why,
        }
    }

    #[test]
    fn a_folder_is_created_only_if_no_node_may_have_the_data() {
        for (nodes, may_create, expected) in [
            ("- e F", true, "run n2 []"),
            ("- e .", true, "run n1 []"),
            ("e F!", true, "run n1 []"),
            ("- -", true, r#"run n0 ["/a"]"#),
            ("- e!", true, r#"run n0 ["/a"]"#),
            ("-- F-", true, r#"run n1 ["/b"]"#),
            ("Fe eF", true, "run n0 []"),
            ("- ?", true, "try n1"),
            ("? F", true, "run n1 []"),
            ("x -", true, r#"run n1 ["/a"]"#),
            ("- .", true, "may have data on n1"),
            ("- ?!", true, "may have data on n1"),
            ("-- F-!", true, "n1 cannot take the task"),
            ("- -", false, "no node has"),
            ("x x", true, "every engine has rejected"),
            ("F- -F", true, "not on one node"),
        ] {
            let verdict = decide(nodes, may_create);
            assert!(verdict.contains(expected), "{nodes}: {verdict}");
        }
    }
}
