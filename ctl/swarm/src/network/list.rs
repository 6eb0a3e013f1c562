//! `skep network ls`.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_ctl_base::{
    errors::Failure,
    objects::Stored as _,
    order::natural,
    output::{Format, ListOptions, short_id},
    session::Session,
    stored::{self, Shown as _, rows::network_driver},
};
use skep_proto::swarmkit::Network;

use super::{is_predefined, shortages, usage};

/// List networks
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep network ls --filter dangling=true")]
pub struct List {
    /// Filter: id=PREFIX, name=PREFIX, label=KEY[=VALUE], driver=NAME, scope=swarm,
    /// type=custom|builtin or dangling=true|false
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    options: ListOptions,
}

/// Filters that are applied here, not by the managers. Values of one key are alternatives.
#[derive(Debug, Default, PartialEq, Eq)]
struct LocalFilters {
    drivers: Vec<String>,
    scopes: Vec<String>,
    builtin: BTreeSet<bool>,
    dangling: BTreeSet<bool>,
}

impl List {
    /// Prints a row for each network.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (local, others) = local_filters(&self.filter)?;
        let selection = stored::selection(&others).map_err(|_| unknown(&others))?;
        let networks = Network::list(&session.connection, selection).await;
        let mut networks = networks.map_err(Failure::call("list networks"))?;
        networks.retain(|network| local.admits(network));
        if !local.dangling.is_empty() {
            let used = usage::in_use(&session.connection).await?;
            networks.retain(|network| local.dangling.contains(&!used.contains(&network.id)));
        }
        networks.sort_by_cached_key(|network| (natural(network.name()), network.id().to_owned()));
        let cut = self.options.format == Format::Table && !self.options.quiet && !self.no_trunc;
        let rows: Vec<Value> = networks
            .iter()
            .map(|network| {
                let mut row = network.row();
                if cut {
                    row["ID"] = short_id(&network.id).into();
                }
                row
            })
            .collect();
        session.output.list(Network::COLUMNS, &rows, &self.options)?;
        if self.options.format == Format::Table && !self.options.quiet {
            shortages::warn(&session.connection).await;
        }
        Ok(())
    }
}

impl LocalFilters {
    fn admits(&self, network: &Network) -> bool {
        let one_of = |wanted: &[String], actual: &str| {
            wanted.is_empty() || wanted.iter().any(|value| value == actual)
        };
        one_of(&self.drivers, network_driver(network))
            && one_of(&self.scopes, "swarm")
            && (self.builtin.is_empty() || self.builtin.contains(&is_predefined(network)))
    }
}

/// Splits the filters into those that this command applies itself, and the others.
fn local_filters(filters: &[String]) -> Result<(LocalFilters, Vec<String>), Failure> {
    let (mut local, mut others) = (LocalFilters::default(), Vec::new());
    for filter in filters {
        let one_of = |choices: &str| Failure::Usage(format!("--filter {filter}: write {choices}"));
        match filter.split_once('=') {
            Some(("driver", name)) => local.drivers.push(name.to_owned()),
            Some(("scope", scope @ ("swarm" | "global" | "local"))) => {
                local.scopes.push(scope.to_owned());
            }
            Some(("scope", _)) => return Err(one_of("scope=swarm, scope=global or scope=local")),
            Some(("type", "builtin")) => {
                local.builtin.insert(true);
            }
            Some(("type", "custom")) => {
                local.builtin.insert(false);
            }
            Some(("type", _)) => return Err(one_of("type=custom or type=builtin")),
            Some(("dangling", "true" | "1")) => {
                local.dangling.insert(true);
            }
            Some(("dangling", "false" | "0")) => {
                local.dangling.insert(false);
            }
            Some(("dangling", _)) => return Err(one_of("dangling=true or dangling=false")),
            _ => others.push(filter.clone()),
        }
    }
    Ok((local, others))
}

fn unknown(filters: &[String]) -> Failure {
    let known =
        |filter: &&String| matches!(filter.split_once('='), Some(("id" | "name" | "label", _)));
    let filter = filters.iter().find(|filter| !known(filter)).map_or("", String::as_str);
    Failure::Usage(format!(
        "--filter {filter}: write KEY=VALUE; the keys are id, name, label, driver, scope, type and dangling"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_told_apart() {
        let filters = |texts: &[&str]| {
            local_filters(&texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>())
        };
        let (local, others) =
            filters(&["driver=overlay", "name=a", "type=custom", "scope=swarm"]).unwrap();
        assert_eq!(others, ["name=a"]);
        assert_eq!((local.drivers.len(), local.scopes.len()), (1, 1));
        assert_eq!(local.builtin, [false].into());
        for text in ["type=new", "scope=galaxy", "dangling=perhaps"] {
            assert!(filters(&[text]).is_err(), "{text}");
        }
    }
}
