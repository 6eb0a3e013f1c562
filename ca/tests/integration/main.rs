//! Certificates, keys and TLS through the public interface of the crate.

mod enroll;
mod external;
mod golden;
mod issue;
mod key_file;
mod rotation;
mod support;
mod tls;
