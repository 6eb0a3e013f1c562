//! Credentials of Docker's clients, and the tokens that registries give for them.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
    prelude::BASE64_STANDARD,
};
use bytes::Bytes;
use http::{
    HeaderValue, Request, Uri,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Deserializer};
use zeroize::Zeroizing;

use skep_docker_json::image::{DOCKER_HUB, ImageReference};

/// Clients write the header with and without padding.
const BASE64_URL: GeneralPurpose = GeneralPurpose::new(
    &alphabet::URL_SAFE,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The name by which token services know Docker's clients.
const CLIENT_ID: &str = "docker";

/// The credentials in the header X-Registry-Auth.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Credentials {
    username: String,
    #[serde(deserialize_with = "wiped")]
    password: Zeroizing<String>,
    serveraddress: String,
    #[serde(deserialize_with = "wiped")]
    identitytoken: Zeroizing<String>,
    #[serde(deserialize_with = "wiped")]
    registrytoken: Zeroizing<String>,
}

fn wiped<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Zeroizing<String>, D::Error> {
    String::deserialize(deserializer).map(Zeroizing::new)
}

impl Credentials {
    /// Reads the header; `None` if it has no credentials.
    pub fn read(header: &str) -> Option<Credentials> {
        Credentials::from_json(&Zeroizing::new(BASE64_URL.decode(header.trim()).ok()?))
    }

    /// Reads the body of a login; `None` if it has no credentials.
    pub fn from_json(json: &[u8]) -> Option<Credentials> {
        let read: Credentials = skep_docker_json::json::read(json).ok()?;
        let is_empty = read.username.is_empty()
            && read.identitytoken.is_empty()
            && read.registrytoken.is_empty();
        (!is_empty).then_some(read)
    }

    /// Whether the credentials are for the image's registry. Some clients leave the server address
    /// empty.
    pub fn are_for(&self, image: &ImageReference) -> bool {
        self.serveraddress.is_empty()
            || host(&self.serveraddress) == host(image.login())
            || host(&self.serveraddress) == host(image.registry())
    }

    /// Returns the registry that the credentials are for, as it is written in image names.
    pub(crate) fn registry(&self) -> String {
        match host(&self.serveraddress).as_str() {
            "" | "index.docker.io" => DOCKER_HUB.to_owned(),
            host => host.to_owned(),
        }
    }

    /// Returns the header for basic authentication.
    pub fn basic(&self) -> Option<HeaderValue> {
        if self.username.is_empty() {
            return None;
        }
        let pair = Zeroizing::new(format!("{}:{}", self.username, *self.password));
        secret(&format!("Basic {}", BASE64_STANDARD.encode(pair.as_bytes())))
    }

    /// Returns the header for a bearer token that the client supplied.
    pub fn registry_token(&self) -> Option<HeaderValue> {
        (!self.registrytoken.is_empty())
            .then(|| secret(&format!("Bearer {}", *self.registrytoken)))
            .flatten()
    }
}

fn host(address: &str) -> String {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    address.split('/').next().unwrap_or_default().to_ascii_lowercase()
}

/// A header that is not written into logs.
fn secret(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Builds the request to a token service.
pub fn token_request(
    realm: &Uri,
    service: &str,
    scope: &str,
    credentials: Option<&Credentials>,
) -> Option<Request<Bytes>> {
    let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    let mut query = format!("service={}", encoded(service));
    if !scope.is_empty() {
        query = format!("{query}&scope={}", encoded(scope));
    }

    // An identity token is an OAuth 2 refresh token, which is posted as a form. A password is sent
    // with basic authentication.
    match credentials {
        Some(own) if !own.identitytoken.is_empty() => {
            let form = format!(
                "grant_type=refresh_token&client_id={CLIENT_ID}&{query}&refresh_token={}",
                encoded(&own.identitytoken)
            );
            let request = Request::post(realm.clone())
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            request.body(form.into()).ok()
        }
        _ => {
            let sign = if realm.query().is_some() { '&' } else { '?' };
            let mut request =
                Request::get(format!("{realm}{sign}{query}")).body(Bytes::new()).ok()?;
            if let Some(basic) = credentials.and_then(Credentials::basic) {
                request.headers_mut().insert(AUTHORIZATION, basic);
            }
            Some(request)
        }
    }
}

/// Extracts the token from the response of a token service, as a `Bearer` header value.
pub fn token(body: &[u8]) -> Option<HeaderValue> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Answer {
        #[serde(deserialize_with = "wiped")]
        token: Zeroizing<String>,
        #[serde(deserialize_with = "wiped")]
        access_token: Zeroizing<String>,
    }
    let answer: Answer = serde_json::from_slice(body).ok()?;
    let token = if answer.token.is_empty() { answer.access_token } else { answer.token };
    (!token.is_empty()).then(|| secret(&format!("Bearer {}", *token))).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(json: &str) -> String {
        BASE64_URL.encode(json)
    }

    #[test]
    fn credentials_are_read_as_clients_send_them() {
        let with_padding = header(r#"{"username":"ann","password":"s:cret"}"#);
        for header in [with_padding.trim_end_matches('='), &with_padding] {
            let read = Credentials::read(header).unwrap();
            assert_eq!(read.basic().unwrap(), "Basic YW5uOnM6Y3JldA==");
        }
        for nothing in ["", "?", &header("{}"), &header("[]"), &header(r#"{"username":""}"#)] {
            assert!(Credentials::read(nothing).is_none(), "{nothing}");
        }
    }

    #[test]
    fn credentials_are_for_the_registry_that_they_name() {
        let are_for = |address: &str, image: &str| {
            let json = format!(r#"{{"username":"ann","serveraddress":"{address}"}}"#);
            let credentials = Credentials::read(&header(&json)).unwrap();
            credentials.are_for(&ImageReference::parse(image).unwrap())
        };
        for (address, image, expected) in [
            ("", "r.example.com/app", true),
            ("r.example.com", "r.example.com/app", true),
            ("https://R.example.com/v2/", "r.example.com/app", true),
            ("r.example.com", "other.example.com/app", false),
            ("r.example.com:5000", "r.example.com/app", false),
            ("https://index.docker.io/v1/", "nginx", true),
            ("docker.io", "docker.io/team/app", true),
            ("https://index.docker.io/v1/", "r.example.com/app", false),
        ] {
            assert_eq!(are_for(address, image), expected, "{address} {image}");
        }
    }
}
