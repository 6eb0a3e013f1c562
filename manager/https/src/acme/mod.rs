//! A real CA, through `instant-acme`.

mod check;
mod http_client;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error,
    ExternalAccountKey, Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use skep_proto::skep::AcmeAccount;
use tokio::sync::Mutex;

use self::http_client::builder;
use crate::{
    authority::{Authority, Step, Window},
    error::{HttpsError, Result, invalid},
};

/// The longest text of a CA that is stored.
const TEXT_CHARS_MAX: usize = 400;

/// Keeps the client of the account that was used last.
#[derive(Default)]
pub struct Acme(Mutex<Option<(AcmeAccount, Account)>>);

impl Acme {
    async fn client(&self, account: &AcmeAccount) -> Result<Account> {
        let mut cached = self.0.lock().await;
        if let Some((_, client)) = cached.as_ref().filter(|(known, _)| known == account) {
            return Ok(client.clone());
        }
        let client = open(account).await?;
        *cached = Some((account.clone(), client.clone()));
        Ok(client)
    }

    async fn resume(&self, account: &AcmeAccount, url: &str) -> Result<Order> {
        Ok(self.client(account).await?.order(url.to_owned()).await?)
    }
}

async fn open(account: &AcmeAccount) -> Result<Account> {
    let (url, directory) = (account.url.clone(), account.directory.clone());
    Ok(builder(account).await?.from_parts(url, account.key[..].into(), directory).await?)
}

/// Updates the account's address at the CA, or creates the account if the CA does not know it.
pub async fn register(
    account: &mut AcmeAccount,
    binding: Option<ExternalAccountKey>,
) -> Result<()> {
    let contact = format!("mailto:{}", account.email);
    let contact = [contact.as_str()];
    if !account.url.is_empty() && binding.is_none() {
        let client = open(account).await?;
        match client.update_contacts(&contact).await.map_err(HttpsError::from) {
            Ok(()) => return check_profile(&client, &account.profile),
            Err(HttpsError::Refused(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let new = NewAccount {
        contact: &contact,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (client, credentials) =
        builder(account).await?.create(&new, account.directory.clone(), binding.as_ref()).await?;
    account.url = client.id().to_owned();
    account.key = credentials.private_key().secret_pkcs8_der().to_vec().into();
    check_profile(&client, &account.profile)
}

fn check_profile(client: &Account, profile: &str) -> Result<()> {
    let mut known = Vec::from_iter(client.profiles().map(|profile| profile.name));
    if profile.is_empty() || known.contains(&profile) {
        return Ok(());
    }
    known.sort_unstable();
    Err(invalid(short(&format!("the CA has no profile {profile}; it has: {}", known.join(", ")))))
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

    async fn poll(&self, account: &AcmeAccount, url: &str) -> Result<Step> {
        let mut order = self.resume(account, url).await?;
        match order.state().status {
            OrderStatus::Pending => challenge(&mut order).await,
            OrderStatus::Ready => Ok(Step::Finalize),
            OrderStatus::Processing => Ok(Step::Wait),
            OrderStatus::Valid => Ok(order.certificate().await?.map_or(Step::Wait, Step::Issued)),
            OrderStatus::Invalid => {
                // The challenge has the cause.
                challenge(&mut order).await?;
                Err(HttpsError::Refused(
                    order.state().error.as_ref().map_or("the order is invalid".into(), describe),
                ))
            }
        }
    }

    async fn validate(&self, account: &AcmeAccount, url: &str) -> Result<()> {
        let mut order = self.resume(account, url).await?;
        let mut authorizations = order.authorizations();
        let mut authorization = authorizations.next().await.ok_or_else(no_challenge)??;
        let mut challenge =
            authorization.challenge(ChallengeType::Http01).ok_or_else(no_challenge)?;
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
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

    async fn check(&self, name: &str, token: &str) -> Option<String> {
        check::problem(name, token).await
    }
}

/// An order has one name, and so one authorization.
async fn challenge(order: &mut Order) -> Result<Step> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await.ok_or_else(no_challenge)??;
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
    let challenge = authorization.challenge(ChallengeType::Http01).ok_or_else(no_challenge)?;
    Ok(Step::Challenge {
        token: challenge.token.clone(),
        answer: challenge.key_authorization().as_str().to_owned(),
        is_validating: challenge.status != ChallengeStatus::Pending,
    })
}

fn no_challenge() -> HttpsError {
    invalid("the CA offers no HTTP-01 challenge for this name; import a certificate")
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

fn short(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(TEXT_CHARS_MAX).collect()
}

fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    short(&skep_ca::error_text::cause(error))
}

impl From<Error> for HttpsError {
    fn from(error: Error) -> HttpsError {
        match error {
            Error::Api(problem) if kind(&problem) == "badNonce" => {
                HttpsError::Unavailable(describe(&problem))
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
