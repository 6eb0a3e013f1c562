//! The system requirements of the programs: the architecture, and the versions of system libraries.

use std::{collections::BTreeMap, fs, path::PathBuf};

use anyhow::{Context as _, bail};
use object::{Architecture, Object as _, read::elf::ElfFile64};

/// The prefix of glibc's symbol versions.
const GLIBC: &str = "GLIBC_";

/// The system requirements of a package.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needs {
    /// The CPU architecture as the compiler names it, such as `x86_64`.
    pub architecture: &'static str,
    /// The oldest glibc that has all that is used.
    pub glibc: (u32, u32),
    /// Whether the compiler's own library is needed.
    pub libgcc: bool,
}

impl Needs {
    /// Reads it off these programs.
    pub fn of(programs: &[PathBuf]) -> anyhow::Result<Needs> {
        let mut needs = Needs { architecture: "", glibc: (0, 0), libgcc: false };
        for program in programs {
            let shown = program.display();
            let data = fs::read(program).with_context(|| format!("cannot read {shown}"))?;
            needs.add(&data).with_context(|| format!("{shown} cannot be packaged"))?;
        }
        Ok(needs)
    }

    fn add(&mut self, program: &[u8]) -> anyhow::Result<()> {
        let elf: ElfFile64<'_> = ElfFile64::parse(program)?;
        self.architecture = match elf.architecture() {
            Architecture::X86_64 => "x86_64",
            Architecture::Aarch64 => "aarch64",
            other => bail!("no package is made for {other:?}"),
        };
        for (library, versions) in versions(&elf, program)? {
            if library.starts_with("libgcc_s.") {
                self.libgcc = true;
                continue;
            }
            for version in versions {
                let number = version.strip_prefix(GLIBC).and_then(|text| {
                    let mut parts = text.split('.').map(|part| part.parse().ok());
                    Some((parts.next()??, parts.next()??))
                });
                let number = number.with_context(|| {
                    format!("it needs {version} of {library}, which no package is known for")
                })?;
                self.glibc = self.glibc.max(number);
            }
        }
        Ok(())
    }

    /// The oldest glibc as text.
    pub fn glibc_version(&self) -> String {
        format!("{}.{}", self.glibc.0, self.glibc.1)
    }
}

/// Returns the symbol versions that the program needs from each shared library.
fn versions<'d>(
    elf: &ElfFile64<'d>,
    data: &'d [u8],
) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
    let (endian, sections) = (elf.endian(), elf.elf_section_table());
    let mut found = BTreeMap::new();
    let Some((mut libraries, strings)) = sections.gnu_verneed(endian, data)? else {
        return Ok(found);
    };
    let strings = sections.strings(endian, data, strings)?;
    while let Some((library, mut needed)) = libraries.next()? {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut versions = Vec::new();
        while let Some(version) = needed.next()? {
            versions.push(text(version.name(endian, strings)?));
        }
        found.insert(text(library.file(endian, strings)?), versions);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_needs_of_this_test_are_read() {
        let needs = Needs::of(&[std::env::current_exe().unwrap()]).unwrap();
        assert_eq!(needs.architecture, std::env::consts::ARCH);
        assert!(needs.glibc >= (2, 17) && needs.libgcc, "{needs:?}");
        assert!(Needs::of(&["/etc/passwd".into()]).is_err());
    }
}
