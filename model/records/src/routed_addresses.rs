//! The addresses of tasks that the file of some proxy may have.

use std::{collections::BTreeSet, net::IpAddr};

use prost::bytes::Bytes;
use skep_proto::skep::RoutedAddresses;
use skep_store::Tables;

use crate::{ReadError, Typed};

/// The key of the only record.
pub const KEY: [&str; 0] = [];

impl Typed for RoutedAddresses {
    const KIND: &'static str = "skep.routed-addresses";
    const MESSAGE: &'static str = "skep.v1.RoutedAddresses";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Reads the record of routed addresses, or returns an empty one if none is stored.
pub fn get(tables: &Tables) -> Result<RoutedAddresses, ReadError> {
    Ok(crate::get(tables, &KEY)?.unwrap_or_default())
}

/// Decodes the IP addresses in a field of the record.
pub fn decode(field: &[Bytes]) -> BTreeSet<IpAddr> {
    let address = |bytes: &Bytes| match <[u8; 4]>::try_from(&**bytes) {
        Ok(octets) => Some(IpAddr::from(octets)),
        Err(_) => <[u8; 16]>::try_from(&**bytes).ok().map(IpAddr::from),
    };
    field.iter().filter_map(address).collect()
}

/// A field of the record.
pub fn encode(addresses: &BTreeSet<IpAddr>) -> Vec<Bytes> {
    let bytes = |address: &IpAddr| match address {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    addresses.iter().map(bytes).collect()
}
