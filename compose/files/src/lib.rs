//! Compose files, and the objects of a swarm that they describe.
//!
//! [`load`] reads the files of a [`Source`] into a [`Project`]. [`Project::objects`] builds the
//! same objects as `docker stack deploy`, so either tool can update a stack that the other created.
//! [`load_project`] reads them as `docker compose` does, and [`ComposeProject::translate`] builds
//! objects that keep that meaning on a cluster.
//!
//! `tree` parses YAML and keeps source locations, `source` reads, interpolates and merges files,
//! `fields` lists every field of the Compose specification and its support, `forms` parses single
//! values, `objects` builds the protobuf messages, `kept` has what a swarm keeps of the files, and
//! `budget` limits expansion. The crate makes no requests and prints nothing.

#![forbid(unsafe_code)]

mod budget;
mod build_file;
mod builds;
mod error;
pub mod fields;
mod forms;
mod kept;
mod names;
mod objects;
mod project;
mod proxy;
mod source;
mod translation;
mod tree;

pub use build_file::BuildFile;
pub use builds::Build;
pub use error::{Error, Note, grouped};
pub use forms::{image::with_tag, port, template::unescaped};
pub use kept::{Edit, Edited};
pub use names::{dns_label as service_name, is_anonymous_volume, is_path_volume};
pub use objects::{Condition, Dependency, Objects, Seed, Service};
pub use project::Project;
pub use proxy::ProxyFile;
pub use source::{
    ProjectName, Search, Selection, Source, cleaned, find_files, find_name, load, load_project,
    load_selection, load_uploaded, load_uploaded_project, project_name, read_env_file, relative,
};
pub use translation::{
    AdoptedVolume, Checkout, ComposeProject, Context, FileMerge, Image, MergeBase, Pull,
    START_PERIOD, Translation, common_platforms, shell_option, shell_word,
};
