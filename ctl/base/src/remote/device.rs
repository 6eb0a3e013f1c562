//! The sign-in of a person whose browser is on another machine (RFC 8628).

use std::time::Duration;

use skep_ca::users::UserToken;
use skep_client::sign_in::Attempt;
use skep_proto::skep::SignInRequest;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{login::BROWSER_TIMEOUT, token_of};
use crate::{
    connect::Connection,
    errors::{Failure, one_line},
};

/// The amount by which the polling interval grows when the provider or the manager asks to slow
/// down.
const SLOW_DOWN_STEP: Duration = Duration::from_secs(5);

/// Prints the code, and waits until the person has entered it.
pub(super) async fn sign_in(connection: &Connection, provider: &str) -> Result<UserToken, Failure> {
    let (attempt, mut client) =
        (Attempt::new(provider.to_owned(), String::new()), connection.authentication());
    let code = client.get_device_code(connection.request(attempt.device_code_request())).await;
    let code = code.map_err(Failure::call("sign in"))?.into_inner();
    eprintln!("Sign in at {} with the code {}", one_line(&code.url), one_line(&code.user_code));
    let request = attempt.device_sign_in_request(code.device_code);
    let (started, mut interval) =
        (Instant::now(), Duration::from_secs(code.interval_seconds.clamp(1, 60)));
    while started.elapsed() < BROWSER_TIMEOUT {
        sleep(interval).await;
        match client.sign_in(connection.request(request.clone())).await {
            Err(status) if status.message() == SignInRequest::PENDING => {}
            Err(status)
                if status.message() == SignInRequest::SLOW_DOWN
                    || status.code() == Code::ResourceExhausted =>
            {
                interval += SLOW_DOWN_STEP
            }
            reply => return token_of(reply),
        }
    }
    Err(Failure::Invalid("the code was not entered in time; try again".to_owned()))
}
