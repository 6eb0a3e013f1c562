//! Writes the entries of an archive into a folder.

use std::io::{self, Read};

use super::{
    layout::{CommonFolder, Layout, no_folder, normalized, relative_to},
    reader::Reader,
};
use crate::{entry::Entry, error::invalid, target::Target};

/// Writes the content of an archive into a folder, and syncs it to the disk. Owners are taken by
/// number. An archive without its end, or with a wrong checksum, is an error. After an error, the
/// folder has a part of the archive.
pub fn unpack(input: &mut dyn Read, target: &mut Target, layout: &Layout) -> io::Result<()> {
    unpack_with(input, target, layout, Ok)
}

/// Unpacks an archive like `unpack`, and lets `filter` change or refuse each entry.
pub(super) fn unpack_with(
    input: &mut dyn Read,
    target: &mut Target,
    layout: &Layout,
    filter: fn(Entry) -> io::Result<Entry>,
) -> io::Result<()> {
    match unpack_entries(Reader::new(input), target, layout, filter) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(invalid("the input is not a tar archive, or it was cut off"))
        }
        unpacked => unpacked.and_then(|()| target.finish()),
    }
}

/// Returns the error message that [`Layout::WithoutTopFolder`] would cause, if any. Writes nothing,
/// and stops reading as soon as the answer is known.
pub fn ambiguity(input: &mut dyn Read) -> io::Result<Option<String>> {
    let (mut reader, mut common) = (Reader::new(input), CommonFolder::default());
    while let Some(member) = reader.next_member()? {
        common.add(&member.entry);
        if common.is_root() {
            break;
        }
        reader.read_content(member, None)?;
    }
    Ok(common.ambiguity())
}

fn unpack_entries(
    mut reader: Reader<'_>,
    target: &mut Target,
    layout: &Layout,
    filter: fn(Entry) -> io::Result<Entry>,
) -> io::Result<()> {
    let folder = match layout {
        Layout::FromFolder(folder) => normalized(folder.as_bytes()),
        Layout::AsIs | Layout::WithoutTopFolder => Vec::new(),
    };
    let (mut common, mut is_empty) = (CommonFolder::default(), true);
    while let Some(mut member) = reader.next_member()? {
        common.add(&member.entry);
        if let Some(entry) = relative_to(&folder, &member.entry)? {
            member.entry = filter(entry)?;
            reader.read_content(member, Some(&mut *target))?;
            is_empty = false;
        } else {
            reader.read_content(member, None)?;
        }
    }
    match common.ambiguity() {
        _ if is_empty && folder.is_empty() => Err(invalid("the archive is empty")),
        _ if is_empty => Err(no_folder(&folder)),
        Some(why) if *layout == Layout::WithoutTopFolder => Err(invalid(&why)),
        _ => Ok(()),
    }
}
