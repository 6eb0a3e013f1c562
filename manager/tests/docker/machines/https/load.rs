//! Constant requests during a change.

use std::{error::Error, thread, time::Duration};

use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

/// Repeats a request, which gets its number, during `work`. None may fail. Returns their count.
pub fn without_failure(
    request: impl Fn(usize) -> Result<(), Box<dyn Error>> + Sync,
    work: impl FnOnce(),
) -> usize {
    let over = CancellationToken::new();
    let send = || {
        let outcomes = (0..).take_while(|_| !over.is_cancelled()).map(|number| {
            thread::sleep(REQUEST_INTERVAL);
            request(number).err().map(|error| error.to_string())
        });
        Vec::from_iter(outcomes)
    };
    let outcomes = block_in_place(|| {
        thread::scope(|scope| {
            let (load, stop) = (scope.spawn(send), over.clone().drop_guard());
            work();
            drop(stop);
            load.join().unwrap()
        })
    });
    let count = outcomes.len();
    println!("{count} requests");
    assert_eq!(Vec::from_iter(outcomes.into_iter().flatten()), [""; 0]);
    count
}
