//! Runs a shell script on another machine.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

pub use super::ssh_start::StartError;
use super::{ssh::SshHost, ssh_start};

const GREETING: &str = "skep script 1";
/// The last line of the output has this, and the exit code. Without it, the connection was lost.
const END: &str = "\nskep script exit ";
/// The largest output is a release with the packages of two architectures.
const OUTPUT_BYTES_MAX: u64 = 1 << 30;

/// A script for `sh -eu`.
pub struct Script<'s> {
    pub text: &'s str,
    /// Other users of the machine can read these. Secrets belong into the input.
    pub arguments: &'s [&'s str],
    pub input: &'s [u8],
    /// Whether it runs as root, through `sudo` for another user.
    pub needs_root: bool,
}

/// Why a script has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("the connection was lost; run the command again")]
    Lost,
    #[error("{output}")]
    Failed { code: u8, output: String },
}

impl SshHost {
    /// Runs a script, and returns its standard output and error together.
    pub async fn run(&self, script: Script<'_>) -> Result<Vec<u8>, ScriptError> {
        let wrapper = format!(
            "echo {GREETING}; export LC_ALL=C SKEP_SOCKET=\"$1\" \
             PATH=\"$PATH:/usr/local/bin:/usr/sbin:/sbin\"; shift; /bin/sh -euc \"$@\"; \
             printf '\\n{}%s\\n' $?",
            END.trim_start()
        );
        let words = ["/bin/sh", "-c", &wrapper, "sh", self.socket(), script.text, "sh"];
        let needs_sudo = if script.needs_root { r#"[ "$(id -u)" != 0 ]"# } else { "false" };
        let line = ssh_start::command_line(needs_sudo, &[&words, script.arguments].concat());
        let stream = ssh_start::start(self, line, &format!("{GREETING}\n")).await?;

        // A script may end before it has read its input. Its output then says why.
        let (reader, mut writer) = stream.into_split();
        let sending = async move { writer.write_all(script.input).await };
        let (mut reader, mut output) = (reader.take(OUTPUT_BYTES_MAX), Vec::new());
        let _ = tokio::join!(sending, reader.read_to_end(&mut output));
        without_end(output)
    }
}

fn without_end(mut output: Vec<u8>) -> Result<Vec<u8>, ScriptError> {
    let end = output.windows(END.len()).rposition(|bytes| bytes == END.as_bytes());
    let end = end.ok_or(ScriptError::Lost)?;
    let code = String::from_utf8_lossy(&output[end + END.len()..]);
    let code = code.split_once('\n').and_then(|(code, _)| code.parse().ok());
    output.truncate(end);
    match code.ok_or(ScriptError::Lost)? {
        0 => Ok(output),
        code => {
            let lines = String::from_utf8_lossy(&output);
            let lines = Vec::from_iter(lines.trim().lines().map(crate::errors::one_line));
            Err(ScriptError::Failed { code, output: lines.join("\n") })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_last_line_is_a_result() {
        for (output, expected) in [
            (format!("done{END}0\n"), "Ok(done)"),
            (format!("no room\n{END}12\n"), "Err(no room)"),
            (format!("done{END}0"), "Err(the connection was lost"),
            ("done".to_owned(), "Err(the connection was lost"),
        ] {
            let shown = match without_end(output.into_bytes()) {
                Ok(bytes) => format!("Ok({})", String::from_utf8(bytes).unwrap()),
                Err(error) => format!("Err({error})"),
            };
            assert!(shown.starts_with(expected), "{shown}");
        }
    }
}
