//! Sign-ins at a mock that behaves as particular providers are documented to.

use std::sync::Arc;

use axum::{
    Router,
    http::{HeaderMap, StatusCode, Uri},
};
use jsonwebtoken::{Algorithm, EncodingKey, Header, jwk::Jwk};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;

struct Mock {
    issuer: String,
    key: EncodingKey,
    claims: Value,
    needs_basic: bool,
    is_down: bool,
}

fn new_key() -> EncodingKey {
    EncodingKey::from_ec_der(
        &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_der(),
    )
}

impl Mock {
    fn token(&self) -> String {
        let mut claims = json!({ "iss": self.issuer, "aud": "skep", "sub": "u1", "exp": u32::MAX, "nonce": "n", "email": "a@x" });
        claims.as_object_mut().unwrap().extend(self.claims.as_object().unwrap().clone());
        let header = Header { kid: Some("k".into()), ..Header::new(Algorithm::ES256) };
        jsonwebtoken::encode(&header, &claims, &self.key).unwrap()
    }

    fn answer(&self, path: &str, has_basic: bool, form: &str) -> (StatusCode, String) {
        let issuer = &self.issuer;
        let answer = match path {
            _ if self.is_down => return (StatusCode::BAD_GATEWAY, String::new()),
            "/keys" => {
                let mut key = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
                key.common.key_id = Some("k".into());
                json!({ "keys": [key] })
            }
            "/token" if has_basic != self.needs_basic || has_basic == form.contains("client_") => {
                return (
                    StatusCode::UNAUTHORIZED,
                    json!({ "error": "invalid_client" }).to_string(),
                );
            }
            "/token" => json!({ "id_token": self.token() }),
            _ => {
                json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/keys"), "token_endpoint": format!("{issuer}/token") })
            }
        };
        (StatusCode::OK, answer.to_string())
    }
}

async fn start() -> (Arc<Mutex<Mock>>, IdentityProvider) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let provider = IdentityProvider {
        issuer: issuer.clone(),
        client_id: "skep".into(),
        client_secret: "s".into(),
        user_claim: "email".into(),
        groups_claim: "groups".into(),
        ..Default::default()
    };
    let mock = Arc::new(Mutex::new(Mock {
        issuer,
        key: new_key(),
        claims: json!({}),
        needs_basic: true,
        is_down: false,
    }));
    let shared = mock.clone();
    let answer = move |uri: Uri, headers: HeaderMap, form: String| async move {
        shared.lock().answer(uri.path(), headers.contains_key("authorization"), &form)
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    (mock, provider)
}

#[tokio::test]
async fn only_a_verified_address_names_its_owner_with_either_client_authentication() {
    let ((mock, provider), providers) = (start().await, Providers::default());
    let request = SignInRequest { nonce: "n".into(), ..Default::default() };
    for (claims, expected) in [
        (json!({ "email_verified": true, "azp": "skep" }), "a@x"),
        (json!({ "xms_edov": true }), "a@x"),
        (json!({ "xms_edov": false }), "a@x#u1"),
        (json!({}), "a@x#u1"),
        (json!({ "email_verified": false }), "--user-claim sub"),
        (json!({ "aud": ["other", "skep"], "azp": "other" }), "(azp); check --client-id"),
    ] {
        mock.lock().claims = claims;
        for needs_basic in [true, false] {
            mock.lock().needs_basic = needs_basic;
            let person = providers.exchange_code(&provider, &request).await;
            let result =
                person.map_or_else(|status| status.message().to_owned(), |person| person.name);
            assert!(result.ends_with(expected), "{result}");
        }
    }
    let token = jsonwebtoken::encode(
        &Header::default(),
        &json!({}),
        &EncodingKey::from_secret(b"s").unwrap(),
    );
    assert!(
        id_token::header(&token.unwrap()).unwrap_err().message().contains("HS256; at the provider")
    );
}

#[tokio::test]
async fn a_new_key_under_the_same_id_reaches_the_next_leader_during_an_outage() {
    let ((mock, mut provider), leader) = (start().await, Providers::default());
    provider.known_keys = Some(leader.check(&provider).await.unwrap());
    let old = mock.lock().token();
    leader.accept_id_token(&provider, &old).await.unwrap();
    assert_eq!(leader.keys_to_store(&provider), None);
    mock.lock().key = new_key();
    let new = mock.lock().token();
    leader.accept_id_token(&provider, &new).await.unwrap();
    provider.known_keys = leader.keys_to_store(&provider);

    mock.lock().is_down = true;
    let accepts = async |provider: &IdentityProvider, token| {
        Providers::default().accept_id_token(provider, token).await.is_ok()
    };
    assert!(accepts(&provider, &new).await && !accepts(&provider, &old).await);
    provider.known_keys.as_mut().unwrap().fetched_at.as_mut().unwrap().seconds -= 24 * 3600;
    assert!(!accepts(&provider, &new).await);
}
