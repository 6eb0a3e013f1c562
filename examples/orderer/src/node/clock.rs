//! Closes the open block when its time is over.

use std::{future::pending, sync::Arc};

use tokio::time::sleep_until;

use super::context::{NodeContext, Waiter};
use crate::{core::orderer::Orderer, machine::Shared};

/// Runs until the process ends.
pub async fn run(shared: Arc<Shared<Waiter, NodeContext>>) {
    // If too many blocks are in flight, the block is closed as soon as possible, so do not retry
    // here.
    let mut tried = None;
    loop {
        let deadline = shared.read(Orderer::deadline);
        let due = async {
            match deadline {
                Some(deadline) if tried != Some(deadline) => {
                    sleep_until(shared.context.instant(deadline)).await;
                }
                _ => pending().await,
            }
        };
        tokio::select! {
            () = due => {
                tried = deadline;
                let now = shared.context.now();
                shared.update(|orderer| orderer.tick(now));
            }
            () = shared.context.clock.notified() => {}
        }
    }
}
