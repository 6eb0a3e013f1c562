//! Validates specs before they are stored.
//!
//! Pure functions from a spec to its first fault: no store, no clock, no network. Whether the
//! things that a spec refers to exist is asked inside the transaction that writes it, not here. The
//! texts say which part of the spec is wrong and what to write instead; what they quote of the
//! input is cut short ([`shown`](skep_objects::quote::shown)).

mod annotations;
mod cluster;
mod constraint;
mod container;
mod duration;
mod endpoint;
mod image;
mod mount;
mod network;
mod node;
mod reference;
mod resources;
mod restart;
mod secret;
mod service;
mod task;
mod template;
mod update;
mod volume;

pub use annotations::{extension, resource};
pub use cluster::cluster_spec;
pub use network::network_spec;
pub use node::node_spec;
pub use secret::{config_labels, config_spec, secret_labels, secret_spec};
pub use service::service_spec;
pub use volume::{volume_spec, volume_update};

use prost::Message;

/// Why a spec is refused. The variant decides the gRPC code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The request is invalid in any state; the code is `InvalidArgument`.
    #[error("{0}")]
    Argument(String),
    /// The spec asks for something that is not supported: Unimplemented.
    #[error("{0}")]
    Unsupported(String),
    /// The spec uses something that is reserved for the managers: PermissionDenied.
    #[error("{0}")]
    Forbidden(String),
}

/// The outcome of a validation.
pub type Checked<T = ()> = Result<T, Invalid>;

/// `Ok` when it holds; else an InvalidArgument with the text.
fn ensure(holds: bool, text: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Invalid::Argument(text())) }
}

/// An InvalidArgument with the text.
fn refuse<T>(text: impl Into<String>) -> Checked<T> {
    Err(Invalid::Argument(text.into()))
}

/// Returns the spec, or an error if it is missing.
fn required<'a, T>(spec: &'a Option<T>, what: &str) -> Checked<&'a T> {
    spec.as_ref().ok_or_else(|| Invalid::Argument(format!("{what} is missing")))
}

/// Converts a number from the wire to its enum value, and rejects unknown numbers.
pub fn known<E: TryFrom<i32>>(value: i32, what: &str) -> Checked<E> {
    E::try_from(value).or_else(|_| refuse(format!("{what} {value} is not a known value")))
}

/// Checks that the encoded message is at most `max` bytes long.
fn at_most(message: &impl Message, max: usize, what: &str) -> Checked {
    let len = message.encoded_len();
    ensure(len <= max, || format!("{what} takes {len} bytes; at most {max} are allowed"))
}

/// A driver, when there is one, needs a name.
fn driver(driver: Option<&skep_proto::swarmkit::Driver>, what: &str) -> Checked {
    match driver {
        Some(driver) => ensure(!driver.name.is_empty(), || {
            format!("{what}: a driver was given without a name; name it or leave the driver out")
        }),
        None => Ok(()),
    }
}

/// Formats the result of a validation as the tables of the tests spell it.
#[cfg(test)]
pub(crate) fn says<T>(checked: Checked<T>) -> String {
    match checked {
        Ok(_) => "ok".into(),
        Err(Invalid::Argument(text)) => text,
        Err(Invalid::Unsupported(text)) => format!("unsupported: {text}"),
        Err(Invalid::Forbidden(text)) => format!("forbidden: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_no_enum_has_is_refused() {
        use skep_proto::swarmkit::NodeRole;
        assert_eq!(known::<NodeRole>(1, "node role"), Ok(NodeRole::Manager));
        assert_eq!(says(known::<NodeRole>(7, "node role")), "node role 7 is not a known value");
    }

    #[test]
    fn a_driver_needs_a_name() {
        use skep_proto::swarmkit::Driver;
        assert_eq!(says(driver(None, "secret")), "ok");
        let named = Driver { name: "json-file".into(), ..Default::default() };
        assert_eq!(says(driver(Some(&named), "secret")), "ok");
        assert_eq!(
            says(driver(Some(&Driver::default()), "secret")),
            "secret: a driver was given without a name; name it or leave the driver out"
        );
    }
}
