//! Reads an archive in the pax, ustar or GNU format.

use std::{
    io::{self, Read},
    ops::Range,
};

use rustix::fs::{FileType, makedev};
use tar::{EntryType, GnuExtSparseHeader, GnuHeader, GnuSparseHeader, Header};

use super::{
    BLOCK_BYTES, EXTENTS_MAX, padding,
    pax::{Pax, damaged, number},
};
use crate::{
    blocks::CHUNK_BYTES, entry::Entry, error::invalid, record::RECORD_BYTES_MAX, target::Target,
};

/// Writes the content of an archive into a folder, and syncs it to the disk. Owners are taken by
/// number. An archive without its end is an error.
pub fn unpack(input: &mut dyn Read, target: &mut Target) -> io::Result<()> {
    match unpack_entries(input, target) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(invalid("the input is not a tar archive, or it was cut off"))
        }
        unpacked => unpacked.and_then(|()| target.finish()),
    }
}

fn unpack_entries(input: &mut dyn Read, target: &mut Target) -> io::Result<()> {
    let (mut pax, mut buffer, mut is_empty) = (Pax::default(), vec![0; CHUNK_BYTES], true);
    while let Some(header) = read_header(input)? {
        match header.entry_type() {
            EntryType::XHeader => pax = Pax::decode(&read_text(&header, input)?)?,
            EntryType::GNULongName => pax.set("path", read_text(&header, input)?),
            EntryType::GNULongLink => pax.set("linkpath", read_text(&header, input)?),
            EntryType::XGlobalHeader => drop(read_text(&header, input)?),
            _ => {
                unpack_entry(&header, &std::mem::take(&mut pax), input, &mut buffer, target)?;
                is_empty = false;
            }
        }
    }
    // Zeros in the middle of a damaged archive look like its end.
    while let count @ 1.. = input.read(&mut buffer)? {
        if buffer[..count].iter().any(|byte| *byte != 0) {
            return Err(damaged());
        }
    }
    if is_empty { Err(invalid("the archive is empty")) } else { Ok(()) }
}

/// Returns `None` at the end of the archive.
fn read_header(input: &mut dyn Read) -> io::Result<Option<Header>> {
    let mut header = Header::new_old();
    input.read_exact(header.as_mut_bytes())?;
    if *header.as_bytes() == [0; BLOCK_BYTES] {
        return Ok(None);
    }
    let stored = header.cksum().ok();
    header.set_cksum();
    if stored == header.cksum().ok() { Ok(Some(header)) } else { Err(damaged()) }
}

/// The content of an entry that describes the next one.
fn read_text(header: &Header, input: &mut dyn Read) -> io::Result<Vec<u8>> {
    let size = header.entry_size()?;
    if size > RECORD_BYTES_MAX as u64 {
        return Err(damaged());
    }
    let mut text = vec![0; size as usize + padding(size)];
    input.read_exact(&mut text)?;
    text.truncate(size as usize);
    text.pop_if(|last| *last == 0);
    Ok(text)
}

fn unpack_entry(
    header: &Header,
    pax: &Pax,
    input: &mut dyn Read,
    buffer: &mut [u8],
    target: &mut Target,
) -> io::Result<()> {
    let mut entry = entry(header, pax)?;
    if entry.kind() != FileType::RegularFile || entry.is_hard_link {
        return target.add(entry);
    }
    let stored_size = pax.number_or("size", header.entry_size())?;
    let mut map = None;
    entry.size = stored_size;
    if let Some(gnu) = header.as_gnu().filter(|_| header.entry_type().is_gnu_sparse()) {
        entry.size = gnu.real_size()?;
        map = Some(read_gnu_map(gnu, input)?);
    }
    let mut content = input.take(stored_size);
    if let Some(size) = pax.get("GNU.sparse.realsize") {
        entry.size = number(size)?;
        map = Some(read_pax_map(&mut content)?);
    } else if pax.get("GNU.sparse.size").is_some() {
        return Err(invalid(
            "the archive has an old format; create it with tar --sparse-version=1.0",
        ));
    }
    entry.is_sparse = map.is_some();
    target.add(entry)?;
    for extent in map.unwrap_or_else(|| Vec::from_iter(Some(0..stored_size))) {
        for offset in extent.clone().step_by(CHUNK_BYTES) {
            let data = &mut buffer[..(extent.end - offset).min(CHUNK_BYTES as u64) as usize];
            content.read_exact(data)?;
            target.write(offset, data)?;
        }
    }
    if content.limit() > 0 {
        return Err(damaged());
    }
    content.into_inner().read_exact(&mut buffer[..padding(stored_size)])
}

fn entry(header: &Header, pax: &Pax) -> io::Result<Entry> {
    let kind = match header.entry_type() {
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse | EntryType::Link => {
            FileType::RegularFile
        }
        EntryType::Directory => FileType::Directory,
        EntryType::Symlink => FileType::Symlink,
        EntryType::Fifo => FileType::Fifo,
        EntryType::Char => FileType::CharacterDevice,
        EntryType::Block => FileType::BlockDevice,
        _ => return Err(invalid("the archive is incremental, or has an unknown type of entry")),
    };
    let (path, link) = (header.path_bytes(), header.link_name_bytes().unwrap_or_default());
    let link = pax.get("linkpath").unwrap_or(&link);
    let is_hard_link = header.entry_type().is_hard_link();
    let id = |key, plain| u32::try_from(pax.number_or(key, plain)?).map_err(|_| damaged());
    let (modified_seconds, modified_nanos) = pax.time().unwrap_or((header.mtime()? as i64, 0));
    let [major, minor] =
        [header.device_major(), header.device_minor()].map(|part| part.ok().flatten().unwrap_or(0));
    Ok(Entry {
        path: relative(pax.get("GNU.sparse.name").or(pax.get("path")).unwrap_or(&path)),
        mode: kind.as_raw_mode() | header.mode()? & 0o7777,
        uid: id("uid", header.uid())?,
        gid: id("gid", header.gid())?,
        modified_seconds,
        modified_nanos,
        device: makedev(major, minor),
        link: if is_hard_link { relative(link) } else { link.to_vec() },
        is_hard_link,
        attributes: pax.attributes()?,
        ..Entry::default()
    })
}

/// The path without `./` and surplus slashes. The target refuses `..`.
fn relative(path: &[u8]) -> Vec<u8> {
    let names = path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
    Vec::from_iter(names).join(&b'/')
}

/// The map of a sparse file in its header, and in the blocks that extend it.
fn read_gnu_map(header: &GnuHeader, input: &mut dyn Read) -> io::Result<Vec<Range<u64>>> {
    let mut map = Vec::new();
    let mut add = |parts: &[GnuSparseHeader]| {
        let mut parts = parts.iter().filter(|part| !part.is_empty());
        parts.try_for_each(|part| add_extent(&mut map, part.offset()?, part.length()?))
    };
    add(&header.sparse)?;
    let mut is_extended = header.is_extended();
    while is_extended {
        let mut block = GnuExtSparseHeader::new();
        input.read_exact(block.as_mut_bytes())?;
        add(block.sparse())?;
        is_extended = block.is_extended();
    }
    Ok(map)
}

/// The map at the start of a sparse file's content, with one number on each line.
fn read_pax_map(input: &mut dyn Read) -> io::Result<Vec<Range<u64>>> {
    let mut text = Vec::new();
    let mut next = || loop {
        if let Some(end) = text.iter().position(|byte| *byte == b'\n') {
            return number::<u64>(&Vec::from_iter(text.drain(..=end))[..end]);
        }
        if text.len() > BLOCK_BYTES {
            return Err(damaged());
        }
        let mut block = [0; BLOCK_BYTES];
        input.read_exact(&mut block)?;
        text.extend(block);
    };
    let mut map = Vec::new();
    for _ in 0..next()? {
        add_extent(&mut map, next()?, next()?)?;
    }
    Ok(map)
}

fn add_extent(map: &mut Vec<Range<u64>>, offset: u64, length: u64) -> io::Result<()> {
    if map.len() == EXTENTS_MAX {
        return Err(invalid(&format!("a file has more than {EXTENTS_MAX} holes")));
    }
    map.push(offset..offset.checked_add(length).ok_or_else(damaged)?);
    Ok(())
}
