//! Applies the rounds of a sender, and verifies the result.

use std::io::{self, Read};

use crate::{
    blocks::{CHUNK_BYTES, checksum},
    error::invalid,
    record::{End, Record},
    target::Target,
    walk::sum,
};

/// Applies one round, and syncs it to the disk.
///
/// All data is read back and compared with its checksum. After the last round, the names, types,
/// sizes, owners and modes of all files are compared too.
pub fn receive(target: &mut Target, input: &mut dyn Read) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let End { digest } = loop {
        match Record::read(input)? {
            Record::Entry(entry) => target.add(entry)?,
            Record::Data(extent) => {
                let data = buffer.get_mut(..extent.length as usize);
                let data = data.ok_or_else(|| invalid("too much data in one record"))?;
                input.read_exact(data)?;
                target.write(extent.offset, data)?;
                target.read(extent.offset, data)?;
                if checksum(data) != extent.checksum {
                    return Err(invalid("the data of the copy differs from the original"));
                }
            }
            Record::Hole(extent) => target.punch_hole(extent.offset, extent.length)?,
            Record::Remove(path) => target.remove(&path)?,
            Record::End(end) => break end,
        }
    };
    target.finish()?;
    if digest.is_some() && digest != Some(sum(target.path(), |found| found.digest())?) {
        return Err(invalid(
            "the names, sizes, owners or modes of the copy differ from the original",
        ));
    }
    Ok(())
}
