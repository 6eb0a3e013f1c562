//! The cache in virtual time, over a follower's store.

use tokio::time::sleep;
use tonic::Status;

use super::*;
use crate::server::version::NEWEST;

const POLL_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Default)]
struct State {
    version: u64,
    leader_version: u64,
    is_cut_off: bool,
    barriers: usize,
}

#[derive(Default)]
struct Follower(Mutex<State>);

#[tonic::async_trait]
impl StoreVersion for Follower {
    fn version(&self) -> u64 {
        self.0.lock().version
    }

    async fn catch_up(&self) -> Result<(), Status> {
        let mut state = self.0.lock();
        state.barriers += 1;
        if state.is_cut_off {
            return Err(Status::unavailable("no leader"));
        }
        state.version = state.version.max(state.leader_version);
        Ok(())
    }
}

#[derive(Default)]
struct Proxy {
    cache: PollCache,
    store: Arc<Follower>,
}

impl Proxy {
    /// The answer to a request, for which the handler would call `fresh`.
    async fn ask_with(&self, path: &str, fresh: impl FnOnce() -> Response) -> Bytes {
        let store: Arc<dyn StoreVersion> = self.store.clone();
        let response = self.cache.answer(&store, Key(path.into()), async { fresh() }).await;
        to_bytes(response.into_body(), usize::MAX).await.unwrap()
    }

    async fn ask(&self, path: &str, fresh: &str) -> Bytes {
        self.ask_with(path, || fresh.to_owned().into_response()).await
    }

    /// A proxy whose last poll was answered from the cache, with "old".
    async fn at_rest() -> Proxy {
        let proxy = Proxy::default();
        for fresh in ["old", "not asked"] {
            assert_eq!(proxy.ask("/services", fresh).await, "old");
            assert_eq!(proxy.ask("/tasks", fresh).await, "old");
        }
        proxy
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_of_an_unchanged_swarm_costs_one_read_barrier() {
    assert_eq!(Proxy::at_rest().await.store.0.lock().barriers, 1);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_store_shows_at_once() {
    let proxy = Proxy::at_rest().await;
    proxy.store.0.lock().version += 1;
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn a_write_that_the_follower_lacks_shows_in_the_next_poll() {
    let proxy = Proxy::at_rest().await;
    proxy.store.0.lock().leader_version += 1;
    sleep(POLL_INTERVAL).await;
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_not_kept_for_a_version_that_came_while_it_was_made() {
    let proxy = Proxy::default();
    let overtaken = || {
        proxy.store.0.lock().version += 1;
        "old".into_response()
    };
    proxy.ask_with("/tasks", overtaken).await;
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_catch_up_repeats_nothing_and_tries_once() {
    let proxy = Proxy::at_rest().await;
    *proxy.store.0.lock() = State { is_cut_off: true, ..State::default() };
    sleep(POLL_INTERVAL).await;
    assert_eq!(proxy.ask("/services", "new").await, "new");
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
    assert_eq!(proxy.store.0.lock().barriers, 1);
}

#[tokio::test(start_paused = true)]
async fn another_store_with_the_same_version_has_its_own_answers() {
    let proxy = Proxy { store: Arc::default(), ..Proxy::at_rest().await };
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn answers_expire() {
    let proxy = Proxy::at_rest().await;
    sleep(EXPIRY_INTERVAL).await;
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn an_error_is_not_repeated() {
    let proxy = Proxy::default();
    proxy.ask_with("/tasks", || StatusCode::SERVICE_UNAVAILABLE.into_response()).await;
    assert_eq!(proxy.ask("/tasks", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn a_marked_answer_is_not_repeated() {
    let proxy = Proxy::default();
    proxy.ask_with("/version", || (axum::Extension(NotCached), "old").into_response()).await;
    assert_eq!(proxy.ask("/version", "new").await, "new");
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_takes_no_further_answer() {
    let proxy = Proxy::default();
    let half = "x".repeat(BYTES_MAX / 2);
    proxy.ask("/services", &half).await;
    proxy.ask("/tasks", &half).await;
    assert_eq!(proxy.ask("/services", "new").await.len(), half.len());
    assert_eq!(proxy.ask("/tasks", "new").await.len(), "new".len());
}

#[test]
fn all_requests_of_traefiks_poll_are_cached_but_not_the_list_of_nodes() {
    let is_cached = |path| {
        let request = Request::get(path).extension(NEWEST).body(Body::empty());
        Key::of(&request.unwrap()).is_some()
    };
    for path in ["/services", "/version", "/networks?filters=x", "/tasks?filters=x", "/nodes/id"] {
        assert!(is_cached(path), "{path}");
    }
    assert!(!is_cached("/nodes"));
}
