//! The files with the password and the keys of a repository. No secret is an argument.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use skep_ctl_base::{
    errors::{Failure, one_line},
    input,
};
use skep_input::TEXT_BYTES_MAX;
use skep_proto::skep::ResticAccess;

use crate::{env_file, is_standard};

const HEADING: &str = "Access to the repository";
/// The environment variables that are inherited without `--env-file`, by the prefix of the URL.
const INHERITED: [(&str, &[&str]); 2] = [
    ("s3:", &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"]),
    ("rest:", &["RESTIC_REST_USERNAME", "RESTIC_REST_PASSWORD"]),
];
/// A file that was written for restic often has these too.
const GIVEN_AS_OPTIONS: [&str; 3] =
    ["RESTIC_REPOSITORY", "RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE"];

/// The command must have the URL in an argument with the ID `repository`.
#[derive(Debug, clap::Args)]
#[group(id = "access")]
pub struct AccessFiles {
    /// File with the password of the repository; '-' is standard input
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "repository")]
    password_file: Option<PathBuf>,
    /// File with variables of the storage, such as AWS_ACCESS_KEY_ID=KEY [default: the keys for S3
    /// or REST in the environment]
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "repository")]
    env_file: Option<PathBuf>,
    /// File with the private key for SFTP, without a passphrase
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "repository")]
    ssh_key: Option<PathBuf>,
    /// File with the host key of the SFTP server, as from ssh-keyscan
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "repository")]
    known_hosts: Option<PathBuf>,
    /// File with the certificate of the server's private CA, in PEM
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "repository")]
    cacert: Option<PathBuf>,
}

impl AccessFiles {
    /// Reads the files, and checks the result.
    pub fn read(&self, url: &str) -> Result<ResticAccess, Failure> {
        if self.given().filter(|(_, file)| is_standard(file)).count() > 1 {
            return Err(Failure::Usage("only one file can be '-', the standard input".into()));
        }
        let url = url.trim();
        let access = ResticAccess {
            lock_owner: String::new(),
            url: url.to_owned(),
            password: self.password()?,
            key_id: String::new(),
            environment: self.environment(url)?,
            ssh_key: pem(self.ssh_key.as_deref())?,
            ssh_known_hosts: pem(self.known_hosts.as_deref())?,
            ca_certificates: pem(self.cacert.as_deref())?,
        };
        skep_restic::validate(&access).map_err(|why| {
            Failure::Invalid(one_line(&format!("cannot use the repository: {why}")))
        })?;
        Ok(access)
    }

    /// Returns the options that give another command the same access. Secrets from the environment
    /// or the standard input get the placeholder `FILE`, for a file that the user must write.
    pub fn words(&self, has_variables: bool) -> Vec<String> {
        let mut words = Vec::new();
        for (option, file) in self.given() {
            let name = if is_standard(file) { "FILE".into() } else { file.to_string_lossy() };
            words.extend([option.to_owned(), name.into_owned()]);
        }
        if has_variables && self.env_file.is_none() {
            words.extend(["--env-file", "FILE"].map(str::to_owned));
        }
        words
    }

    fn given(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let options = [
            ("--password-file", &self.password_file),
            ("--env-file", &self.env_file),
            ("--ssh-key", &self.ssh_key),
            ("--known-hosts", &self.known_hosts),
            ("--cacert", &self.cacert),
        ];
        options.into_iter().filter_map(|(option, file)| Some((option, file.as_deref()?)))
    }

    /// Reads the password as restic does: the whole file without surrounding white space. Quotes
    /// and `#` are therefore part of the password, and stock restic opens the repository with the
    /// same file.
    fn password(&self) -> Result<String, Failure> {
        let Some(file) = &self.password_file else {
            return Err(Failure::Usage("--password-file is required".into()));
        };
        let bytes = input::bytes(&file.to_string_lossy(), TEXT_BYTES_MAX)?;
        let text = skep_input::decode_keeping_crlf(&bytes)
            .map_err(|error| Failure::Invalid(format!("--password-file: {error}")))?;
        match text.trim() {
            "" => Err(Failure::Invalid("--password-file: the file is empty".into())),
            password => Ok(password.to_owned()),
        }
    }

    fn environment(&self, url: &str) -> Result<BTreeMap<String, String>, Failure> {
        let Some(file) = &self.env_file else { return Ok(inherited(url)) };
        let mut variables = env_file::parse(&input::text(file)?)
            .map_err(|error| Failure::Invalid(format!("--env-file: {error}")))?;
        for name in GIVEN_AS_OPTIONS {
            if variables.remove(name).is_some() {
                eprintln!("Note: {name} in --env-file is ignored; the command line has it");
            }
        }
        Ok(variables)
    }
}

fn inherited(url: &str) -> BTreeMap<String, String> {
    let names = INHERITED.iter().filter(|(kind, _)| url.starts_with(*kind));
    let mut variables = BTreeMap::new();
    for name in names.flat_map(|(_, names)| names.iter().copied()) {
        if let Some(value) = std::env::var(name).ok().filter(|value| !value.is_empty()) {
            variables.insert(name.to_owned(), value);
        }
    }
    if !variables.is_empty() {
        let names = Vec::from_iter(variables.keys().map(String::as_str));
        eprintln!("Note: using {} from the environment", names.join(", "));
    }
    variables
}

/// ssh refuses a key with CRLF, or without a line end after its last line.
fn pem(file: Option<&Path>) -> Result<String, Failure> {
    let Some(file) = file else { return Ok(String::new()) };
    let text = String::from_utf8_lossy(&input::pem(file)?).replace("\r\n", "\n");
    Ok(format!("{}\n", text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_password_file(path: &Path) -> AccessFiles {
        AccessFiles {
            password_file: Some(path.to_owned()),
            env_file: None,
            ssh_key: None,
            known_hosts: None,
            cacert: None,
        }
    }

    #[test]
    fn a_password_is_read_as_restic_reads_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let table: [(&[u8], &str); 6] = [
            (b"open sesame\n", "open sesame"),
            (b"\xEF\xBB\xBF open sesame \r\n\r\n", "open sesame"),
            (b"\xFF\xFEa\0b\0\r\0\n\0", "ab"),
            (b"\"quoted\"", "\"quoted\""),
            (b"# no comment\n", "# no comment"),
            (b"two\r\nlines\r\n", "two\r\nlines"),
        ];
        for (saved, expected) in table {
            std::fs::write(file.path(), saved).unwrap();
            assert_eq!(with_password_file(file.path()).password().unwrap(), expected);
        }
        std::fs::write(file.path(), " \n").unwrap();
        assert!(with_password_file(file.path()).password().is_err());
    }

    #[test]
    fn what_came_from_no_file_gets_a_placeholder() {
        let words = with_password_file(Path::new("-")).words(true);
        assert_eq!(words, ["--password-file", "FILE", "--env-file", "FILE"]);
    }
}
