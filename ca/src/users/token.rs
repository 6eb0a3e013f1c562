//! Tokens of users: `SKEPTKN-1-<digest of the CA>-<secret>-<user>`. With the digest, a client needs
//! nothing else to verify a manager.

use std::{fmt, str::FromStr};

use rand::Rng as _;
use skep_proto::ids::base36;
use zeroize::Zeroizing;

use super::credential_digest;

/// The beginning of every token.
pub const TOKEN_PREFIX: &str = "SKEPTKN-1-";

/// The number of digits of 32 bytes in base 36.
const DIGITS: usize = 50;

/// The SHA-256 of the CA's certificate, in base 36.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaDigest(String);

impl CaDigest {
    /// Computes the digest of a certificate in DER form.
    pub fn of(certificate: &[u8]) -> CaDigest {
        CaDigest(format!("{:0>DIGITS$}", base36(&credential_digest(certificate))))
    }
}

impl FromStr for CaDigest {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<CaDigest, &'static str> {
        let text = text.trim().to_ascii_lowercase();
        if is_number(&text) {
            Ok(CaDigest(text))
        } else {
            Err("write the 50 characters that 'skep whoami' shows on a manager")
        }
    }
}

impl fmt::Display for CaDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn is_number(text: &str) -> bool {
    text.len() == DIGITS
        && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase())
}

/// A well-formed token. It is wiped when dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct UserToken(Zeroizing<String>);

impl UserToken {
    /// Generates a token. The user name must consist of visible ASCII characters.
    pub fn generate(ca: &CaDigest, user: &str) -> UserToken {
        let mut secret = Zeroizing::new([0; 32]);
        rand::rng().fill_bytes(&mut *secret);
        let secret = Zeroizing::new(base36(&*secret));
        UserToken(Zeroizing::new(format!("{TOKEN_PREFIX}{ca}-{:0>DIGITS$}-{user}", *secret)))
    }

    /// Returns the digest of the swarm's CA for users.
    pub fn ca(&self) -> CaDigest {
        CaDigest(self.0[TOKEN_PREFIX.len()..][..DIGITS].to_owned())
    }

    /// Returns the user name in the token, which is not verified.
    pub fn user(&self) -> &str {
        &self.0[TOKEN_PREFIX.len() + 2 * (DIGITS + 1)..]
    }

    /// Returns the digest that managers store in place of the token.
    pub fn digest(&self) -> [u8; 32] {
        credential_digest(self.0.as_bytes())
    }

    /// Returns the token as text, including its secret.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl FromStr for UserToken {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<UserToken, &'static str> {
        let text = text.trim();
        let rest = text
            .strip_prefix(TOKEN_PREFIX)
            .ok_or("a token begins with SKEPTKN-1-; 'skep user token' creates one")?;
        match rest.splitn(3, '-').collect::<Vec<_>>()[..] {
            [ca, secret, user]
                if is_number(ca)
                    && is_number(secret)
                    && !user.is_empty()
                    && user.bytes().all(|byte| byte.is_ascii_graphic()) =>
            {
                Ok(UserToken(Zeroizing::new(text.to_owned())))
            }
            _ => Err("the token is damaged; copy all of it again"),
        }
    }
}

impl fmt::Debug for UserToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UserToken({})", self.user())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_its_ca_and_its_user() {
        let ca = CaDigest::of(b"certificate");
        let token = UserToken::generate(&ca, "ci-shop");
        let read: UserToken = format!(" {}\r\n", token.expose()).parse().unwrap();
        assert_eq!(
            (read.ca(), read.user(), read.digest()),
            (ca.clone(), "ci-shop", token.digest())
        );
        assert_ne!(token, UserToken::generate(&ca, "ci-shop"));
        assert_eq!(ca.to_string().to_uppercase().parse(), Ok(ca));
        for end in 0..=token.expose().len() - "ci-shop".len() {
            assert!(token.expose()[..end].parse::<UserToken>().is_err());
        }
    }
}
