//! Creates or updates the account at the CA.

use instant_acme::{Account, Error, ExternalAccountKey, Key, NewAccount};
use skep_proto::skep::AcmeAccount;

use super::{http_client::Client, kind, open};
use crate::error::{Result, invalid, short};

/// Updates the account's address at the CA, or creates the account if the CA does not know it.
/// Many CAs accept a `binding` only once, so it is used last, and only for a new account.
pub async fn register(
    client: &Client,
    account: &mut AcmeAccount,
    binding: Option<ExternalAccountKey>,
) -> Result<()> {
    if !account.profile.is_empty() {
        // The library shows the directory only through an account.
        let key = Key::generate_pkcs8()?.1;
        let unknown = client.builder().from_parts(String::new(), key, account.directory.clone());
        check_profile(&unknown.await?, &account.profile)?;
    }
    let contact = format!("mailto:{}", account.email);
    let contact = [contact.as_str()];
    if !account.url.is_empty() {
        match open(client, account).await?.update_contacts(&contact).await {
            Err(Error::Api(problem))
                if !["invalidContact", "unsupportedContact", "badNonce"]
                    .contains(&kind(&problem)) => {}
            outcome => return Ok(outcome?),
        }
    }
    let new = NewAccount {
        contact: &contact,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (created, credentials) =
        client.builder().create(&new, account.directory.clone(), binding.as_ref()).await?;
    account.url = created.id().to_owned();
    account.key = credentials.private_key().secret_pkcs8_der().to_vec().into();
    Ok(())
}

fn check_profile(account: &Account, profile: &str) -> Result<()> {
    let mut known = Vec::from_iter(account.profiles().map(|profile| profile.name));
    if known.contains(&profile) {
        return Ok(());
    }
    known.sort_unstable();
    Err(invalid(short(&format!("the CA has no profile {profile}; it has: {}", known.join(", ")))))
}
