//! A client's part of a sign-in with a browser. The manager talks to the provider.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use skep_ca::users::credential_digest;
use skep_proto::skep::{GetDeviceCodeRequest, GetSignInUrlRequest, SignInRequest};

use crate::query::parameter;

/// Why the query with which a browser has returned cannot complete a sign-in.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    #[error("this answer belongs to another sign-in; try again")]
    OtherAttempt,
    #[error("provider {provider} refused the sign-in: {reason}")]
    Refused { provider: String, reason: String },
}

/// One sign-in. Its state, nonce and code verifier all follow from its secret.
pub struct Attempt {
    pub provider: String,
    /// Where the provider sends the browser back to.
    pub redirect_uri: String,
    pub secret: String,
}

impl Attempt {
    /// Starts an attempt with a new random secret.
    pub fn new(provider: String, redirect_uri: String) -> Attempt {
        Attempt {
            provider,
            redirect_uri,
            secret: BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()),
        }
    }

    /// Builds the request for the URL of the provider's sign-in page.
    pub fn url_request(&self) -> GetSignInUrlRequest {
        GetSignInUrlRequest {
            provider: self.provider.clone(),
            redirect_uri: self.redirect_uri.clone(),
            state: self.derived("state"),
            nonce: self.derived("nonce"),
            code_challenge: hashed(&self.derived("verifier")),
        }
    }

    /// Returns whether a browser that comes back with this query was sent by this attempt.
    pub fn is_own(&self, query: &str) -> bool {
        parameter(query, "state") == Some(self.derived("state"))
    }

    /// Builds the request that completes the sign-in, from the query with which the browser has
    /// returned.
    pub fn sign_in_request(&self, query: &str) -> Result<SignInRequest, SignInError> {
        if !self.is_own(query) {
            return Err(SignInError::OtherAttempt);
        }
        let Some(code) = parameter(query, "code") else {
            let why = parameter(query, "error_description").or_else(|| parameter(query, "error"));
            return Err(SignInError::Refused {
                provider: self.provider.clone(),
                reason: why.unwrap_or_default(),
            });
        };
        Ok(SignInRequest {
            id_token: String::new(),
            device_code: String::new(),
            provider: self.provider.clone(),
            code,
            code_verifier: self.derived("verifier"),
            redirect_uri: self.redirect_uri.clone(),
            nonce: self.derived("nonce"),
        })
    }

    /// Builds the request for a code that the person enters on another device.
    pub fn device_code_request(&self) -> GetDeviceCodeRequest {
        let GetSignInUrlRequest { provider, code_challenge, .. } = self.url_request();
        GetDeviceCodeRequest { provider, code_challenge }
    }

    /// Builds the request that completes the sign-in once the person has entered the device code.
    pub fn device_sign_in_request(&self, device_code: String) -> SignInRequest {
        SignInRequest {
            provider: self.provider.clone(),
            device_code,
            code_verifier: self.derived("verifier"),
            ..Default::default()
        }
    }

    fn derived(&self, purpose: &str) -> String {
        hashed(&format!("{purpose} {}", self.secret))
    }
}

fn hashed(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(credential_digest(text.as_bytes()))
}
