//! Removes the locks of restic that are ours and dead, or have expired, and no others.
//!
//! `restic unlock` also removes each lock that has the machine's host name and no process on it.
//! Machines can have the same name, so that could be the lock of a running backup elsewhere. restic
//! therefore runs under a host name that says which swarm and which boot of a machine it belongs
//! to. To remove the lock of another machine of the swarm, `unlock` runs under the name of that
//! lock.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use jiff::Timestamp;
use serde::Deserialize;

use crate::{
    Restic,
    call::{Call, SHORT_TIMEOUT, checked_id, parse},
    error::Done,
    host_name::{self, HostName},
};

/// restic renews a lock every 5 minutes, so the process of an older one has ended.
pub const DEAD_AGE: Duration = Duration::from_secs(7 * 60);
/// restic removes a lock of this age, whoever has made it.
const EXPIRED_AGE: Duration = Duration::from_secs(30 * 60);
/// The maximum number of locks that are read. Reading each one starts a restic process.
const READ_MAX: usize = 50;

#[derive(Debug, Deserialize)]
struct StoredLock {
    time: String,
    hostname: String,
}

#[derive(Debug)]
struct Lock {
    hostname: String,
    age: Duration,
}

/// The options for clearing the locks that block a command.
#[derive(Debug, Default, PartialEq, Eq)]
struct Removal {
    /// The host names under which to run `unlock`.
    names: Vec<HostName>,
    /// Whether another machine of the swarm has a lock that may turn out to be dead.
    may_wait: bool,
}

impl Restic {
    /// Returns the host name under which restic's processes run.
    pub(crate) fn host_name(&self) -> HostName {
        match host_name::boot() {
            Some(boot) => HostName::Own(format!("{}{}", self.lock_prefix(), short_hash(boot))),
            None => HostName::OfMachine,
        }
    }

    fn lock_prefix(&self) -> String {
        format!("skep-{}-", short_hash(&self.access.lock_owner))
    }

    /// Returns whether it is worth waiting for a remaining lock.
    pub(crate) async fn remove_dead_locks(&self) -> Done<bool> {
        let locks = self.locks().await?;
        let removal =
            removal(&locks, &self.host_name(), &self.lock_prefix(), &host_name::of_machine());
        for name in removal.names {
            let call = Call { host_name: Some(name), ..Call::new(&["unlock"], SHORT_TIMEOUT) };
            self.run_once(&call).await?;
        }
        Ok(removal.may_wait)
    }

    async fn locks(&self) -> Done<Vec<Lock>> {
        let list =
            self.run_once(&Call::new(&["list", "locks", "--no-lock"], SHORT_TIMEOUT)).await?;
        let list = String::from_utf8_lossy(&list);
        let mut locks = Vec::new();
        for id in list.lines().filter_map(|line| checked_id(line).ok()).take(READ_MAX) {
            let call = Call::new(&["cat", "lock", "--json", "--no-lock", id], SHORT_TIMEOUT);
            // Its process may have removed it meanwhile.
            let Ok(output) = self.run_once(&call).await else { continue };
            let StoredLock { time, hostname } = parse(&output)?;
            let age = time.parse().map(|time| Timestamp::now().duration_since(time));
            let age = age.ok().and_then(|age| age.try_into().ok()).unwrap_or_default();
            locks.push(Lock { hostname, age });
        }
        Ok(locks)
    }
}

fn removal(locks: &[Lock], own: &HostName, prefix: &str, machine: &str) -> Removal {
    let has_expired = locks.iter().any(|lock| lock.age > EXPIRED_AGE);
    let HostName::Own(own_name) = own else {
        // A lock with the name of this machine may be of any machine.
        let is_safe = locks.iter().all(|lock| lock.hostname != machine || lock.age > EXPIRED_AGE);
        let names = Vec::from_iter((has_expired && is_safe).then_some(HostName::OfMachine));
        return Removal { names, may_wait: false };
    };
    let mut removal = Removal::default();
    if has_expired || locks.iter().any(|lock| lock.hostname == *own_name) {
        removal.names.push(own.clone());
    }
    for Lock { hostname, .. } in locks {
        let name = HostName::OfDeadMachine(hostname.clone());
        if !hostname.starts_with(prefix) || hostname == own_name || removal.names.contains(&name) {
            continue;
        }
        // `unlock` removes all locks with that name.
        if locks.iter().all(|other| other.hostname != *hostname || other.age >= DEAD_AGE) {
            removal.names.push(name);
        } else {
            removal.may_wait = true;
        }
    }
    removal
}

fn short_hash(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    data_encoding::HEXLOWER.encode(&hash.as_ref()[..6])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(locks: &[(&str, u64)], own: &HostName) -> (Vec<HostName>, bool) {
        let lock = |(hostname, minutes): &(&str, u64)| Lock {
            hostname: (*hostname).into(),
            age: Duration::from_secs(minutes * 60),
        };
        let Removal { names, may_wait } =
            removal(&Vec::from_iter(locks.iter().map(lock)), own, "skep-a-", "node-1");
        (names, may_wait)
    }

    #[test]
    fn only_locks_that_are_ours_or_expired_are_removed() {
        let own = HostName::Own("skep-a-1".into());
        let dead = HostName::OfDeadMachine("skep-a-2".into());
        assert_eq!(decide(&[("node-1", 20), ("skep-b-1", 20)], &own), (vec![], false));
        assert_eq!(decide(&[("skep-a-1", 0)], &own), (vec![own.clone()], false));
        assert_eq!(decide(&[("laptop", 31)], &own), (vec![own.clone()], false));
        assert_eq!(decide(&[("skep-a-2", 8), ("skep-a-2", 9)], &own), (vec![dead], false));
        assert_eq!(decide(&[("skep-a-2", 8), ("skep-a-2", 4)], &own), (vec![], true));
    }

    #[test]
    fn without_a_name_of_its_own_a_machine_removes_only_expired_locks() {
        let own = HostName::OfMachine;
        assert_eq!(decide(&[("node-1", 31)], &own), (vec![own.clone()], false));
        assert_eq!(decide(&[("laptop", 31), ("node-1", 1)], &own), (vec![], false));
    }
}
