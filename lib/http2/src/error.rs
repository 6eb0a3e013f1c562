//! Why a connection or a stream ends early.

use std::io;

/// The error codes that this server sends (RFC 9113, section 7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    NoError = 0,
    Protocol = 1,
    Internal = 2,
    FlowControl = 3,
    StreamClosed = 5,
    FrameSize = 6,
    RefusedStream = 7,
    Compression = 9,
    EnhanceYourCalm = 11,
}

impl Code {
    pub fn because(self, reason: &'static str) -> ProtocolError {
        ProtocolError { code: self, reason }
    }
}

/// The peer broke a rule of HTTP/2, or exceeded a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid HTTP/2: {reason}")]
pub struct ProtocolError {
    pub(crate) code: Code,
    pub(crate) reason: &'static str,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// Reading or writing failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The peer sent something invalid.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
    /// The peer is silent.
    #[error("the peer did not answer a ping")]
    KeepaliveTimeout,
}
