//! Requests to Docker's API, also wrong ones, get the same answer from a stock manager and from
//! Skep.

mod exchange;

use std::{collections::BTreeSet, thread, time::Duration};

use skep_testkit::{
    skepd_process::{Skepd, SkepdOptions},
    wait::until_blocking,
};
use tokio::task::block_in_place;

use self::exchange::Side;
use crate::docker::{
    api::{
        kinds::Kinds,
        only_in_one,
        script::{self, Command},
        socket, unexpected,
    },
    support::engines,
};

const REQUESTS: &str = include_str!("requests.txt");
/// The time in which the managers have allocated what an object needs.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends a request to both, and tells how the answers differ.
fn difference(request: &Command, kinds: &Kinds, stock: &Side, ours: &Side) -> Option<String> {
    let compare = || {
        let answers = thread::scope(|scope| {
            let stock = scope.spawn(|| stock.ask(&request.line));
            let ours = ours.ask(&request.line);
            [stock.join().unwrap(), ours]
        });
        if kinds.explain(&only_in_one(&answers)) { None } else { unexpected(request, &answers) }
    };
    if !request.line.starts_with("GET ") {
        return compare();
    }
    // The fields that the managers add to an object appear a moment later.
    let mut last = None;
    let settled = until_blocking("the same answer", SETTLE_TIMEOUT, || {
        last = compare();
        last.clone().map_or(Ok(()), Err)
    });
    last.filter(|_| settled.is_err())
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn requests_are_answered_as_by_a_stock_manager() {
        let Some(mut engines) = engines(1).await else { return };
        let host = engines.subnet().add_host().unwrap();
        let stock = &engines.hosts()[0];
        let options = SkepdOptions::new(env!("CARGO_BIN_EXE_skepd"), "a-manager").on(host.clone());
        let skepd = Skepd::start(options).await.unwrap();
        let stock = Side::new(&stock.socket(), stock.name(), stock.addr());
        let ours = Side::new(&socket(&skepd), skepd.name(), host.addr);
        let kinds = Kinds::read(include_str!("differences.txt"));
        let found: Vec<String> = block_in_place(|| {
            let requests = script::parse(REQUESTS);
            requests
                .iter()
                .filter_map(|request| difference(request, &kinds, &stock, &ours))
                .collect()
        });
        assert!(found.is_empty(), "{} answers differ:\n{}", found.len(), found.join("\n"));
        if !*skep_testkit::docker_hosts::IS_NEWER_ENGINE {
            assert_eq!(kinds.unseen(), BTreeSet::new(), "these do not differ any more");
        }
    }
}
