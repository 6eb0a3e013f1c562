//! Lists what would change for a service if it were replaced, and asks the user.

use std::{
    collections::BTreeSet,
    fmt::{self, Display},
    fs,
    path::{Path, PathBuf},
};

use skep_ctl_base::{errors::Failure, question};
use skep_deployer::content::listed;

use super::setup::{Port, Setup, Source};
use crate::stack::messages::Messages;

/// Something that a move cannot keep.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference {
    /// The key of a service, or the name of a container or a file.
    subject: String,
    consequence: String,
    remedy: String,
}

impl Difference {
    pub fn new(subject: &str, consequence: String, remedy: impl Into<String>) -> Difference {
        Difference { subject: subject.to_owned(), consequence, remedy: remedy.into() }
    }
}

impl Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}; {}", self.subject, self.consequence, self.remedy)
    }
}

/// How the user answers the question about differences.
#[derive(Clone, Copy)]
pub struct Answer {
    pub is_yes: bool,
    pub is_dry_run: bool,
}

/// Prints the differences, and fails unless the user accepts them.
pub fn confirm(differences: &[Difference], answer: Answer) -> Result<(), Failure> {
    // The replicas of a service have the same differences, which are printed once.
    Messages::default().warn_of_all(differences);
    if differences.is_empty() { Ok(()) } else { ask(answer) }
}

/// Fails unless the user accepts the differences that were printed.
pub fn ask(answer: Answer) -> Result<(), Failure> {
    if answer.is_yes || answer.is_dry_run {
        return Ok(());
    }
    let otherwise = "nothing was changed, because the differences above were not accepted";
    question::confirm("Continue, and accept these differences?", otherwise)
}

/// Two states of one service.
pub struct Comparison<'c> {
    pub key: &'c str,
    pub now: &'c Setup,
    pub next: &'c Setup,
    /// The remedy if the files describe something else than what runs.
    pub remedy: &'c str,
}

impl Comparison<'_> {
    pub fn differences(&self) -> Vec<Difference> {
        let all = [self.mounts(), self.payloads(), self.process(), self.networks(), self.ports()];
        let all = all.into_iter().flatten();
        let mut differences =
            Vec::from_iter(all.map(|what| Difference::new(self.key, what, self.remedy)));

        if let (Some(now @ 1..), Some(next)) = (self.now.replicas, self.next.replicas)
            && now != next
        {
            let what = format!("it has {now} containers, and would get {next}");
            let remedy = format!("write 'scale: {now}' into the file");
            differences.push(Difference::new(self.key, what, remedy));
        }
        differences
    }

    fn mounts(&self) -> Vec<String> {
        let targets = BTreeSet::from_iter(self.now.mounts.keys().chain(self.next.mounts.keys()));
        let of_target = |target: &PathBuf| {
            if is_made_of_payloads(self.next, target) {
                let is_written = self.now.mounts.get(target).is_some_and(|it| !it.is_read_only);
                return is_written.then(|| format!("{} would become read-only", target.display()));
            }
            if is_made_of_payloads(self.now, target) { None } else { self.mount(target) }
        };
        targets.into_iter().filter_map(of_target).collect()
    }

    fn mount(&self, target: &Path) -> Option<String> {
        let (now, next) = (self.now.mount_at(target), self.next.mount_at(target));
        let shown = target.display();
        let has_data = |source: &Source| *source != Source::Memory;
        match (now, next) {
            (Some(now), Some(next)) if now.source == next.source => {
                let access = if next.is_read_only { "read-only" } else { "writable" };
                let changes = now.is_read_only != next.is_read_only && has_data(&now.source);
                changes.then(|| format!("{shown} would become {access}"))
            }
            // Under Skep, PostgreSQL has its unused home folder in memory.
            (Some(now), Some(next)) => match (now.source, next.source) {
                (Source::Anonymous, Source::Memory) | (Source::Memory, Source::Anonymous) => None,
                (now, next) => Some(format!("{shown} has the data of {now}, and would get {next}")),
            },
            (Some(now), None) if has_data(&now.source) => {
                Some(format!("{shown} would lose the data of {}", now.source))
            }
            (None, Some(next)) if matches!(next.source, Source::Path(_) | Source::Volume(_)) => {
                Some(format!("{} would hide what the container has at {shown}", next.source))
            }
            _ => None,
        }
    }

    /// Compares each new config and secret with the file that the container has mounted there.
    fn payloads(&self) -> Vec<String> {
        let has_changed = |target: &Path, data: &[u8]| match self.now.mount_at(target) {
            Some(mount) => {
                !matches!(mount.source, Source::Path(path) if fs::read(&path).is_ok_and(|old| old == data))
            }
            None => false,
        };
        let known =
            self.next.payloads.iter().filter_map(|(path, data)| Some((path, data.as_ref()?)));
        let changed = known.filter(|(target, data)| has_changed(target, data));
        let changed = changed.map(|(target, _)| target.display().to_string());
        Vec::from_iter(sentence("these files would get other content", changed))
    }

    /// Compares the user, the command and the variables. It prints no values, which can be secret.
    fn process(&self) -> Vec<String> {
        let (now, next) = (self.now, self.next);
        let mut found = Vec::new();
        if now.user != next.user {
            let shown = |user: &str| if user.is_empty() { "root".to_owned() } else { user.into() };
            found.push(format!(
                "it would run as {}, not as {}",
                shown(&next.user),
                shown(&now.user)
            ));
        }
        if now.command() != next.command() {
            found.push("it would run another command".to_owned());
        }

        let names = BTreeSet::from_iter(now.variables.keys().chain(next.variables.keys()));
        let changed =
            names.into_iter().filter(|it| now.variables.get(*it) != next.variables.get(*it));
        found.extend(sentence("these variables would change", changed.cloned()));
        found
    }

    fn networks(&self) -> Vec<String> {
        let (Some(now), Some(next)) = (&self.now.networks, &self.next.networks) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        for (network, names) in now {
            let Some(kept) = next.get(network) else {
                found.push(format!("it would leave the network {network}"));
                continue;
            };
            let is_lost = |name: &&String| !kept.iter().any(|it| it.eq_ignore_ascii_case(name));
            let what = format!("on the network {network}, these names would no longer resolve");
            found.extend(sentence(&what, names.iter().filter(is_lost).cloned()));
        }
        let joined = next.keys().filter(|network| !now.contains_key(*network));
        found.extend(joined.map(|network| format!("it would join the network {network}")));
        found
    }

    fn ports(&self) -> Vec<String> {
        let (now, next) = (&self.now.ports, &self.next.ports);
        let covers = |ports: &BTreeSet<Port>, port: &Port| {
            ports.contains(port) || ports.contains(&Port { address: None, ..port.clone() })
        };
        let closed = now.iter().filter(|port| !covers(next, port));
        let opened = next.iter().filter(|port| !covers(now, port) && !port.is_on_loopback());
        let all = [
            sentence("these ports would close", closed.map(Port::to_string)),
            sentence("these ports would open to everybody", opened.map(Port::to_string)),
        ];
        all.into_iter().flatten().collect()
    }
}

/// Whether a service has configs or secrets at this path, in place of a mount.
fn is_made_of_payloads(setup: &Setup, target: &Path) -> bool {
    !setup.mounts.contains_key(target) && setup.payloads.keys().any(|path| path.starts_with(target))
}

/// Joins a beginning and a list; `None` if the list is empty.
pub fn sentence(beginning: &str, items: impl Iterator<Item = String>) -> Option<String> {
    let items = Vec::from_iter(items);
    (!items.is_empty()).then(|| format!("{beginning}: {}", listed(items, ", ")))
}

#[cfg(test)]
mod tests {
    use super::{super::setup::Mount, *};

    fn mounts(all: &[(&str, Source)]) -> Setup {
        let mount = |(target, source): &(&str, Source)| {
            (target.into(), Mount { source: source.clone(), is_read_only: false })
        };
        Setup { mounts: all.iter().map(mount).collect(), ..Setup::default() }
    }

    fn port(address: &str) -> Setup {
        Setup {
            ports: BTreeSet::from_iter(Port::range(address, "8080", 80, "tcp")),
            ..Setup::default()
        }
    }

    fn names(all: &[&str]) -> Setup {
        let names = all.iter().map(|name| (*name).to_owned()).collect();
        Setup { networks: Some([("shop_default".into(), names)].into()), ..Setup::default() }
    }

    fn consequences(now: &Setup, next: &Setup) -> String {
        let all = Comparison { key: "web", now, next, remedy: "" };
        all.differences().into_iter().map(|difference| difference.consequence).collect()
    }

    #[test]
    fn only_a_change_that_the_service_or_its_clients_would_notice_is_listed() {
        let path = |path: &str| Source::Path(path.into());
        let secret = Setup { variables: [("PW".into(), "x".into())].into(), ..Setup::default() };
        for (now, next, expected) in [
            (mounts(&[("/d", path("/a"))]), mounts(&[("/d", path("/b"))]), "and would get /b"),
            (mounts(&[("/d", Source::Anonymous)]), mounts(&[]), "would lose the data"),
            (mounts(&[]), mounts(&[("/d", Source::Anonymous)]), ""),
            (
                mounts(&[("/app", path("/a"))]),
                mounts(&[("/app", path("/a")), ("/app/data", path("/a/data"))]),
                "",
            ),
            (secret, Setup::default(), "these variables would change: PW"),
            (port("0.0.0.0"), port(""), ""),
            (port("127.0.0.1"), Setup::default(), "would close: 127.0.0.1:8080:80"),
            (port("127.0.0.1"), port(""), "would open to everybody"),
            (Setup::default(), port("127.0.0.1"), ""),
            (names(&["web", "old"]), names(&["web"]), "would no longer resolve: old"),
            (names(&["web"]), names(&["web", "new"]), ""),
        ] {
            let found = consequences(&now, &next);
            let is_right = found.contains(expected) && found.is_empty() == expected.is_empty();
            assert!(is_right, "{now:?}\n{next:?}\n{found}");
        }
    }

    #[test]
    fn a_config_must_have_the_content_of_the_file_that_it_replaces() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("site.conf"), "live").unwrap();
        let written = mounts(&[("/conf", Source::Path(folder.path().into()))]);
        let mut now = written.clone();
        now.mounts.values_mut().for_each(|mount| mount.is_read_only = true);
        let with = |data: &'static str| Setup {
            payloads: [("/conf/site.conf".into(), Some(data.into()))].into(),
            ..Setup::default()
        };

        assert_eq!(consequences(&now, &with("live")), "");
        assert_eq!(consequences(&written, &with("live")), "/conf would become read-only");
        assert!(consequences(&now, &with("test")).ends_with("other content: /conf/site.conf"));
    }
}
