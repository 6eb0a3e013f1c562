//! A real CA, through `instant-acme`.

mod check;
mod http_client;
mod pace;
mod registration;

use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error,
    Identifier, NewOrder, Order, OrderStatus, Problem,
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use skep_proto::skep::AcmeAccount;
use tokio::{sync::Mutex, time::sleep};

pub use self::{http_client::Client, registration::register};
use crate::{
    authority::{Authority, CheckProblem, Method, Step, Window},
    error::{HttpsError, Result, invalid, short},
};

/// The maximum number of validation requests for one challenge. step-ca validates once per request,
/// and leaves the challenge pending if it cannot connect.
const VALIDATIONS_MAX: u32 = 3;
const VALIDATION_DELAY: Duration = Duration::from_secs(5);

/// Keeps the client of the account that was used last, so that all orders share its pace.
#[derive(Default)]
pub struct Acme(Mutex<Option<(AcmeAccount, Account)>>);

impl Acme {
    #[cfg(test)]
    pub async fn with_client(client: &Client, account: &AcmeAccount) -> Result<Acme> {
        Ok(Acme(Mutex::new(Some((account.clone(), open(client, account).await?)))))
    }

    async fn client(&self, account: &AcmeAccount) -> Result<Account> {
        let mut cached = self.0.lock().await;
        if let Some((_, client)) = cached.as_ref().filter(|(known, _)| known == account) {
            return Ok(client.clone());
        }
        let client = open(&Client::of(account).await?, account).await?;
        *cached = Some((account.clone(), client.clone()));
        Ok(client)
    }

    async fn resume(&self, account: &AcmeAccount, url: &str) -> Result<Order> {
        Ok(self.client(account).await?.order(url.to_owned()).await?)
    }

    /// Asks for the validation, unless it has begun. Returns the error of one that has failed at
    /// once.
    async fn request_validation(
        &self,
        account: &AcmeAccount,
        url: &str,
        method: Method,
    ) -> Result<Option<Problem>> {
        let mut order = self.resume(account, url).await?;
        let mut authorizations = order.authorizations();
        let missing = || no_challenge(method);
        let mut authorization = authorizations.next().await.ok_or_else(missing)??;
        if authorization.status != AuthorizationStatus::Pending {
            return Ok(None);
        }
        let mut challenge = authorization.challenge(challenge_type(method)).ok_or_else(missing)?;
        if challenge.status != ChallengeStatus::Pending {
            return Ok(None);
        }
        match challenge.set_ready().await {
            Ok(()) => Ok(None),
            Err(Error::Api(problem)) => Ok(Some(problem)),
            Err(error) => Err(error.into()),
        }
    }
}

async fn open(client: &Client, account: &AcmeAccount) -> Result<Account> {
    let (url, directory) = (account.url.clone(), account.directory.clone());
    Ok(client.builder().from_parts(url, account.key[..].into(), directory).await?)
}

#[async_trait::async_trait]
impl Authority for Acme {
    async fn order(
        &self,
        account: &AcmeAccount,
        name: &str,
        replaces: Option<&str>,
    ) -> Result<String> {
        let names = [Identifier::Dns(name.to_owned())];
        let mut order = NewOrder::new(&names);
        if !account.profile.is_empty() {
            order = order.profile(&account.profile);
        }
        if let Some(chain) = replaces {
            order = order.replaces(identifier(chain)?);
        }
        Ok(self.client(account).await?.new_order(&order).await?.url().to_owned())
    }

    async fn poll(&self, account: &AcmeAccount, url: &str, method: Method) -> Result<Step> {
        let mut order = self.resume(account, url).await?;
        match order.state().status {
            OrderStatus::Pending => challenge(&mut order, method).await,
            OrderStatus::Ready => Ok(Step::Finalize),
            OrderStatus::Processing => Ok(Step::Wait),
            OrderStatus::Valid => Ok(order.certificate().await?.map_or(Step::Wait, Step::Issued)),
            OrderStatus::Invalid => {
                // The challenge has the cause.
                challenge(&mut order, method).await?;
                Err(HttpsError::Refused(
                    order.state().error.as_ref().map_or("the order is invalid".into(), describe),
                ))
            }
        }
    }

    async fn validate(&self, account: &AcmeAccount, url: &str, method: Method) -> Result<()> {
        let mut attempts = 1;
        while let Some(problem) = self.request_validation(account, url, method).await? {
            if attempts == VALIDATIONS_MAX {
                return Err(Error::Api(problem).into());
            }
            attempts += 1;
            sleep(VALIDATION_DELAY).await;
        }
        Ok(())
    }

    async fn finalize(&self, account: &AcmeAccount, url: &str, request: &[u8]) -> Result<()> {
        Ok(self.resume(account, url).await?.finalize_csr(request).await?)
    }

    async fn window(&self, account: &AcmeAccount, chain: &str) -> Result<Window> {
        let (info, delay) = self.client(account).await?.renewal_info(&identifier(chain)?).await?;
        let window = info.suggested_window;
        Ok(Window {
            times: window.start.unix_timestamp()..window.end.unix_timestamp(),
            ask_again_seconds: delay.as_secs().try_into().unwrap_or(i64::MAX),
        })
    }

    async fn check(&self, name: &str, token: &str) -> Option<CheckProblem> {
        check::problem(name, token).await
    }
}

/// Returns the next step for the order's challenge. An order has one name, and so one
/// authorization.
async fn challenge(order: &mut Order, method: Method) -> Result<Step> {
    let missing = || no_challenge(method);
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await.ok_or_else(missing)??;
    match authorization.status {
        AuthorizationStatus::Valid => return Ok(Step::Wait),
        AuthorizationStatus::Pending => {}
        _ => {
            let cause =
                authorization.challenges.iter().find_map(|challenge| challenge.error.as_ref());
            return Err(HttpsError::Refused(
                cause.map_or("the authorization has ended".into(), describe),
            ));
        }
    }
    let challenge = authorization.challenge(challenge_type(method)).ok_or_else(missing)?;
    let key_authorization = challenge.key_authorization();
    Ok(Step::Challenge {
        token: challenge.token.clone(),
        answer: match method {
            Method::Http => key_authorization.as_str().to_owned(),
            Method::Dns => key_authorization.dns_value(),
        },
        is_validating: challenge.status != ChallengeStatus::Pending,
    })
}

fn challenge_type(method: Method) -> ChallengeType {
    match method {
        Method::Http => ChallengeType::Http01,
        Method::Dns => ChallengeType::Dns01,
    }
}

fn no_challenge(method: Method) -> HttpsError {
    let kind = match method {
        Method::Http => "HTTP-01",
        Method::Dns => "DNS-01",
    };
    invalid(format!("the CA offers no {kind} challenge for this name; import a certificate"))
}

fn identifier(chain: &str) -> Result<CertificateIdentifier<'static>> {
    let leaf = CertificateDer::from_pem_slice(chain.as_bytes()).map_err(invalid)?;
    Ok(CertificateIdentifier::try_from(&leaf).map_err(invalid)?.into_owned())
}

fn kind(problem: &Problem) -> &str {
    problem.r#type.as_deref().and_then(|urn| urn.rsplit(':').next()).unwrap_or_default()
}

fn describe(problem: &Problem) -> String {
    let advice = match kind(problem) {
        "accountDoesNotExist" => "; register again with 'skep certificate account --email ADDRESS'",
        "externalAccountRequired" => "; give --eab-id and --eab-key-file",
        _ => "",
    };
    short(problem.detail.as_deref().unwrap_or(kind(problem))) + advice
}

fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    short(&skep_ca::error_text::cause(error))
}

impl From<Error> for HttpsError {
    fn from(error: Error) -> HttpsError {
        match error {
            Error::Api(problem) if kind(&problem) == "badNonce" => {
                HttpsError::Busy { peer: "the CA", detail: describe(&problem), seconds: 1 }
            }
            Error::Api(problem) => HttpsError::Refused(describe(&problem)),
            Error::Other(error) => {
                error.downcast().map_or_else(|other| invalid(cause(&*other)), |error| *error)
            }
            Error::Json(_) => {
                invalid("the CA's answer is not ACME; check the URL of its directory")
            }
            error => invalid(short(&error.to_string())),
        }
    }
}
