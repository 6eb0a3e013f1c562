//! Connections that fail because one side does not trust the root CA of the other's certificate.
//!
//! Every node that is still in a swarm takes part in a rotation of its root. So this happens to a
//! node that was removed before it had a certificate of the new root, and retries do not help it.
//!
//! Connection errors pass through libraries that keep only their text. So the message contains the
//! whole explanation, and these errors are recognized by it.

use std::{error::Error, io};

use rustls::{AlertDescription, CertificateError};

/// The side whose certificate is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Distrust {
    /// This node does not trust the manager's certificate.
    #[error(
        "the manager's certificate is of a root CA that this node does not know. If the swarm's root was rotated, this \
         node was removed before: `skep swarm leave --force`, then join again"
    )]
    Manager,
    /// The manager does not trust this node's certificate.
    #[error(
        "the manager does not know the root CA of this node's certificate. If the swarm's root was rotated, this node \
         was removed before: `skep swarm leave --force`, then join again"
    )]
    Node,
}

impl Distrust {
    /// Searches an error and its sources for a `Distrust` message, and returns which one it is.
    pub fn cause_of(error: &(dyn Error + 'static)) -> Option<Distrust> {
        let causes = std::iter::successors(Some(error), |&error| error.source());
        let texts: Vec<_> = causes.map(ToString::to_string).collect();
        let is_cause = |distrust: &Distrust| {
            let text = distrust.to_string();
            texts.iter().any(|cause| cause.contains(&text))
        };
        [Distrust::Manager, Distrust::Node].into_iter().find(is_cause)
    }

    fn of_tls(error: &rustls::Error) -> Option<Distrust> {
        use AlertDescription::{BadCertificate, DecryptError, UnknownCA};
        use CertificateError::{BadSignature, UnknownIssuer};
        match error {
            // The roots of all swarms have the same name, so a foreign root usually shows as a bad
            // signature.
            rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
                Some(Distrust::Manager)
            }
            rustls::Error::AlertReceived(UnknownCA | DecryptError | BadCertificate) => {
                Some(Distrust::Node)
            }
            _ => None,
        }
    }
}

/// Returns whether a handshake failed because one side does not know the other's root.
pub fn is_about_root(error: &io::Error) -> bool {
    error.get_ref().and_then(|inner| inner.downcast_ref()).and_then(Distrust::of_tls).is_some()
}

/// Replaces a TLS error about an unknown root by the `Distrust` message. Other errors are returned
/// unchanged.
pub(crate) fn explain(error: io::Error) -> io::Error {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    match tls.and_then(Distrust::of_tls) {
        Some(distrust) => io::Error::new(error.kind(), distrust),
        None => error,
    }
}
