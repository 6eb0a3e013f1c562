//! How full the subnets of a network are, as Docker Engines ask for it since Docker 29: a request
//! for networks carries the question in `appdata`, and each network that is found the answer in
//! `extra`. Managers that know neither answer with the network alone.

use std::net::IpAddr;

use prost::{DecodeError, Message};
use prost_types::Any;

use crate::generated::docker::engine::netextra::{Extra, GetNetworkExtraOptions, IpamStatus};

const QUESTION: &str = "docker.engine.netextra.GetNetworkExtraOptions";
const ANSWER: &str = "docker.engine.netextra.Extra";

/// The usage of one subnet. Counts saturate at their maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubnetStatus {
    /// The subnet's address and the length of its prefix.
    pub subnet: (IpAddr, u8),
    /// Addresses of the subnet that are in use or kept free, its own among them.
    pub in_use: u64,
    /// Addresses that the next tasks can get.
    pub available: u64,
}

/// Builds the `appdata` of a request that asks for a network's status.
pub fn question() -> Any {
    pack(QUESTION, &GetNetworkExtraOptions { with_ipam_status: true })
}

/// Returns whether a request's `appdata` asks for the status of the subnets. Data of another type
/// does not.
pub fn is_asked(appdata: Option<&Any>) -> Result<bool, DecodeError> {
    let options = unpack::<GetNetworkExtraOptions>(QUESTION, appdata)?;
    Ok(options.is_some_and(|options| options.with_ipam_status))
}

/// Builds the `extra` field of a network, with the status of these subnets.
pub fn answer(subnets: impl IntoIterator<Item = SubnetStatus>) -> Any {
    let ipam_status = |status: SubnetStatus| IpamStatus {
        subnet: subnet_bytes(status.subnet).into(),
        ips_in_use: status.in_use,
        dynamic_ips_available: status.available,
    };
    pack(ANSWER, &Extra { ipam_status: subnets.into_iter().map(ipam_status).collect() })
}

/// Parses the `extra` of a network; `None` if it has another type. Invalid subnets are left out.
pub fn read_answer(extra: Option<&Any>) -> Result<Option<Vec<SubnetStatus>>, DecodeError> {
    let Some(extra) = unpack::<Extra>(ANSWER, extra)? else { return Ok(None) };
    let status = |status: IpamStatus| {
        Some(SubnetStatus {
            subnet: subnet_of(&status.subnet)?,
            in_use: status.ips_in_use,
            available: status.dynamic_ips_available,
        })
    };
    Ok(Some(extra.ipam_status.into_iter().filter_map(status).collect()))
}

fn pack(name: &str, message: &impl Message) -> Any {
    Any { type_url: format!("type.googleapis.com/{name}"), value: message.encode_to_vec() }
}

/// Decodes the message in `any`, if its type has this name.
fn unpack<M: Message + Default>(name: &str, any: Option<&Any>) -> Result<Option<M>, DecodeError> {
    let is_it = |any: &&Any| any.type_url.rsplit('/').next() == Some(name);
    any.filter(is_it).map(|any| M::decode(any.value.as_slice())).transpose()
}

fn subnet_bytes((address, prefix): (IpAddr, u8)) -> Vec<u8> {
    let mut bytes = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    bytes.push(prefix);
    bytes
}

fn subnet_of(bytes: &[u8]) -> Option<(IpAddr, u8)> {
    let (&prefix, address) = bytes.split_last()?;
    let v4 = |address| Some(IpAddr::from(<[u8; 4]>::try_from(address).ok()?));
    let v6 = |address| Some(IpAddr::from(<[u8; 16]>::try_from(address).ok()?));
    Some((v4(address).or_else(|| v6(address))?, prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the encoding with the bytes that a Docker Engine writes.
    #[test]
    fn question_and_answer_are_those_of_engines() {
        let question = question();
        assert_eq!(
            question.type_url,
            "type.googleapis.com/docker.engine.netextra.GetNetworkExtraOptions"
        );
        assert_eq!(question.value, [0x08, 1]);

        let subnet = |subnet: &str, prefix| (subnet.parse().unwrap(), prefix);
        let subnets = [
            SubnetStatus { subnet: subnet("10.0.1.0", 24), in_use: 7, available: 249 },
            SubnetStatus { subnet: subnet("fd00::", 64), in_use: 3, available: u64::MAX },
        ];
        let extra = answer(subnets);
        assert_eq!(extra.type_url, "type.googleapis.com/docker.engine.netextra.Extra");
        let first = [0x0a, 12, 0x0a, 5, 10, 0, 1, 0, 24, 0x10, 7, 0x18, 0xf9, 1];
        assert_eq!(extra.value[..first.len()], first);
        assert_eq!(read_answer(Some(&extra)), Ok(Some(subnets.to_vec())));
    }

    #[test]
    fn what_is_something_else_is_no_question_and_no_answer() {
        let other = Any { type_url: "example.com/other".into(), value: vec![0xff] };
        let not_asked = pack(QUESTION, &GetNetworkExtraOptions::default());
        for appdata in [None, Some(&other), Some(&not_asked)] {
            assert_eq!(is_asked(appdata), Ok(false));
        }
        assert_eq!(is_asked(Some(&question())), Ok(true));
        assert_eq!(read_answer(None), Ok(None));
        assert_eq!(read_answer(Some(&other)), Ok(None));
        let broken = Any { value: other.value.clone(), ..question() };
        assert!(is_asked(Some(&broken)).is_err());
    }
}
