//! Tests of the device flow, from code to token.

use serde_json::json;
use tributary_control_plane::identity::sign_in::Secret;
use tributary_control_plane::identity::sign_in::codes::allowed_until;
use tributary_control_plane::unix_now;
use tributary_store::access::codes::MAX_WRONG_CODES;
use tributary_store::access::sessions::StoredSession;
use tributary_transport::EnrolmentToken;

use super::scene::{Page, SignInFixture, WITH_SECRET};

/// Starts a device flow and returns its code and secret.
async fn begin(scene: &SignInFixture) -> (String, String) {
    let begun = scene.post("/connect/begin", "", "machine=%3Cb%3Edesk%1B").await;
    (
        begun.text_after("\"code\":\"", '"').to_owned(),
        begun.text_after("\"secret\":\"", '"').to_owned(),
    )
}

async fn poll(scene: &SignInFixture, secret: &str) -> Page {
    scene.post("/connect/answer", "", &format!("secret={secret}")).await
}

async fn enter_code(scene: &SignInFixture, session: &str, code: &str, decision: &str) -> Page {
    let page = scene.get("/connect", session).await;
    let token = page.text_after("name=\"token\" value=\"", '"');
    scene.post("/connect", session, &format!("token={token}&code={code}&decision={decision}")).await
}

#[tokio::test]
async fn device_flow_issues_one_token_after_user_approval() {
    let scene = SignInFixture::start(WITH_SECRET).await;
    let ada = scene.sign_in("", json!({"groups": ["research", "audit"]})).await;
    let ((code, secret), session) = (begin(&scene).await, ada.session());
    scene.get("/connect", &session).await.assert_contains("role=auditor\">Connect as auditor");
    let allow = format!("code={code}&decision=allow");
    for cookie in ["", session.as_str()] {
        assert_eq!(
            scene.post("/connect", cookie, &allow).await.status(),
            403,
            "a form without its CSRF token must be refused"
        );
    }
    let confirmation = enter_code(&scene, &session, &code, "").await;
    for expected in [ada.member(), "12 hours", "&lt;b&gt;desk?", "started it yourself"] {
        confirmation.assert_contains(expected);
    }
    poll(&scene, &secret).await.assert_contains("\"waiting\"");
    enter_code(&scene, &session, &code, "allow").await.assert_contains("is allowed");
    poll(&scene, &code).await.assert_contains("\"over\"");
    let allowed = poll(&scene, &secret).await;
    let token = EnrolmentToken::parse(allowed.text_after("\"token\":\"", '"')).unwrap();
    assert_eq!(token.member().to_string(), ada.member());
    assert!(allowed_until(&scene.store, &token).await.unwrap().is_some());
    poll(&scene, &secret).await.assert_contains("\"over\"");
    enter_code(&scene, &session, &code, "allow").await.assert_contains("No command is waiting");

    let (code, secret) = begin(&scene).await;
    enter_code(&scene, &session, &code, "deny").await.assert_contains("is denied");
    poll(&scene, &secret).await.assert_contains("\"denied\"");
    let audit_log = scene.audit_log().await;
    assert!(
        audit_log.contains("command-allowed") && audit_log.contains("command-denied"),
        "{audit_log}"
    );
    assert!(!audit_log.contains(&code) && !audit_log.contains(&secret));
}

#[tokio::test]
async fn wrong_codes_are_rate_limited_and_old_sessions_cannot_approve() {
    let scene = SignInFixture::start(WITH_SECRET).await;
    let (ada, (code, secret)) = (scene.sign_in("", json!({})).await, begin(&scene).await);
    let (member, now) = (ada.member().to_owned(), unix_now());
    let old =
        StoredSession { member, since: now - 3600, ends_at: now + 3600, is_single_sign_on: true };
    scene.store.put_session(&Secret::new("old").hash("session"), &old).await.unwrap();
    let again = enter_code(&scene, "tributary-portal=old", &code, "allow").await;
    again.assert_contains("/sign-in?next=/connect&amp;role=researcher");
    enter_code(&scene, &ada.session(), "1234", "").await.assert_contains("eight letters");
    for _ in 0..MAX_WRONG_CODES {
        assert_eq!(enter_code(&scene, &ada.session(), "BBBB-BBBB", "allow").await.status(), 404);
    }
    let again = scene.sign_in("", json!({})).await;
    assert_eq!(enter_code(&scene, &again.session(), &code, "allow").await.status(), 429);
    poll(&scene, &secret).await.assert_contains("\"waiting\"");
}
