//! `skep completion`, and the command that its scripts call on Tab.
//!
//! Arguments that take the name of an object are marked with [`NameArg`]. `lookup` asks the daemon
//! for names, `line` parses what was typed and quotes what is inserted. Completion only reads: it
//! prints candidates, or nothing.

mod line;
mod lookup;

use std::ffi::OsStr;

use clap::{ArgAction, Command, ValueEnum};
use clap_complete::{
    ArgValueCompleter, Shell,
    engine::{CompletionCandidate, complete},
    generate,
};
use skep_ctl_base::{
    errors::Failure,
    name_arg::{Kind, NameArg},
    output::Output,
    target::Choice,
};
use tokio::runtime::Handle;

use self::{line::Line, lookup::Lookup};

/// Print a shell completion script
#[derive(Debug, clap::Args)]
pub struct Completion {
    /// Shell to print the script for
    shell: Shell,
}

impl Completion {
    /// Prints the script. Shells without one of ours get the names of commands and options only.
    pub fn run(self, mut command: Command) -> Result<(), Failure> {
        let mut script = Vec::new();
        match self.shell {
            Shell::Bash => script.extend(include_bytes!("scripts/skep.bash")),
            Shell::Zsh => script.extend(include_bytes!("scripts/skep.zsh")),
            Shell::Fish => script.extend(include_bytes!("scripts/skep.fish")),
            shell => generate(shell, &mut command, "skep", &mut script),
        }
        Output::stdout().raw(&script)
    }
}

/// The shells whose scripts call [`Complete`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Caller {
    /// Passes the line up to the cursor and the word breaks, and inserts candidates unquoted
    Bash,
    /// Passes unquoted words, and quotes candidates itself
    Zsh,
    /// Like zsh, but the last word is passed as typed
    Fish,
}

/// List the completions of a command line, for the scripts of 'skep completion'
#[derive(Debug, clap::Args)]
pub struct Complete {
    /// Shell that asks
    caller: Caller,
    /// Command line
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    typed: Vec<String>,
}

impl Complete {
    /// Prints the candidates, one on each line, for zsh and fish with a description behind a tab.
    pub async fn run(self, command: Command) -> Result<(), Failure> {
        let runtime = Handle::current();
        // Candidates are asked for by a function that cannot wait, so it runs beside the runtime.
        let lines = tokio::task::spawn_blocking(move || self.lines(command, runtime)).await;
        let lines = lines.unwrap_or_default();
        lines.iter().try_for_each(|line| Output::stdout().line(line))
    }

    fn lines(&self, command: Command, runtime: Handle) -> Vec<String> {
        let line = self.line();
        let candidates = candidates(command, line.words.clone(), runtime);
        let shown = |candidate: &CompletionCandidate| {
            let value = candidate.get_value().to_str()?;
            if self.caller == Caller::Bash {
                return line.insertion(value);
            }
            let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
            match help.lines().next() {
                Some(help) if !help.is_empty() => Some(format!("{value}\t{help}")),
                _ => Some(value.to_owned()),
            }
        };
        candidates.iter().filter_map(shown).collect()
    }

    fn line(&self) -> Line {
        let (last, before) = match self.typed.split_last() {
            Some((last, before)) => (last.as_str(), before),
            None => ("", &[][..]),
        };
        match self.caller {
            Caller::Bash => Line::parse(before.first().map_or("", String::as_str), last),
            Caller::Zsh => Line::of_words(self.typed.clone()),
            Caller::Fish => {
                let last = Line::parse(last, "").words;
                Line::of_words([before, &last].concat())
            }
        }
    }
}

/// Returns the completions of the last word.
fn candidates(command: Command, words: Vec<String>, runtime: Handle) -> Vec<CompletionCandidate> {
    let lookup = Lookup { choice: choice(&command, &words), runtime };
    let mut command = with_names(command, None, &lookup);
    let last = words.len().saturating_sub(1);
    let asks_for_options = words.last().is_some_and(|word| word.starts_with('-'));
    let words = words.into_iter().map(Into::into).collect();
    let here = std::env::current_dir().ok();
    let mut found = complete(&mut command, words, last, here.as_deref()).unwrap_or_default();
    // Options come when their dash is typed, so that they do not bury the names.
    let is_option =
        |found: &CompletionCandidate| found.get_value().to_string_lossy().starts_with('-');
    found.retain(|candidate| asks_for_options || !is_option(candidate));
    found
}

/// Determines which daemon to ask: the one that the line names, else that of the environment, else
/// the default one.
fn choice(command: &Command, words: &[String]) -> Choice {
    let unfinished = command.clone().ignore_errors(true).try_get_matches_from(words);
    unfinished.map(|found| Choice::of(&found)).unwrap_or_default()
}

/// Adds a name lookup to each argument that is marked with [`NameArg`].
fn with_names(command: Command, group: Option<Kind>, lookup: &Lookup) -> Command {
    let command = command.mut_args(|argument| {
        if let Some(names) = argument.get::<NameArg>().copied() {
            let lookup = lookup.clone();
            let completer = move |typed: &OsStr| named(names, group, &lookup, typed);
            return argument.add(ArgValueCompleter::new(completer));
        }
        // A switch that takes a value only behind '=' does not take the next word.
        if argument.is_require_equals_set() {
            return argument.num_args(0).require_equals(false).action(ArgAction::SetTrue);
        }
        argument
    });
    let below: Vec<String> = command.get_subcommands().map(|c| c.get_name().to_owned()).collect();
    below.into_iter().fold(command, |command, name| {
        let group = group.or(Kind::of_group(&name));
        command.mut_subcommand(name, |below| with_names(below, group, lookup))
    })
}

fn named(
    names: NameArg,
    group: Option<Kind>,
    lookup: &Lookup,
    typed: &OsStr,
) -> Vec<CompletionCandidate> {
    let found = || {
        let (before, name) = names.split(typed.to_str()?)?;
        let found = lookup.find(names.kind(group)?, name);
        let candidate = |(name, description): (String, String)| {
            let help = (!description.is_empty()).then(|| description.into());
            CompletionCandidate::new(format!("{before}{name}{}", names.end())).help(help)
        };
        Some(found.into_iter().map(candidate).collect())
    };
    found().unwrap_or_default()
}
