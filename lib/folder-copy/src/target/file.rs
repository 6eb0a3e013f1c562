//! Writes the data of one file.

use std::{fs::File, io, os::unix::fs::FileExt as _};

use super::PAGE_BYTES;
use crate::{entry::Entry, error::invalid, platform};

/// Writing to the disk begins after this much data. A large backlog would delay the syncs of other
/// programs.
const WRITEBACK_BYTES: u64 = 4 << 20;

pub struct OpenFile {
    pub file: File,
    pub entry: Entry,
    writeback_from: u64,
}

impl OpenFile {
    pub fn new(file: File, entry: Entry) -> io::Result<OpenFile> {
        if entry.is_patch || entry.is_sparse {
            file.set_len(entry.size)?;
        }
        Ok(OpenFile { file, entry, writeback_from: 0 })
    }

    pub fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        if offset.saturating_add(data.len() as u64) > self.entry.size {
            return Err(invalid("data beyond the end of a file"));
        }
        let backlog = offset.saturating_sub(self.writeback_from);
        if backlog >= WRITEBACK_BYTES && !self.entry.is_patch {
            platform::start_writeback(&self.file, self.writeback_from, backlog);
            self.writeback_from = offset;
        }
        if self.entry.is_sparse {
            self.write_sparse(offset, data)
        } else {
            self.file.write_all_at(data, offset)
        }
    }

    pub fn punch_hole(&self, offset: u64, length: u64) -> io::Result<()> {
        platform::punch_hole(&self.file, offset, length)
    }

    fn write_sparse(&self, mut offset: u64, mut data: &[u8]) -> io::Result<()> {
        let is_zero = |page: &[u8]| *page == [0; PAGE_BYTES][..page.len()];
        while let Some(is_hole) = data.chunks(PAGE_BYTES).next().map(is_zero) {
            let pages = data.chunks(PAGE_BYTES).take_while(|page| is_zero(page) == is_hole);
            let (run, rest) = data.split_at(pages.map(<[u8]>::len).sum());
            if !is_hole {
                self.file.write_all_at(run, offset)?;
            } else if self.entry.is_patch {
                self.punch_hole(offset, run.len() as u64)?;
            }
            offset += run.len() as u64;
            data = rest;
        }
        Ok(())
    }
}
