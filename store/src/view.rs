//! The committed state, and immutable views of it.

use std::{ops::Deref, sync::Arc};

use parking_lot::Mutex;

use crate::Tables;

/// The state of the store after a log entry.
#[derive(Clone, Default)]
pub(crate) struct Version {
    pub(crate) tables: Tables,
    pub(crate) version: u64,
}

/// The newest committed state, and the last view of it.
///
/// It is modified in place, and copies only what a view still shares. So views are created on
/// request, not for each commit, and should be dropped after use.
#[derive(Default)]
pub(crate) struct Committed {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    newest: Version,
    cached_view: Option<Arc<Version>>,
}

impl Committed {
    /// Returns the newest state as an immutable view.
    pub(crate) fn view(&self) -> View {
        let state = &mut *self.state.lock();
        View(state.cached_view.get_or_insert_with(|| Arc::new(state.newest.clone())).clone())
    }

    /// Returns the version of the newest state.
    pub(crate) fn version(&self) -> u64 {
        self.state.lock().newest.version
    }

    /// Returns a copy of the newest tables, on which a leader can build its head.
    pub(crate) fn tables(&self) -> Tables {
        self.state.lock().newest.tables.clone()
    }

    /// Changes the newest state to another version. On an error the version stays the same. No view
    /// can show a partial change.
    pub(crate) fn advance<R, E>(
        &self,
        version: u64,
        change: impl FnOnce(&mut Tables) -> Result<R, E>,
    ) -> Result<R, E> {
        let state = &mut *self.state.lock();
        // Drop our reference, so that nothing is copied if no one else has one.
        state.cached_view = None;
        let result = change(&mut state.newest.tables)?;
        state.newest.version = version;
        Ok(result)
    }
}

/// An immutable state of the store. Free to create and clone. It keeps its objects in memory, so
/// drop it after use. It dereferences to [`Tables`] for reading.
#[derive(Clone)]
pub struct View(Arc<Version>);

impl View {
    /// Returns the index of the last included log entry.
    pub fn version(&self) -> u64 {
        self.0.version
    }
}

impl Deref for View {
    type Target = Tables;

    fn deref(&self) -> &Tables {
        &self.0.tables
    }
}
