//! Validates ID tokens, and reads the user and the groups from their claims.

use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, errors::ErrorKind, jwk::Jwk};
use serde_json::{Map, Value};
use skep_objects::quote::bare;
use skep_proto::skep::IdentityProvider;
use tonic::Status;

/// The longest name of a group, or of a user at a provider.
pub const CLAIM_BYTES_MAX: usize = 255;

/// The longest token. One with a thousand groups fits.
const TOKEN_BYTES_MAX: usize = 64 << 10;

/// Who has signed in.
pub struct Person {
    /// Of visible ASCII characters, because it is a part of tokens.
    pub name: String,
    pub groups: Vec<String>,
}

/// The claims of a valid token.
pub(super) struct Claims(Map<String, Value>);

fn invalid(why: &str) -> Status {
    Status::unauthenticated(format!("the ID token is not valid: {why}"))
}

pub(super) fn header(token: &str) -> Result<Header, Status> {
    let header = (token.len() <= TOKEN_BYTES_MAX).then(|| jsonwebtoken::decode_header(token).ok());
    header.flatten().ok_or_else(|| invalid("it is not a signed JWT"))
}

/// The provider for pipelines that a token claims to be from, and to be for this swarm.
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

pub(super) fn validate(
    token: &str,
    header: &Header,
    keys: &[Jwk],
    provider: &IdentityProvider,
) -> Result<Claims, Status> {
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
    let mut why = "the provider does not have its key".to_owned();
    for key in keys {
        match jsonwebtoken::decode(token, &key, &validation).map_err(|error| error.into_kind()) {
            Ok(decoded) => return Ok(Claims(decoded.claims)),
            Err(ErrorKind::ExpiredSignature) => {
                return Err(invalid("it has expired; get a new one, and check the clocks"));
            }
            Err(other) => why = format!("{other:?}"),
        }
    }
    Err(invalid(&why))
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

    /// Adds the claims that the token lacks, if they are about the same user.
    pub fn add_user_info(&mut self, info: Value) {
        if let Value::Object(info) = info
            && info.get("sub") == self.0.get("sub")
        {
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
        if claim == "email"
            && self
                .get("email_verified")
                .is_some_and(|is_verified| *is_verified == false || *is_verified == "false")
        {
            return Err(invalid("the provider has not verified its email address"));
        }
        let visible = |byte: u8| {
            if byte.is_ascii_graphic() && byte != b'%' {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        };
        Ok(Person {
            name: name.bytes().map(visible).collect(),
            groups: self.texts(&provider.groups_claim),
        })
    }
}
