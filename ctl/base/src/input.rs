//! Reads the input of commands: payloads from files, keys from the terminal or a pipe, and the
//! syntax of options. Keys are wiped from memory when dropped.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, IsTerminal as _, Read},
    path::Path,
    time::Duration,
};

use skep_input::{InvalidValue, TextError};
use zeroize::Zeroizing;

use crate::errors::{Failure, one_line};

/// More than any payload that a swarm takes (secrets 500 KiB, configs 1000 KiB): what is larger is
/// a mistake, and is better refused here than read into memory.
pub const PAYLOAD_BYTES_MAX: u64 = 4 << 20;

/// Reads the data of a secret or a config. Fails if the file is empty.
pub fn payload(file: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let data = bytes(file, PAYLOAD_BYTES_MAX)?;
    if data.is_empty() { Err(empty(file)) } else { Ok(data) }
}

/// Reads `file` byte for byte, and fails if it exceeds `bytes_max`. `-` is the standard input.
pub fn bytes(file: &str, bytes_max: u64) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let failed = |source| Failure::Input { what: name_of(file), source };
    let mut bytes = Zeroizing::new(Vec::new());
    open(file)?.take(bytes_max + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > bytes_max {
        let too_large = format!("is larger than {bytes_max} bytes");
        return Err(failed(io::Error::new(io::ErrorKind::FileTooLarge, too_large)));
    }
    Ok(bytes)
}

/// Reads a text file in any common encoding, and converts its line endings to `\n`. `-` is the
/// standard input.
pub fn text(path: &Path) -> Result<Zeroizing<String>, Failure> {
    let file = path.to_string_lossy();
    skep_input::read(open(&file)?)
        .and_then(|bytes| skep_input::decode(&bytes))
        .map_err(|source| no_text(&name_of(&file), source))
}

/// Reads a file like [`text`], but always from disk. This is for the program's own settings, which
/// the dashboard reads too.
pub fn settings(path: &Path) -> Result<Zeroizing<String>, Failure> {
    let bytes = File::open(path).map_err(TextError::from).and_then(skep_input::read);
    bytes
        .and_then(|bytes| skep_input::decode(&bytes))
        .map_err(|source| no_text(&path.to_string_lossy(), source))
}

/// Reads a PEM file in any common encoding. Its bytes are preserved where possible, because join
/// tokens carry a digest of them.
pub fn pem(path: &Path) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let file = path.to_string_lossy();
    let pem = skep_input::read(open(&file)?)
        .and_then(|bytes| skep_input::to_utf8(&bytes))
        .map_err(|source| no_text(&name_of(&file), source))?;
    if pem.trim_ascii().is_empty() { Err(empty(&file)) } else { Ok(pem) }
}

/// Builds the error for an empty file.
pub fn empty(file: &str) -> Failure {
    Failure::Invalid(format!("{} is empty", one_line(&name_of(file))))
}

fn open(file: &str) -> Result<Box<dyn Read>, Failure> {
    let failed = |source| Failure::Input { what: name_of(file), source };
    if let Some(mut uploads) = crate::console::uploads() {
        let upload = uploads.remove(file).ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        return Ok(Box::new(io::Cursor::new(upload)));
    }
    Ok(match file {
        "-" => Box::new(io::stdin().lock()),
        path => Box::new(File::open(path).map_err(failed)?),
    })
}

fn name_of(file: &str) -> String {
    if file == "-" { "standard input".to_owned() } else { file.to_owned() }
}

fn no_text(what: &str, error: TextError) -> Failure {
    let source = match error {
        TextError::Io(source) => source,
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    };
    Failure::Input { what: what.to_owned(), source }
}

/// A key: asked for on the terminal without showing it, or found in the standard input by its
/// prefix.
pub fn key(prompt: &str, prefix: &str) -> Result<Zeroizing<String>, Failure> {
    let failed = |source| no_text("the key", source);
    let key = if io::stdin().is_terminal() {
        let typed =
            Zeroizing::new(rpassword::prompt_password(prompt).map_err(|e| failed(e.into()))?);
        skep_input::find_key(&typed, prefix).map(|key| Zeroizing::new(key.to_owned()))
    } else {
        skep_input::read_prefixed_key(io::stdin().lock(), prefix).map_err(failed)?
    };
    key.ok_or_else(|| {
        Failure::Invalid("no key given; enter it at the prompt or pipe it to standard input".into())
    })
}

/// A URL with a secret in it, read like a [`key`]. Unlike a key, it may have commas.
pub fn url(prompt: &str) -> Result<Zeroizing<String>, Failure> {
    let failed = |source| no_text("the URL", source);
    let line = if crate::console::is_captured() {
        skep_input::read_key(io::BufReader::new(open("-")?)).map_err(failed)?
    } else if io::stdin().is_terminal() {
        Some(Zeroizing::new(rpassword::prompt_password(prompt).map_err(|e| failed(e.into()))?))
    } else {
        skep_input::read_key(io::stdin().lock()).map_err(failed)?
    };
    let url = line.as_ref().and_then(|line| skep_input::find_url(line));
    url.map(|url| Zeroizing::new(url.to_owned())).ok_or_else(|| {
        Failure::Invalid("no URL given; enter it at the prompt or pipe it to standard input".into())
    })
}

/// A secret value: asked for on the terminal without showing it, or the text of the standard input
/// without its last line end.
pub fn value(prompt: &str) -> Result<Zeroizing<String>, Failure> {
    let mut value = if !crate::console::is_captured() && io::stdin().is_terminal() {
        let typed = rpassword::prompt_password(prompt);
        Zeroizing::new(typed.map_err(|source| no_text("the value", source.into()))?)
    } else {
        text(Path::new("-"))?
    };
    if value.ends_with('\n') {
        value.pop();
    }
    if value.is_empty() {
        let text =
            "the value is empty; enter it at the prompt, pipe it in, or write NAME= for none";
        return Err(Failure::Invalid(text.into()));
    }
    Ok(value)
}

/// Asks on the standard error and reads the answer from the standard input: yes only for `y` or
/// `yes`, in either case.
pub fn confirmed(question: &str) -> Result<bool, Failure> {
    eprint!("{question}");
    if crate::console::is_captured() {
        return Err(Failure::Invalid("this needs an answer; run it in a terminal".into()));
    }
    let line = skep_input::read_line(io::stdin().lock());
    let line = line.map_err(|source| no_text("the answer", source))?;
    if !io::stdin().is_terminal() {
        // The terminal did not echo a newline.
        eprintln!();
    }
    Ok(matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// A label, `KEY=VALUE` or `KEY`, from its text. A value may be anything; white space in a key is
/// an error.
pub fn label(text: &str) -> Result<String, InvalidValue> {
    let key = text.split('=').next().unwrap_or_default();
    if key.is_empty() {
        return Err(InvalidValue::new("write KEY=VALUE"));
    }
    if key.contains(char::is_whitespace) {
        return Err(InvalidValue::new(format!("whitespace in the key '{key}': write KEY=VALUE")));
    }
    Ok(text.to_owned())
}

/// `key=value` pairs; a key alone has the empty value.
pub fn pairs(given: &[String]) -> BTreeMap<String, String> {
    let pair = |text: &String| match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), value.to_owned()),
        None => (text.clone(), String::new()),
    };
    given.iter().map(pair).collect()
}

/// Returns the environment variables of this process, except those that are not valid UTF-8.
pub fn variables() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// A duration as the wire has it.
pub fn wire_duration(duration: Duration) -> prost_types::Duration {
    prost_types::Duration {
        seconds: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(duration.subsec_nanos()).unwrap_or_default(),
    }
}
