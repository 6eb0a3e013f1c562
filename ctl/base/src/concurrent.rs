//! Makes the calls for many objects at once, so that a distant manager costs few round trips.

use futures::{StreamExt as _, TryStreamExt as _, stream};

/// Stays below the 100 streams that HTTP/2 recommends as the least for one connection.
const CALLS_MAX: usize = 64;

/// Awaits all calls, and returns their results in the order of the calls.
pub async fn concurrently<F: Future>(calls: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    stream::iter(calls).buffered(CALLS_MAX).collect().await
}

/// Awaits calls like [`concurrently`], and stops at the first one that has failed.
pub async fn try_concurrently<T, E>(
    calls: impl IntoIterator<Item: Future<Output = Result<T, E>>>,
) -> Result<Vec<T>, E> {
    stream::iter(calls).buffered(CALLS_MAX).try_collect().await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_overlap_up_to_the_limit_and_keep_their_order() {
        let call = async |number: usize| {
            sleep(Duration::from_millis(if number == 0 { 1000 } else { 900 })).await;
            number
        };
        let began = Instant::now();

        let results = concurrently((0..2 * CALLS_MAX).map(call)).await;

        assert_eq!(results, Vec::from_iter(0..2 * CALLS_MAX));
        assert_eq!(began.elapsed(), Duration::from_millis(1900));
    }
}
