//! The record of a project of `skep up`, and the variables of a stack.

use skep_proto::skep::{ProjectRecord, StackVariables};
use skep_store::Tables;

use crate::{ReadError, Typed};

impl Typed for ProjectRecord {
    const KIND: &'static str = "skep.project";
    const MESSAGE: &'static str = "skep.v1.ProjectRecord";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.stack.clone()]
    }
}

impl Typed for StackVariables {
    const KIND: &'static str = "skep.stack-variables";
    const MESSAGE: &'static str = "skep.v1.StackVariables";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.stack.clone()]
    }
}

/// Reads the project record of a stack. A damaged one counts as absent, as for a stack from an
/// older version: `skep up` then compares the project with the running services.
pub fn record(tables: &Tables, stack: &str) -> Result<Option<ProjectRecord>, ReadError> {
    match crate::get(tables, &[stack]) {
        Err(ReadError::Damaged(_)) => Ok(None),
        found => found,
    }
}
