//! `skep env`: variables that the swarm keeps for the Compose files of a stack.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Subcommand;
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::json;
use skep_compose::read_env_file;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    input,
    output::{Column, Format, ListOptions, column, without_empty_last},
    session::Session,
};
use skep_ctl_services::container::ProjectChoice;
use skep_proto::skep::{
    GetProjectResponse, SetVariablesRequest, SetVariablesResponse, project_input::Kind,
};

use super::{
    stored_project::{self, LOCAL_VARIABLES},
    volumes::failed,
};
use crate::stack::files::invalid;

const COLUMNS: &[Column] =
    &[column("Name", "NAME"), column("Value", "VALUE"), column("OverriddenBy", "OVERRIDDEN BY")];
const HIDDEN: &str = "(hidden)";
/// 190 bits. Letters and digits need no quoting in a URL or a shell.
const PASSWORD_LENGTH: usize = 32;

/// The commands of `skep env`.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(alias = "list")]
    Ls(List),
    #[command(aliases = ["remove", "unset"])]
    Rm(Remove),
    Set(Set),
}

/// Store variables for the Compose files of a project
///
/// The shell and .env come before a stored value, and the file's default after it. Services get a
/// new value with the next deployment. The value of a NAME alone is asked for, or read from
/// standard input.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep env set -p shop DOMAIN=shop.example.org
  skep env set --generate DB_PASSWORD
  skep env set --env-file .env")]
pub struct Set {
    #[command(flatten)]
    project: Project,
    /// Store all variables of this file
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// Give each NAME a random password, unless it has a value
    #[arg(long, requires = "variables")]
    generate: bool,
    /// NAME=VALUE, or NAME
    #[arg(required_unless_present = "env_file")]
    variables: Vec<String>,
}

/// List the stored variables of a project
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep env ls -p shop --show-values
  skep env ls --show-values --format env")]
pub struct List {
    #[command(flatten)]
    project: Project,
    /// Print the values too; with --format env, as the lines of an env file
    #[arg(long)]
    show_values: bool,
    #[command(flatten)]
    options: ListOptions,
}

/// Remove stored variables of a project
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep env rm -p shop SMTP_PASSWORD")]
pub struct Remove {
    #[command(flatten)]
    project: Project,
    /// Remove all of them
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Names of variables
    #[arg(required_unless_present = "all")]
    names: Vec<String>,
}

#[derive(Debug, clap::Args)]
struct Project {
    /// Name of the project or stack [default: that of the project in this folder]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// Compose file that gives the name
    #[arg(short, long, value_name = "FILE", conflicts_with = "project_name")]
    file: Vec<PathBuf>,
}

impl Project {
    fn name(&self) -> Result<String, Failure> {
        ProjectChoice::new(self.project_name.clone(), self.file.clone()).stack()
    }
}

/// Runs a command of `skep env`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Ls(list) => list.run(session).await,
        Command::Rm(remove) => remove.run(session).await,
        Command::Set(set) => set.run(session).await,
    }
}

impl Set {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let stack = self.project.name()?;
        let values = self.values()?;
        let project = read(&session.connection, &stack).await?;
        let names = Vec::from_iter(values.keys().cloned());
        let only_if_new = if self.generate { self.variables.clone() } else { Vec::new() };
        check_unused(&project, &only_if_new)?;
        let request =
            SetVariablesRequest { stack: stack.clone(), values, only_if_new, removed: Vec::new() };
        let unchanged = write(&session.connection, request).await?.unchanged;
        for name in &names {
            let verb = if unchanged.contains(name) { "Kept the value of" } else { "Stored" };
            session.output.line(one_line(&format!("{verb} {name} for {stack}")))?;
        }
        for (name, file) in
            names.iter().filter_map(|name| Some((name, overriding_file(&project, name)?)))
        {
            if self.env_file.is_none() {
                let text = format!(
                    "the last deployment took {name} from {file}, which comes first; remove it there, and run 'skep up'"
                );
                eprintln!("Warning: {}", one_line(&text));
            }
        }
        Ok(())
    }

    fn values(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut values = match &self.env_file {
            Some(file) => read_env_file(file, input::variables()).map_err(invalid)?,
            None => BTreeMap::new(),
        };
        for name in LOCAL_VARIABLES.into_iter().filter(|name| values.remove(*name).is_some()) {
            eprintln!("Note: {name} is not stored, because it says where the project is");
        }

        let alone = self.variables.iter().filter(|text| !text.contains('=')).count();
        if self.generate && alone < self.variables.len() {
            return Err(Failure::Usage("--generate takes names without values".into()));
        } else if !self.generate && alone > 1 {
            let text = "only one value can be asked for; write NAME=VALUE, or add --generate";
            return Err(Failure::Usage(text.into()));
        }

        for text in &self.variables {
            let (name, value) = text
                .split_once('=')
                .map_or((text.as_str(), None), |(name, value)| (name, Some(value)));
            check_name(name)?;
            let value = match value {
                Some(value) => value.to_owned(),
                None if self.generate => {
                    Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH)
                }
                None => input::value(&format!("Value of {name}: "))?.to_string(),
            };
            values.insert(name.to_owned(), value);
        }

        if values.is_empty() {
            return Err(Failure::Invalid("the file has no variables to store".into()));
        }
        Ok(values)
    }
}

impl List {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let is_env_file = self.options.format == Format::Fields(vec!["env".into()]);
        if is_env_file && !self.show_values {
            return Err(Failure::Usage("--format env prints the values; add --show-values".into()));
        }
        let project = read(&session.connection, &self.project.name()?).await?;
        let values = project.variables.iter().flat_map(|stored| &stored.values);
        if is_env_file && !self.options.quiet {
            let lines = String::from_iter(values.map(|(name, value)| assignment(name, value)));
            return session.output.raw(lines.as_bytes());
        }

        let rows = Vec::from_iter(values.map(|(name, value)| {
            json!({
                "Name": name,
                "Value": if self.show_values { value } else { HIDDEN },
                "OverriddenBy": overriding_file(&project, name).unwrap_or_default(),
            })
        }));
        session.output.list(without_empty_last(COLUMNS, &rows), &rows, &self.options)
    }
}

impl Remove {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let stack = self.project.name()?;
        let request =
            |removed| SetVariablesRequest { stack: stack.clone(), removed, ..Default::default() };
        if self.all {
            // This drops a damaged record, which could not be read below.
            write(&session.connection, request(Vec::new())).await?;
        }
        let stored = read(&session.connection, &stack).await?.variables.unwrap_or_default().values;
        if let Some(name) = self.names.iter().find(|name| !stored.contains_key(*name)) {
            let text = format!("{stack} has no stored variable {name}; see 'skep env ls'");
            return Err(Failure::Invalid(one_line(&text)));
        }
        let names = if self.all { stored.into_keys().collect() } else { self.names };
        write(&session.connection, request(names.clone())).await?;
        names.iter().try_for_each(|name| {
            session.output.line(one_line(&format!("Removed {name} from {stack}")))
        })
    }
}

/// Returns the line of an env file that gives Compose exactly this value. Single quotes cannot hold
/// a backslash at the end of a value, so the line has double quotes.
fn assignment(name: &str, value: &str) -> String {
    let mut line = format!("{name}=\"");
    for character in value.chars() {
        match character {
            '\\' | '"' | '$' => line.extend(['\\', character]),
            '\n' => line.push_str("\\n"),
            '\r' => line.push_str("\\r"),
            _ => line.push(character),
        }
    }
    line + "\"\n"
}

fn check_name(name: &str) -> Result<(), Failure> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'));
    // An invalid name may be a value that was typed in its place, so it is not printed.
    if !is_valid {
        Err(Failure::Usage(
            "the name of a variable has letters, digits and '_'; write NAME=VALUE".into(),
        ))
    } else if LOCAL_VARIABLES.contains(&name) {
        Err(Failure::Usage(format!(
            "{name} cannot be stored, because it says where the project is"
        )))
    } else {
        Ok(())
    }
}

/// A database that was created with one password does not accept a generated one.
fn check_unused(project: &GetProjectResponse, generated: &[String]) -> Result<(), Failure> {
    let is_stored =
        |name: &String| project.variables.iter().any(|stored| stored.values.contains_key(name));
    let is_used = |name: &String| file_of(project, name).is_some();
    let Some(name) = generated.iter().find(|name| is_used(name) && !is_stored(name)) else {
        return Ok(());
    };
    Err(Failure::Invalid(one_line(&format!(
        "the last deployment had a value for {name}, which its data may depend on; store that value, or a new one of your own, with 'skep env set {name}'"
    ))))
}

/// Returns the file from which the last deployment took a variable.
fn overriding_file<'p>(project: &'p GetProjectResponse, name: &str) -> Option<&'p str> {
    file_of(project, name).filter(|file| !file.is_empty())
}

/// Returns the file of a variable that the last deployment had; empty for any other source.
fn file_of<'p>(project: &'p GetProjectResponse, name: &str) -> Option<&'p str> {
    let record = project.record.as_ref()?;
    let mut variables = record.inputs.iter().filter(|input| input.kind() == Kind::Variable);
    let file = variables.find(|input| input.name == name).map(|input| &input.file);
    file.or(record.variables.get(name)).map(String::as_str)
}

async fn read(connection: &Connection, stack: &str) -> Result<GetProjectResponse, Failure> {
    stored_project::get(connection, stack, "")
        .await
        .map_err(failed(format!("read the variables of {stack}")))
}

async fn write(
    connection: &Connection,
    request: SetVariablesRequest,
) -> Result<SetVariablesResponse, Failure> {
    let doing = format!("change the variables of {}", request.stack);
    let reply = connection.deployments().set_variables(connection.request(request)).await;
    Ok(reply.map_err(failed(doing))?.into_inner())
}
