//! Writes an archive.

use std::{
    fs::File,
    io::{self, Write},
    ops::Range,
    path::Path,
};

use rustix::fs::{FileType, SeekFrom, major, minor, seek};
use tar::{EntryType, Header};

use super::{
    BLOCK_BYTES, EXTENTS_MAX,
    checksum::{self, ANNOUNCEMENT, COMMENT_KEY, Hashed},
    padding,
    pax::Pax,
};
use crate::{
    blocks::{CHUNK_BYTES, next_data, read_padded},
    entry::{Entry, HardLinks},
    walk::{Opened, walk},
};

/// Takes a path below the folder.
type IsWanted<'w> = &'w dyn Fn(&[u8]) -> bool;

/// Writes a folder as an archive with a checksum. Its paths begin with `./`.
pub fn pack(root: &Path, out: &mut dyn Write) -> io::Result<()> {
    pack_only(root, &|_| true, out)
}

/// Writes an archive like [`pack`], but with only the wanted paths. The folder of each must be
/// wanted too.
pub fn pack_only(root: &Path, is_wanted: IsWanted, out: &mut dyn Write) -> io::Result<()> {
    let mut out = Hashed::new(out);
    write_comment(ANNOUNCEMENT, &mut out)?;
    let root_entry = write_entries(root, is_wanted, &mut out)?;
    write_comment(&checksum::comment(out.hash()), &mut out)?;
    // Python's tarfile fails on a global header that no entry follows.
    if let Some(entry) = root_entry {
        write_header(&entry, 0, &mut out)?;
    }
    out.write_all(&[0; 2 * BLOCK_BYTES])?;
    out.flush()
}

/// Returns the entry of the folder itself, unless that is gone.
fn write_entries(
    root: &Path,
    is_wanted: IsWanted,
    out: &mut dyn Write,
) -> io::Result<Option<Entry>> {
    let (mut links, mut buffer) = (HardLinks::default(), vec![0; CHUNK_BYTES]);
    let mut root_entry = None;
    walk(root, &mut |found| {
        if !found.path.is_empty() && !is_wanted(found.path) {
            return Ok(());
        }
        if let Some(link) = links.find(found.path, &found.stat) {
            return write_header(&link, 0, out);
        }
        let Some(Opened { entry, file }) = found.open()? else { return Ok(()) };
        links.add(found.path, &found.stat);
        root_entry.get_or_insert_with(|| entry.clone());
        match file {
            Some(file) => write_file(&entry, &file, &mut buffer, out),
            None => write_header(&entry, 0, out),
        }
    })?;
    Ok(root_entry)
}

fn write_comment(text: &str, out: &mut dyn Write) -> io::Result<()> {
    let (mut header, mut pax) = (Header::new_ustar(), Pax::default());
    fill(&mut header.as_old_mut().name, b"pax_global_header");
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    pax.set(COMMENT_KEY, text);
    write_records(header, EntryType::XGlobalHeader, &pax, out)
}

fn write_file(
    entry: &Entry,
    file: &File,
    buffer: &mut [u8],
    out: &mut dyn Write,
) -> io::Result<()> {
    let extents = extents(entry, file)?;
    let mut map = Vec::new();
    if entry.is_sparse {
        writeln!(map, "{}", extents.len())?;
        for Range { start, end } in &extents {
            writeln!(map, "{start}\n{}", end - start)?;
        }
        map.resize(map.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    let size =
        map.len() as u64 + extents.iter().map(|extent| extent.end - extent.start).sum::<u64>();
    write_header(entry, size, out)?;
    out.write_all(&map)?;
    for extent in extents {
        for offset in extent.clone().step_by(CHUNK_BYTES) {
            let data = &mut buffer[..(extent.end - offset).min(CHUNK_BYTES as u64) as usize];
            read_padded(file, offset, data)?;
            out.write_all(data)?;
        }
    }
    pad(size, out)
}

/// Returns the ranges of a file that hold data. The last one ends with the file, and may be empty.
fn extents(entry: &Entry, file: &File) -> io::Result<Vec<Range<u64>>> {
    let (mut extents, mut offset) = (Vec::new(), 0);
    while entry.is_sparse && extents.len() + 1 < EXTENTS_MAX {
        offset = next_data(file, offset)?.map_or(entry.size, |data| data.min(entry.size));
        let hole = seek(file, SeekFrom::Hole(offset)).unwrap_or(entry.size);
        let end = hole.next_multiple_of(BLOCK_BYTES as u64);
        if end >= entry.size {
            break;
        }
        extents.push(offset..end);
        offset = end;
    }
    extents.push(offset..entry.size);
    Ok(extents)
}

fn write_header(entry: &Entry, size: u64, out: &mut dyn Write) -> io::Result<()> {
    let (mut header, mut pax) = (Header::new_ustar(), Pax::default());
    let mut path = [b"./", &entry.path[..]].concat();
    if entry.is_sparse {
        pax.set("GNU.sparse.major", "1");
        pax.set("GNU.sparse.minor", "0");
        pax.set("GNU.sparse.name", &*path);
        pax.set("GNU.sparse.realsize", entry.size.to_string());
        // A program that does not know sparse files must not take the map for their content.
        path = [b"./GNUSparseFile.0/", &entry.path[..]].concat();
    }
    if !fill(&mut header.as_old_mut().name, &path) && !entry.is_sparse {
        pax.set("path", path);
    }
    let link =
        if entry.is_hard_link { [b"./", &entry.link[..]].concat() } else { entry.link.clone() };
    if !fill(&mut header.as_old_mut().linkname, &link) {
        pax.set("linkpath", link);
    }
    pax.set_time(entry.modified_seconds, entry.modified_nanos);
    entry.attributes.iter().for_each(|attribute| pax.set_attribute(attribute));
    header.set_mode(entry.mode & 0o7777);
    header.set_uid(entry.uid.into());
    header.set_gid(entry.gid.into());
    header.set_mtime(entry.modified_seconds.try_into().unwrap_or(0));
    header.set_device_major(major(entry.device as _))?;
    header.set_device_minor(minor(entry.device as _))?;

    write_records(header.clone(), EntryType::XHeader, &pax, out)?;
    write_block(header, entry_type(entry), size, out)
}

fn write_records(
    header: Header,
    kind: EntryType,
    pax: &Pax,
    out: &mut dyn Write,
) -> io::Result<()> {
    let records = pax.encode();
    write_block(header, kind, records.len() as u64, out)?;
    out.write_all(&records)?;
    pad(records.len() as u64, out)
}

fn write_block(
    mut header: Header,
    kind: EntryType,
    size: u64,
    out: &mut dyn Write,
) -> io::Result<()> {
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_cksum();
    out.write_all(header.as_bytes())
}

fn entry_type(entry: &Entry) -> EntryType {
    match entry.kind() {
        _ if entry.is_hard_link => EntryType::Link,
        FileType::Directory => EntryType::Directory,
        FileType::Symlink => EntryType::Symlink,
        FileType::Fifo => EntryType::Fifo,
        FileType::CharacterDevice => EntryType::Char,
        FileType::BlockDevice => EntryType::Block,
        _ => EntryType::Regular,
    }
}

/// Returns whether the whole text fits into the field.
fn fill(field: &mut [u8], text: &[u8]) -> bool {
    let length = text.len().min(field.len());
    field[..length].copy_from_slice(&text[..length]);
    length == text.len()
}

fn pad(length: u64, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&[0; BLOCK_BYTES][..padding(length)])
}
