//! Errors in the specs that clients send, with the stock engine's messages.

/// Why a spec cannot be converted to a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    #[error("unsupported runtime")]
    UnsupportedRuntime,
    #[error("mismatched Runtime and *Spec fields")]
    MismatchedRuntime,
    #[error("plugins must not use replicated mode")]
    ReplicatedPlugin,
    #[error("must specify only one service mode")]
    SeveralModes,
    #[error("memory swap provided, but no memory-limit was set")]
    SwapWithoutLimit,
    #[error("invalid RestartCondition: {0:?}")]
    RestartCondition(String),
    #[error("unrecognized update failure action {0}")]
    FailureAction(String),
    #[error("unrecognized update order {0}")]
    UpdateOrder(String),
    #[error("invalid resolution mode: {0:?}")]
    ResolutionMode(String),
    #[error("invalid MountType: {0:?}")]
    MountType(String),
    #[error("invalid MountPropagation: {0:?}")]
    MountPropagation(String),
    #[error("invalid Config: either File or Runtime should be set")]
    ConfigWithoutTarget,
    #[error("invalid Config: cannot specify both File and Runtime")]
    ConfigWithTwoTargets,
    #[error(
        r#"invalid CredentialSpec: must either provide "file", "registry", or "config" for credential spec"#
    )]
    NoCredentialSpec,
    /// More than one source of credentials is set.
    #[error("invalid CredentialSpec: cannot specify both {0} credential specs")]
    SeveralCredentialSpecs(String),
    #[error("invalid Role: {0:?}")]
    Role(String),
    #[error("invalid Availability: {0:?}")]
    Availability(String),
    #[error("invalid protocol: {0:?}")]
    ExternalCaProtocol(String),
    #[error("invalid Scope: {0:?}; use single or multi")]
    Scope(String),
    #[error("invalid Sharing: {0:?}; use none, readonly, onewriter or all")]
    Sharing(String),
}
