//! Keeps all requests of an account within the CA's limits. Let's Encrypt takes 20 requests a
//! second for nonces, and 250 for most else.

use std::{collections::VecDeque, time::Duration};

use http::HeaderValue;
use parking_lot::Mutex;
use tokio::{
    sync::Mutex as Queue,
    time::{Instant, sleep_until},
};

const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const NONCE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a spare nonce may be used. A CA expires its nonces, and a rejected one costs a request.
const NONCE_LIFETIME: Duration = Duration::from_secs(30);
/// The maximum number of spare nonces: one for each job that can run.
const NONCES_MAX: usize = 64;

/// The waiting requests take turns in the order of their arrival.
#[derive(Default)]
pub struct Pace {
    next_request_at: Queue<Option<Instant>>,
    next_nonce_at: Queue<Option<Instant>>,
    paused_until: Mutex<Option<Instant>>,
    /// Unused nonces with the time of their arrival, the newest last.
    nonces: Mutex<VecDeque<(Instant, HeaderValue)>>,
}

impl Pace {
    /// Returns when the next request may be sent.
    pub async fn wait_for_turn(&self) {
        let mut next_at = self.next_request_at.lock().await;
        while let Some(at) = (*next_at).max(self.pause_end()).filter(|at| Instant::now() < *at) {
            sleep_until(at).await;
        }
        *next_at = Some(Instant::now() + REQUEST_INTERVAL);
    }

    /// Delays all requests.
    pub fn pause(&self, delay: Duration) {
        let mut until = self.paused_until.lock();
        *until = (*until).max(Some(Instant::now() + delay));
    }

    fn pause_end(&self) -> Option<Instant> {
        *self.paused_until.lock()
    }

    /// Takes a nonce left from an earlier response. Returns `None` when the caller may ask the CA
    /// for one.
    pub async fn spare_nonce(&self) -> Option<HeaderValue> {
        let mut next_at = self.next_nonce_at.lock().await;
        loop {
            if let Some(nonce) = self.take_nonce() {
                return Some(nonce);
            }
            // Otherwise the requests for nonces would pile up during a pause.
            match (*next_at).max(self.pause_end()).filter(|at| Instant::now() < *at) {
                Some(at) => sleep_until(at).await,
                None => break,
            }
        }
        *next_at = Some(Instant::now() + NONCE_INTERVAL);
        None
    }

    fn take_nonce(&self) -> Option<HeaderValue> {
        let (at, nonce) = self.nonces.lock().pop_back()?;
        (at.elapsed() < NONCE_LIFETIME).then_some(nonce)
    }

    pub fn keep_nonce(&self, nonce: HeaderValue) {
        let mut nonces = self.nonces.lock();
        if nonces.len() == NONCES_MAX {
            nonces.pop_front();
        }
        nonces.push_back((Instant::now(), nonce));
    }
}
