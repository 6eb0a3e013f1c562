//! The decisions that the replicated program makes about its group.

use async_trait::async_trait;
use bytes::Bytes;

/// Why a call to the leader failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call was not executed.
    #[error("not done: {0}")]
    NotDone(String),
    /// The outcome is unknown.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

/// Why a node may not become a member. The node shows the text to its operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotAdmitted(pub String);

/// The replicated program.
#[async_trait]
pub trait Owner: Send + Sync + 'static {
    /// Whether a node may become a member with this name and address. Called on the leader. A
    /// refused node keeps asking.
    async fn admits(&self, name: &str, addr: &str) -> Result<(), NotAdmitted> {
        let _ = (name, addr);
        Ok(())
    }

    /// Executes a member's request on the leader. If leadership was lost, returns
    /// [`CallError::NotDone`].
    async fn call(&self, body: Bytes) -> Result<Bytes, CallError>;
}
