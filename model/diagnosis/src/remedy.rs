//! Remedies: the advice and commands that resolve a finding.

use crate::{Object, finding::command, string_enum::string_enum};

/// The words by which quoted text names a command without marking it as one.
const PROGRAMS: [&str; 5] = ["docker", "reboot", "rm", "skep", "systemctl"];

/// The worst that a step of a remedy can do. Notifications offer only steps without a risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Risk {
    /// The step does no harm, or only finishes or undoes an update that is in progress.
    None,
    /// The step stops or restarts tasks, or takes a node or a manager out of the swarm.
    StopsTasks,
    /// The step deletes or replaces data, or lets tasks run without theirs.
    LosesData,
    /// The step comes from another program or from a message, which declare no risk.
    Unknown,
}

/// The advice and commands that resolve a finding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedy {
    /// The advice. Empty if there is nothing to do.
    pub text: String,
    /// The start of the text, up to the first step with a risk.
    pub safe_text: String,
    /// In the order in which they are to be run.
    pub actions: Vec<Action>,
}

impl Remedy {
    pub(crate) fn add_advice(&mut self, risk: Risk, text: &str) {
        let is_safe = risk == Risk::None && self.safe_text == self.text;
        let gap = if self.text.is_empty() || text.is_empty() { "" } else { " " };
        self.text.extend([gap, text]);
        if is_safe {
            self.safe_text.clone_from(&self.text);
        }
    }
}

/// Splits an error or a status before its first clause that may have a command, however harmless:
/// a program, an option, or several quoted words.
pub fn split_at_command(text: &str) -> (&str, &str) {
    const QUOTES: [char; 2] = ['`', '\''];
    let is_command = |word: &str| {
        let opens_quote = word.strip_prefix(QUOTES).is_some_and(|rest| !rest.contains(QUOTES));
        let bare = word.trim_matches(|letter: char| !letter.is_alphanumeric() && letter != '-');
        opens_quote || bare.starts_with("--") || PROGRAMS.contains(&bare)
    };
    let clauses = text.split_inclusive(". ").flat_map(|sentence| sentence.split_inclusive("; "));
    let plain = clauses.take_while(|clause| !clause.split_whitespace().any(is_command));
    let (plain, rest) = text.split_at(plain.map(str::len).sum());
    (plain.trim_end(), rest)
}

string_enum! {
    /// The type of an action, for clients that offer it as a link or a button. An action of the
    /// kind `Run` is only shown.
    ActionKind {
        AbortCanary = "abort-canary",
        AddManager = "add-manager",
        CancelReboots = "cancel-reboots",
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
        RebootNode = "reboot-node",
        RemoveNode = "remove-node",
        RenewCertificate = "renew-certificate",
        ReplaceLostTasks = "replace-lost-tasks",
        RestartService = "restart-service",
        RollBackService = "roll-back-service",
        RollBackStack = "roll-back-stack",
        Run = "run",
        RunBackup = "run-backup",
        ShowBackups = "show-backups",
        ShowLogs = "show-logs",
        ShowManagers = "show-managers",
        ShowService = "show-service",
        ShowStack = "show-stack",
        UpdateImage = "update-image",
        UpdateNode = "update-node",
    }
}

/// A command that helps with a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The worst that it can do.
    pub risk: Risk,
    /// The type of the action.
    pub kind: ActionKind,
    /// The service, stack or node that it applies to.
    pub object: Option<Object>,
    /// The command that carries out the action.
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
    pub fn skep<'a>(
        risk: Risk,
        kind: ActionKind,
        args: impl IntoIterator<Item = &'a str>,
    ) -> Action {
        let args = args.into_iter().map(str::to_owned).collect();
        Action { risk, kind, object: None, command: Command::Skep(args) }
    }

    /// A command that is only shown. The first word is the program, which may be `skep`.
    pub fn run<'a>(risk: Risk, words: impl IntoIterator<Item = &'a str>) -> Action {
        let mut words = words.into_iter().peekable();
        match words.next_if_eq(&"skep") {
            Some(_) => Action::skep(risk, ActionKind::Run, words),
            None => Action::shell(risk, command(words)),
        }
    }

    /// A line for a shell, as it is. Names that users chose need the quoting of [`Action::run`].
    pub fn shell(risk: Risk, line: impl Into<String>) -> Action {
        Action { risk, kind: ActionKind::Run, object: None, command: Command::Shell(line.into()) }
    }

    /// Sets the object that it applies to.
    #[must_use]
    pub fn on(self, object: Object) -> Action {
        Action { object: Some(object), ..self }
    }

    /// Formats the command as a shell command line.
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
    /// Returns the arguments if this is a `skep` command.
    pub fn skep_args(&self) -> Option<&[String]> {
        match self {
            Command::Skep(args) => Some(args),
            Command::Shell(_) => None,
        }
    }

    /// Returns the command line if this is a command for a machine's shell.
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
        let remove = Action::run(Risk::StopsTasks, ["skep", "node", "rm", "a b"]);
        assert_eq!(remove.command.skep_args().unwrap(), ["node", "rm", "a b"]);
        assert_eq!(remove.line(), "skep node rm 'a b'");
        let restart = Action::run(Risk::StopsTasks, ["docker", "restart", "$(a)"]);
        assert_eq!(restart.command.shell_line(), Some("docker restart '$(a)'"));
    }
}
