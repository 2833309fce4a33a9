//! Tests of the device flow, from code to token.

use serde_json::json;
use tributary_control_plane::identity::sign_in::Secret;
use tributary_control_plane::identity::sign_in::codes::allowed_until;
use tributary_control_plane::unix_now;
use tributary_store::access::codes::MAX_WRONG_CODES;
use tributary_store::access::sessions::StoredSession;
use tributary_transport::EnrolmentToken;

use super::scene::{Page, Scene, WITH_SECRET};

/// Starts a device flow and returns its code and secret.
async fn begin(scene: &Scene) -> (String, String) {
    let begun = scene.post("/connect/begin", "", "machine=%3Cb%3Edesk%1B").await;
    (begun.after("\"code\":\"", '"').to_owned(), begun.after("\"secret\":\"", '"').to_owned())
}

async fn answer(scene: &Scene, secret: &str) -> Page {
    scene.post("/connect/answer", "", &format!("secret={secret}")).await
}

async fn typed(scene: &Scene, session: &str, code: &str, decision: &str) -> Page {
    let page = scene.get("/connect", session).await;
    let token = page.after("name=\"token\" value=\"", '"');
    scene.post("/connect", session, &format!("token={token}&code={code}&decision={decision}")).await
}

#[tokio::test]
async fn a_command_gets_one_token_after_somebody_has_seen_what_it_asks_for() {
    let scene = Scene::start(WITH_SECRET).await;
    let ada = scene.sign_in("", json!({"groups": ["research", "audit"]})).await;
    let ((code, secret), session) = (begin(&scene).await, ada.session());
    scene.get("/connect", &session).await.assert_contains("role=auditor\">Connect as auditor");
    let allow = format!("code={code}&decision=allow");
    for cookie in ["", session.as_str()] {
        assert_eq!(scene.post("/connect", cookie, &allow).await.status(), 403, "without its token");
    }
    let question = typed(&scene, &session, &code, "").await;
    for words in [ada.member(), "12 hours", "&lt;b&gt;desk?", "started it yourself"] {
        question.assert_contains(words);
    }
    answer(&scene, &secret).await.assert_contains("\"waiting\"");
    typed(&scene, &session, &code, "allow").await.assert_contains("is allowed");
    answer(&scene, &code).await.assert_contains("\"over\"");
    let allowed = answer(&scene, &secret).await;
    let token = EnrolmentToken::parse(allowed.after("\"token\":\"", '"')).unwrap();
    assert_eq!(token.member().to_string(), ada.member());
    assert!(allowed_until(&scene.store, &token).await.unwrap().is_some());
    answer(&scene, &secret).await.assert_contains("\"over\"");
    typed(&scene, &session, &code, "allow").await.assert_contains("No command is waiting");

    let (code, secret) = begin(&scene).await;
    typed(&scene, &session, &code, "deny").await.assert_contains("is denied");
    answer(&scene, &secret).await.assert_contains("\"denied\"");
    let record = scene.audit_log().await;
    assert!(record.contains("command-allowed") && record.contains("command-denied"), "{record}");
    assert!(!record.contains(&code) && !record.contains(&secret));
}

#[tokio::test]
async fn codes_are_not_guessed_nor_allowed_by_an_old_session() {
    let scene = Scene::start(WITH_SECRET).await;
    let (ada, (code, secret)) = (scene.sign_in("", json!({})).await, begin(&scene).await);
    let (member, now) = (ada.member().to_owned(), unix_now());
    let old =
        StoredSession { member, since: now - 3600, ends_at: now + 3600, is_single_sign_on: true };
    scene.store.put_session(&Secret::new("old").hash("session"), &old).await.unwrap();
    let again = typed(&scene, "tributary-portal=old", &code, "allow").await;
    again.assert_contains("/sign-in?next=/connect&amp;role=researcher");
    typed(&scene, &ada.session(), "1234", "").await.assert_contains("eight letters");
    for _ in 0..MAX_WRONG_CODES {
        assert_eq!(typed(&scene, &ada.session(), "BBBB-BBBB", "allow").await.status(), 404);
    }
    let again = scene.sign_in("", json!({})).await;
    assert_eq!(typed(&scene, &again.session(), &code, "allow").await.status(), 429);
    answer(&scene, &secret).await.assert_contains("\"waiting\"");
}
