//! Guesses the kind of content in a bind mount. Each guess is reported. The Compose file can
//! overrule it with `:ro`, and the user with `--seed`.

use std::path::Path;

use super::content::{Content, File, START_BYTES, read_start};

/// The purpose of content that is mounted without `:ro`.
#[derive(Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Configuration or code, which the application only reads.
    Read,
    /// The first state of something that the application writes.
    Written,
    /// Data that an application has produced, such as the file of this name.
    Data(String),
}

/// Folders whose content an application writes, wherever they are.
const WRITTEN_FOLDERS: [&str; 16] = [
    "acme",
    "backup",
    "backups",
    "cache",
    "data",
    "database",
    "db",
    "letsencrypt",
    "log",
    "logs",
    "media",
    "sessions",
    "state",
    "storage",
    "tmp",
    "uploads",
];
const WRITTEN_PLACES: [&str; 5] = ["/config", "/var/lib", "/var/spool", "/run", "/var/run"];
/// A folder with one of these is a database.
const DATABASE_FILES: [&str; 6] = [
    "PG_VERSION",
    "ibdata1",
    "WiredTiger",
    "CURRENT",
    "aria_log_control",
    "appendonly.aof.manifest",
];
const DATABASE_EXTENSIONS: [&str; 7] = ["aof", "db", "ibd", "mdb", "rdb", "sqlite", "sqlite3"];
const CODE_EXTENSIONS: [&str; 9] = ["js", "lua", "php", "pl", "py", "rb", "sh", "sql", "ts"];
const JUNK_EXTENSIONS: [&str; 4] = ["ds_store", "pyc", "swo", "swp"];
const KEY_EXTENSIONS: [&str; 10] =
    ["env", "htpasswd", "jks", "kdbx", "key", "keystore", "keytab", "p12", "pfx", "ppk"];
const KEY_WORDS: [&str; 8] =
    ["credential", "keyfile", "netrc", "npmrc", "passwd", "password", "pgpass", "secret"];
const KEY_MARKS: [&[u8]; 4] =
    [b"PRIVATE KEY-----", b"PRIVATE KEY BLOCK-----", b"AGE-SECRET-KEY-", b"PrivateKey"];

/// Guesses the purpose of the content of `source`, which services mount writable at `targets`.
pub fn purpose(content: &Content, source: &Path, targets: &[&Path]) -> Purpose {
    if targets.is_empty() {
        return Purpose::Read;
    }

    let files = || content.files.iter();
    let has_only_placeholders =
        files().all(|file| file.data.is_empty() || extension(&file.name) == "log");
    let has_only_code = files().all(|file| CODE_EXTENSIONS.contains(&&*extension(&file.name)));
    let is_at_data_path = targets.iter().any(|target| is_written_place(source, target));
    let is_written = has_only_placeholders || (is_at_data_path && !has_only_code);
    let is_data =
        |file: &&File| is_database(file) || is_written && is_binary(file) && !is_key(source, file);
    match files().find(is_data) {
        Some(file) => Purpose::Data(file.name.clone()),
        None if is_written => Purpose::Written,
        None => Purpose::Read,
    }
}

/// Whether a file or a folder of this machine is a database, or a part of one.
pub fn is_part_of_database(path: &Path) -> bool {
    if !path.is_file() {
        return is_database_folder(path);
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let data = read_start(path, START_BYTES).unwrap_or_default().into();
    ["-wal", "-shm", "-journal"].iter().any(|end| name.ends_with(end))
        || is_database(&File { name, data, ..File::default() })
}

/// Returns whether a local folder holds a database, judging by whether it has one of
/// `DATABASE_FILES`.
pub fn is_database_folder(folder: &Path) -> bool {
    DATABASE_FILES.iter().any(|name| folder.join(name).is_file())
}

/// Guesses from its paths whether an application writes to a bind mount. It does if the target is
/// below one of `WRITTEN_PLACES`, or if a folder has a name from `WRITTEN_FOLDERS`. Targets in
/// `*.d` folders and in `/etc` count as not written, except for `/etc/letsencrypt`.
pub fn is_written_place(source: &Path, target: &Path) -> bool {
    let names = || target.iter().filter_map(|name| name.to_str());
    let is_written = |name: &str| WRITTEN_FOLDERS.contains(&name);
    if names().any(|name| name.ends_with(".d")) {
        return false;
    }
    if target.starts_with("/etc") {
        return target.starts_with("/etc/letsencrypt");
    }
    let is_in_written_place = WRITTEN_PLACES.iter().any(|place| target.starts_with(place));
    if is_in_written_place && !target.starts_with("/run/secrets") {
        return true;
    }
    // The name of a folder counts anywhere in the target, but only at the end of the source.
    names().any(is_written)
        || source.file_name().and_then(|name| name.to_str()).is_some_and(is_written)
}

fn is_database(file: &File) -> bool {
    if DATABASE_FILES.contains(&file.name.as_str()) || file.data.starts_with(b"SQLite format 3\0") {
        return true;
    }
    // The extension alone is not enough: zone files of DNS servers end in `.db` too.
    let is_of_redis = file.data.starts_with(b"REDIS") || file.data.starts_with(b"*");
    DATABASE_EXTENSIONS.contains(&extension(&file.name).as_str())
        && (is_binary(file) || is_of_redis)
}

fn is_binary(file: &File) -> bool {
    file.data.contains(&0)
}

/// Returns whether a file of `source` is sent as a secret: it was one before, or it is not empty
/// and looks like a key.
pub fn is_secret(source: &Path, file: &File) -> bool {
    file.was_secret || !file.data.is_empty() && is_key(source, file)
}

/// Whether a file of `source` looks like a key. A wrong yes only hides it from `config inspect`.
fn is_key(source: &Path, file: &File) -> bool {
    let name = file.name.to_ascii_lowercase();
    let has = |mark: &&[u8]| file.data.windows(mark.len()).any(|window| window == *mark);
    KEY_EXTENSIONS.contains(&extension(&name).as_str())
        || KEY_WORDS.iter().any(|word| name.contains(word))
        || name.starts_with(".env.")
        || name.starts_with("id_") && !name.ends_with(".pub")
        || name == "acme.json"
        || source.iter().chain(&file.path).any(|folder| folder == "secrets")
        || KEY_MARKS.iter().any(has)
}

/// Returns whether the file's name shows that an editor, a file manager or an interpreter left it
/// behind: it ends in `~`, is `Thumbs.db`, or has one of `JUNK_EXTENSIONS`.
pub fn is_junk(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with('~')
        || name == "Thumbs.db"
        || JUNK_EXTENSIONS.contains(&extension(&name).as_str())
}

/// Whether the name of a missing path is that of a file, as `app.conf` and `Caddyfile` are.
pub fn is_file_name(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    let has_extension = extension.len() > 1 && extension.starts_with(char::is_alphabetic);
    has_extension || path.ends_with(".env") || path.to_string_lossy().ends_with("file")
}

/// Returns the extension of a file name in lower case. That of `.env` is `env`.
fn extension(name: &str) -> String {
    name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, data: &'static str) -> File {
        let name = path.rsplit('/').next().unwrap().into();
        File {
            path: path.into(),
            name,
            data: data.into(),
            uid: 0,
            gid: 0,
            mode: 0o644,
            was_secret: false,
            is_reused: false,
        }
    }

    #[test]
    fn each_sign_of_a_key_makes_a_secret() {
        let is_hidden = |path, data| is_secret("conf".as_ref(), &file(path, data));
        for path in ["tls.KEY", "db-password", ".env.prod", "id_rsa", "acme.json", "secrets/a"] {
            assert!(is_hidden(path, "a"), "{path}");
        }
        assert!(is_hidden("a.conf", "PrivateKey = a"));
        assert!(!is_hidden("a.conf", "listen on port 80") && !is_hidden("id_rsa.pub", "a"));
    }

    #[test]
    fn data_and_written_paths_are_not_sent_as_files() {
        let data = |name: &str| Purpose::Data(name.into());
        for (source, target, name, text, expected) in [
            ("a", "/a", "PG_VERSION", "17", data("PG_VERSION")),
            ("a", "/a", "secrets", "SQLite format 3\0", data("secrets")),
            ("a", "/a", "secrets.db", "\0", data("secrets.db")),
            ("a", "/a", "a.rdb", "REDIS", data("a.rdb")),
            ("a", "/a", "a.aof", "*2", data("a.aof")),
            ("a", "/a/uploads", "a.bin", "\0", data("a.bin")),
            ("a", "/a", "intro.mp4", "\0", Purpose::Read),
            ("a", "/a", "zone.db", "$TTL", Purpose::Read),
            ("a", "/a", "a.p12", "\0", Purpose::Read),
            ("a", "/a", "a.log", "a", Purpose::Written),
            ("a", "/a/uploads", "a", "a", Purpose::Written),
            ("uploads", "/a", "a", "a", Purpose::Written),
            ("a", "/etc/letsencrypt", "a", "a", Purpose::Written),
            ("a", "/etc/db", "a", "a", Purpose::Read),
            ("a", "/run/secrets", "a", "a", Purpose::Read),
        ] {
            let content = Content { files: vec![file(name, text)], ..Default::default() };
            let found = purpose(&content, source.as_ref(), &[target.as_ref()]);
            assert_eq!(found, expected, "{source}:{target} {name}");
        }
    }
}
