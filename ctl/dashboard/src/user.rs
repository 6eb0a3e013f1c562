//! A user of the swarm who has signed in. All calls for them carry their token, so the managers
//! decide what they see.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use skep_ca::users::UserToken;
use skep_client::channel::{Channel, OnBehalfOf};
use skep_proto::skep::{GetIdentityRequest, Grant, authentication_client::AuthenticationClient};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Code, Status};

use crate::live::{Live, tick::next_tick};

/// Interval at which the user's grants are read again while the swarm is watched for them.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The daemon answers from memory.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A manager waits up to 5 s for a leader before it accepts a token, and nothing repeats a sign-in.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the swarm is still watched after the user's last page was closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The user of one session.
pub struct User {
    pub token: UserToken,
    channel: Channel,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    grants: Vec<Grant>,
    is_revoked: bool,
    following: Option<Following>,
}

/// The live view of the swarm for a user with one set of grants. Dropping it ends the streams of
/// the user's pages.
struct Following {
    live: Live,
    ended: CancellationToken,
    _end: DropGuard,
    _tasks: JoinSet<()>,
}

/// Fetches the grants of the user who is authenticated on this channel.
pub async fn grants(channel: Channel) -> Result<Vec<Grant>, Status> {
    grants_within(channel, CALL_TIMEOUT).await
}

async fn grants_within(channel: Channel, limit: Duration) -> Result<Vec<Grant>, Status> {
    let mut client = AuthenticationClient::new(channel);
    let answer = timeout(limit, client.get_identity(GetIdentityRequest {})).await;
    Ok(answer.map_err(|_| Status::unavailable("the daemon does not answer"))??.into_inner().grants)
}

impl User {
    /// Fails unless the managers know the token.
    pub async fn new(channel: &Channel, token: UserToken) -> Result<User, Status> {
        let channel =
            channel.on_behalf_of(&OnBehalfOf { token: Some(token.clone()), browser: None });
        let grants = grants_within(channel.clone(), SIGN_IN_TIMEOUT).await?;
        Ok(User { token, channel, state: Mutex::new(State { grants, ..State::default() }) })
    }

    pub fn name(&self) -> &str {
        self.token.user()
    }

    pub fn is_revoked(&self) -> bool {
        self.lock().is_revoked
    }

    pub fn grants(&self) -> Vec<Grant> {
        self.lock().grants.clone()
    }

    /// Reloads the grants. If they have changed, the user's pages restart. If the call fails, the
    /// old grants stay.
    pub async fn refresh(&self) {
        let answer = grants(self.channel.clone()).await;
        let mut state = self.lock();
        match answer {
            Ok(grants) if grants != state.grants => {
                (state.grants, state.following) = (grants, None)
            }
            Err(status) if status.code() == Code::Unauthenticated => {
                *state = State { is_revoked: true, ..State::default() };
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Returns the swarm's live state as this user sees it, and a token that is cancelled when the
    /// watch ends. Starts the watch if necessary.
    pub fn live(self: &Arc<User>) -> (Live, CancellationToken) {
        let mut state = self.lock();
        let following = state.following.get_or_insert_with(|| {
            let (mut tasks, ended) = (JoinSet::new(), CancellationToken::new());
            let live = Live::start(self.channel.clone(), &mut tasks);
            tasks.spawn(check(Arc::downgrade(self), live.clone()));
            Following { live, _end: ended.clone().drop_guard(), ended, _tasks: tasks }
        });
        (following.live.clone(), following.ended.clone())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn check(user: Weak<User>, live: Live) {
    let mut used_at = Instant::now();
    loop {
        next_tick(CHECK_INTERVAL).await;
        let Some(user) = user.upgrade() else { return };
        user.refresh().await;
        if live.has_browsers() {
            used_at = Instant::now();
        } else if used_at.elapsed() >= IDLE_TIMEOUT {
            user.lock().following = None;
        }
    }
}
