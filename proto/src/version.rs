//! The releases of Skep that work with this one. Older programs are refused at the connection.
//! What they have stored still opens.

use std::fmt;

/// The version of this program.
pub const CURRENT: &str = env!("CARGO_PKG_VERSION");

/// The oldest release whose programs work with this one: the release before it.
pub const OLDEST_SUPPORTED: Release = Release { major: 0, minor: 8 };

/// The metadata key with the sender's version. Stock Docker and releases before 0.8 do not send it.
pub const HEADER: &str = "skep-version";

/// A major and minor version. Patch versions do not differ in what they work with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    major: u32,
    minor: u32,
}

impl Release {
    /// Reads the start of a version such as `0.8.1`.
    pub fn parse(version: &str) -> Option<Release> {
        let mut parts = version.split('.');
        Some(Release { major: parts.next()?.parse().ok()?, minor: parts.next()?.parse().ok()? })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// A program of a release before [`OLDEST_SUPPORTED`]. Its text follows the name of that program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooOld {
    /// `None` if the program does not send [`HEADER`].
    release: Option<Release>,
}

impl TooOld {
    /// A program that is known to be Skep, and does not send [`HEADER`].
    pub const WITHOUT_HEADER: TooOld = TooOld { release: None };
}

impl fmt::Display for TooOld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.release {
            Some(release) => write!(f, "runs Skep {release}")?,
            None => write!(f, "runs Skep 0.7 or older")?,
        }
        write!(f, ", but {CURRENT} works only with {OLDEST_SUPPORTED} or newer")
    }
}

impl std::error::Error for TooOld {}

/// Fails if a program of this version is too old. Text that is not a version passes.
pub fn check(version: &str) -> Result<(), TooOld> {
    match Release::parse(version) {
        Some(release) if release < OLDEST_SUPPORTED => Err(TooOld { release: Some(release) }),
        _ => Ok(()),
    }
}

/// Returns the advice for a swarm whose managers are too old.
pub fn upgrade_step() -> String {
    format!(
        "upgrade all managers to {OLDEST_SUPPORTED} first, or stop all managers, upgrade them and \
         start them"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Raising the version also ends the support of a release.
    #[test]
    fn the_oldest_supported_release_is_the_one_before_this() {
        let current = Release::parse(CURRENT).unwrap();
        assert_eq!(OLDEST_SUPPORTED, Release { minor: current.minor - 1, ..current });
    }

    #[test]
    fn only_older_releases_are_refused() {
        for version in [CURRENT, &format!("{OLDEST_SUPPORTED}.0"), "0.100.0", "10.0.0", ""] {
            assert_eq!(check(version), Ok(()), "{version}");
        }
        let refusal = check("0.7.9").unwrap_err().to_string();
        assert!(refusal.starts_with("runs Skep 0.7, but "), "{refusal}");
    }
}
