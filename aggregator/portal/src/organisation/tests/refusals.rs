//! Tests of sign-ins that must be refused.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tributary_control_plane::unix_now;

use super::fixture::{Page, SignInFixture, WITH_SECRET};
use crate::fixtures::sign_in::Key;

/// Signs in with the ID token that `sign` creates from the default claims.
async fn signed_by(fixture: &SignInFixture, sign: impl Fn(&Value) -> String) -> Page {
    let (query, cookie) = fixture.visit_provider("", &json!({}), sign).await;
    fixture.callback(&query, &cookie).await
}

#[tokio::test]
async fn id_token_with_invalid_claims_or_no_role_is_refused() {
    let (fixture, now) = (SignInFixture::start(WITH_SECRET).await, unix_now());
    for (changes, expected) in [
        (json!({"aud": "payroll"}), "another application"),
        (json!({"aud": null}), "another application"),
        (json!({"aud": ["tributary", "payroll"]}), "another application"),
        (json!({"azp": "payroll"}), "another application"),
        (json!({"aud": "payroll", "azp": "tributary"}), "another application"),
        (json!({"iss": "https://other.example"}), "another issuer"),
        (json!({"nonce": "00"}), "another sign-in"),
        (json!({"nonce": null}), "another sign-in"),
        (json!({"iat": now + 3600, "exp": now + 3900}), "minutes in the future"),
        (json!({"iat": now - 3600, "exp": now + 3600}), "minutes in the past"),
        (json!({"iat": now - 400, "exp": now - 200}), "clocks"),
        (json!({"nbf": now + 3600}), "clocks"),
        (json!({"iat": -1e300}), "clocks"),
        (json!({"exp": null}), "lacks an issue time"),
        (json!({"sub": ""}), "has no valid subject"),
    ] {
        fixture.sign_in("", changes).await.assert_refused(expected);
    }
    assert_eq!(
        fixture.audit_log().await,
        "",
        "invalid tokens must not be written to the audit log"
    );
    for (changes, expected) in [
        (json!({"groups": ["staff", "Research"]}), "none of your groups grants a role"),
        (json!({"groups": null}), "lists no groups"),
        (json!({"groups": null, "_claim_names": {"groups": "a"}}), "more groups than"),
        (json!({"groups": ["ops"], "amr": ["pwd"]}), "Operators have to sign in with"),
    ] {
        fixture.sign_in("", changes).await.assert_refused(expected);
    }
    fixture
        .sign_in("role=operator", json!({"amr": ["mfa"]}))
        .await
        .assert_refused("the role operator");
    assert_eq!(
        fixture.audit_log().await,
        "",
        "refusals of unknown users must not be written to the audit log"
    );
    assert!(fixture.store.accounts().await.unwrap().is_empty());
    // A token for several audiences is accepted if `azp` names this client. `session` asserts a successful sign-in.
    let shared = json!({"aud": ["tributary", "payroll"], "azp": "tributary", "iat": now - 300});
    fixture.sign_in("", shared).await.session();
}

#[tokio::test]
async fn id_token_must_be_signed_by_a_currently_published_key() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    // `forged` has the same key ID as the provider's key `first`, but is a different key.
    let (first, forged, next) = (fixture.provider.key.clone(), Key::new("first"), Key::new("next"));
    let encoded = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
    let unsigned =
        |claims: &Value| format!("{}.{}.", encoded(&json!({"alg": "none"})), encoded(claims));
    signed_by(&fixture, unsigned).await.assert_refused("not signed by RSA");
    fixture
        .provider
        .responses()
        .keys
        .push(json!({"kty": "oct", "k": URL_SAFE_NO_PAD.encode([7; 32])}));
    let shared = EncodingKey::from_secret(&[7; 32]).unwrap();
    let by_hmac =
        |claims: &Value| jsonwebtoken::encode(&Header::default(), claims, &shared).unwrap();
    signed_by(&fixture, by_hmac).await.assert_refused("not signed by RSA");
    signed_by(&fixture, |_| "junk".to_owned()).await.assert_refused("not signed by RSA");
    signed_by(&fixture, |claims| forged.sign(claims))
        .await
        .assert_refused("no key of the provider");
    signed_by(&fixture, |claims| next.sign(claims)).await.assert_refused("no key of the provider");
    signed_by(&fixture, |claims| first.sign(claims)).await.session();

    fixture.provider.responses().keys = vec![next.public()];
    signed_by(&fixture, |claims| next.sign(claims)).await.session();
    signed_by(&fixture, |claims| first.sign(claims)).await.assert_refused("no key of the provider");
    // A key that is published for encryption must not verify signatures.
    fixture.provider.responses().keys[0]["use"] = "enc".into();
    signed_by(&fixture, |claims| next.sign(claims)).await.assert_refused("no key of the provider");
}

#[tokio::test]
async fn callback_is_single_use_and_bound_to_the_initiating_browser() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let begin_sign_in = async || {
        fixture.visit_provider("", &json!({}), |claims| fixture.provider.key.sign(claims)).await
    };
    let ((query, cookie), (other_query, other_cookie)) =
        (begin_sign_in().await, begin_sign_in().await);
    for wrong in ["", other_cookie.as_str(), cookie.replace("::", ":operator:").as_str()] {
        fixture.callback(&query, wrong).await.assert_refused("not started in this browser");
    }
    // With a wrong `state`, the error text may come from an attacker, so the page must not show it.
    let wrong_state_page = fixture.callback("error=call+555&state=00", &cookie).await;
    assert!(
        wrong_state_page.status() == 400 && !wrong_state_page.0.contains("call 555"),
        "{wrong_state_page:?}"
    );
    let state = query.split_once('&').unwrap().1;
    let declined =
        fixture.callback(&format!("error=no&error_description=%3Cb%3E&{state}"), &cookie).await;
    declined.assert_refused("no (&lt;b&gt;)");
    fixture
        .callback(&format!("{query}&iss=https://other.example"), &cookie)
        .await
        .assert_refused("another issuer");
    // An intercepted authorisation code is used with the attacker's own cookie and `state` parameter.
    let stolen = format!("{}&{state}", other_query.split_once('&').unwrap().0);
    fixture.callback(&stolen, &cookie).await.assert_refused("not started in this browser");
    fixture.callback(&query, &cookie).await.assert_refused("has already ended");
    let (query, cookie) = begin_sign_in().await;
    fixture.callback(&query, &cookie).await.session();
    fixture.callback(&query, &cookie).await.assert_refused("has already ended");
}

#[tokio::test]
async fn unreachable_or_misconfigured_provider_is_reported() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    // `description` is the provider's OpenID discovery document.
    let good = fixture.provider.responses().description.clone();
    for (key, value, expected) in [
        ("issuer", "https://other.example", "the provider reports the issuer"),
        ("token_endpoint", "ftp://127.0.0.1/token", "token_endpoint is not an https"),
        ("authorization_endpoint", "javascript:1", "authorization_endpoint is not an https"),
    ] {
        fixture.provider.responses().description[key] = value.into();
        fixture.get("/sign-in", "").await.assert_refused(expected);
        fixture.provider.responses().description = good.clone();
    }
    fixture.provider.responses().is_unavailable = true;
    fixture.get("/sign-in", "").await.assert_refused("cannot be reached");
    fixture.provider.responses().is_unavailable = false;
    let (query, cookie) =
        fixture.visit_provider("", &json!({}), |claims| fixture.provider.key.sign(claims)).await;
    fixture.provider.responses().is_unavailable = true;
    fixture.callback(&query, &cookie).await.assert_refused("cannot be reached");
    fixture.provider.responses().is_unavailable = false;

    let secret = fixture.folder.path().join("secret");
    tributary_files::save(&secret, b"outdated secret", true).unwrap();
    fixture.sign_in("", json!({})).await.assert_refused("invalid_client");
    std::fs::remove_file(&secret).unwrap();
    let page = fixture.sign_in("", json!({})).await;
    page.assert_refused("log has the reason");
    assert!(!page.0.contains(secret.to_str().unwrap()));
}

#[tokio::test]
async fn client_uses_the_providers_token_endpoint_auth_method() {
    for (settings, method) in [(WITH_SECRET, "client_secret_post"), ("", "none")] {
        let fixture = SignInFixture::start(settings).await;
        fixture.provider.responses().description["token_endpoint_auth_methods_supported"] =
            json!([method]);
        fixture.sign_in("", json!({})).await.session();
    }
}
