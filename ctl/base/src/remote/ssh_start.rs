//! Starts a command on another machine, through `sudo` if it needs that, and waits for its
//! greeting.
//!
//! `sudo -S` reads the password from the command's standard input, so no terminal is needed there.
//! Nothing else is sent before the greeting, so `sudo` cannot take data for a password.

use std::{
    collections::BTreeMap,
    env, io,
    os::unix::net::UnixStream as BlockingStream,
    sync::{Mutex, PoisonError},
};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::UnixStream,
};
use zeroize::Zeroizing;

use super::{ssh::SshHost, ssh_process};
use crate::errors::one_line;

/// Has the password for `sudo`, where nobody can type it.
const PASSWORD_VARIABLE: &str = "SKEP_SUDO_PASSWORD";
/// The other machine prints this line before it runs `sudo`.
const SUDO_NOTICE: &str = "skep runs sudo";
/// The prompt that `sudo` is told to print.
const SUDO_PROMPT: &str = "skep-sudo-password:";
/// A shell's profile may print other text before the greeting.
const TEXT_BEFORE_GREETING_BYTES_MAX: usize = 64 << 10;

/// The passwords that were typed, by address. A command connects several times.
static PASSWORDS: Mutex<BTreeMap<String, Zeroizing<String>>> = Mutex::new(BTreeMap::new());

/// Why a command has not started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot run ssh: {0}")]
    NoSsh(io::Error),
    /// `ssh` has printed its own error.
    #[error("the connection has failed; check that ssh can sign in there")]
    NotReached,
    #[error("sudo asks for a password; run this in a terminal, or set {PASSWORD_VARIABLE}")]
    NoPassword,
    #[error("sudo has refused the password")]
    WrongPassword,
    /// Holds the last line that `sudo` or its command has printed.
    #[error("{0}")]
    UnderSudo(String),
    /// Holds the last line that the command has printed.
    #[error("{0}")]
    Failed(String),
}

/// Builds the line for the user's shell on the other machine. It runs `words` through `sudo` if the
/// shell condition `needs_sudo` holds, and sends their errors to the standard output.
pub(super) fn command_line(needs_sudo: &str, words: &[&str]) -> String {
    // `sudo` has a PATH of its own, which may lack /usr/local/bin.
    let script = format!(
        "exec 2>&1; if {needs_sudo}; then echo {SUDO_NOTICE}; program=$(command -v \"$1\"); shift; \
         exec sudo -S -p {SUDO_PROMPT} -- \"$program\" \"$@\"; fi; exec \"$@\""
    );
    let all = ["/bin/sh", "-c", &script, "sh"].into_iter().chain(words.iter().copied());
    shlex::Quoter::new().allow_nul(true).join(all).unwrap_or_default()
}

/// Starts `ssh`, which ends when the stream is closed. There is no timeout, because a person may
/// have to type a password.
pub(super) async fn start(
    host: &SshHost,
    line: String,
    greeting: &str,
) -> Result<UnixStream, StartError> {
    let spawn = || {
        let (ours, theirs) = BlockingStream::pair()?;
        ssh_process::start(&host.arguments(line), theirs.into())?;
        ours.set_nonblocking(true)?;
        UnixStream::from_std(ours)
    };
    let mut stream = spawn().map_err(StartError::NoSsh)?;
    skip_greeting(&mut stream, greeting, |attempt| password(&host.url, attempt)).await?;
    Ok(stream)
}

/// Returns the password for this attempt of `sudo`, counted from 0.
fn password(url: &str, attempt: usize) -> Result<Zeroizing<String>, StartError> {
    if let Some(given) = env::var(PASSWORD_VARIABLE).ok().filter(|given| !given.is_empty()) {
        return if attempt == 0 {
            Ok(Zeroizing::new(given))
        } else {
            Err(StartError::WrongPassword)
        };
    }

    let mut typed = PASSWORDS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = typed.get(url).filter(|_| attempt == 0) {
        return Ok(known.clone());
    }
    let prompt =
        format!("{}Password for sudo on {url}: ", if attempt > 0 { "Try again. " } else { "" });
    let password =
        Zeroizing::new(rpassword::prompt_password(prompt).map_err(|_| StartError::NoPassword)?);
    typed.insert(url.to_owned(), password.clone());
    Ok(password)
}

/// Reads up to the end of the greeting, and answers each prompt of `sudo` on the way.
async fn skip_greeting(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    greeting: &str,
    password: impl Fn(usize) -> Result<Zeroizing<String>, StartError>,
) -> Result<(), StartError> {
    let (mut read, mut attempts) = (Vec::new(), 0);
    while !read.ends_with(greeting.as_bytes()) {
        match stream.read_u8().await {
            Ok(byte) if read.len() < TEXT_BEFORE_GREETING_BYTES_MAX => read.push(byte),
            _ => return Err(failure(&String::from_utf8_lossy(&read))),
        }
        if read.ends_with(SUDO_PROMPT.as_bytes()) {
            let line = Zeroizing::new([password(attempts)?.as_bytes(), b"\n"].concat());
            stream.write_all(&line).await.map_err(|_| StartError::NotReached)?;
            attempts += 1;
        }
    }
    Ok(())
}

/// Classifies the text of a command that has ended without a greeting.
fn failure(text: &str) -> StartError {
    let without_prompts = text.replace(SUDO_PROMPT, "");
    let Some(last) = without_prompts.lines().map(str::trim).rfind(|line| !line.is_empty()) else {
        return StartError::NotReached;
    };
    let last = one_line(last.trim_start_matches("Error: "));
    match (last == SUDO_NOTICE, text.contains(SUDO_NOTICE)) {
        (true, _) => StartError::NotReached,
        (false, true) => StartError::UnderSudo(last),
        (false, false) => StartError::Failed(last),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result for this output of the other machine, what was sent, and what is unread.
    async fn exchange(output: &str) -> (Result<(), String>, String, String) {
        let mut stream = tokio::io::join(output.as_bytes(), Vec::new());
        let password = |attempt| Ok(Zeroizing::new(format!("attempt {attempt}")));
        let result = skip_greeting(&mut stream, "hello\n", password).await;
        let (unread, sent) = stream.into_inner();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        (result.map_err(|error| format!("{error:?}")), text(&sent), text(unread))
    }

    #[tokio::test]
    async fn text_of_a_shell_before_the_greeting_is_skipped() {
        assert_eq!(exchange("Welcome\nhello\nrest").await, (Ok(()), String::new(), "rest".into()));
    }

    #[tokio::test]
    async fn a_password_is_sent_only_for_a_prompt_before_the_greeting() {
        let output =
            format!("{SUDO_NOTICE}\n{SUDO_PROMPT}Sorry\n{SUDO_PROMPT}hello\n{SUDO_PROMPT}");

        let (result, sent, _) = exchange(&output).await;

        assert_eq!((result, &*sent), (Ok(()), "attempt 0\nattempt 1\n"));
    }

    #[tokio::test]
    async fn a_failure_has_the_last_line() {
        for (output, expected) in [
            (String::new(), "NotReached"),
            ("Welcome\nskep: not found\n".into(), r#"Failed("skep: not found")"#),
            (format!("{SUDO_NOTICE}\n{SUDO_PROMPT}ann may not\n"), r#"UnderSudo("ann may not")"#),
        ] {
            assert_eq!(exchange(&output).await.0, Err(expected.to_owned()));
        }
    }
}
