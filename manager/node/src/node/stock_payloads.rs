//! The store's payloads as stock managers read them; see [`StockPayloads`] for why.

use std::error::Error;

use bytes::Bytes;
use skep_api::StockPayloads;
use skep_raft::Membership;

use super::machine::membership_to_wire;

/// Rewrites log entries and snapshots of the store.
pub struct StorePayloads;

impl StockPayloads for StorePayloads {
    fn entry(&self, data: Bytes) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        Ok(skep_store::plain_entry(data)?)
    }

    fn snapshot(
        &self,
        data: Bytes,
        membership: &Membership,
    ) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        Ok(skep_store::with_membership(&data, &membership_to_wire(membership))?)
    }
}
