//! Limits how far a project may expand, because a few lines can describe more data than fits in
//! memory.

/// Total size of what aliases, `extends`, variables and env files add to a project. It allows 5,000
/// services that share 200 lines.
const BYTES_MAX: usize = 256 << 20;

/// A project expands to more than [`BYTES_MAX`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the project expands to more than {} MiB: use fewer or smaller anchors, variables and shared files",
    BYTES_MAX >> 20
)]
pub struct BudgetExceeded;

/// The bytes that a project may still add.
pub struct Budget {
    left: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { left: BYTES_MAX }
    }
}

impl Budget {
    /// Accounts for a copy. Call it before making the copy.
    pub fn spend(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.left = self.left.checked_sub(bytes).ok_or(BudgetExceeded)?;
        Ok(())
    }
}
