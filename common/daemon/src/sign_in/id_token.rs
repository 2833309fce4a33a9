//! Verifies the provider's signed messages: ID tokens (OpenID Connect Core, 3.1.3.7), UserInfo responses (5.3.2) and
//! logout tokens (Back-Channel Logout, 2.6). No IO: keys and time are passed in.

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation};
use serde_json::{Value, json};

use super::claims::string_values;
use super::refusal::Refusal;
use super::settings::ProviderSettings;

/// Maximum difference between the provider's clock and the local one, in seconds.
pub const MAX_CLOCK_SKEW: i64 = 120;

/// Maximum age of a token, in seconds. Tokens are freshly issued, but Entra ID backdates them by five minutes.
const MAX_AGE: i64 = 600;

/// Maximum length of the `sub` claim, in bytes (OpenID Connect Core, 2).
const MAX_SUBJECT: usize = 255;

/// The member of `events` that makes a token a logout token.
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// Maximum number of keys to try for a token without a key ID.
const MAX_KEYS: usize = 32;

/// Verifies an ID token at `now` (Unix seconds) and returns its claims. `nonce` is the value issued for the sign-in of
/// the browser that presented the authorisation code.
pub fn check(
    token: &str,
    keys: &[Value],
    settings: &ProviderSettings,
    nonce: &str,
    now: i64,
) -> Result<Value, Refusal> {
    let claims = verify_signature(token, keys)?;
    check_issuer_and_audience(&claims, settings)?;
    if claims.get("nonce").and_then(Value::as_str) != Some(nonce) {
        return Err(Refusal::Token("it belongs to another sign-in"));
    }
    check_time(&claims, now)?;
    subject(&claims)?;
    Ok(claims)
}

/// Returns the claims of a UserInfo response, which is JSON or a signed JWT. The response's subject must match that of
/// the ID token.
pub fn check_user_info(
    body: &[u8],
    keys: &[Value],
    settings: &ProviderSettings,
    id_token: &Value,
) -> Result<Value, Refusal> {
    let claims = match serde_json::from_slice::<Value>(body) {
        Ok(claims) => claims,
        Err(_) => {
            let claims = verify_signature(String::from_utf8_lossy(body).trim(), keys);
            let claims = claims.map_err(|_| {
                Refusal::misconfigured(
                    "the provider's UserInfo is neither JSON nor signed with one of its keys",
                )
            })?;
            check_issuer_and_audience(&claims, settings)?;
            claims
        }
    };
    if claims.get("sub") != id_token.get("sub") {
        return Err(Refusal::Token("UserInfo describes another person"));
    }
    Ok(claims)
}

/// Verifies a logout token, and returns its subject and its issue time in Unix seconds.
pub fn check_logout(
    token: &str,
    keys: &[Value],
    settings: &ProviderSettings,
    now: i64,
) -> Result<(String, i64), Refusal> {
    logout_claims(&verify_signature(token, keys)?, settings, now)
}

/// Checks everything in a logout token except its signature, so that an obviously invalid token is rejected without
/// fetching the provider's keys.
pub fn precheck_logout(token: &str, settings: &ProviderSettings, now: i64) -> Result<(), Refusal> {
    header(token)?;
    let claims = jsonwebtoken::dangerous::insecure_decode_claims::<Value>(token);
    let claims = claims.map_err(|_| Refusal::Token("it is not a logout token"))?;
    logout_claims(&claims, settings, now).map(drop)
}

fn logout_claims(
    claims: &Value,
    settings: &ProviderSettings,
    now: i64,
) -> Result<(String, i64), Refusal> {
    check_issuer_and_audience(claims, settings)?;
    let event = claims.get("events").and_then(|events| events.get(LOGOUT_EVENT));
    if !event.is_some_and(Value::is_object) || claims.get("nonce").is_some() {
        return Err(Refusal::Token("it is not a logout token"));
    }
    check_time(claims, now)?;
    let issued_at = claims.get("iat").and_then(Value::as_f64).map_or(now, |at| at as i64);
    Ok((subject(claims)?.to_owned(), issued_at))
}

/// Checks that a token names the identity provider as its issuer, and the configured OpenID Connect client ID as its
/// audience.
fn check_issuer_and_audience(claims: &Value, settings: &ProviderSettings) -> Result<(), Refusal> {
    if claims.get("iss").and_then(Value::as_str) != Some(settings.issuer.as_str()) {
        return Err(Refusal::Token("it names another issuer"));
    }
    let audiences = string_values(claims.get("aud"));
    let is_for_this_client = match claims.get("azp") {
        Some(party) => party.as_str() == Some(settings.client.as_str()),
        None => audiences.len() == 1,
    };
    if !is_for_this_client || !audiences.contains(&settings.client) {
        return Err(Refusal::Audience);
    }
    Ok(())
}

fn subject(claims: &Value) -> Result<&str, Refusal> {
    let is_subject =
        |sub: &&str| (1..=MAX_SUBJECT).contains(&sub.len()) && !sub.contains(char::is_control);
    claims
        .get("sub")
        .and_then(Value::as_str)
        .filter(is_subject)
        .ok_or(Refusal::Token("it has no valid subject"))
}

/// The header of a token, if its algorithm is accepted.
fn header(token: &str) -> Result<Header, Refusal> {
    // Reject HMAC, with which any verifier could forge tokens. The library already fails to parse the algorithm
    // `none`.
    let header = jsonwebtoken::decode_header(token).ok();
    let header = header.filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
    header.ok_or(Refusal::Token("it is not signed by RSA, ECDSA (P-256, P-384) or Ed25519"))
}

/// Verifies a token's signature against `keys` and returns its claims. Keys and URLs embedded in the token are ignored.
fn verify_signature(token: &str, keys: &[Value]) -> Result<Value, Refusal> {
    let header = header(token)?;
    // The callers validate the claims, with a specific error for each.
    let mut signature_only_validation = Validation::new(header.alg);
    signature_only_validation.required_spec_claims.clear();
    (signature_only_validation.validate_exp, signature_only_validation.validate_aud) =
        (false, false);
    let mut candidate_keys = keys.iter().filter_map(|key| key_for(&header, key)).take(MAX_KEYS);
    let token = candidate_keys.find_map(|key| {
        jsonwebtoken::decode::<Value>(token, &key, &signature_only_validation).ok()
    });
    token.map(|token| token.claims).ok_or(Refusal::Token("no key of the provider has signed it"))
}

/// Parses one of the provider's JSON Web Keys, if its `kid`, `use` and `alg` match the token's header.
fn key_for(header: &Header, key: &Value) -> Option<DecodingKey> {
    let allows = |field: &str, wanted: Value| key.get(field).is_none_or(|value| *value == wanted);
    let key_id_matches = header.kid.as_ref().is_none_or(|kid| allows("kid", json!(kid)));
    if !(key_id_matches && allows("use", json!("sig")) && allows("alg", json!(header.alg))) {
        return None;
    }
    let key = DecodingKey::from_jwk(&serde_json::from_value::<Jwk>(key.clone()).ok()?).ok()?;
    (key.family() == header.alg.family()).then_some(key)
}

fn check_time(claims: &Value, now: i64) -> Result<(), Refusal> {
    // Converts a time claim to seconds relative to `now`. The claim may be fractional; the cast saturates.
    let time = |key: &str| Some((claims.get(key)?.as_f64()? as i64).saturating_sub(now));
    let (Some(issued), Some(expires)) = (time("iat"), time("exp")) else {
        return Err(Refusal::Token("it lacks an issue time or an expiry time"));
    };
    if (-MAX_AGE..=MAX_CLOCK_SKEW).contains(&issued)
        && expires > -MAX_CLOCK_SKEW
        && time("nbf").unwrap_or(issued) <= MAX_CLOCK_SKEW
    {
        return Ok(());
    }
    let side = if issued > 0 { "future" } else { "past" };
    // Round to the nearest minute.
    Err(Refusal::Clock { minutes: issued.unsigned_abs().saturating_add(30) / 60, side })
}
