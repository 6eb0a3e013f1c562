//! Gives the managers of a simulation their CA.

use std::{cell::RefCell, sync::Arc};

pub use crate::authority::{Authority, CheckProblem, Method, Step, Window};

thread_local! {
    static AUTHORITY: RefCell<Option<Arc<dyn Authority>>> = const { RefCell::new(None) };
}

/// Makes the managers that this thread starts from now on order certificates from `authority`.
pub fn set_authority(authority: Arc<dyn Authority>) {
    AUTHORITY.set(Some(authority));
}

pub(crate) fn authority() -> Option<Arc<dyn Authority>> {
    AUTHORITY.with_borrow(Clone::clone)
}
