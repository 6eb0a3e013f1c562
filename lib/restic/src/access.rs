//! Which repositories and variables are allowed, and which parts of them are secret.

use std::ops::Range;

use skep_input::InvalidValue;
use skep_proto::skep::ResticAccess;

use crate::sftp::Server;

/// Others could make restic run a program, or use another repository.
const VARIABLE_PREFIXES: [&str; 7] =
    ["AWS_", "B2_", "AZURE_", "GOOGLE_", "OS_", "ST_", "RESTIC_REST_"];
const VARIABLES: [&str; 2] = ["RESTIC_COMPRESSION", "RESTIC_PACK_SIZE"];
pub const PROXY_VARIABLES: [&str; 6] =
    ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
/// A variable is secret if its name contains one of these.
const SECRET_WORDS: [&str; 6] = ["KEY", "SECRET", "PASSWORD", "TOKEN", "SAS", "PROXY"];
/// Shorter values are also parts of ordinary words, where a gap would reveal them.
const SECRET_BYTES_MIN: usize = 6;
const HIDDEN: &str = "***";

const VARIABLES_MAX: usize = 32;
/// A session token of AWS has a few kilobytes.
const VALUE_BYTES_MAX: usize = 16 << 10;
/// The maximum size of a file in the access settings. It is enough for all CA certificates of a
/// distribution.
const FILE_BYTES_MAX: usize = 256 << 10;

type Checked = Result<(), InvalidValue>;

/// Checks the kind of the URL, the names of the variables, and all sizes.
pub fn validate(access: &ResticAccess) -> Checked {
    check_value("the URL", &access.url)?;
    check_url(&access.url)?;
    check_value("the password", &access.password)?;
    if access.password.is_empty() {
        return refuse("the password is empty");
    }
    if access.environment.len() > VARIABLES_MAX {
        return refuse(format!("there are more than {VARIABLES_MAX} variables"));
    }
    for (name, value) in &access.environment {
        check_name(name)?;
        check_value(name, value)?;
    }
    for (what, content) in [
        ("the SSH key", &access.ssh_key),
        ("the list of known hosts", &access.ssh_known_hosts),
        ("the list of CA certificates", &access.ca_certificates),
    ] {
        if content.len() > FILE_BYTES_MAX {
            return refuse(format!("{what} is larger than {} KiB", FILE_BYTES_MAX >> 10));
        }
    }
    Ok(())
}

/// Returns the URL with `***` in place of its password.
pub fn shown_url(url: &str) -> String {
    let mut shown = url.to_owned();
    if let Some(password) = password_in(url) {
        shown.replace_range(password, HIDDEN);
    }
    shown
}

/// Removes the secrets that restic or a server may repeat in a message.
pub fn redact(access: &ResticAccess, text: &str) -> String {
    let mut text = text.to_owned();
    if let Some(password) = password_in(&access.url) {
        text = text.replace(&format!(":{}@", &access.url[password]), &format!(":{HIDDEN}@"));
    }
    for (name, value) in &access.environment {
        let name = name.to_ascii_uppercase();
        let is_secret = name != "NO_PROXY" && SECRET_WORDS.iter().any(|word| name.contains(word));
        if is_secret && value.len() >= SECRET_BYTES_MIN {
            text = text.replace(value.as_str(), HIDDEN);
        }
    }
    text
}

/// Returns the position of the password in a URL. The password ends at the last `@`, so it is also
/// hidden if it has characters that should be escaped.
fn password_in(url: &str) -> Option<Range<usize>> {
    if url.starts_with('/') || url.starts_with("sftp:") {
        return None;
    }
    let (user, end) = (url.find("://")? + "://".len(), url.rfind('@')?);
    Some(user + url.get(user..end)?.find(':')? + 1..end)
}

fn check_url(url: &str) -> Checked {
    if url.starts_with('/') {
        return Ok(());
    }
    match url.split_once(':').unwrap_or_default() {
        ("sftp", _) => Server::of(url).map(drop),
        ("s3", place) => check_s3(place),
        ("rest", place) => check_rest(place),
        ("b2" | "azure" | "gs" | "swift", place) if place.starts_with("//") => {
            refuse("write the URL as restic does, such as b2:BUCKET:PATH or gs:BUCKET:/PATH")
        }
        ("b2" | "azure" | "gs" | "swift", place) if !place.is_empty() => Ok(()),
        ("http" | "https", _) => refuse(
            "the URL does not say what the server is; write s3:https://HOST/BUCKET or rest:https://HOST/PATH",
        ),
        ("rclone", _) => refuse("rclone is not supported; use s3:, sftp:, rest: or a path"),
        _ => refuse(
            "the URL must be an absolute path, or begin with s3:, sftp:, rest:, b2:, azure:, gs: or swift:",
        ),
    }
}

fn check_s3(place: &str) -> Checked {
    let address = without_scheme(place).unwrap_or(place);
    let (host, path) = address.split_once('/').unwrap_or((address, ""));
    if host.contains('@') || password_in(place).is_some() {
        refuse("S3 takes no keys in the URL; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
    } else if host.is_empty() || path.is_empty() {
        refuse(
            "the URL needs a server and a bucket; write s3:https://HOST/BUCKET, or for Amazon s3:s3.REGION.amazonaws.com/BUCKET",
        )
    } else {
        Ok(())
    }
}

fn check_rest(place: &str) -> Checked {
    let Some(address) = without_scheme(place).filter(|address| !address.is_empty()) else {
        return refuse("write the URL of a REST server as rest:https://USER:PASSWORD@HOST/PATH");
    };
    // restic would take a part of the password for the host, and print it.
    if address.split_once(['/', '?', '#']).is_some_and(|(_, path)| path.contains('@')) {
        return refuse("escape the URL's password: write %2F for /, %3F for ? and %23 for #");
    }
    Ok(())
}

fn without_scheme(place: &str) -> Option<&str> {
    place.strip_prefix("https://").or_else(|| place.strip_prefix("http://"))
}

fn check_name(name: &str) -> Checked {
    // A line without a name may be a secret.
    if name.len() > 64 || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return refuse("a variable has an invalid name");
    }
    if VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || VARIABLES.contains(&name)
        || PROXY_VARIABLES.contains(&name)
    {
        return Ok(());
    }
    refuse(format!(
        "{name} is not a variable of the storage; use only {}*, {} and those for proxies",
        VARIABLE_PREFIXES.join("*, "),
        VARIABLES.join(", ")
    ))
}

fn check_value(what: &str, value: &str) -> Checked {
    if value.len() > VALUE_BYTES_MAX {
        refuse(format!("{what} is longer than {} KiB", VALUE_BYTES_MAX >> 10))
    } else if value.contains(char::is_control) {
        refuse(format!("{what} has a line break or another control character"))
    } else {
        Ok(())
    }
}

fn refuse(why: impl Into<String>) -> Checked {
    Err(InvalidValue::new(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(url: &str, variable: &str) -> ResticAccess {
        ResticAccess {
            url: url.into(),
            password: "password".into(),
            environment: [(variable.to_owned(), "hunter2".to_owned())].into(),
            ..Default::default()
        }
    }

    #[test]
    fn only_urls_that_run_no_other_program_are_accepted() {
        let check = |url: &str| validate(&access(url, "AWS_ACCESS_KEY_ID"));
        for url in [
            "/srv/backups",
            "s3:s3.amazonaws.com/bucket/path",
            "s3:http://host:9000/bucket",
            "rest:https://user:hunter2@host/",
            "sftp:user@host:/path",
            "b2:bucket:path",
        ] {
            assert_eq!(check(url), Ok(()), "{url}");
        }
        for (url, advice) in [
            ("backups", "absolute path"),
            ("rclone:remote:path", "not supported"),
            ("s3://bucket/path", "s3:https://HOST/BUCKET"),
            ("s3:https://key:hunter2/@host/bucket", "AWS_ACCESS_KEY_ID"),
            ("https://host/bucket", "s3:https://HOST/BUCKET"),
            ("rest:https://user:hunter2/@host/", "%2F"),
            ("/srv/backups\n", "line break"),
        ] {
            let error = check(url).unwrap_err().to_string();
            assert!(error.contains(advice) && !error.contains("hunter2"), "{url}: {error}");
        }
    }

    #[test]
    fn only_variables_of_the_storage_are_accepted() {
        for name in ["PATH", "LD_PRELOAD", "RESTIC_PASSWORD_COMMAND", "AWS_A=B", ""] {
            assert!(validate(&access("/srv", name)).is_err(), "{name}");
        }
    }

    #[test]
    fn secrets_are_hidden() {
        let url = "rest:https://user:p@ss@host:8000/path";
        assert_eq!(shown_url(url), "rest:https://user:***@host:8000/path");
        assert_eq!(shown_url("sftp://user@host:22/a@b"), "sftp://user@host:22/a@b");
        assert_eq!(
            redact(&access(url, "B2_ACCOUNT_KEY"), &format!("{url} refuses hunter2")),
            "rest:https://user:***@host:8000/path refuses ***"
        );
    }
}
