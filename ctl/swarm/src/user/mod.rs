//! `skep user`: users, groups and their grants. `credentials` has tokens and certificates, and
//! `provider` identity providers.

mod credentials;
mod provider;

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Column, InspectOptions, ListOptions, column},
    remote::commands::{grants_json, grants_text},
    session::Session,
};
use skep_docker_json::time;
use skep_proto::skep::{
    AddGrantRequest, CreateUserRequest, Grant, ListUsersRequest, RemoveCredentialRequest,
    RemoveGrantRequest, RemoveUserRequest, Role, User,
};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Kind", "KIND"),
    column("Grants", "GRANTS"),
    column("Credentials", "CREDENTIALS"),
    column("CreatedAt", "CREATED"),
];

/// The commands of `skep user`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Certificate(credentials::Certificate),
    /// Create a user, who has no role yet
    Create {
        /// Name of the user
        name: String,
    },
    /// Give a role to a user, or to a group of a provider
    #[command(after_help = "Examples:
  skep user grant ci deployer --stack shop
  skep user grant corp:developers viewer")]
    Grant {
        /// Limit the role to this stack [default: all stacks]
        #[arg(long, value_name = "STACK", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        stack: Option<String>,
        /// Name of a user, PROVIDER:GROUP, or PROVIDER/USER
        name: String,
        /// One of discovery, viewer, log-reader, debugger, operator, deployer and admin
        role: Role,
    },
    /// Show the grants and credentials of users
    Inspect {
        #[command(flatten)]
        options: InspectOptions,
        /// Names of users or groups
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// List users and groups
    #[command(alias = "list")]
    Ls(ListOptions),
    /// Manage OpenID Connect providers
    #[command(subcommand)]
    Provider(provider::Command),
    Revoke(Revoke),
    /// Remove users or groups, with their grants and credentials
    #[command(alias = "remove")]
    Rm {
        /// Names of users or groups
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    Token(credentials::Token),
}

/// Take a role or a credential from a user
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep user revoke ci deployer --stack shop
  skep user revoke ci --credential 3f2a9c81d0be")]
pub struct Revoke {
    /// Stack that the role is limited to
    #[arg(long, value_name = "STACK", requires = "role")]
    stack: Option<String>,
    /// ID of a token or certificate, as 'skep user inspect' shows it
    #[arg(long, value_name = "ID", conflicts_with = "role")]
    credential: Option<String>,
    /// Name of a user or group
    name: String,
    /// Role to take away
    #[arg(required_unless_present = "credential")]
    role: Option<Role>,
}

/// Runs a command of `skep user`.
pub async fn run(command: Command, mut session: Session) -> Result<(), Failure> {
    let Session { connection, output } = &mut session;
    match command {
        Command::Certificate(certificate) => certificate.run(session).await,
        Command::Token(token) => token.run(session).await,
        Command::Provider(command) => provider::run(command, session).await,
        Command::Revoke(revoke) => revoke.run(session).await,
        Command::Create { name } => {
            let request = connection.request(CreateUserRequest { name: name.clone() });
            connection
                .users()
                .create_user(request)
                .await
                .map_err(Failure::call("create the user"))?;
            output.line(name)
        }
        Command::Grant { stack, name, role } => {
            let grant = Grant::new(role, &stack.unwrap_or_default());
            let request = connection
                .request(AddGrantRequest { name: name.clone(), grant: Some(grant.clone()) });
            let warning = connection
                .users()
                .add_grant(request)
                .await
                .map_err(Failure::call("grant the role"))?
                .into_inner()
                .warning;
            if !warning.is_empty() {
                eprintln!("Warning: {warning}");
            }
            output.line(format!("{name} is now {}.", spelled_out(&grant)))
        }
        Command::Ls(options) => output.list(
            COLUMNS,
            &list(connection).await?.iter().map(row).collect::<Vec<_>>(),
            &options,
        ),
        Command::Inspect { options, names } => {
            let all = list(connection).await?;
            let find = |name: String| {
                all.iter()
                    .find(|user| user.name == name)
                    .map(inspected)
                    .ok_or(Failure::NotFound { noun: "user", name })
            };
            output.inspect(&names.into_iter().map(find).collect::<Result<Vec<_>, _>>()?, &options)
        }
        Command::Rm { names } => {
            let mut failures = Vec::new();
            for name in names {
                match connection
                    .users()
                    .remove_user(connection.request(RemoveUserRequest { name: name.clone() }))
                    .await
                {
                    Ok(reply) => {
                        print_notes(&reply.get_ref().notes);
                        output.line(name)?;
                    }
                    Err(status) => failures.push(Failure::call("remove the user")(status)),
                }
            }
            if failures.is_empty() { Ok(()) } else { Err(Failure::Several(failures)) }
        }
    }
}

impl Revoke {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (connection, name) = (&session.connection, self.name.clone());
        let (revoked, what) =
            match self.role.map(|role| Grant::new(role, &self.stack.unwrap_or_default())) {
                Some(grant) => {
                    let request =
                        connection.request(RemoveGrantRequest { name, grant: Some(grant.clone()) });
                    (
                        connection
                            .users()
                            .remove_grant(request)
                            .await
                            .map(|reply| reply.into_inner().notes),
                        format!("is no longer {}", spelled_out(&grant)),
                    )
                }
                None => {
                    let id = self.credential.unwrap_or_default();
                    let request =
                        connection.request(RemoveCredentialRequest { name, id: id.clone() });
                    (
                        connection
                            .users()
                            .remove_credential(request)
                            .await
                            .map(|reply| reply.into_inner().notes),
                        format!("no longer has credential {id}"),
                    )
                }
            };

        print_notes(&revoked.map_err(Failure::call("revoke it"))?);
        session.output.line(format!("{} {what}.", self.name))
    }
}

/// Says what has ended with a revocation.
fn print_notes(notes: &[String]) {
    notes.iter().for_each(|note| eprintln!("Warning: {}", one_line(note)));
}

fn spelled_out(grant: &Grant) -> String {
    let is_for_all = grant.stack.is_empty() && grant.role() != Role::Admin;
    format!("{grant}{}", if is_for_all { " of all stacks" } else { "" })
}

async fn list(connection: &Connection) -> Result<Vec<User>, Failure> {
    let reply = connection.users().list_users(connection.request(ListUsersRequest {})).await;
    Ok(reply.map_err(Failure::call("list users"))?.into_inner().users)
}

fn kind(user: &User) -> &'static str {
    match user.name.matches([':', '/']).next() {
        None => "local",
        Some(":") => "group",
        Some(_) => "provider",
    }
}

fn row(user: &User) -> Value {
    let groups = user
        .credentials
        .last()
        .map(|newest| newest.groups.join(", "))
        .filter(|groups| !groups.is_empty());
    let grants = match groups {
        Some(groups) if user.grants.is_empty() => format!("those of {groups}"),
        Some(groups) => format!("{}, and those of {groups}", grants_text(&user.grants)),
        None => grants_text(&user.grants),
    };
    json!({
        "ID": user.name,
        "Name": user.name,
        "Kind": kind(user),
        "Grants": grants,
        "Credentials": user.credentials.iter().filter(|credential| !credentials::is_expired(credential)).count(),
        "CreatedAt": time::ago_or_nothing(user.created_at.as_ref()),
    })
}

fn inspected(user: &User) -> Value {
    json!({
        "Name": user.name,
        "Kind": kind(user),
        "CreatedAt": user.created_at.map(|at| time::timestamp(at.seconds)),
        "Grants": grants_json(&user.grants),
        "Credentials": user.credentials.iter().map(credentials::inspected).collect::<Value>(),
    })
}
