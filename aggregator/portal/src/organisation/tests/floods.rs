//! Tests that repeated requests do not flood the service log, the audit log or the identity provider.

use std::sync::Arc;

use serde_json::json;
use tracing::Dispatch;
use tributary_control_plane::identity::sign_in::limits::MAX_LOG_LINES;
use tributary_control_plane::unix_now;

use super::fixture::{SignInFixture, WITH_SECRET};

#[tokio::test]
async fn replayed_callback_is_redeemed_once_and_logging_is_throttled() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let path = fixture.folder.path().join("log");
    let file = Arc::new(std::fs::File::create(&path).unwrap());
    // Register a second `tracing` dispatcher. With only one, a log statement that another test's thread reaches first
    // would be disabled for all threads.
    let _second_dispatcher = Dispatch::new(tracing_subscriber::registry());
    let _log =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(file).finish());
    let (query, cookie) =
        fixture.visit_provider("", &json!({}), |claims| fixture.provider.key.sign(claims)).await;
    let state = query.split_once('&').unwrap().1;
    for number in 0..3 * MAX_LOG_LINES {
        fixture.callback(&format!("error=noise&{state}"), &cookie).await.assert_refused("noise");
        fixture
            .callback(&format!("code={number}&{state}"), &cookie)
            .await
            .assert_refused("Sign in again with cookies");
    }
    assert_eq!(fixture.provider.responses().redeemed, 1);
    fixture
        .sign_in("", json!({"sub": "guest-7", "groups": ["staff"]}))
        .await
        .assert_refused("none of your groups");
    fixture.sign_in("", json!({})).await.session();
    let log = std::fs::read_to_string(path).unwrap();
    let lines = log.lines().filter(|line| line.contains("a sign-in failed"));
    assert_eq!(lines.filter(|line| line.contains("noise")).count() as u64, MAX_LOG_LINES, "{log}");
    // The flood does not suppress the log line about a user whom the provider has authenticated.
    assert!(log.contains("guest-7"), "{log}");
}

#[tokio::test]
async fn audit_log_has_each_refusal_of_a_known_user_once_a_day() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let ada = fixture.sign_in("", json!({})).await;
    for _ in 0..3 {
        // Subject 1 is Ada, who is refused for two different reasons. Subject 2 has no account, so it gets no audit
        // event.
        for (subject, params) in [("1", ""), ("1", "role=auditor"), ("2", "")] {
            let page = fixture.sign_in(params, json!({"sub": subject, "groups": ["staff"]})).await;
            page.assert_refused("of your groups grants");
        }
    }
    assert_eq!(fixture.audit_log().await.matches("sign-in-refused").count(), 2);
    let (refusal, now) = ((ada.member(), "no"), unix_now());
    // A refusal is new unless one with the same account and reason was recorded after `since`.
    for (since, is_new) in [(now - 1, true), (now - 1, false), (now, true)] {
        assert_eq!(fixture.store.is_new_refusal(refusal, since, now).await.unwrap(), is_new);
    }
}
