//! Validates ID tokens, and reads the user and the groups from their claims.

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, Header, Validation, errors::ErrorKind, jwk::Jwk,
};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Map, Value};
use skep_objects::quote::bare;
use skep_proto::skep::IdentityProvider;
use tonic::Status;

/// The longest name of a group, or of a user at a provider.
pub const CLAIM_BYTES_MAX: usize = 255;

/// The bytes that are escaped in a name, besides those that are not ASCII.
const NOT_VISIBLE: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The longest token. One with a thousand groups fits.
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// The advice for a provider that signs with the client's secret.
pub(super) const SET_SIGNING_KEY: &str =
    "at the provider, choose RS256 or ES256 for ID tokens (in Authentik, select a Signing Key)";
/// The advice for a provider that does not verify addresses.
pub const VERIFY_EMAIL: &str = "let the provider send email_verified: true (in Authentik, by a \
    scope mapping; in Entra ID, add the claim xms_edov), or add it with --user-claim sub";

/// The person or pipeline that has signed in.
pub struct Person {
    /// The user name. It has only visible ASCII characters, because it becomes a part of tokens.
    pub name: String,
    pub groups: Vec<String>,
    /// Whether the name is an address that anybody may claim, and so has the subject added.
    pub is_unverified: bool,
}

/// The claims of a valid token.
pub(super) struct Claims(Map<String, Value>);

pub(super) fn invalid(why: &str) -> Status {
    Status::unauthenticated(format!("the ID token is not valid: {why}"))
}

pub(super) fn header(token: &str) -> Result<Header, Status> {
    let header = (token.len() <= TOKEN_BYTES_MAX).then(|| jsonwebtoken::decode_header(token).ok());
    let header = header.flatten().ok_or_else(|| invalid("it is not a signed JWT"))?;
    if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
        return Err(invalid(&format!("it is signed with {:?}; {SET_SIGNING_KEY}", header.alg)));
    }
    Ok(header)
}

/// Finds the CI provider that matches the issuer and the audience that a token claims. The
/// signature is not verified here.
pub fn issuer_of(
    token: &str,
    providers: impl Iterator<Item = IdentityProvider>,
) -> Result<IdentityProvider, Status> {
    header(token)?;
    let claims = Claims(
        jsonwebtoken::dangerous::insecure_decode_claims(token)
            .map_err(|_| invalid("its claims cannot be read"))?,
    );
    let (issuer, audiences) = (claims.text("iss").unwrap_or_default(), claims.texts("aud"));
    let mut providers =
        providers.filter(|provider| !provider.is_interactive && provider.issuer == issuer);
    providers.find(|provider| audiences.contains(&provider.client_id)).ok_or_else(|| {
        invalid(&format!(
            "no provider with --ci has its issuer {} and its audience {}",
            bare(issuer),
            bare(&audiences.join(", "))
        ))
    })
}

/// Returns `None` if none of the keys has signed the token.
pub(super) fn validate(
    token: &str,
    header: &Header,
    keys: &[Jwk],
    provider: &IdentityProvider,
) -> Result<Option<Claims>, Status> {
    let mut validation = Validation::new(header.alg);
    validation.set_issuer(&[&provider.issuer]);
    validation.set_audience(&[&provider.client_id]);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    validation.validate_nbf = true;
    let keys = keys.iter().filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    // Whoever can read a published secret could sign with it.
    let keys = keys
        .filter_map(|key| DecodingKey::from_jwk(key).ok())
        .filter(|key| key.family() != AlgorithmFamily::Hmac);

    for key in keys {
        match jsonwebtoken::decode(token, &key, &validation).map_err(|error| error.into_kind()) {
            Ok(decoded) => return Ok(Some(Claims(decoded.claims))),
            Err(ErrorKind::ExpiredSignature) => {
                return Err(invalid("it has expired; get a new one, and check the clocks"));
            }
            Err(
                other @ (ErrorKind::InvalidIssuer
                | ErrorKind::InvalidAudience
                | ErrorKind::ImmatureSignature
                | ErrorKind::MissingRequiredClaim(_)),
            ) => return Err(invalid(&format!("{other:?}"))),
            Err(_) => {}
        }
    }
    Ok(None)
}

impl Claims {
    /// A claim by its name, or by a path such as `realm_access.roles`.
    fn get(&self, name: &str) -> Option<&Value> {
        let (first, rest) = name.split_once('.').unwrap_or((name, ""));
        self.0
            .get(name)
            .or_else(|| rest.split('.').try_fold(self.0.get(first)?, |value, key| value.get(key)))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    fn texts(&self, name: &str) -> Vec<String> {
        let values = self.get(name).map_or(&[][..], |value| {
            value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
        });
        values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub fn is_complete(&self, provider: &IdentityProvider) -> bool {
        self.get(&provider.user_claim).is_some() && self.get(&provider.groups_claim).is_some()
    }

    /// Whether the provider has verified the email address; `None` if it does not say.
    pub fn is_email_verified(&self) -> Option<bool> {
        let is_true =
            |value: &Value| *value == true || *value == "true" || *value == "1" || *value == 1;
        // Entra ID has only the second claim.
        self.get("email_verified")
            .map(is_true)
            .or(self.get("xms_edov").map(is_true).filter(|is| *is))
    }

    /// Adds the claims that the token lacks, if they are about the same user.
    pub fn add_user_info(&mut self, info: Value) {
        if let Value::Object(mut info) = info
            && info.get("sub") == self.0.get("sub")
        {
            if self.0.get("email").is_some_and(|claimed| Some(claimed) != info.get("email")) {
                info.retain(|name, _| name != "email_verified" && name != "xms_edov");
            }
            for (name, value) in info {
                self.0.entry(name).or_insert(value);
            }
        }
    }

    pub fn person(&self, provider: &IdentityProvider) -> Result<Person, Status> {
        let claim = &provider.user_claim;
        let name = self.text(claim).filter(|name| (1..=CLAIM_BYTES_MAX).contains(&name.len()));
        let name = name.ok_or_else(|| {
            invalid(&format!(
                "it has no claim {}; check the provider's --scope and --user-claim",
                bare(claim)
            ))
        })?;
        let is_verified = self.is_email_verified();
        if claim == "email" && is_verified == Some(false) {
            return Err(invalid(&format!(
                "the provider has not verified its email address; {VERIFY_EMAIL}"
            )));
        }
        let is_trusted = |claim: &str| claim != "email" || is_verified == Some(true);
        // Such a person has the roles of their groups, but not those of the address.
        let name = if is_trusted(claim) {
            name.to_owned()
        } else {
            let subject = self.text("sub").filter(|subject| subject.len() <= CLAIM_BYTES_MAX);
            format!("{name}#{}", subject.ok_or_else(|| invalid("its subject is too long"))?)
        };
        let mut groups = self.texts(&provider.groups_claim);
        groups.retain(|_| is_trusted(&provider.groups_claim));
        Ok(Person {
            name: utf8_percent_encode(&name, NOT_VISIBLE).to_string(),
            groups,
            is_unverified: !is_trusted(claim),
        })
    }
}
