//! A provider for tests, on this machine: it checks what a real one checks, and says whatever a test wants.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::{Form, Router};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use url::Url;

use super::secret::challenge;
use crate::unix_now;

/// What it expects of the client `tributary`.
pub const SECRET: &str = "a:b";

/// A signing key with its name.
#[derive(Clone)]
pub struct Key(EncodingKey, &'static str);

impl Key {
    pub fn new(name: &'static str) -> Self {
        let kind = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let pair = EcdsaKeyPair::generate_pkcs8(kind, &SystemRandom::new()).unwrap();
        Self(EncodingKey::from_ec_der(pair.as_ref()), name)
    }

    pub fn public(&self) -> Value {
        let mut key = json!(Jwk::from_encoding_key(&self.0, Algorithm::ES256).unwrap());
        key["kid"] = self.1.into();
        key
    }

    pub fn sign(&self, claims: &Value) -> String {
        let header = Header { kid: Some(self.1.to_owned()), ..Header::new(Algorithm::ES256) };
        jsonwebtoken::encode(&header, claims, &self.0).unwrap()
    }
}

/// What a test may change.
pub struct Says {
    pub description: Value,
    pub keys: Vec<Value>,
    pub is_away: bool,
    /// Calls of the token endpoint.
    pub redeemed: usize,
    /// Challenge and ID token by code.
    codes: BTreeMap<String, (String, String)>,
}

#[derive(Clone)]
pub struct Mock {
    pub issuer: String,
    pub key: Key,
    says: Arc<Mutex<Says>>,
}

impl Mock {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (issuer, key) =
            (format!("http://{}", listener.local_addr().unwrap()), Key::new("first"));
        let description = json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize?tenant=1"),
            "token_endpoint": format!("{issuer}/token"),
            "jwks_uri": format!("{issuer}/keys"),
        });
        let keys = vec![json!({"kty": "of tomorrow"}), key.public()];
        let says = Says { description, keys, is_away: false, redeemed: 0, codes: BTreeMap::new() };
        let mock = Self { issuer, key, says: Arc::new(Mutex::new(says)) };
        let routes = Router::new().fallback(answer).with_state(mock.clone());
        tokio::spawn(tributary_daemon::web::serve(listener, None, routes));
        mock
    }

    pub fn says(&self) -> MutexGuard<'_, Says> {
        self.says.lock().unwrap()
    }

    /// Takes a browser that was sent to `address`; returns the query with which it is sent back. Its token has the claims
    /// of a researcher with these changes, in which null takes one away.
    pub fn log_in(
        &self,
        address: &str,
        changes: &Value,
        sign: impl Fn(&Value) -> String,
    ) -> String {
        let asked: BTreeMap<String, String> =
            Url::parse(address).unwrap().query_pairs().into_owned().collect();
        for (name, value) in
            [("tenant", "1"), ("scope", "openid profile"), ("code_challenge_method", "S256")]
        {
            assert_eq!(asked[name], value);
        }
        let mut claims = json!({
            "iss": self.issuer, "aud": asked["client_id"], "sub": "1", "nonce": asked["nonce"],
            "iat": unix_now(), "exp": unix_now() + 300, "preferred_username": "ada", "groups": ["research"],
        });
        let all = claims.as_object_mut().unwrap();
        all.extend(changes.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        let code = format!("code-{}", asked["nonce"]);
        self.says().codes.insert(code.clone(), (asked["code_challenge"].clone(), sign(&claims)));
        format!("code={code}&state={}", asked["state"])
    }
}

async fn answer(
    State(mock): State<Mock>,
    uri: Uri,
    headers: HeaderMap,
    Form(form): Form<BTreeMap<String, String>>,
) -> (StatusCode, String) {
    let mut says = mock.says();
    let refuse = |error: &str| (StatusCode::BAD_REQUEST, json!({"error": error}).to_string());
    let said = match uri.path() {
        _ if says.is_away => return (StatusCode::BAD_GATEWAY, "<h1>away</h1>".to_owned()),
        "/.well-known/openid-configuration" => says.description.clone(),
        "/keys" => json!({"keys": says.keys}),
        "/token" => {
            says.redeemed += 1;
            let basic = format!("Basic {}", STANDARD.encode("tributary:a%3Ab"));
            let is_client =
                match says.description["token_endpoint_auth_methods_supported"][0].as_str() {
                    Some("none") => form.contains_key("client_id"),
                    Some(_) => form.get("client_secret").is_some_and(|secret| secret == SECRET),
                    None => headers.get("authorization").is_some_and(|header| *header == *basic),
                };
            if !is_client {
                return refuse("invalid_client");
            }
            match says.codes.remove(&form["code"]) {
                Some((own, token)) if own == challenge(&form["code_verifier"]) => {
                    json!({"id_token": token})
                }
                _ => return refuse("invalid_grant"),
            }
        }
        _ => return (StatusCode::NOT_FOUND, String::new()),
    };
    (StatusCode::OK, said.to_string())
}
