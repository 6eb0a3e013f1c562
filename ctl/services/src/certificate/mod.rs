//! `skep certificate`.

mod account;
mod acme_json;
mod dns;
mod files;
mod import;
mod order;
mod remove;
mod renew;
pub mod report;
mod show;
mod tsig_key;

use std::convert::Infallible;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_proto::skep::{ListCertificatesRequest, ListCertificatesResponse};

pub use self::account::AccountOptions;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    #[command(name = "ls", visible_alias = "list")]
    List(show::List),
    Inspect(show::Inspect),
    Renew(renew::Renew),
    Order(order::Order),
    Import(import::Import),
    #[command(name = "rm", visible_alias = "remove")]
    Remove(remove::Remove),
    Account(account::Account),
    /// Manage the DNS zones for wildcards and private names
    #[command(subcommand)]
    Dns(dns::Command),
}

/// Runs a command of this group.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::List(list) => list.run(session).await,
        Command::Inspect(inspect) => inspect.run(session).await,
        Command::Renew(renew) => renew.run(session).await,
        Command::Order(order) => order.run(session).await,
        Command::Dns(command) => command.run(session).await,
        Command::Import(import) => import.run(session).await,
        Command::Remove(remove) => remove.run(session).await,
        Command::Account(account) => account.run(session).await,
    }
}

pub async fn list(
    connection: &Connection,
    request: ListCertificatesRequest,
) -> Result<ListCertificatesResponse, Failure> {
    let reply = connection.certificates().list_certificates(connection.request(request)).await;
    Ok(reply.map_err(Failure::call("list certificates"))?.into_inner())
}

fn named(names: &[String]) -> ListCertificatesRequest {
    ListCertificatesRequest { names: names.to_vec(), ..Default::default() }
}

fn name_argument(text: &str) -> Result<String, Infallible> {
    Ok(text.trim().trim_end_matches('.').to_ascii_lowercase())
}

fn warn(texts: &[String]) {
    texts.iter().for_each(|text| eprintln!("Warning: {}", one_line(text)));
}
