//! Reads an archive in the pax, ustar or GNU format.

use std::{
    io::{self, Read},
    ops::Range,
};

use rustix::fs::{FileType, makedev};
use tar::{EntryType, GnuExtSparseHeader, GnuHeader, GnuSparseHeader, Header};

use super::{
    BLOCK_BYTES, CREATE_AGAIN, EXTENTS_MAX,
    checksum::{self, Checksum, Hashed},
    layout::normalized,
    padding,
    pax::{Pax, damaged, number},
};
use crate::{
    blocks::CHUNK_BYTES, entry::Entry, error::invalid, record::RECORD_BYTES_MAX, target::Target,
};

/// Tar fills its last record with zeros. A record has 10 KiB by default, and rarely more than this.
const TRAILING_ZEROS_MAX: u64 = (1 << 20) + BLOCK_BYTES as u64;

/// An entry whose content is next in the input.
pub struct Member {
    pub entry: Entry,
    header: Header,
    pax: Pax,
}

pub struct Reader<'i> {
    input: Hashed<&'i mut dyn Read>,
    checksum: Checksum,
    buffer: Vec<u8>,
}

impl<'i> Reader<'i> {
    pub fn new(input: &'i mut dyn Read) -> Reader<'i> {
        Reader {
            input: Hashed::new(input),
            checksum: Checksum::Absent,
            buffer: vec![0; CHUNK_BYTES],
        }
    }

    /// Returns `None` if the archive has ended and is complete.
    pub fn next_member(&mut self) -> io::Result<Option<Member>> {
        let mut pax = Pax::default();
        loop {
            let (hash, input) = (self.input.hash(), &mut self.input);
            let Some(header) = read_header(input)? else { return self.check_end().map(|()| None) };
            match header.entry_type() {
                EntryType::XHeader => pax = Pax::decode(&read_text(&header, input)?)?,
                EntryType::GNULongName => pax.set("path", read_text(&header, input)?),
                EntryType::GNULongLink => pax.set("linkpath", read_text(&header, input)?),
                EntryType::XGlobalHeader => {
                    self.checksum =
                        self.checksum.after_header(&read_text(&header, input)?, hash)?;
                }
                _ if self.checksum != Checksum::Verified => {
                    return Ok(Some(Member { entry: entry(&header, &pax)?, header, pax }));
                }
                // An export repeats its root after the checksum.
                EntryType::Directory if entry(&header, &pax)?.path.is_empty() => {}
                _ => return Err(checksum::appended()),
            }
        }
    }

    /// Writes the member to the target. Without a target, its content is skipped.
    pub fn read_content(&mut self, member: Member, target: Option<&mut Target>) -> io::Result<()> {
        read_content(member, &mut self.input, &mut self.buffer, target)
    }

    /// Zeros in a damaged archive look like its end, so this checks all that follows.
    fn check_end(&mut self) -> io::Result<()> {
        if self.checksum == Checksum::Announced {
            return Err(checksum::missing());
        }
        let (is_verified, mut zeros) = (self.checksum == Checksum::Verified, 0_u64);
        while let count @ 1.. = self.input.read(&mut self.buffer)? {
            if self.buffer[..count].iter().any(|byte| *byte != 0) {
                return Err(if is_verified { checksum::appended() } else { damaged() });
            }
            zeros += count as u64;
        }
        if zeros > TRAILING_ZEROS_MAX && !is_verified {
            return Err(invalid(&format!(
                "the archive ends with {} MiB of zeros, as after an interrupted download; use \
                 another copy, or if it is complete, {CREATE_AGAIN}",
                zeros >> 20
            )));
        }
        Ok(())
    }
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

/// Reads the content of an entry that describes the next one.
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

fn read_content(
    Member { mut entry, header, pax }: Member,
    input: &mut dyn Read,
    buffer: &mut [u8],
    mut target: Option<&mut Target>,
) -> io::Result<()> {
    if entry.kind() != FileType::RegularFile || entry.is_hard_link {
        return target.map_or(Ok(()), |target| target.add(entry));
    }

    // A sparse file has a map of its extents: after a GNU header, or at the start of the content in
    // the pax format.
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

    if let Some(target) = &mut target {
        target.add(entry)?;
    }
    for extent in map.unwrap_or_else(|| Vec::from_iter(Some(0..stored_size))) {
        for offset in extent.clone().step_by(CHUNK_BYTES) {
            let data = &mut buffer[..(extent.end - offset).min(CHUNK_BYTES as u64) as usize];
            content.read_exact(data)?;
            if let Some(target) = &mut target {
                target.write(offset, data)?;
            }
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
    let type_bits: u32 = kind.as_raw_mode() as _;

    Ok(Entry {
        path: normalized(pax.get("GNU.sparse.name").or(pax.get("path")).unwrap_or(&path)),
        mode: type_bits | header.mode()? & 0o7777,
        uid: id("uid", header.uid())?,
        gid: id("gid", header.gid())?,
        modified_seconds,
        modified_nanos,
        device: makedev(major, minor) as _,
        link: if is_hard_link { normalized(link) } else { link.to_vec() },
        is_hard_link,
        attributes: pax.attributes()?,
        ..Entry::default()
    })
}

/// Reads the map of a GNU sparse file from its header and from the blocks that extend it.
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

/// Reads the map at the start of a PAX sparse file's content, which has one number on each line.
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
