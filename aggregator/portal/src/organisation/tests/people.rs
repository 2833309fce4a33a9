//! Tests of user identity, roles and session lifetime.

use serde_json::json;
use tributary_control_plane::identity::{admission, links};
use tributary_control_plane::unix_now;
use tributary_store::{NewCertificate, Offer};
use tributary_transport::{Fingerprint, Member};
use tributary_wire::control::Revoke;

use super::fixture::{SignInFixture, WITH_SECRET};

#[tokio::test]
async fn sign_in_returns_to_the_requested_page_across_processes() {
    let fixture = SignInFixture::start(&format!("{WITH_SECRET}\ncertificate_hours = 2")).await;
    fixture.get("/", "").await.assert_contains("href=\"/sign-in?next=/\"");
    fixture.get("/studies", "").await.assert_contains("href=\"/sign-in?next=/studies\"");
    let page = fixture.sign_in("next=/studies", json!({"groups": ["staff", "research"]})).await;
    page.assert_contains("refresh: 0; url=/studies\r\n");
    page.assert_contains("; Max-Age=7200; Path=/; HttpOnly; SameSite=Strict");
    page.assert_contains("tributary-sign-in=; Max-Age=0");
    let studies = fixture.get("/studies", &page.session()).await;
    assert!(studies.status() == 200 && !studies.0.contains("/sign-in"), "{studies:?}");
    assert_eq!(fixture.store.groups_of(page.member()).await.unwrap(), ["research", "staff"]);
    let audit_log = fixture.audit_log().await;
    assert!(
        audit_log.contains("signed-in-by-provider") && !audit_log.contains("staff"),
        "{audit_log}"
    );
    let token = format!("token={}", studies.text_after("name=\"token\" value=\"", '"'));
    assert_eq!(fixture.post("/leave", &page.session(), &token).await.status(), 303);
    assert_eq!(fixture.get("/studies", &page.session()).await.status(), 401);
    fixture
        .sign_in("next=//other.example", json!({}))
        .await
        .assert_contains("refresh: 0; url=/\r\n");
}

#[tokio::test]
async fn user_is_identified_by_issuer_and_subject_not_by_name() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let offer = Offer { dataset: "toy".to_owned(), records: 300, card: None };
    fixture.store.put_offers("nih", &[offer]).await.unwrap();
    // The default claims describe Ada, whose subject is 1.
    let ada = fixture.sign_in("", json!({})).await;
    let study =
        "title = \"T\"\npurpose = \"P\"\ndataset = \"toy\"\nepsilon = 9\nuntil = \"2999-01-01\"";
    let study = tributary_control_plane::submission::request_study(
        &fixture.store,
        study,
        ada.member(),
        &fixture.actor,
    )
    .await;
    let close = format!("/studies/{}/close", study.unwrap().hash);
    let renamed = fixture.sign_in("", json!({"preferred_username": "byron"})).await;
    assert_eq!(renamed.member(), ada.member());
    assert_eq!(fixture.get(&close, &renamed.session()).await.status(), 200);
    let account_name = ada.member().split_once('/').unwrap().1;
    for (subject, username) in
        [("2", "ada"), ("3", account_name), ("4", ada.member()), ("5", "nih")]
    {
        let other =
            fixture.sign_in("", json!({"sub": subject, "preferred_username": username})).await;
        assert!(other.member().starts_with("researcher/") && other.member() != ada.member());
        assert!(fixture.get(&close, &other.session()).await.status() >= 400, "{username}");
    }
    let member: Member = format!("auditor/{account_name}").parse().unwrap();
    let token =
        admission::issue_token(&fixture.store, Fingerprint([1; 32]), &member, 1, &fixture.actor);
    assert!(token.await.unwrap_err().to_string().contains("cannot get a token"));
}

/// A user's roles follow the `groups` claim of that user's latest sign-in, and revoking the user in one role revokes
/// every role.
#[tokio::test]
async fn roles_follow_the_groups_and_a_revocation_holds_in_all() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let claims_with_all_groups =
        |method: &str| json!({"groups": ["audit", "ops", "research"], "amr": [method]});
    // The `amr` claim lists the authentication methods. The operator role needs multi-factor authentication.
    let researcher = fixture.sign_in("", claims_with_all_groups("pwd")).await;
    researcher.assert_contains("You do not have the operator role");
    assert!(researcher.member().starts_with("researcher/") && !researcher.0.contains("refresh:"));
    let operator = fixture.sign_in("", claims_with_all_groups("mfa")).await;
    assert!(operator.member().starts_with("operator/"));
    assert!(
        fixture
            .sign_in("role=auditor", claims_with_all_groups("mfa"))
            .await
            .member()
            .starts_with("auditor/")
    );
    fixture
        .sign_in("role=operator", claims_with_all_groups("pwd"))
        .await
        .assert_refused("Operators have to");

    // The default claims have only the group `research`, so this sign-in ends the operator and auditor roles.
    fixture.sign_in("", json!({})).await.session();
    assert_eq!(fixture.get("/jobs", &operator.session()).await.status(), 401);
    assert_eq!(fixture.get("/jobs", &researcher.session()).await.status(), 200);
    fixture.sign_in("", json!({"groups": ["staff"]})).await.assert_refused("none of your groups");
    assert_eq!(fixture.get("/jobs", &researcher.session()).await.status(), 401);
    assert_eq!(fixture.audit_log().await.matches("role-ended").count(), 3);

    let revocation =
        Revoke::Member { member: researcher.member().parse().unwrap(), keep_jobs: false };
    admission::revoke(&fixture.store, &revocation, &fixture.actor).await.unwrap();
    assert_eq!(fixture.store.revoked_identities(unix_now()).await.unwrap().members.len(), 3);
    fixture.sign_in("", claims_with_all_groups("mfa")).await.assert_refused("was revoked");
}

#[tokio::test]
async fn link_session_expires_with_its_certificate_and_cannot_approve_a_new_certificate() {
    let fixture = SignInFixture::start(WITH_SECRET).await;
    let ada = fixture.sign_in("", json!({})).await;
    let certificate = NewCertificate {
        member: ada.member().to_owned(),
        serial: "77".into(),
        key: [77; 32],
        issuer: "ca".into(),
        renewed_from: None,
        ends_at: unix_now() + 600,
    };
    fixture.store.put_renewed_certificate(&certificate, unix_now()).await.unwrap().unwrap();
    let member: Member = ada.member().parse().unwrap();
    let link = links::issue_link(
        &fixture.store,
        Some(""),
        &member,
        links::IMMEDIATE_VALIDITY,
        &fixture.actor,
    )
    .await;
    let signed_in = fixture.post(&link.unwrap().link, "", "").await;
    assert!(signed_in.text_after("Max-Age=", ';').parse::<u32>().unwrap() <= 600, "{signed_in:?}");
    let page = fixture.get("/connect", &signed_in.session()).await;
    page.assert_contains("you must have just signed in");
    let form = format!(
        "token={}&code=BCDF-GHJK&decision=allow",
        page.text_after("name=\"token\" value=\"", '"')
    );
    fixture
        .post("/connect", &signed_in.session(), &form)
        .await
        .assert_contains("you must have just signed in");
}

#[tokio::test]
async fn requester_details_have_latest_claims_and_only_verified_email() {
    let fixture =
        SignInFixture::start(&format!("{WITH_SECRET}\norganisation_claim = \"org\"")).await;
    for (is_verified, address) in [(true, "ada@example.gov"), (false, "")] {
        let claims = json!({
            "name": "Full Name", "org": "Census", "email": "ada@example.gov", "email_verified": is_verified,
        });
        let page = fixture.sign_in("", claims).await;
        let details = fixture.store.details_of(page.member()).await.unwrap();
        let [shown_details] = &details[..] else { panic!("{details:?}") };
        let shown_details = [
            &shown_details.source,
            &shown_details.full_name,
            &shown_details.organisation,
            &shown_details.email,
        ];
        assert_eq!(
            shown_details,
            [fixture.provider.issuer.as_str(), "Full Name", "Census", address]
        );
    }
}
