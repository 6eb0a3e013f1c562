//! Rule 4: whether a task has started with an outdated revision or secret.

use crate::record::{Dated, Version};

/// The oldest version that was allowed at the time of the start, if the start is behind it.
pub fn undercut(start: Dated, oldest_allowed: &[Dated]) -> Option<Version> {
    let mut latest_first = oldest_allowed.iter().rev();
    let limit =
        latest_first.find(|limit| limit.service == start.service && limit.at <= start.at)?;
    let (started, allowed) = (start.version, limit.version);
    (started.revision < allowed.revision || started.secret < allowed.secret).then_some(allowed)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::workload::Service;

    fn blog(seconds: u64, revision: u64, secret: u64) -> Dated {
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        Dated { service: Service::Blog, version: Version { revision, secret: Some(secret) }, at }
    }

    #[test]
    fn nothing_older_than_the_last_completed_update_may_start_until_a_rollback() {
        let rollback = Dated { version: Version::default(), ..blog(200, 0, 0) };
        let oldest_allowed = [blog(100, 2, 2), rollback];
        for (start, is_violation) in [
            (blog(90, 1, 1), false),
            (blog(110, 1, 2), true),
            (blog(110, 2, 1), true),
            (blog(110, 2, 2), false),
            (blog(110, 3, 2), false),
            (Dated { service: Service::Web, ..blog(110, 1, 1) }, false),
            (blog(210, 1, 1), false),
        ] {
            assert_eq!(undercut(start, &oldest_allowed).is_some(), is_violation, "{start:?}");
        }
    }
}
