//! Finds the faults in a certificate chain that a visitor's browser would reject. Does no I/O.
//!
//! The root is not judged: visitors may trust a private CA that this machine does not know.

use std::time::{SystemTime, UNIX_EPOCH};

use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use skep_proto::skep::site_failure::Fault;
use x509_parser::{
    extensions::{GeneralName, ParsedExtension},
    parse_x509_certificate,
    prelude::X509Certificate,
};

/// The policies of the CA/Browser Forum. A public CA names one of them in each certificate.
const PUBLIC_POLICIES: &str = "2.23.140.1.";

/// Returns what is wrong with a served certificate chain, if anything. `chain` begins with the
/// leaf.
pub fn fault(
    chain: &[CertificateDer<'_>],
    name: &ServerName<'_>,
    now: SystemTime,
) -> Option<Fault> {
    let (der, others) = chain.split_first()?;
    let (_, leaf) = parse_x509_certificate(der).ok()?;
    if verify_server_name(&ParsedCertificate::try_from(der).ok()?, name).is_err() {
        return Some(if is_default(&leaf) { Fault::DefaultCertificate } else { Fault::WrongName });
    }
    let seconds = now.duration_since(UNIX_EPOCH).ok()?.as_secs().cast_signed();
    if leaf.validity().not_after.timestamp() < seconds {
        return Some(Fault::Expired);
    }
    let is_issuer = |other: &CertificateDer<'_>| {
        parse_x509_certificate(other)
            .is_ok_and(|(_, other)| other.subject().as_raw() == leaf.issuer().as_raw())
    };
    // A public CA never signs with its root, but a private one may.
    (is_public(&leaf) && !others.iter().any(is_issuer)).then_some(Fault::IncompleteChain)
}

fn is_default(leaf: &X509Certificate<'_>) -> bool {
    let extension = leaf.subject_alternative_name().ok().flatten();
    let mut names = extension.iter().flat_map(|extension| &extension.value.general_names);
    names.any(|name| matches!(name, GeneralName::DNSName(dns) if dns.ends_with(".traefik.default")))
}

fn is_public(leaf: &X509Certificate<'_>) -> bool {
    leaf.extensions().iter().any(|extension| match extension.parsed_extension() {
        ParsedExtension::CertificatePolicies(policies) => policies
            .iter()
            .any(|policy| policy.policy_id.to_id_string().starts_with(PUBLIC_POLICIES)),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CustomExtension, DnType, Issuer, KeyPair};

    use super::*;

    /// Builds a certificate policies extension with the policy "domain validated".
    fn public_policy() -> CustomExtension {
        let content = vec![0x30, 10, 0x30, 8, 6, 6, 0x67, 0x81, 0x0c, 1, 2, 1];
        CustomExtension::from_oid_content(&[2, 5, 29, 32], content)
    }

    #[test]
    fn the_name_the_expiry_and_the_chain_of_a_public_ca_are_judged() {
        let (key, mut ca) = (KeyPair::generate().unwrap(), CertificateParams::default());
        ca.distinguished_name.push(DnType::CommonName, "intermediate");
        let intermediate = ca.self_signed(&key).unwrap().der().clone();
        let issuer = Issuer::from_params(&ca, &key);
        for (name, year, is_public, has_issuer, expected) in [
            ("*.a.org", 4000, true, true, None),
            ("www.a.org", 4000, false, false, None),
            ("www.a.org", 4000, true, false, Some(Fault::IncompleteChain)),
            ("www.a.org", 2020, true, true, Some(Fault::Expired)),
            ("a.org", 4000, true, true, Some(Fault::WrongName)),
            ("1.2.traefik.default", 4000, false, false, Some(Fault::DefaultCertificate)),
        ] {
            let mut params = CertificateParams::new([name.to_owned()]).unwrap();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            params.custom_extensions.extend(is_public.then(public_policy));
            let mut chain = vec![params.signed_by(&key, &issuer).unwrap().der().clone()];
            chain.extend(has_issuer.then(|| intermediate.clone()));
            let asked = ServerName::try_from("www.a.org").unwrap();
            assert_eq!(fault(&chain, &asked, SystemTime::now()), expected, "{name} {year}");
        }
    }
}
