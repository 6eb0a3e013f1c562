//! The limit of a container's log, on an engine that has none. It is stored when the task is
//! assigned, so every later leader sends the same task, also a stock one.

use skep_proto::{
    pairing::{UNLIMITED_LOGS_LABEL, label},
    swarmkit::{Driver, Node},
};

/// The limits of Docker's driver `local`. With `json-file`, tools that read the files still work.
const OPTIONS: [(&str, &str); 2] = [("max-size", "20m"), ("max-file", "5")];

/// Returns the log driver for tasks that specify none, or `None` if the node's engine has its own
/// setting.
pub fn default_driver(node: &Node) -> Option<Driver> {
    label(node, UNLIMITED_LOGS_LABEL)?;
    let options = OPTIONS.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Some(Driver { name: "json-file".to_owned(), options: options.into() })
}
