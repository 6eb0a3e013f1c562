//! The rights of a user who is no administrator, for what only the leader knows.

use skep_control::origin::Author;
use skep_proto::prost_types::Timestamp;
use skep_store::Tables;
use skep_volumes::{Rights, VolumeError};
use tonic::{Request, Status};

/// Checks the request of a user again, and returns their rights; `None` for an administrator.
pub(super) fn of<T: skep_access::Request>(
    tables: &Tables,
    now: Timestamp,
    request: &Request<T>,
) -> Result<Option<Box<dyn Rights>>, Status> {
    let author = Author::of(request);
    if author.if_restricted(tables, now, |scope| T::check(request.get_ref(), scope))?.is_none() {
        return Ok(None);
    }
    Ok(Some(Box::new(UserRights { author, now })))
}

/// Looks the user up for each decision, so that a revocation also stops a slow request.
struct UserRights {
    author: Author,
    now: Timestamp,
}

impl Rights for UserRights {
    fn may_use_backup(&self, tables: &Tables, stack: &str, volume: &str) -> bool {
        let UserRights { author, now } = self;
        let decided =
            author.if_restricted(tables, *now, |scope| Ok(scope.may_use_backup(stack, volume)));
        matches!(decided, Ok(None | Some(true)))
    }

    fn check_volume_change(&self, tables: &Tables, name: &str) -> Result<(), VolumeError> {
        let UserRights { author, now } = self;
        let checked = author.if_restricted(tables, *now, |scope| scope.check_volume_change(name));
        checked.map(drop).map_err(|refusal| VolumeError::Denied(refusal.to_string()))
    }
}
