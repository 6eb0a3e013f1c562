//! Histories in which a deployer makes random `requests`, while an `administrator` changes its
//! rights and managers fail. The invariants of `access` check the store; this checks the answers.

mod administrator;
pub mod requests;

use std::{fs, path::Path, time::Duration};

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_ca::users::UserToken;
use skep_client::channel::{Channel, OnBehalfOf};
use skep_proto::{
    skep::{GetIdentityRequest, authentication_client::AuthenticationClient},
    swarmkit::Service,
};
use skep_records::users;
use skep_store::{By, View};
use tonic::Status;

use self::{
    administrator::Action,
    requests::{EXCEPTIONS, OTHER_SERVICE, USER},
};
use crate::{
    Simulation, Violation, operator::calls::Call, plan::interval, timeline, world::HostId,
};

const STEPS: u32 = 24;
const STEP_INTERVAL: Duration = Duration::from_millis(400);
/// Clients give up early, so that a history does not spend its time on one manager.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time within which a revocation takes effect, as the manual promises.
const REVOCATION_TIME: Duration = Duration::from_secs(2);

struct History<'s> {
    simulation: &'s mut Simulation,
    token: Option<UserToken>,
    /// The last token that was revoked, and when that was seen.
    revoked: Option<(UserToken, Duration)>,
}

pub fn run(simulation: &mut Simulation, mut rng: StdRng) -> Result<(), Violation> {
    for call in requests::admin_services() {
        simulation.send(call)?.map_err(|status| violation!("setup: {status}"))?;
    }
    let mut history = History { simulation, token: None, revoked: None };
    history.administer(0, Action::Admit)?;
    history.administer(0, Action::Allow(EXCEPTIONS.map(str::to_owned).into()))?;
    history.token.as_ref().ok_or_else(|| violation!("setup: the user has no token"))?;
    history.simulation.faults.start(&history.simulation.world);
    for number in 1..=STEPS {
        history.simulation.run_for(interval(&mut rng, STEP_INTERVAL))?;
        history.step(number, &mut rng)?;
    }
    if history.tables().find_one::<Service>(By::Name(OTHER_SERVICE.to_owned())).is_none() {
        return Err(violation!("isolation: {OTHER_SERVICE} is removed"));
    }
    Ok(())
}

impl History<'_> {
    fn tables(&self) -> View {
        self.simulation.world.committed().expect("the swarm is formed").clone()
    }

    fn step(&mut self, number: u32, rng: &mut StdRng) -> Result<(), Violation> {
        let managers =
            self.simulation.world.daemons().filter(|machine| machine.manager().is_some());
        let Some(host) = managers.map(|machine| machine.host.id).choose(rng) else { return Ok(()) };
        self.try_revoked_token(host)?;
        if rng.random_bool(0.3) {
            self.administer(host, Action::random(&self.tables(), rng))
        } else {
            self.request(host, requests::random(&self.tables(), number, rng))
        }
    }

    fn administer(&mut self, host: HostId, action: Action) -> Result<(), Violation> {
        timeline::record("operator", format_args!("{action:?}"));
        let token = self.call(host, None, |channel| action.send(channel))?.flatten();
        self.token = token.or(self.token.take());
        Ok(())
    }

    /// An acknowledged change is in the audit log of its manager at once.
    fn request(&mut self, host: HostId, call: Call) -> Result<(), Violation> {
        timeline::record("operator", format_args!("{USER}: {call}"));
        let (ledger, recorded) = (self.simulation.operator.shared_ledger(), self.records(host));
        let send = |channel| async move { call.request.send(channel, &ledger).await };
        if self.call(host, self.token.clone(), send)?.is_some() && self.records(host) == recorded {
            return Err(violation!("audit: the last change has no record"));
        }
        Ok(())
    }

    /// The user's successful calls in the audit log of a machine.
    fn records(&self, host: HostId) -> usize {
        let folder = Path::new(&self.simulation.world.machines[host].host.name);
        let log = fs::read_to_string(folder.join("audit/changes.log")).unwrap_or_default();
        let user = format!(r#""user":"{USER}""#);
        log.lines().filter(|line| line.contains(&user) && line.contains(r#""result":"ok""#)).count()
    }

    /// Uses a call that a manager answers without the leader.
    fn try_revoked_token(&mut self, host: HostId) -> Result<(), Violation> {
        let now = self.simulation.world.now();
        let user = users::user(&self.tables(), USER).ok().flatten().unwrap_or_default();
        if let Some(token) = &self.token
            && user.credentials.iter().all(|credential| credential.digest != token.digest()[..])
            && self.revoked.as_ref().is_none_or(|(known, _)| known.digest() != token.digest())
        {
            self.revoked = Some((token.clone(), now));
        }
        let Some((token, _)) = self.revoked.clone().filter(|(_, at)| now >= *at + REVOCATION_TIME)
        else {
            return Ok(());
        };
        let ask = |channel| async {
            AuthenticationClient::new(channel).get_identity(GetIdentityRequest {}).await
        };
        match self.call(host, Some(token), ask)? {
            Some(_) => Err(violation!("revocation: a manager accepts a revoked token")),
            None => Ok(()),
        }
    }

    /// Makes a call as root or with a token, and returns its answer if it succeeds.
    fn call<T: Send + 'static, F>(
        &mut self,
        host: HostId,
        token: Option<UserToken>,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<Option<T>, Violation>
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let user = OnBehalfOf { token, browser: None };
        let answer = self.simulation.ask(host, CLIENT_TIMEOUT, |channel| {
            call(Channel::from(channel).on_behalf_of(&user))
        })?;
        let answer = answer.unwrap_or_else(|| Err(Status::cancelled("no answer")));
        Ok(answer.inspect_err(|status| timeline::record("operator", status.message())).ok())
    }
}
