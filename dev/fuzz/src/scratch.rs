//! Folders for parsers that read files.

use tempfile::TempDir;

/// A new folder, in memory if possible.
pub fn folder() -> TempDir {
    let prefix = "skep-fuzz-";
    TempDir::with_prefix_in(prefix, "/dev/shm").or_else(|_| TempDir::with_prefix(prefix)).unwrap()
}
