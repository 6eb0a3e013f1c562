//! What to do about a finding.

use crate::{Object, finding::command, string_enum::string_enum};

/// What to do about a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    /// In one sentence. Empty if there is nothing to do.
    pub text: String,
    /// In the order in which they are to be run.
    pub actions: Vec<Action>,
}

string_enum! {
    /// What an action does, for clients that offer it as a link or a button. An action of the kind
    /// `Run` is only shown.
    ActionKind {
        AbortCanary = "abort-canary",
        CancelVolumeOperation = "cancel-volume-operation",
        DemoteNode = "demote-node",
        EnableImageCleanup = "enable-image-cleanup",
        ForceRemoveNode = "force-remove-node",
        ListNetworks = "list-networks",
        ListNodes = "list-nodes",
        ListServices = "list-services",
        ListVolumes = "list-volumes",
        MakeSticky = "make-sticky",
        ManageUsers = "manage-users",
        PinVolume = "pin-volume",
        PromoteCanary = "promote-canary",
        PruneNode = "prune-node",
        RemoveNode = "remove-node",
        RenewCertificate = "renew-certificate",
        ReplaceLostTasks = "replace-lost-tasks",
        RestartService = "restart-service",
        RollBackService = "roll-back-service",
        Run = "run",
        RunBackup = "run-backup",
        ShowBackups = "show-backups",
        ShowLogs = "show-logs",
        ShowManagers = "show-managers",
        ShowService = "show-service",
        UpdateNode = "update-node",
    }
}

/// A command that helps with a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// What it does.
    pub kind: ActionKind,
    /// The service or node that it applies to.
    pub object: Option<Object>,
    /// How it is run.
    pub command: Command,
}

/// The command of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// The arguments of `skep`.
    Skep(Vec<String>),
    /// A line for the shell of the machine concerned. It is shown, and never parsed.
    Shell(String),
}

impl Action {
    /// A command of `skep` with these arguments.
    pub fn skep<'a>(kind: ActionKind, args: impl IntoIterator<Item = &'a str>) -> Action {
        let args = args.into_iter().map(str::to_owned).collect();
        Action { kind, object: None, command: Command::Skep(args) }
    }

    /// A command that is only shown. The first word is the program, which may be `skep`.
    pub fn run<'a>(words: impl IntoIterator<Item = &'a str>) -> Action {
        let mut words = words.into_iter().peekable();
        match words.next_if_eq(&"skep") {
            Some(_) => Action::skep(ActionKind::Run, words),
            None => Action::shell(command(words)),
        }
    }

    /// A line for a shell, as it is. Names that users chose need the quoting of [`Action::run`].
    pub fn shell(line: impl Into<String>) -> Action {
        Action { kind: ActionKind::Run, object: None, command: Command::Shell(line.into()) }
    }

    /// Sets the object that it applies to.
    #[must_use]
    pub fn on(self, object: Object) -> Action {
        Action { object: Some(object), ..self }
    }

    /// The command, ready for a shell.
    pub fn line(&self) -> String {
        match &self.command {
            Command::Skep(args) => {
                command(["skep"].into_iter().chain(args.iter().map(String::as_str)))
            }
            Command::Shell(line) => line.clone(),
        }
    }
}

impl Command {
    /// The arguments, if it is a command of `skep`.
    pub fn skep_args(&self) -> Option<&[String]> {
        match self {
            Command::Skep(args) => Some(args),
            Command::Shell(_) => None,
        }
    }

    /// The line, if it is a command for a machine's shell.
    pub fn shell_line(&self) -> Option<&str> {
        match self {
            Command::Skep(_) => None,
            Command::Shell(line) => Some(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_word_and_is_quoted_only_in_the_line() {
        let remove = Action::run(["skep", "node", "rm", "a b"]);
        assert_eq!(remove.command.skep_args().unwrap(), ["node", "rm", "a b"]);
        assert_eq!(remove.line(), "skep node rm 'a b'");
        let restart = Action::run(["docker", "restart", "$(a)"]);
        assert_eq!(restart.command.shell_line(), Some("docker restart '$(a)'"));
    }
}
