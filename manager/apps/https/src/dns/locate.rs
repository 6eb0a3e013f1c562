//! Finds where the CA will look for the TXT record of a name.

use skep_objects::https::host_name;
use skep_proto::skep::DnsZone;
use skep_store::Tables;

use super::Referral;
use crate::{
    Https,
    error::{Result, invalid},
};

pub const CHALLENGE_LABEL: &str = "_acme-challenge";
/// A DNS label that nobody uses, so that only a wildcard record answers for it.
const UNUSED_LABEL: &str = "_skep-unused";
/// The maximum number of CNAMEs to follow, in case they form a loop.
const ALIASES_MAX: usize = 8;

/// The place of a TXT record.
pub struct Location {
    pub zone: DnsZone,
    pub record_name: String,
}

/// Finds where to write the DNS challenge of a certificate. Returns `None` if the certificate is
/// ordered with HTTP-01.
pub async fn locate(https: &Https, name: &str) -> Result<Option<Location>> {
    let base = name.strip_prefix("*.");
    let mut record_name = format!("{CHALLENGE_LABEL}.{}", base.unwrap_or(name));
    let mut location = None;
    if has_zones(&https.store.view()) {
        location = follow(https, &mut record_name, base.is_some()).await?;
    }
    if location.is_none() && base.is_some() {
        return Err(invalid(format!(
            "a wildcard needs a TXT record at {record_name}, which is in none of the swarm's \
             zones; add its zone with 'skep certificate dns add', or import a certificate"
        )));
    }
    Ok(location)
}

/// Follows the CNAMEs from `name`, and leaves their last target there.
async fn follow(https: &Https, name: &mut String, is_wildcard: bool) -> Result<Option<Location>> {
    for _ in 0..=ALIASES_MAX {
        let zone = zone_of(&https.store.view(), name)?;
        let referral = match https.dns.referral(zone.as_ref(), name).await {
            // A failing resolver must not stop the names that need no zone.
            Err(_) if zone.is_none() && !is_wildcard => None,
            outcome => outcome?,
        };
        match referral {
            Some(Referral::Delegation) => return Ok(None),
            Some(Referral::Alias(target))
                if !is_from_wildcard(https, zone.as_ref(), name, &target).await? =>
            {
                *name = target;
            }
            _ => return Ok(zone.map(|zone| Location { zone, record_name: name.clone() })),
        }
    }
    if is_wildcard {
        return Err(invalid(format!("the CNAME records at {name} form a loop; correct them")));
    }
    Ok(None)
}

/// Whether the CNAME comes from a record such as `*.example.org`. Our own record will hide it.
async fn is_from_wildcard(
    https: &Https,
    zone: Option<&DnsZone>,
    name: &str,
    target: &str,
) -> Result<bool> {
    let Some((_, parent)) = name.split_once('.').filter(|_| zone.is_some()) else {
        return Ok(false);
    };
    let sibling = https.dns.referral(zone, &format!("{UNUSED_LABEL}.{parent}")).await?;
    Ok(sibling == Some(Referral::Alias(target.to_owned())))
}

pub fn has_zones(tables: &Tables) -> bool {
    skep_records::list::<DnsZone>(tables, &[]).next().is_some()
}

/// Returns the most specific zone that contains the name.
fn zone_of(tables: &Tables, name: &str) -> Result<Option<DnsZone>> {
    let suffixes = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
    let mut zones = suffixes.filter_map(|suffix| skep_records::get(tables, &[suffix]).transpose());
    Ok(zones.next().transpose()?)
}

pub fn is_within(name: &str, zone: &str) -> bool {
    name.strip_suffix(zone).is_some_and(|start| start.is_empty() || start.ends_with('.'))
}

/// Checks a name in the DNS, and returns it in lower case. Unlike a host name, it can have
/// underscores or a single label.
pub fn domain_name(text: &str) -> Option<String> {
    host_name(&format!("a.{}", text.replace('_', "a"))).ok()?;
    Some(text.trim_end_matches('.').to_ascii_lowercase())
}
