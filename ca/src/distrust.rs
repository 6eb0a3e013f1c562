//! Connections that fail because one side does not trust the root CA of the other's certificate.
//!
//! Every node that a swarm still has takes part in a rotation of its root. So this happens to a
//! node that was removed before it had a certificate of the new root, and retries do not help it.
//!
//! Errors of a connection pass through libraries that keep only their text. So the text says all,
//! and is what an error is recognized by.

use std::{error::Error, io};

use rustls::{AlertDescription, CertificateError};

/// Whose certificate is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Distrust {
    /// The manager's.
    #[error(
        "the manager's certificate is of a root CA that this node does not know. If the swarm's root was rotated, this \
         node was removed before: `skep swarm leave --force`, then join again"
    )]
    Manager,
    /// This node's.
    #[error(
        "the manager does not know the root CA of this node's certificate. If the swarm's root was rotated, this node \
         was removed before: `skep swarm leave --force`, then join again"
    )]
    Node,
}

impl Distrust {
    /// Whether this is why a call or a connection failed.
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
            // The roots of all swarms have one name, so it is mostly the signature that does not
            // match.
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

/// Whether a handshake failed because one side does not know the other's root.
pub fn is_about_root(error: &io::Error) -> bool {
    error.get_ref().and_then(|inner| inner.downcast_ref()).and_then(Distrust::of_tls).is_some()
}

/// Puts the text in place of that of the TLS library.
pub(crate) fn explain(error: io::Error) -> io::Error {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    match tls.and_then(Distrust::of_tls) {
        Some(distrust) => io::Error::new(error.kind(), distrust),
        None => error,
    }
}
