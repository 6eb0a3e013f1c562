//! Runs `docker` as a user of this machine, so that root never writes into another user's home.

use std::{
    env, fmt, io,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Command, ExitStatus},
};

use rustix::process::geteuid;
use skep_ctl_base::errors::{Failure, one_line};

use super::OVERRIDING_VARIABLES;

pub enum User {
    /// The user of this process, with its environment.
    Caller,
    /// An entry of the user database.
    Account { name: String, uid: u32, gid: u32, home: PathBuf },
}

impl User {
    /// Returns the calling user or, under sudo, both root and the user who ran sudo.
    pub(crate) fn callers() -> Result<Vec<User>, Failure> {
        match env::var("SUDO_UID") {
            Ok(uid) if uid != "0" && geteuid().is_root() => accounts(&["0", &uid]),
            _ => Ok(vec![User::Caller]),
        }
    }

    /// All users who have created a Docker context.
    pub(crate) fn with_contexts() -> Result<Vec<User>, Failure> {
        if !geteuid().is_root() {
            return Err(Failure::Invalid("--all-users needs root; use sudo".to_owned()));
        }
        let mut users = accounts(&[])?;
        users.retain(|user| matches!(user, User::Account { home, .. } if home.join(".docker/contexts").is_dir()));
        Ok(users)
    }

    /// Runs `docker`, and returns its standard output.
    pub(crate) fn docker(&self, arguments: &[&str]) -> Result<String, Failure> {
        let mut docker = Command::new("docker");
        if let User::Account { uid, gid, home, .. } = self {
            docker.uid(*uid).gid(*gid).current_dir("/").env_clear().env("HOME", home);
            docker.envs(env::var_os("PATH").map(|path| ("PATH", path)));
        }
        for name in OVERRIDING_VARIABLES {
            docker.env_remove(name);
        }
        output_of(docker.args(arguments)).map_err(|error| {
            Failure::Invalid(format!("'docker {}' failed for {self}: {error}", arguments.join(" ")))
        })
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            User::Caller => f.write_str("this user"),
            User::Account { name, .. } => write!(f, "user {name}"),
        }
    }
}

/// Looks up the users with these IDs, or all users if none is given.
fn accounts(uids: &[&str]) -> Result<Vec<User>, Failure> {
    let entries = output_of(Command::new("getent").arg("passwd").args(uids))
        .map_err(|error| Failure::Invalid(format!("cannot look up users with getent: {error}")))?;
    let parse = |line: &str| match line.split(':').collect::<Vec<_>>()[..] {
        [name, _, uid, gid, _, home, _] => Some(User::Account {
            name: name.to_owned(),
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
            home: home.into(),
        }),
        _ => None,
    };
    Ok(entries.lines().filter_map(parse).collect())
}

/// Why a program gave no output.
#[derive(Debug, thiserror::Error)]
enum ProgramError {
    #[error("cannot start it: {0}")]
    Start(io::Error),
    #[error("{stderr} ({status})")]
    Failed { stderr: String, status: ExitStatus },
}

fn output_of(command: &mut Command) -> Result<String, ProgramError> {
    let output = command.output().map_err(ProgramError::Start)?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        let stderr = one_line(&String::from_utf8_lossy(&output.stderr));
        Err(ProgramError::Failed { stderr, status: output.status })
    }
}
