//! Why a command of restic has failed.

/// A cause with advice. No variant contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResticError {
    /// The program is not in `PATH`.
    #[error("restic is not installed; install it, for example with 'apt install restic'")]
    NotInstalled,
    /// The installed restic is too old. Holds its version.
    #[error("restic {0} is too old; install 0.14 or newer")]
    TooOld(String),
    /// The storage answers, and has no repository at the URL.
    #[error("there is no restic repository at the URL; check it, and mount its disk if it has one")]
    NoRepository,
    /// The repository has no snapshot with the ID.
    #[error("the repository does not have this snapshot; 'skep backup ls' lists the backups")]
    NoSnapshot,
    /// No key of the repository opens with the password.
    #[error(
        "the password does not open the repository; use its current one. If you have changed it, \
        give it to the swarm with 'skep backup repository add --replace --password-file FILE URL'"
    )]
    WrongPassword,
    /// The storage refuses the credentials, or a write.
    #[error("access to the repository is denied ({0}); check the storage's keys and permissions")]
    Denied(String),
    /// The storage takes backups, and deletes none.
    #[error(
        "the repository refuses to delete files ({0}); if it is append-only, turn the cleanup off with \
         'skep backup repository add --replace --cleanup-schedule off'"
    )]
    AppendOnly(String),
    /// Another restic has a lock that is not known to be dead.
    #[error(
        "the repository is locked ({0}); try again later: a lock that another swarm or program has left expires after 30 minutes"
    )]
    Locked(String),
    /// The storage does not answer.
    #[error("cannot reach the repository ({0}); check its URL, its server and the network")]
    Unreachable(String),
    /// The storage has no space or quota left.
    #[error("the repository is full ({0}); give it more space, which even a cleanup needs")]
    Full(String),
    /// Data is missing from the repository, or has changed.
    #[error("the repository is damaged ({0}); run 'restic check --read-data' for repair advice")]
    Damaged(String),
    /// Any other cause, as a sentence.
    #[error("{0}")]
    Failed(String),
}

pub type Done<T = ()> = Result<T, ResticError>;
