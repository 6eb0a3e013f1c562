//! The paths of a change of files, as a deployment stores them. A new version of a large folder
//! removes so many that they would not fit into one record.

use lz4_flex::block::{compress_prepend_size, decompress_size_prepended};
use prost::Message as _;
use skep_proto::skep::FileChange;

/// Paths that take more than this are compressed.
const PLAIN_BYTES_MAX: usize = 64 << 10;

/// Compresses the paths of a client's change if they are many.
pub fn pack(change: &mut FileChange) {
    let FileChange { forced, removed, foreign, .. } = change.clone();
    let paths = FileChange { forced, removed, foreign, ..FileChange::default() };

    // Only the leader's own data may be decompressed.
    change.packed_paths.clear();
    if paths.encoded_len() > PLAIN_BYTES_MAX {
        change.packed_paths = compress_prepend_size(&paths.encode_to_vec()).into();
        (change.forced, change.removed, change.foreign) = Default::default();
    }
}

/// Returns a stored change with its paths. Without readable ones, it forces and removes nothing.
pub fn unpacked(stored: &FileChange) -> FileChange {
    let mut change = stored.clone();
    let plain = decompress_size_prepended(&stored.packed_paths).unwrap_or_default();
    if let Ok(paths) = FileChange::decode(&plain[..]) {
        change.forced.extend(paths.forced);
        change.removed.extend(paths.removed);
        change.foreign.extend(paths.foreign);
    }
    change
}

#[cfg(test)]
mod tests {
    use skep_records::volume_files::FILES_MAX;

    use super::*;

    #[test]
    fn the_removal_of_all_files_of_a_folder_fits_into_a_record() {
        let path =
            |number| format!("node_modules/.pnpm/package-{}/dist/file-{number}.js", number / 20);
        let removed = Vec::from_iter((0..FILES_MAX).map(path));
        let mut change = FileChange { removed: removed.clone(), ..FileChange::default() };

        pack(&mut change);

        assert!(change.encoded_len() < 512 << 10);
        assert!(unpacked(&change).removed == removed);
    }
}
