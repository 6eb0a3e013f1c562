//! A release: the packages that `cargo packages` writes, with their checksums.

use std::{
    fs,
    io::{self, Read as _},
    path::Path,
};

use skep_ctl_base::errors::{Failure, one_line};
use skep_input::InvalidValue;

use super::facts::Facts;

const SUMS: &str = "SHA256SUMS";
/// The script of this program is used, whichever release it installs.
const INSTALL_SCRIPT: &str = include_str!("../../../../deploy/install.sh");

/// Where the packages come from.
pub enum Release {
    /// Their names and contents, with the list of checksums. They are sent to each machine.
    Files(Vec<(String, Vec<u8>)>),
    /// An HTTPS address, from which each machine downloads them.
    Address(String),
}

/// The name of a package with `skepd`, in its parts.
#[derive(Debug, PartialEq)]
struct Package<'n> {
    version: &'n str,
    /// Debian's name for a Debian package, and the kernel's for an archive.
    architecture: &'n str,
    /// The version of the C library that an archive needs. `None` for a Debian package.
    glibc: Option<&'n str>,
}

impl Package<'_> {
    fn parse(name: &str) -> Option<Package<'_>> {
        if name.contains('/') {
            return None;
        }
        if let Some(parts) = name.strip_prefix("skep_").and_then(|rest| rest.strip_suffix(".deb")) {
            let (version, architecture) = parts.split_once('_')?;
            return Some(Package { version, architecture, glibc: None });
        }
        let parts = name.strip_prefix("skep-")?.strip_suffix(".tar.gz")?;
        let (version, rest) = parts.split_once("-linux-")?;
        let (architecture, glibc) = rest.split_once("-glibc")?;
        let is_client = version.starts_with("client");
        (!is_client).then_some(Package { version, architecture, glibc: Some(glibc) })
    }

    fn fits(&self, facts: &Facts) -> bool {
        match self.glibc {
            None => self.architecture == facts.debian_architecture,
            Some(_) => facts.takes_archive && self.architecture == facts.architecture,
        }
    }
}

/// Returns the names in a list of checksums.
fn names(sums: &str) -> impl Iterator<Item = &str> {
    sums.lines().filter_map(|line| line.split_whitespace().nth(1))
}

/// Splits a version into numbers that can be compared.
pub fn numbers(version: &str) -> Vec<u32> {
    version.split(|c: char| !c.is_ascii_digit()).map_while(|part| part.parse().ok()).collect()
}

impl Release {
    /// Reads a folder, or takes an address.
    pub fn open(given: &str) -> Result<Release, Failure> {
        match given.split_once("://") {
            None => Release::read(Path::new(given)),
            Some(("file", folder)) => Release::read(Path::new(folder)),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => {
                Ok(Release::Address(format!("https://{}", rest.trim_end_matches('/'))))
            }
            Some(_) => Err(Failure::Usage(
                "a release is a folder or an address with https://, because its checksums come from there too".into(),
            )),
        }
    }

    fn read(folder: &Path) -> Result<Release, Failure> {
        let sums = fs::read(folder.join(SUMS)).map_err(|error| {
            Failure::Invalid(one_line(&format!(
                "{} is not a release: cannot read its {SUMS}: {error}; 'cargo packages' writes one to target/packages",
                folder.display()
            )))
        })?;

        let mut files = Vec::new();
        for name in
            names(&String::from_utf8_lossy(&sums)).filter(|name| Package::parse(name).is_some())
        {
            match fs::read(folder.join(name)) {
                Ok(content) => files.push((name.to_owned(), content)),
                // Only the packages for these machines may have been downloaded.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(source) => return Err(Failure::Input { what: name.to_owned(), source }),
            }
        }
        files.push((SUMS.to_owned(), sums));
        Ok(Release::Files(files))
    }

    /// Reads the archive of a release that a machine has kept.
    pub fn unpack(archive: &[u8]) -> io::Result<Release> {
        let mut files = Vec::new();
        for entry in tar::Archive::new(archive).entries()? {
            let (mut entry, mut content) = (entry?, Vec::new());
            let name = entry.path()?.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name == SUMS || Package::parse(&name).is_some() {
                entry.read_to_end(&mut content)?;
                files.push((name, content));
            }
        }
        Ok(Release::Files(files))
    }

    /// Returns the address from which machines download it, or an empty string.
    pub fn address(&self) -> &str {
        match self {
            Release::Files(_) => "",
            Release::Address(address) => address,
        }
    }

    /// Returns whether it has files of this version.
    pub fn has_files_of(&self, version: &str) -> bool {
        let Release::Files(files) = self else { return false };
        files.iter().filter_map(|(name, _)| Package::parse(name)).any(|it| it.version == version)
    }

    /// Returns the version that a machine would get, or why it can get none.
    pub fn version_for(&self, facts: &Facts) -> Result<String, InvalidValue> {
        let packages: Vec<Package<'_>> = match self {
            Release::Files(files) => {
                files.iter().filter_map(|(name, _)| Package::parse(name)).collect()
            }
            Release::Address(address) if !facts.download_error.is_empty() => {
                return Err(InvalidValue::new(format!(
                    "it cannot download {address}/{SUMS}: {}",
                    facts.download_error
                )));
            }
            Release::Address(_) => names(&facts.sums).filter_map(Package::parse).collect(),
        };

        let architecture = &facts.architecture;
        let build = format!("build it with 'cargo packages --portable {architecture}'");
        let Some(package) = packages.iter().find(|package| package.fits(facts)) else {
            return Err(InvalidValue::new(format!("the release has no package for it; {build}")));
        };
        // A Debian package has the same programs as the archive for its architecture.
        let archive = packages.iter().find(|other| other.architecture == architecture);
        match archive.and_then(|archive| archive.glibc) {
            Some(needed) if numbers(needed) > numbers(&facts.glibc) => Err(InvalidValue::new(
                format!("the release needs glibc {needed}, which it lacks; {build}"),
            )),
            _ => Ok(package.version.to_owned()),
        }
    }

    /// Builds the archive that `install_release.sh` reads.
    pub fn upload(&self) -> io::Result<Vec<u8>> {
        let files = match self {
            Release::Files(files) => &files[..],
            Release::Address(_) => &[],
        };
        let files = files.iter().map(|(name, content)| (name.as_str(), &content[..]));
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files.chain([("install.sh", INSTALL_SCRIPT.as_bytes())]) {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o644);
            header.set_mtime(1);
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content)?;
        }
        archive.into_inner()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 4] = [
        "skep-client-0.8.0-linux-aarch64-glibc2.17.tar.gz",
        "skep-0.8.0-linux-x86_64-glibc2.36.tar.gz",
        "skep_0.8.0_amd64.deb",
        "../skep_0.8.0_arm64.deb",
    ];

    #[test]
    fn a_machine_gets_a_package_only_if_it_can_run_it() {
        let release = Release::Files(NAMES.map(|name| (name.to_owned(), Vec::new())).into());
        for (facts, expected) in [
            ("architecture=x86_64\nglibc=2.41\ntakes_archive=yes", "0.8.0"),
            ("architecture=x86_64\nglibc=2.36\ndebian_architecture=amd64", "0.8.0"),
            ("architecture=x86_64\nglibc=2.4\ndebian_architecture=amd64", "needs glibc 2.36"),
            (
                "architecture=aarch64\ntakes_archive=yes\ndebian_architecture=arm64",
                "--portable aarch64",
            ),
        ] {
            let found =
                release.version_for(&Facts::parse(facts)).unwrap_or_else(|error| error.to_string());
            assert!(found.contains(expected), "{facts}: {found}");
        }
    }

    #[test]
    fn a_folder_may_lack_packages_and_have_other_line_ends() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(SUMS), NAMES.map(|name| format!("00  {name}\r\n")).concat())
            .unwrap();
        fs::write(folder.path().join(NAMES[2]), "package").unwrap();

        let release = Release::open(folder.path().to_str().unwrap()).unwrap();
        let Release::Files(files) = Release::unpack(&release.upload().unwrap()).unwrap() else {
            panic!("an address")
        };

        assert_eq!(Vec::from_iter(files.iter().map(|(name, _)| name)), [NAMES[2], SUMS]);
    }

    #[test]
    fn an_address_needs_https() {
        assert_eq!(
            Release::open("HTTPS://example.org/skep/").unwrap().address(),
            "https://example.org/skep"
        );
        assert!(Release::open("http://example.org/skep").is_err());
    }
}
