//! The passphrase that seals a backup.

use std::{fs::File, io::BufReader, path::Path};

use skep_input::TextError;
use zeroize::Zeroizing;

use crate::BackupError;

/// A passphrase. Wiped when dropped, and never printed.
#[derive(Clone)]
pub struct Passphrase(Zeroizing<String>);

impl Passphrase {
    /// `None` if the text is empty.
    pub fn new(text: impl Into<String>) -> Option<Passphrase> {
        let text = Zeroizing::new(text.into());
        (!text.is_empty()).then_some(Passphrase(text))
    }

    /// Reads the line of the file that holds it.
    ///
    /// # Errors
    /// The file cannot be read, or has no passphrase.
    pub fn read(path: &Path) -> Result<Passphrase, BackupError> {
        let action = || format!("read the passphrase in {}", path.display());
        let file = File::open(path).map_err(BackupError::io(action()))?;
        let line = skep_input::read_key(BufReader::new(file)).map_err(|error| match error {
            TextError::Io(source) => BackupError::io(action())(source),
            other => BackupError::io(action())(std::io::Error::other(other)),
        })?;
        line.map(Passphrase).ok_or(BackupError::NoPassphrase)
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl std::fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Passphrase(redacted)")
    }
}
