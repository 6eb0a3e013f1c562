//! The list of commands, as `commands.txt` has it.

/// How a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    /// With each generation of the client.
    EachClient,
    /// With the newest client.
    Once,
    /// With the newest client, at the same time as its neighbours.
    Together,
}

/// A command, and what is meant to differ.
#[derive(Debug, PartialEq, Eq)]
pub struct Command {
    pub line: String,
    pub runs: Runs,
    pub reason: String,
    /// Lines that only the stock manager prints.
    pub stock: Vec<String>,
    /// Lines that only Skep prints.
    pub ours: Vec<String>,
}

/// Reads the commands, and the lines right below each: the reason of a difference, and the lines
/// that differ.
pub fn parse(text: &str) -> Vec<Command> {
    let mut commands: Vec<Command> = Vec::new();
    let mut is_below = false;
    for line in text.lines() {
        let (mark, rest) = line.split_once(' ').unwrap_or((line, ""));
        let runs = match mark {
            "$" => Some(Runs::EachClient),
            "1" => Some(Runs::Once),
            "!" => Some(Runs::Together),
            _ => None,
        };
        if let Some(runs) = runs {
            let (reason, stock, ours) = Default::default();
            commands.push(Command { line: rest.into(), runs, reason, stock, ours });
            is_below = true;
            continue;
        }

        match (mark, commands.last_mut().filter(|_| is_below)) {
            ("#", Some(command)) => command.reason = rest.into(),
            ("-", Some(command)) => command.stock.push(rest.into()),
            ("+", Some(command)) => command.ours.push(rest.into()),
            _ => is_below = false,
        }
    }

    for Command { line, reason, stock, ours, .. } in &commands {
        let is_same = stock.is_empty() && ours.is_empty();
        assert_eq!(reason.is_empty(), is_same, "a difference needs a reason: {line}");
    }
    commands
}
