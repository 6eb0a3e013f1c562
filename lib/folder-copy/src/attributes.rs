//! Reads and writes extended attributes.

use std::{
    io,
    os::fd::{AsRawFd as _, BorrowedFd},
};

use rustix::{
    fs::{self, XattrFlags},
    io::Errno,
};

use crate::entry::Attribute;

/// Linux allows no longer value, and no longer list of names.
const BYTES_MAX: usize = 64 << 10;
/// The extended attribute that holds a file's SELinux label. Each machine sets its own labels.
const SELINUX_LABEL: &[u8] = b"security.selinux";

/// The file whose attributes are meant.
pub enum Attributes<'a> {
    Open(BorrowedFd<'a>),
    /// The path of a link, a pipe or a device, which must not be opened.
    Closed(Vec<u8>),
}

impl Attributes<'_> {
    pub fn at(folder: BorrowedFd<'_>, name: &[u8]) -> Self {
        Self::Closed([format!("/proc/self/fd/{}/", folder.as_raw_fd()).as_bytes(), name].concat())
    }

    pub fn read(&self) -> io::Result<Vec<Attribute>> {
        let mut attributes = Vec::new();
        for name in self.names()? {
            let mut value = vec![0; BYTES_MAX];
            let length = match self {
                Self::Open(file) => fs::fgetxattr(file, &*name, &mut value[..]),
                Self::Closed(path) => fs::lgetxattr(&**path, &*name, &mut value[..]),
            };
            if length != Err(Errno::NODATA) {
                attributes.push(Attribute { name, value: value[..length?].to_vec() });
            }
        }
        Ok(attributes)
    }

    /// Sets these extended attributes and removes all others, such as an ACL that a new file has
    /// inherited.
    pub fn replace(&self, attributes: &[Attribute]) -> io::Result<()> {
        for name in self.names()? {
            match self {
                Self::Open(file) => fs::fremovexattr(file, &*name)?,
                Self::Closed(path) => fs::lremovexattr(&**path, &*name)?,
            }
        }
        for Attribute { name, value } in attributes.iter().filter(|one| is_copied(&one.name)) {
            let set = match self {
                Self::Open(file) => fs::fsetxattr(file, &**name, value, XattrFlags::empty()),
                Self::Closed(path) => fs::lsetxattr(&**path, &**name, value, XattrFlags::empty()),
            };
            set.map_err(|error| {
                io::Error::other(format!(
                    "cannot set the attribute {}: {error}",
                    name.escape_ascii()
                ))
            })?;
        }
        Ok(())
    }

    fn names(&self) -> io::Result<Vec<Vec<u8>>> {
        // Those of macOS mean nothing on a node, and there is no /proc to reach them.
        if !cfg!(target_os = "linux") {
            return Ok(Vec::new());
        }
        let list = |buffer: &mut [u8]| match self {
            Self::Open(file) => fs::flistxattr(file, buffer),
            Self::Closed(path) => fs::llistxattr(&**path, buffer),
        };
        if matches!(list(&mut [0]), Ok(0) | Err(Errno::NOTSUP)) {
            return Ok(Vec::new());
        }
        let mut buffer = vec![0; BYTES_MAX];
        let length = list(&mut buffer)?;
        let names = buffer[..length].split(|byte| *byte == 0);
        Ok(names.filter(|name| is_copied(name)).map(<[u8]>::to_vec).collect())
    }
}

/// XFS lists each ACL a second time, under a name of its own.
fn is_copied(name: &[u8]) -> bool {
    !name.is_empty() && name != SELINUX_LABEL && !name.starts_with(b"trusted.SGI_ACL_")
}
