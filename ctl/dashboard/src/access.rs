//! Authentication: a browser signs in with a printed link, the password, or as a user, and then has
//! a session.

use std::{
    collections::VecDeque,
    fmt,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use aws_lc_rs::{
    constant_time::verify_slices_are_equal,
    digest::{SHA256, digest},
    rand,
};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use skep_listener::throttle::Throttle;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::user::User;

/// Random bytes of a token.
const TOKEN_BYTES: usize = 32;
/// Maximum sessions of the link or the password; beyond it, the one that was idle for longest is
/// dropped.
const SESSIONS_MAX: usize = 64;

/// Maximum number of sessions of one user. Each active session costs the managers one watch.
const USER_SESSIONS_MAX: usize = 8;
/// A session ends after this time without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// Delay for an address after a wrong password or link, to limit guessing.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The minimum length of a password, which gives control of the swarm.
const PASSWORD_CHARS_MIN: usize = 12;

/// The way in which users sign in.
pub enum Access {
    /// Browsers sign in with single-use links. One unused link always exists, and each new one is
    /// sent on this channel.
    Links(watch::Sender<String>),
    /// Users sign in with a password.
    Password(Password),
    /// Browsers sign in only as users of the swarm. The other modes allow that too.
    Users,
}

/// A password, as its digest.
pub struct Password([u8; 32]);

/// A password that is too easy to guess.
#[derive(Debug, thiserror::Error)]
#[error("the password must have at least {PASSWORD_CHARS_MIN} characters")]
pub struct PasswordError;

impl Password {
    /// Accepts a password that is long enough.
    pub fn new(password: &str) -> Result<Password, PasswordError> {
        if password.chars().count() < PASSWORD_CHARS_MIN {
            return Err(PasswordError);
        }
        Ok(Password(hashed(password)))
    }
}

/// Why a sign-in failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    /// The token or the password is wrong.
    #[error("{0}")]
    Wrong(&'static str),
    /// The last failed attempt was too recent.
    #[error("{0}")]
    TooSoon(&'static str),
}

struct Session {
    id: [u8; 32],
    used_at: Instant,
    /// `None` for the link or the password.
    user: Option<Arc<User>>,
}

#[derive(Default)]
struct State {
    /// Digest of the unused link's token.
    link: Option<[u8; 32]>,
    /// Ordered by last use, oldest first.
    sessions: VecDeque<Session>,
}

/// The sessions of signed-in browsers. Only digests are kept.
pub struct Sessions {
    access: Access,
    state: Mutex<State>,
    refusals: Throttle,
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}

impl Sessions {
    /// Starts without sessions.
    pub fn new(access: Access) -> Sessions {
        let sessions =
            Sessions { access, state: Mutex::default(), refusals: Throttle::new(1, REFUSAL_DELAY) };
        sessions.renew_link(&mut sessions.lock());
        sessions
    }

    /// Whether people sign in with a password.
    pub fn has_password(&self) -> bool {
        matches!(self.access, Access::Password(_))
    }

    /// Starts a session if the link's token or the password is right, and returns its secret.
    pub fn sign_in(
        &self,
        secret: &str,
        source: Option<IpAddr>,
        now: Instant,
    ) -> Result<Zeroizing<String>, SignInError> {
        let mut state = self.lock();
        if self.refusals.is_throttled(source, now) {
            return Err(SignInError::TooSoon("too many attempts; wait a second"));
        }
        let given = hashed(secret);
        let is_right = match &self.access {
            Access::Links(_) => state.link.is_some_and(|link| is_equal(&link, &given)),
            Access::Password(Password(password)) => is_equal(password, &given),
            Access::Users => false,
        };
        if !is_right {
            self.refusals.count(source, now);
            return Err(SignInError::Wrong(match self.access {
                Access::Links(_) if has_form_of_link(secret) => {
                    "this link was used already, or is from an earlier run; use the last one that was printed"
                }
                Access::Password(_) => "wrong password",
                Access::Links(_) | Access::Users => {
                    "this is not a token; tokens begin with SKEPTKN-1-"
                }
            }));
        }
        self.renew_link(&mut state);
        drop(state);
        Ok(self.start(None, now))
    }

    /// Starts a session after a successful authentication, and returns its secret.
    pub fn start(&self, user: Option<Arc<User>>, now: Instant) -> Zeroizing<String> {
        let mut state = self.lock();
        let is_same = |session: &Session| {
            session.user.as_ref().map(|user| user.name()) == user.as_ref().map(|user| user.name())
        };
        let max = if user.is_some() { USER_SESSIONS_MAX } else { SESSIONS_MAX };
        if state.sessions.iter().filter(|session| is_same(session)).count() >= max
            && let Some(oldest) = state.sessions.iter().position(is_same)
        {
            state.sessions.remove(oldest);
        }
        let secret = token();
        state.sessions.push_back(Session { id: hashed(&secret), used_at: now, user });
        secret
    }

    /// Finds the session with this secret and resets its idle timer. The inner option is the
    /// session's user, if it has one.
    pub fn find(&self, secret: &str, now: Instant) -> Option<Option<Arc<User>>> {
        let given = hashed(secret);
        let mut state = self.lock();
        state.sessions.retain(|session| {
            now.duration_since(session.used_at) < IDLE_TIMEOUT
                && session.user.as_ref().is_none_or(|user| !user.is_revoked())
        });
        let found = state.sessions.iter().position(|session| is_equal(&session.id, &given))?;
        let session = Session { used_at: now, ..state.sessions.remove(found)? };
        let user = session.user.clone();
        state.sessions.push_back(session);
        Some(user)
    }

    /// Whether people sign in with printed links.
    pub fn has_links(&self) -> bool {
        matches!(self.access, Access::Links(_))
    }

    /// Ends a session.
    pub fn sign_out(&self, session: &str) {
        let given = hashed(session);
        self.lock().sessions.retain(|session| !is_equal(&session.id, &given));
    }

    fn renew_link(&self, state: &mut State) {
        if let Access::Links(links) = &self.access {
            let token = token();
            state.link = Some(hashed(&token));
            links.send_replace(token.to_string());
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// A new random secret.
pub fn token() -> Zeroizing<String> {
    let mut bytes = Zeroizing::new([0; TOKEN_BYTES]);
    rand::fill(&mut *bytes).expect("the system has random bytes");
    Zeroizing::new(BASE64_URL_SAFE_NO_PAD.encode(*bytes))
}

/// Returns whether a text could be the secret of a link.
fn has_form_of_link(text: &str) -> bool {
    BASE64_URL_SAFE_NO_PAD.decode(text).is_ok_and(|bytes| bytes.len() == TOKEN_BYTES)
}

fn hashed(secret: &str) -> [u8; 32] {
    let mut hashed = [0; 32];
    hashed.copy_from_slice(digest(&SHA256, secret.as_bytes()).as_ref());
    hashed
}

fn is_equal(one: &[u8; 32], other: &[u8; 32]) -> bool {
    verify_slices_are_equal(one, other).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    #[test]
    fn a_link_works_once_and_is_replaced() {
        let (links, printed) = watch::channel(String::new());
        let sessions = Sessions::new(Access::Links(links));
        let now = Instant::now();
        let first = printed.borrow().clone();
        let session = sessions.sign_in(&first, None, now).unwrap();
        assert!(sessions.find(&session, now).is_some());
        assert!(matches!(sessions.sign_in(&first, None, now), Err(SignInError::Wrong(_))));
        let second = printed.borrow().clone();
        assert_ne!(first, second);
        assert!(matches!(sessions.sign_in(&second, None, now), Err(SignInError::TooSoon(_))));
        assert!(sessions.sign_in(&second, None, now + REFUSAL_DELAY).is_ok());
    }

    #[test]
    fn a_password_can_be_used_again() {
        assert!(Password::new("short").is_err());
        let password = Password::new("correct horse battery").unwrap();
        let sessions = Sessions::new(Access::Password(password));
        let now = Instant::now();
        assert!(sessions.sign_in("correct horse battery", None, now).is_ok());
        assert!(sessions.sign_in("correct horse battery", None, now).is_ok());
        assert_eq!(
            sessions.sign_in("", None, now).err(),
            Some(SignInError::Wrong("wrong password"))
        );
        assert!(
            sessions.sign_in("correct horse battery", "192.0.2.1".parse().ok(), now).is_ok(),
            "from another address"
        );
    }

    #[test]
    fn a_session_ends_when_it_is_idle_or_signed_out() {
        let password = Password::new("correct horse battery").unwrap();
        let sessions = Sessions::new(Access::Password(password));
        let start = Instant::now();
        let one = sessions.sign_in("correct horse battery", None, start).unwrap();
        let two = sessions.sign_in("correct horse battery", None, start).unwrap();
        assert!(sessions.find(&one, start + 6 * DAY).is_some());
        assert!(sessions.find(&two, start + 8 * DAY).is_none(), "idle");
        assert!(sessions.find(&one, start + 8 * DAY).is_some());
        sessions.sign_out(&one);
        assert!(sessions.find(&one, start + 8 * DAY).is_none());
        assert!(sessions.find("", start).is_none());
    }

    #[test]
    fn the_oldest_session_makes_room() {
        let password = Password::new("correct horse battery").unwrap();
        let sessions = Sessions::new(Access::Password(password));
        let now = Instant::now();
        let sign_in = || sessions.sign_in("correct horse battery", None, now).unwrap();
        let first = sign_in();
        let others: Vec<_> = (0..SESSIONS_MAX).map(|_| sign_in()).collect();
        assert!(sessions.find(&first, now).is_none());
        assert!(others.iter().all(|session| sessions.find(session, now).is_some()));
    }
}
