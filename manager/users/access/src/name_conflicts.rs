//! Specs that would let a name of one stack lead to a service outside of it.
//!
//! Users are refused on every network. Administrators are refused on the proxy's network, which
//! `skep up` joins unasked, and warned on others. The exception `aliases` allows both.

use skep_input::InvalidValue;
use skep_objects::{
    https::proxy,
    network::dns_names::{Conflict, attachments, new_conflicts},
    quote::bare,
    volumes::spec_name,
};
use skep_proto::swarmkit::{Network, Service, ServiceSpec};
use skep_records::ReadResult as _;
use skep_store::{By, Tables};

use crate::{
    policy::{Exception, Feature, Policy},
    refusal::shell_word,
    scope::{name_of, stack_in, stack_of},
};

/// The most conflicts that are described.
const DESCRIBED_MAX: usize = 8;

/// Whether the stack of a service has the exception that allows conflicts.
pub fn are_allowed(tables: &Tables, spec: &ServiceSpec) -> bool {
    stack_in(spec.annotations.as_ref())
        .map(|stack| Policy::of(tables, stack).unreadable_as_absent())
        .is_some_and(|policy| policy.allows(&Exception::Feature(Feature::Aliases)))
}

/// Returns the name conflicts that these specs of one stack add, unless its policy allows them.
fn added<'t>(tables: &'t Tables, specs: &[&'t ServiceSpec]) -> Vec<Conflict<'t>> {
    let mut conflicts = new_conflicts(tables, specs);
    conflicts.retain(|_| !are_allowed(tables, specs[0]));
    conflicts
}

/// A sentence for each of those conflicts. None names a service of another stack.
pub fn described(tables: &Tables, specs: &[&ServiceSpec]) -> Vec<String> {
    let conflicts = added(tables, specs).into_iter().take(DESCRIBED_MAX);
    conflicts.map(|conflict| describe(tables, specs, &conflict)).collect()
}

/// Checks that these specs of one stack add no conflict on the proxy's network.
pub fn check_proxy_network(tables: &Tables, specs: &[&ServiceSpec]) -> Result<(), InvalidValue> {
    let network = tables.find_one::<Network>(By::Name(proxy::STACK.to_owned()));
    let Some((network, first)) = network.zip(specs.first()) else { return Ok(()) };
    let stack = stack_in(first.annotations.as_ref());
    let joins = |spec: &&ServiceSpec| attachments(spec).any(|config| config.target == network.id);
    let members = |id| tables.find::<Service>(By::ReferencedNetwork(id));
    let mut members = network.id.parse().into_iter().flat_map(members);
    if !specs.iter().any(joins)
        && (stack.is_none() || !members.any(|member| stack_of(&**member) == stack))
    {
        return Ok(());
    }
    let mut conflicts = added(tables, specs).into_iter();
    let Some(conflict) = conflicts.find(|conflict| conflict.network_id == network.id) else {
        return Ok(());
    };
    let allow = |stack| format!(", or allow it with 'skep stack allow {stack} aliases'");
    let allow = stack.and_then(shell_word).map(allow).unwrap_or_default();
    Err(InvalidValue::new(describe(tables, specs, &conflict) + &allow))
}

fn describe(tables: &Tables, specs: &[&ServiceSpec], conflict: &Conflict<'_>) -> String {
    let name = bare(&conflict.name);
    let network = tables.get_text::<Network>(conflict.network_id);
    let network = bare(network.map_or("", |network| name_of(&**network)));
    if specs.iter().any(|spec| spec_name(spec) == spec_name(conflict.other)) {
        return format!(
            "another stack on network {network} has a service with the name {name}, and could \
             connect to {} in place of it; choose another name, alias or host name",
            bare(spec_name(conflict.other))
        );
    }
    format!(
        "a service outside of the stack has the name {name} on network {network}, so {} could \
         connect to it in place of the stack's own; rename one of the two",
        bare(spec_name(conflict.client))
    )
}

#[cfg(test)]
mod tests {
    use skep_objects::labels::STACK;
    use skep_proto::{
        skep::StackPolicy,
        swarmkit::{Annotations, NetworkAttachmentConfig, NetworkSpec},
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::spec::Checker;

    /// On each of its networks, it has this alias.
    fn spec(name: &str, alias: &str, networks: &[&str]) -> ServiceSpec {
        let labels = [(STACK.to_owned(), name.split('_').next().unwrap().to_owned())].into();
        let attachment = |id: &&str| NetworkAttachmentConfig {
            target: (*id).into(),
            aliases: vec![alias.into()],
            ..Default::default()
        };
        ServiceSpec {
            annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
            networks: networks.iter().map(attachment).collect(),
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn a_conflict_is_refused_on_the_network_of_the_proxy_and_to_users_on_all() {
        for (network, has_exception) in
            [(proxy::STACK, false), ("other", false), (proxy::STACK, true)]
        {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let annotations = Some(Annotations { name: network.into(), ..Default::default() });
            let named = Some(NetworkSpec { annotations, ..Default::default() });
            let shared = Network { id: "shared".into(), spec: named, ..Default::default() };
            store.update(|tx| tx.create(shared)).await.unwrap();
            let first = Some(spec("shop_admin", "db", &["shared"]));
            let first = Service { id: "first".into(), spec: first, ..Default::default() };
            store.update(|tx| tx.create(first)).await.unwrap();
            let mut exceptions = vec![format!("network={network}")];
            exceptions.extend(has_exception.then(|| "aliases".to_owned()));
            let policy = StackPolicy { stack: "team".into(), exceptions, ..Default::default() };
            store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();

            let specs =
                [&spec("team_web", "web", &["shared", "own"]), &spec("team_db", "db", &["own"])];
            let tables = &store.view();
            let is_refused = network == proxy::STACK && !has_exception;
            assert_eq!(check_proxy_network(tables, &specs).is_err(), is_refused);
            let of_user = Checker::new(tables, "team").services(specs.map(|spec| (None, spec)));
            let refusal = of_user.err().map(|refusal| refusal.to_string()).unwrap_or_default();
            assert_eq!(refusal.contains("allow team aliases"), !has_exception, "{refusal}");
            assert!(!refusal.contains("shop"), "{refusal}");
        }
    }
}
