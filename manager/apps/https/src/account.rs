//! Creates or changes the swarm's account. The CA is asked at once, so a mistake fails the command.

use instant_acme::{ExternalAccountKey, LetsEncrypt};
use skep_proto::skep::{AcmeAccount, CertificateChange, SetAcmeAccountRequest};
use skep_records::{ReadResult as _, RecordError, https, repair};

use crate::{
    Https, acme,
    error::{Result, invalid},
};

impl Https {
    pub async fn set_account(&self, request: SetAcmeAccountRequest) -> Result<CertificateChange> {
        // A damaged account is replaced: its certificates stay valid without it.
        let old = https::account(&self.store.view()).unreadable_as_absent().unwrap_or_default();
        let mut account = changed(&old, &request)?;
        let binding = Some(request.binding_id)
            .filter(|id| !id.is_empty())
            .map(|id| ExternalAccountKey::new(id, &request.binding_key));
        acme::register(&acme::Client::of(&account).await?, &mut account, binding).await?;
        self.store
            .update(|tx| -> Result<()> {
                Ok(repair(tx, &account)?.apply(tx).map_err(RecordError::from)?)
            })
            .await?;
        let warning = (!old.url.is_empty() && old.directory != account.directory).then(|| {
            "the certificates of the previous CA stay until they are due; to replace them now, \
             run 'skep certificate renew --all'"
                .to_owned()
        });
        Ok(CertificateChange { names: Vec::new(), warnings: Vec::from_iter(warning) })
    }
}

fn changed(old: &AcmeAccount, request: &SetAcmeAccountRequest) -> Result<AcmeAccount> {
    let directory = match request.directory.as_deref().unwrap_or(&old.directory) {
        "" | "letsencrypt" => LetsEncrypt::Production.url(),
        "letsencrypt-staging" => LetsEncrypt::Staging.url(),
        url => url,
    };
    // Only the address carries over to another CA.
    let mut kept = if directory == old.directory { old.clone() } else { AcmeAccount::default() };
    let email = request.email.as_deref().unwrap_or(&old.email).trim();
    if !email.contains('@') || email.contains([' ', ',', '<']) {
        return Err(invalid("the CA needs one email address; give it with --email"));
    }
    // Another key for external account binding asks for another account.
    if !request.binding_id.is_empty() {
        if !kept.binding_id.is_empty() && kept.binding_id != request.binding_id {
            kept.url.clear();
        }
        kept.binding_id.clone_from(&request.binding_id);
    }
    Ok(AcmeAccount {
        directory: directory.to_owned(),
        email: email.to_owned(),
        roots: request.roots.clone().unwrap_or(kept.roots),
        profile: request.profile.clone().unwrap_or(kept.profile),
        ..kept
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_binding_gives_another_account() {
        for (stored, given, url) in
            [("k1", "k1", "u"), ("k1", "", "u"), ("", "k1", "u"), ("k1", "k2", "")]
        {
            let old = AcmeAccount {
                directory: "https://ca.test".into(),
                email: "a@a.org".into(),
                url: "u".into(),
                binding_id: stored.into(),
                ..Default::default()
            };
            let request = SetAcmeAccountRequest { binding_id: given.into(), ..Default::default() };
            assert_eq!(changed(&old, &request).unwrap().url, url, "{stored} {given}");
        }
    }
}
