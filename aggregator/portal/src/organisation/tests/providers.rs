//! Tests of differences between providers: groups from the UserInfo endpoint, assurance levels, roles assigned to
//! individual users, client credentials, sign-out.

use axum::http::StatusCode;
use serde_json::{Value, json};
use tributary_control_plane::identity::sign_in::SignIn;
use tributary_control_plane::unix_now;

use super::fixture::{Page, SignInFixture, WITH_SECRET};
use crate::fixtures::sign_in::Key;

/// Starts a fixture whose provider advertises `endpoint` at `path` in its discovery document.
async fn start_with(settings: &str, endpoint: &str, path: &str) -> SignInFixture {
    let fixture = SignInFixture::start(&format!("{WITH_SECRET}\n{settings}")).await;
    fixture.provider.responses().description[endpoint] =
        format!("{}{path}", fixture.provider.issuer).into();
    fixture
}

/// Posts the sign-out form and returns the response.
async fn sign_out(fixture: &SignInFixture, session: &str) -> Page {
    let page = fixture.get("/jobs", session).await;
    let token = format!("token={}", page.text_after("name=\"token\" value=\"", '"'));
    fixture.post("/leave", session, &token).await
}

#[tokio::test]
async fn groups_come_from_user_info_if_the_token_has_none() {
    let fixture = start_with("", "userinfo_endpoint", "/userinfo").await;
    let sign_in_with_userinfo = async |status, body: String| {
        fixture.provider.responses().user_info = (status, body);
        fixture.sign_in("", json!({"groups": null})).await
    };
    let info = json!({"sub": "1", "groups": ["audit"], "iss": fixture.provider.issuer, "aud": "tributary"});
    let auditor = sign_in_with_userinfo(StatusCode::OK, info.to_string()).await;
    assert!(auditor.member().starts_with("auditor/"));
    sign_in_with_userinfo(StatusCode::OK, fixture.provider.key.sign(&info)).await.session();
    let other = json!({"sub": "2", "groups": ["research"]}).to_string();
    sign_in_with_userinfo(StatusCode::OK, other).await.assert_refused("another person");
    // This response is signed with a forged key that has the ID of the provider's key.
    sign_in_with_userinfo(StatusCode::OK, Key::new("first").sign(&info))
        .await
        .assert_refused("neither JSON nor signed");
    sign_in_with_userinfo(StatusCode::SERVICE_UNAVAILABLE, String::new())
        .await
        .assert_refused("cannot be reached");
    assert_eq!(
        fixture.store.groups_of(auditor.member()).await.unwrap(),
        ["audit"],
        "a UserInfo outage must not remove stored groups"
    );
    assert!(
        fixture.sign_in("", json!({})).await.member().starts_with("researcher/"),
        "UserInfo is not needed if the token has groups"
    );

    let fixture = start_with("userinfo = false", "userinfo_endpoint", "/userinfo").await;
    fixture.sign_in("", json!({"groups": null})).await.assert_refused("lists no groups");
}

#[tokio::test]
async fn a_person_gets_a_role_by_subject_or_verified_email_at_the_required_level() {
    // The claim `acr` is the assurance level, and `hd` is the user's domain. `people` maps subjects and email addresses
    // to roles.
    let settings = "acr_values = \"level-2 level-3\"\nrequired_claims = { hd = [\"example.gov\"] }\n\
                    people = { 7 = \"auditor\", \"sub:8@idp\" = \"auditor\", \"Ada@example.gov\" = \"researcher\" }";
    let fixture = SignInFixture::start(&format!("{WITH_SECRET}\n{settings}")).await;
    fixture.get("/sign-in", "").await.assert_contains("&acr_values=level-2+level-3");
    let sign_in = async |changes: Value| {
        let mut claims = json!({
            "groups": null, "acr": "level-3", "hd": "example.gov", "email": "ada@EXAMPLE.gov", "email_verified": true,
        });
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        fixture.sign_in("", claims).await
    };
    assert!(sign_in(json!({})).await.member().starts_with("researcher/"));
    assert!(sign_in(json!({"sub": "7", "email": null})).await.member().starts_with("auditor/"));
    assert!(sign_in(json!({"sub": "8@idp", "email": null})).await.member().starts_with("auditor/"));
    for (changes, expected) in [
        (json!({"sub": "Ada@example.gov", "email": null}), "the subject sub:Ada@example.gov"),
        (json!({"sub": "2", "email": "sub:8@idp"}), "have no role"),
        (json!({"sub": "2", "email_verified": false}), "give one to the subject 2"),
        (json!({"sub": "2", "email_verified": null}), "give one to the subject 2"),
        (json!({"sub": "2", "email": "bob@example.gov"}), "give one to bob@example.gov"),
        (json!({"acr": "level-1"}), "to be level-2 or level-3"),
        (json!({"acr": null}), "to be level-2 or level-3"),
        (json!({"hd": "example.com"}), "to be example.gov"),
    ] {
        sign_in(changes).await.assert_refused(expected);
    }
}

#[tokio::test]
async fn the_check_of_the_settings_finds_a_wrong_secret_and_an_unusable_key() {
    let mut fixture = SignInFixture::start(WITH_SECRET).await;
    let check = async || {
        let sign_in = SignIn::from_config(&fixture.config, fixture.folder.path()).unwrap().unwrap();
        tokio::task::spawn_blocking(move || sign_in.provider.try_provider()).await.unwrap()
    };
    check().await.unwrap();
    tributary_files::save(&fixture.folder.path().join("secret"), b"of last year", true).unwrap();
    assert!(check().await.unwrap_err().contains("sign_in.client_secret_file"));
    let settings = fixture.config.sign_in.as_mut().unwrap();
    settings.provider.client_key_file = settings.provider.client_secret_file.take();
    let error =
        SignIn::from_config(&fixture.config, fixture.folder.path()).err().unwrap().to_string();
    assert!(
        error.contains("must hold an unencrypted PEM key") && !error.contains("last year"),
        "{error}"
    );
}

#[tokio::test]
async fn sign_out_reaches_the_provider_and_next_sign_in_prompts_for_login() {
    for (settings, expected) in [
        ("", "/end?client_id=tributary&id_token_hint=ey"),
        (
            "sign_out = \"client-id\"",
            "/end?client_id=tributary&post_logout_redirect_uri=http%3A%2F%2F127.0.0.1%3A8443%2F\r",
        ),
        ("sign_out = \"local\"", "location: /\r"),
    ] {
        let fixture = start_with(settings, "end_session_endpoint", "/end").await;
        assert!(!fixture.get("/sign-in", "").await.0.contains("prompt"));
        let ada = fixture.sign_in("", json!({})).await;
        fixture.get("/sign-out", &ada.session()).await.assert_contains("location: /\r");
        let signed_out = sign_out(&fixture, &ada.session()).await;
        signed_out.assert_contains("location: /sign-out\r");
        assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 401);
        let sign_out_page =
            fixture.get("/sign-out", &ada.cookie("tributary-id-token").unwrap()).await;
        sign_out_page.assert_contains(expected);
        sign_out_page.assert_contains("tributary-id-token=; Max-Age=0");

        let signed_out_cookie = signed_out.cookie("tributary-signed-out").unwrap();
        fixture.get("/sign-in", &signed_out_cookie).await.assert_contains("&prompt=login");
        let (query, cookie) =
            fixture.visit_provider("", &json!({}), |all| fixture.provider.key.sign(all)).await;
        fixture
            .callback(&query, &format!("{cookie}; {signed_out_cookie}"))
            .await
            .assert_contains("tributary-signed-out=; Max-Age=0");
    }
    let fixture = SignInFixture::start(WITH_SECRET).await;
    fixture.provider.responses().is_unavailable = true;
    fixture.get("/sign-out", "").await.assert_contains("you may still be signed in there");
}

#[tokio::test]
async fn a_logout_token_of_the_provider_ends_the_sessions_of_its_subject() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let (ada, bob) =
        (fixture.sign_in("", json!({})).await, fixture.sign_in("", json!({"sub": "2"})).await);
    // Posts a logout token for Ada (subject 1) with `claim` set to `value`, and returns the HTTP status. Setting `jti`,
    // the token's ID, leaves the claims valid.
    let post = async |key: &Key, claim: &str, value: Value| {
        let mut claims = json!({
            "iss": fixture.provider.issuer, "aud": "tributary", "sub": "1", "iat": unix_now(), "exp": unix_now() + 120,
            "events": {"http://schemas.openid.net/event/backchannel-logout": {}},
        });
        claims[claim] = value;
        fixture
            .post("/sign-in/logout", "", &format!("logout_token={}", key.sign(&claims)))
            .await
            .status()
    };
    let key = &fixture.provider.key;
    // A forged key with the same key ID as the provider's key.
    assert_eq!(post(&Key::new("first"), "jti", json!("1")).await, 400);
    // While the provider is unavailable, a request that needs its keys is answered with 503.
    fixture.provider.responses().is_unavailable = true;
    assert_eq!(post(key, "jti", json!("1")).await, 503);
    assert_eq!(fixture.post("/sign-in/logout", "", "logout_token=text").await.status(), 400);
    for (claim, value) in [
        ("iss", json!("other")),
        ("aud", json!("payroll")),
        ("events", json!({})),
        ("nonce", json!("1")),
        ("iat", json!(5)),
    ] {
        assert_eq!(post(key, claim, value).await, 400, "{claim}");
    }
    fixture.provider.responses().is_unavailable = false;
    assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 200);
    assert_eq!(post(key, "jti", json!("1")).await, 200);
    assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 401);
    assert_eq!(fixture.get("/jobs", &bob.session()).await.status(), 200);
}

#[tokio::test]
async fn a_sign_in_after_an_idle_timeout_prompts_for_login() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let session = fixture.sign_in("", json!({})).await.session();
    assert!(!fixture.get("/sign-in", &session).await.0.contains("prompt"));
    let secret = session.split_once('=').unwrap().1;
    let hash = tributary_daemon::sign_in::Secret::new(secret).hash("session");
    fixture.store.move_session_end(&hash, 0).await.unwrap();
    fixture.get("/sign-in", &session).await.assert_contains("&prompt=login");
}
