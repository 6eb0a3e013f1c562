//! `skep docker-context`: selects Skep's socket as a context of Docker's command line.
//!
//! A context belongs to a user, needs no restart of the engine, and also applies to
//! `docker -H ssh://USER@HOST`. Its description names the context that it replaced, so Skep stores
//! nothing.

mod user;

use std::{env, path::Path};

use skep_ctl_base::{errors::Failure, output::Output};

use self::user::User;

const CONTEXT: &str = "skep";
const DEFAULT_CONTEXT: &str = "default";
/// The name of the previous context follows.
const DESCRIPTION_PREFIX: &str = "Skep on this machine, instead of context ";
/// The environment variables that take precedence over Docker's selected context.
const OVERRIDING_VARIABLES: [&str; 2] = ["DOCKER_HOST", "DOCKER_CONTEXT"];

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make docker use Skep; under sudo, for both root and you
    Enable {
        /// Address of Skep's Docker API [default: docker.sock beside the control socket]
        #[arg(long, value_name = "URL")]
        host: Option<String>,
    },
    /// Make docker use its previous context; under sudo, for both root and you
    Disable {
        /// Do it for every user of this machine; needs root
        #[arg(long)]
        all_users: bool,
    },
}

pub fn run(command: Command, control: &Path) -> Result<(), Failure> {
    let mut output = Output::stdout();
    let socket = control.with_file_name("docker.sock");
    let default_host =
        format!("unix://{}", std::path::absolute(&socket).unwrap_or(socket).display());

    match command {
        Command::Enable { host } => {
            let host = host.unwrap_or(default_host);
            User::Caller.docker(&["--host", &host, "version"]).map_err(|error| {
                Failure::Invalid(format!("{error}; check that skepd runs, use sudo, or set --host"))
            })?;

            for user in User::callers()? {
                enable(&user, &host)?;
                output.line(format!("docker now uses Skep for {user}."))?;
            }

            for name in OVERRIDING_VARIABLES {
                if env::var_os(name).is_some_and(|value| !value.is_empty()) {
                    output.line(format!("{name} overrides this: unset it."))?;
                }
            }
            output.line("To undo it: skep docker-context disable")
        }
        Command::Disable { all_users } => {
            let mut failures = Vec::new();
            for user in if all_users { User::with_contexts()? } else { User::callers()? } {
                match disable(&user, &default_host) {
                    Ok(true) => output.line(format!("docker no longer uses Skep for {user}."))?,
                    Ok(false) => {}
                    Err(failure) => failures.push(failure),
                }
            }
            if failures.is_empty() { Ok(()) } else { Err(Failure::Several(failures)) }
        }
    }
}

fn enable(user: &User, host: &str) -> Result<(), Failure> {
    let contexts = Context::list(user)?;
    let existing = contexts.iter().find(|context| context.name == CONTEXT);
    if existing.is_some_and(|context| !context.is_for_skep(host)) {
        return Err(Failure::Invalid(format!(
            "{user} has a context {CONTEXT} with another address; remove it with 'docker context rm {CONTEXT}'"
        )));
    }
    let previous = match contexts.iter().find(|context| context.is_current) {
        Some(current) if current.name != CONTEXT => Some(current.name.as_str()),
        _ => existing.and_then(Context::previous),
    };
    let description = format!("{DESCRIPTION_PREFIX}{}", previous.unwrap_or(DEFAULT_CONTEXT));
    let verb = if existing.is_some() { "update" } else { "create" };
    let endpoint = format!("host={host}");
    user.docker(&["context", verb, CONTEXT, "--description", &description, "--docker", &endpoint])?;
    user.docker(&["context", "use", CONTEXT]).map(drop)
}

/// Returns whether the user had the context.
fn disable(user: &User, host: &str) -> Result<bool, Failure> {
    let contexts = Context::list(user)?;
    let Some(ours) = contexts.iter().find(|context| context.is_for_skep(host)) else {
        return Ok(false);
    };
    if ours.is_current {
        let previous =
            ours.previous().filter(|name| contexts.iter().any(|other| other.name == *name));
        user.docker(&["context", "use", previous.unwrap_or(DEFAULT_CONTEXT)])?;
    }
    user.docker(&["context", "rm", CONTEXT])?;
    Ok(true)
}

/// A row of `docker context ls`.
struct Context {
    name: String,
    is_current: bool,
    host: String,
    description: String,
}

impl Context {
    fn list(user: &User) -> Result<Vec<Context>, Failure> {
        let format = "{{.Name}}|{{.Current}}|{{.DockerEndpoint}}|{{.Description}}";
        let parse = |line: &str| {
            let mut fields = line.splitn(4, '|').map(str::to_owned);
            Some(Context {
                name: fields.next()?,
                is_current: fields.next()? == "true",
                host: fields.next()?,
                description: fields.next()?,
            })
        };
        Ok(user.docker(&["context", "ls", "--format", format])?.lines().filter_map(parse).collect())
    }

    fn previous(&self) -> Option<&str> {
        self.description.strip_prefix(DESCRIPTION_PREFIX)
    }

    /// Returns whether this is Skep's Docker context: it has the expected name, and either `enable`
    /// created it or it points to `host`.
    fn is_for_skep(&self, host: &str) -> bool {
        self.name == CONTEXT && (self.previous().is_some() || self.host == host)
    }
}
