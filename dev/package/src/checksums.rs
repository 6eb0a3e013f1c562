//! `SHA256SUMS`, in the format of `sha256sum`.

use std::{fs, io, path::Path};

use aws_lc_rs::digest::{SHA256, digest};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Lists the packages of this version in `out`, also those of other architectures.
pub fn write(out: &Path) -> io::Result<()> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(out)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let is_package =
            name.starts_with("skep") && name.split(['-', '_']).any(|part| part == VERSION);
        if is_package || name == "install.sh" {
            let sum = digest(&SHA256, &fs::read(out.join(&name))?);
            let sum = data_encoding::HEXLOWER.encode(sum.as_ref());
            lines.push(format!("{sum}  {name}\n"));
        }
    }
    lines.sort();
    fs::write(out.join("SHA256SUMS"), lines.concat())
}
