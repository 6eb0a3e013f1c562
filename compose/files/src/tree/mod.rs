//! A YAML tree in which each node has its file and line.
//!
//! A scalar is kept as written, because its meaning depends on its field. So `22:22` is never a
//! base-60 number, and `0440` is octal where a file mode is expected.

mod node;
mod number;
mod parse;
mod repair;
mod timestamp;
mod write;

pub use node::{File, Map, Node, SourceLocation, Tag, Text, Value};
pub use number::canonical;
pub use parse::parse;
pub use write::to_yaml;
