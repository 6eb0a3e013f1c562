//! Why the socket of a running container cannot be replaced.

use std::io;

/// Operators read these texts after the container's name.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("it mounts the whole folder {0}; mount only the socket")]
    Folder(String),
    #[error("skepd cannot see its process; run skepd in the engine's PID namespace")]
    NotVisible,
    #[error("it has entered the host's mount namespace")]
    HostNamespace,
    #[error("its mount is neither the engine's socket nor Skep's")]
    OtherFile,
    #[error("its socket is inside a shared mount, so the host would see the change")]
    SharedParent,
    #[error("its user may not open Skep's socket; start skepd with --docker-api-group {0}")]
    NoAccess(u32),
    #[error("cannot {action}: {error}{}", hint(.error))]
    System { action: &'static str, error: io::Error },
    /// The helper process failed, with this output.
    #[error("{0}")]
    Helper(String),
}

/// Converts the error of a system call.
pub fn cannot<E: Into<io::Error>>(action: &'static str) -> impl Fn(E) -> Obstacle {
    move |error| Obstacle::System { action, error: error.into() }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; run skepd as root with CAP_SYS_ADMIN, CAP_SYS_CHROOT and CAP_SYS_PTRACE"
        }
        io::ErrorKind::Unsupported => "; this needs Linux 5.6 and no filter for system calls",
        _ => "",
    }
}
