//! Lists of the files that a volume has received from a project's folder, and the changes from one
//! such list to another.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read as _,
    path::Path,
};

use flate2::{
    Compression,
    bufread::{DeflateDecoder, DeflateEncoder},
};
use prost::Message as _;
use skep_folder_copy::merge::{self, Change};
use skep_proto::skep::{MountedPath, VolumeFile, VolumeFiles, volume_file::Kind};
use skep_store::Tables;

use crate::{ReadError, Typed};

/// The most files and folders that a mounted folder of code may have.
pub const FILES_MAX: usize = 30_000;
/// A longer list is stored compressed.
const PLAIN_BYTES_MAX: usize = 768 << 10;
/// A stored list must fit into one entry of the log.
const STORED_BYTES_MAX: usize = 1400 << 10;

impl Typed for VolumeFiles {
    const KIND: &'static str = "skep.volume-files";
    const MESSAGE: &'static str = "skep.v1.VolumeFiles";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.stack.clone(), self.volume.clone()]
    }
}

/// Reads the file lists of a stack's volumes. A damaged one is left out: without a list, no file is
/// replaced.
pub fn of_stack(tables: &Tables, stack: &str) -> Result<Vec<VolumeFiles>, ReadError> {
    let all = crate::list(tables, &[stack]);
    let readable = all.filter(|found| !matches!(found, Err(ReadError::Damaged(_))));
    readable.filter_map(|found| found.map(unpacked).transpose()).collect()
}

/// Reads the list of one volume.
pub fn get(tables: &Tables, stack: &str, volume: &str) -> Result<Option<VolumeFiles>, ReadError> {
    Ok(crate::get(tables, &[stack, volume])?.and_then(unpacked))
}

/// Returns a list in the form in which it is stored; `None` if it is too long for that.
pub fn packed(list: &VolumeFiles) -> Option<VolumeFiles> {
    let mut stored = VolumeFiles { packed_files: Default::default(), ..list.clone() };
    if stored.encoded_len() > PLAIN_BYTES_MAX {
        let files = VolumeFiles { files: std::mem::take(&mut stored.files), ..Default::default() };
        let mut packed = Vec::new();
        let plain = files.encode_to_vec();
        DeflateEncoder::new(&plain[..], Compression::new(3)).read_to_end(&mut packed).ok()?;
        stored.packed_files = packed.into();
    }
    (stored.encoded_len() <= STORED_BYTES_MAX).then_some(stored)
}

/// Undoes [`packed`]. Returns `None` if the list is damaged.
fn unpacked(mut list: VolumeFiles) -> Option<VolumeFiles> {
    if !list.packed_files.is_empty() {
        let (packed, mut plain) = (std::mem::take(&mut list.packed_files), Vec::new());
        DeflateDecoder::new(&packed[..]).read_to_end(&mut plain).ok()?;
        list.files = VolumeFiles::decode(&plain[..]).ok()?.files;
    }
    Some(list)
}

/// Whether a path of the volume is data: the nearest mounted path at or above it is.
pub fn is_data(list: &VolumeFiles, path: &str) -> bool {
    mounted_above(list, path).is_some_and(|(_, mounted)| mounted.is_data)
}

/// A path of the volume as the Compose file would have it, as far as the list knows that.
pub fn shown(list: &VolumeFiles, path: &str) -> String {
    match mounted_above(list, path) {
        Some((rest, mounted)) if rest.as_os_str().is_empty() => mounted.shown.clone(),
        Some((rest, mounted)) => Path::new(&mounted.shown).join(rest).display().to_string(),
        None => path.to_owned(),
    }
}

/// Finds the nearest mounted path at or above `path`, and returns it with the rest of `path` below
/// it.
fn mounted_above<'l, 'p>(
    list: &'l VolumeFiles,
    path: &'p str,
) -> Option<(&'p Path, &'l MountedPath)> {
    Path::new(path).ancestors().find_map(|above| {
        let mounted = list.paths.get(above.to_str()?)?;
        Some((Path::new(path).strip_prefix(above).ok()?, mounted))
    })
}

/// Builds the file list of a volume whose data was replaced, as by a restore. Each path of code may
/// then be missing, or have the content of any `earlier` list. The next merge compares them all.
pub fn after_replacement(
    current: &[VolumeFile],
    wanted: &VolumeFiles,
    earlier: &[Vec<VolumeFile>],
) -> Vec<VolumeFile> {
    // The user has chosen to keep what the volume has at these.
    let declined: BTreeSet<&str> = (wanted.files.iter())
        .filter(|file| !file.declined_digest.is_empty())
        .map(|file| file.path.as_str())
        .collect();
    let mut files: BTreeMap<_, _> = current.iter().map(|file| (&file.path, file.clone())).collect();
    for file in earlier.iter().flatten().chain(current) {
        if !matches!(file.kind(), Kind::File | Kind::Link)
            || is_data(wanted, &file.path)
            || declined.contains(file.path.as_str())
        {
            continue;
        }
        let new = || VolumeFile { path: file.path.clone(), ..VolumeFile::default() };
        let possible = &mut files.entry(&file.path).or_insert_with(new).pending_digests;
        for digest in [Default::default(), file.digest.clone()] {
            if !possible.contains(&digest) {
                possible.push(digest);
            }
        }
    }
    files.into_values().collect()
}

/// Whether the list has a database or a large folder at this path, or above it.
fn is_within_never_merged(list: &BTreeMap<&str, &VolumeFile>, path: &str) -> bool {
    let ends = path.match_indices('/').map(|(end, _)| end).chain([0, path.len()]);
    let mut above = ends.filter_map(|end| list.get(&path[..end]));
    above.any(|file| matches!(file.kind(), Kind::Database | Kind::Large))
}

/// Computes the changes that give a volume the `wanted` files. The changes carry no file content.
pub fn changes(current: &[VolumeFile], wanted: &[VolumeFile], forced: &[String]) -> Vec<Change> {
    let [current, wanted] = [current, wanted].map(by_path);
    let forced = BTreeSet::from_iter(forced.iter().map(String::as_str));
    let state = |file: &VolumeFile| (file.digest.clone(), file.mode & 0o111 != 0);
    let nothing = VolumeFile::default();
    let mut changes = Vec::new();
    for path in BTreeSet::from_iter(current.keys().chain(wanted.keys()).copied()) {
        let [old, new] = [&current, &wanted].map(|all| all.get(path).copied().unwrap_or(&nothing));
        let is_forced = forced.contains(path);
        let is_same = state(old) == state(new) && old.pending_digests.is_empty();
        if is_same && !is_forced {
            continue;
        }
        // Lists from before 0.8 do not say what is in a database or a large folder, so a return to
        // such a list changes nothing there.
        let was_never_merged = matches!(old.kind(), Kind::Database | Kind::Large);
        let becomes_file = new.kind() == Kind::File && !new.digest.is_empty();
        if was_never_merged && !becomes_file || is_within_never_merged(&wanted, path) {
            continue;
        }
        let kind = match new.kind() {
            _ if new.digest.is_empty() => merge::Kind::Nothing,
            Kind::Link => merge::Kind::Link,
            Kind::Folder => merge::Kind::Folder,
            _ => merge::Kind::File,
        };
        let expected = old.pending_digests.iter().chain([&old.digest]);
        changes.push(Change {
            path: path.to_owned(),
            kind: kind.into(),
            digest: new.digest.to_vec(),
            data: None,
            mode: new.mode,
            uid: new.uid,
            gid: new.gid,
            expected: expected.map(|digest| digest.to_vec()).collect(),
            is_forced,
        });
    }
    changes
}

/// Builds the file list to store while these changes are made. If they are interrupted, the next
/// merge completes or undoes them.
pub fn during(current: &[VolumeFile], changes: &[Change]) -> Vec<VolumeFile> {
    let mut files = BTreeMap::from_iter(current.iter().map(|file| (&file.path, file.clone())));
    for change in changes {
        let new = || VolumeFile { path: change.path.clone(), ..VolumeFile::default() };
        let pending = &mut files.entry(&change.path).or_insert_with(new).pending_digests;
        if pending.iter().all(|digest| *digest != change.digest) {
            pending.push(change.digest.clone().into());
        }
    }
    files.into_values().collect()
}

/// Builds the file list of a volume that is rolled back to an `earlier` list. Only its code is
/// rolled back, not its data.
pub fn with_earlier_code(current: &VolumeFiles, earlier: &[VolumeFile]) -> Vec<VolumeFile> {
    let code = earlier.iter().filter(|file| !is_data(current, &file.path));
    let data = current.files.iter().filter(|file| is_data(current, &file.path));
    let mut files = Vec::from_iter(code.chain(data).cloned());
    files.sort_by(|first, second| first.path.cmp(&second.path));
    files
}

/// Builds the file list after a merge. The paths in `left` were skipped, and keep their current
/// entries.
pub fn after(current: &[VolumeFile], wanted: &[VolumeFile], left: &[String]) -> Vec<VolumeFile> {
    let [current, mut files] = [current, wanted].map(by_path);
    for path in left {
        files.remove(path.as_str());
        files.extend(current.get_key_value(path.as_str()));
    }
    files.into_values().cloned().collect()
}

fn by_path(files: &[VolumeFile]) -> BTreeMap<&str, &VolumeFile> {
    files.iter().map(|file| (file.path.as_str(), file)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, kind: Kind, digest: &'static str) -> VolumeFile {
        let (path, digest) = (path.to_owned(), digest.into());
        VolumeFile { path, kind: kind.into(), digest, ..VolumeFile::default() }
    }

    #[test]
    fn an_interrupted_change_is_undone_when_the_checkout_returns_to_the_old_content() {
        let old = [file("a", Kind::File, "1")];
        let new = [file("a", Kind::File, "2"), file("b", Kind::File, "2")];
        assert_eq!(changes(&old, &old, &[]), []);
        let interrupted = during(&old, &changes(&old, &new, &[]));
        let [a, b] = &changes(&interrupted, &old, &[])[..] else { panic!() };
        assert_eq!((&a.digest[..], a.expected.concat()), (&b"1"[..], b"21".to_vec()));
        assert_eq!((b.kind(), b.expected.concat()), (merge::Kind::Nothing, b"2".to_vec()));
    }

    #[test]
    fn a_list_with_the_most_files_fits_into_a_record() {
        let entry = |number: usize| {
            let digest = merge::digest(merge::Kind::File, &number.to_le_bytes());
            let hash = u32::from_le_bytes([digest[3], digest[5], digest[7], digest[9]]);
            let path = format!("node_modules/package-{}/dist/chunk-{hash:x}.min.js", number / 20);
            VolumeFile { path, digest: digest.into(), checkout: u64::MAX, ..Default::default() }
        };
        let list = VolumeFiles { files: (0..FILES_MAX).map(entry).collect(), ..Default::default() };

        let stored = packed(&list).unwrap();

        assert!(stored.files.is_empty() && unpacked(stored) == Some(list));
    }

    #[test]
    fn a_return_to_an_earlier_list_changes_no_data() {
        let mounted = |is_data| MountedPath { is_data, ..Default::default() };
        let current = VolumeFiles {
            paths: [("".into(), mounted(false)), ("up".into(), mounted(true))].into(),
            files: vec![file("index", Kind::File, "2"), file("up/new", Kind::File, "2")],
            ..Default::default()
        };
        let earlier = [file("index", Kind::File, "1"), file("up/old", Kind::File, "1")];
        let expected = [earlier[0].clone(), current.files[1].clone()];
        assert_eq!(with_earlier_code(&current, &earlier), expected);
    }

    #[test]
    fn nothing_in_a_database_or_a_large_folder_changes() {
        for kind in [Kind::Database, Kind::Large] {
            for path in ["", "db"] {
                let (plain, fixed) = ([file("db/a", Kind::File, "1")], [file(path, kind, "2")]);
                assert_eq!(changes(&plain, &fixed, &["db/a".into()]), []);
                assert_eq!(changes(&fixed, &[], &[path.into()]), []);
            }
        }
    }
}
