//! Tests of single sign-on accounts, portal sessions and device codes. Times are passed explicitly.

use crate::access::accounts::{AccountStatus, ProviderClaims};
use crate::access::codes::{
    CodeAnswer, CodeRefusal, CodeUse, MAX_WRONG_CODES, WRONG_CODE_WINDOW_SECONDS, WaitingCommand,
};
use crate::access::sessions::{MAX_SESSIONS, StoredSession};
use crate::testing::on_sqlite_and_postgres;
use crate::{CertificateRefusal, NewCertificate, Store};

const ADA: &str = "researcher/ada-1";

/// Signs a user in with the first of `roles`. Each role comes from a group named `fl-ROLE`.
async fn sign_in(
    store: &Store,
    issuer_and_subject: (&str, &str),
    roles: &[&str],
    now: i64,
) -> Option<AccountStatus> {
    let groups: Vec<String> = roles.iter().map(|role| format!("fl-{role}")).collect();
    // A new account gets the first of these names that is not in use.
    let names = ["ada-1", "ada-2", "ada-3", "ada-4"].map(str::to_owned);
    let claims = ProviderClaims {
        issuer: issuer_and_subject.0,
        subject: issuer_and_subject.1,
        display_name: "Ada",
        email: "",
        groups: &groups,
        group_roles: Some(roles),
        roles,
        sign_in_role: roles.first().copied(),
        names: &names,
    };
    store.record_sign_in(&claims, now).await.unwrap()
}

async fn sign_in_ada(store: &Store, roles: &[&str], now: i64) -> AccountStatus {
    sign_in(store, ("here", "1"), roles, now).await.unwrap()
}

fn session(member: &str, since: i64) -> StoredSession {
    StoredSession { member: member.into(), since, ends_at: since + 1000, is_single_sign_on: true }
}

fn certificate(key: u8) -> NewCertificate {
    NewCertificate {
        member: ADA.into(),
        serial: format!("{key:02x}"),
        key: [key; 32],
        issuer: "ca".into(),
        renewed_from: None,
        ends_at: 5000,
    }
}

/// Runs the device code flow until the enrolment token is issued. The secret, code and token hashes all consist of the
/// byte `n`. The token expires at time 100, and the client certificate for which it can be exchanged expires at
/// time 5000.
async fn issue_code_token(store: &Store, n: u8) {
    let command = WaitingCommand { machine: "desk".into(), begun_at: 10 };
    assert!(store.put_code(&[n; 32], &[n; 32], &command, 600).await.unwrap());
    let allow = CodeUse::Allow { ends_at: 5000 };
    assert_eq!(store.use_code(&[n; 32], ADA, allow, 11).await.unwrap(), Ok(command));
    assert!(store.put_code_token(&[n; 32], &[n; 32], 100).await.unwrap());
}

#[tokio::test]
async fn account_is_keyed_by_issuer_and_subject_and_gets_an_unused_name() {
    on_sqlite_and_postgres(async |store| {
        store.admit_person("auditor/ada-1", 1).await.unwrap();
        store.put_token(&[1; 32], "operator/ada-2", 100).await.unwrap();
        assert_eq!(
            sign_in(&store, ("here", "1"), &[], 5).await,
            None,
            "no account is stored for a user without a role"
        );
        for (issuer_and_subject, name) in
            [(("here", "1"), "ada-3"), (("there", "1"), "ada-4"), (("here", "1"), "ada-3")]
        {
            assert_eq!(
                sign_in(&store, issuer_and_subject, &["researcher"], 5).await.unwrap().name,
                name
            );
        }
        assert_eq!(store.accounts().await.unwrap().len(), 2);
        assert_eq!(store.groups_of("researcher/ada-3").await.unwrap(), ["fl-researcher"]);
        for other in ["auditor/ada-1", "ada-3", "local"] {
            assert!(store.groups_of(other).await.unwrap().is_empty(), "{other}");
            assert!(!store.has_account(other).await.unwrap(), "{other}");
            assert!(store.roles_in_use(other).await.unwrap().is_empty(), "{other}");
        }
    })
    .await;
}

#[tokio::test]
async fn access_ends_when_the_provider_withdraws_a_role() {
    on_sqlite_and_postgres(async |store| {
        sign_in_ada(&store, &["researcher", "auditor"], 5).await;
        issue_code_token(&store, 1).await;
        store.enrol_by_code(&[1; 32], &certificate(1), 12).await.unwrap().unwrap();
        issue_code_token(&store, 2).await;
        store.put_session(&[1; 32], &session(ADA, 12)).await.unwrap();
        assert!(sign_in_ada(&store, &["auditor", "researcher"], 13).await.ended_members.is_empty());
        assert_eq!(store.certified_until(ADA).await.unwrap(), Some(5000));
        assert_eq!(sign_in_ada(&store, &["auditor"], 14).await.ended_members, [ADA]);
        assert_eq!(store.revoked_identities(15).await.unwrap().keys, [[1; 32]]);
        assert_eq!(store.session(&[1; 32], 15).await.unwrap(), None);
        assert_eq!(store.code_certificate_expiry(&[2; 32], 15).await.unwrap(), None);
        assert_eq!(store.groups_of(ADA).await.unwrap(), ["fl-auditor"]);
        assert!(
            sign_in_ada(&store, &["auditor"], 16).await.ended_members.is_empty(),
            "the loss of a role is reported only once"
        );
    })
    .await;
}

#[tokio::test]
async fn revocation_in_one_role_blocks_all_roles_until_readmission() {
    on_sqlite_and_postgres(async |store| {
        sign_in_ada(&store, &["researcher"], 5).await;
        issue_code_token(&store, 1).await;
        assert!(!store.readmit_account(ADA, 12).await.unwrap());
        store.revoke(ADA, None, 12).await.unwrap().unwrap();
        let refused = store.enrol_by_code(&[1; 32], &certificate(1), 13).await.unwrap();
        assert_eq!(refused, Err(CertificateRefusal::NotEnrolled));
        assert!(sign_in_ada(&store, &["operator", "researcher"], 13).await.is_revoked);
        assert!(store.roles_in_use(ADA).await.unwrap().is_empty());
        assert!(store.readmit_account(ADA, 14).await.unwrap());
        assert_eq!(
            store.code_certificate_expiry(&[1; 32], 15).await.unwrap(),
            None,
            "a token from before the revocation stays invalid"
        );
        assert!(!sign_in_ada(&store, &["operator", "researcher"], 15).await.is_revoked);
        assert_eq!(store.roles_in_use(ADA).await.unwrap(), ["operator/ada-1", ADA]);
    })
    .await;
}

#[tokio::test]
async fn device_code_and_token_are_single_use_and_expire() {
    on_sqlite_and_postgres(async |store| {
        sign_in_ada(&store, &["researcher"], 5).await;
        let command = WaitingCommand { machine: "desk".into(), begun_at: 10 };
        // The code expires at time 600, and the token at time 100.
        let (secret, code, token) = (&[1; 32], &[2; 32], &[3; 32]);
        assert!(store.put_code(secret, code, &command, 600).await.unwrap());
        assert!(!store.put_code(&[9; 32], code, &command, 600).await.unwrap(), "the code is taken");
        let enter_code = async |action, now| store.use_code(code, ADA, action, now).await.unwrap();
        let allow = CodeUse::Allow { ends_at: 5000 };
        assert_eq!(enter_code(allow, 600).await, Err(CodeRefusal::Unknown));
        assert_eq!(store.code_answer(secret, 600).await.unwrap(), CodeAnswer::Expired);
        assert_eq!(enter_code(CodeUse::Inspect, 11).await, Ok(command.clone()));
        assert_eq!(store.code_answer(secret, 11).await.unwrap(), CodeAnswer::Waiting);
        assert!(
            !store.put_code_token(secret, token, 100).await.unwrap(),
            "inspecting a code does not approve it"
        );
        assert_eq!(enter_code(allow, 12).await, Ok(command));
        assert_eq!(enter_code(CodeUse::Deny, 13).await, Err(CodeRefusal::Unknown));
        assert_eq!(store.code_answer(secret, 13).await.unwrap(), CodeAnswer::Allowed(ADA.into()));
        assert!(store.put_code_token(secret, token, 100).await.unwrap());
        assert!(!store.put_code_token(secret, &[4; 32], 100).await.unwrap());
        assert_eq!(store.code_answer(secret, 14).await.unwrap(), CodeAnswer::Expired);
        assert_eq!(store.code_certificate_expiry(token, 99).await.unwrap(), Some(5000));
        let enrol =
            async |key, now| store.enrol_by_code(token, &certificate(key), now).await.unwrap();
        assert!(enrol(1, 100).await.is_err() && enrol(1, 99).await.is_ok());
        assert!(enrol(2, 99).await.is_err());
        // Signing in from a second machine leaves the first one's certificate valid.
        issue_code_token(&store, 7).await;
        store.enrol_by_code(&[7; 32], &certificate(7), 20).await.unwrap().unwrap();
        let revocations = store.revoked_identities(21).await.unwrap();
        assert!(
            revocations.keys.is_empty() && revocations.enrolled == [(ADA.to_owned(), 5)],
            "{revocations:?}"
        );
    })
    .await;
}

#[tokio::test]
async fn wrong_codes_count_against_a_person_in_all_roles() {
    on_sqlite_and_postgres(async |store| {
        sign_in_ada(&store, &["researcher"], 5).await;
        let command = WaitingCommand { machine: "desk".into(), begun_at: 10 };
        assert!(store.put_code(&[1; 32], &[1; 32], &command, 5000).await.unwrap());
        let inspect = async |code: u8, member: &str, now| {
            store.use_code(&[code; 32], member, CodeUse::Inspect, now).await.unwrap()
        };
        for _ in 0..MAX_WRONG_CODES {
            assert!(
                inspect(1, ADA, 20).await.is_ok(),
                "a correct code neither increases nor resets the count of wrong codes"
            );
            assert_eq!(inspect(2, ADA, 20).await, Err(CodeRefusal::Unknown));
        }
        assert_eq!(
            inspect(1, "auditor/ada-1", 19 + WRONG_CODE_WINDOW_SECONDS).await,
            Err(CodeRefusal::TooMany)
        );
        assert!(inspect(1, ADA, 20 + WRONG_CODE_WINDOW_SECONDS).await.is_ok());
        assert!(
            inspect(1, "researcher/joe", 20).await.is_err(),
            "a user without an account cannot use codes"
        );
    })
    .await;
}

#[tokio::test]
async fn sessions_expire_and_are_limited_per_member() {
    on_sqlite_and_postgres(async |store| {
        store.put_session(&[200; 32], &session("auditor/joe", 0)).await.unwrap();
        // Ada opens one session more than the limit, which ends her oldest session.
        for n in 0..=u8::try_from(MAX_SESSIONS).unwrap() {
            store.put_session(&[n; 32], &session(ADA, n.into())).await.unwrap();
        }
        let find_session = async |n: u8, now| store.session(&[n; 32], now).await.unwrap();
        assert_eq!(
            (find_session(0, 50).await, find_session(1, 50).await),
            (None, Some(session(ADA, 1)))
        );
        assert!(find_session(200, 999).await.is_some() && find_session(200, 1000).await.is_none());
        store.end_session(&[1; 32]).await.unwrap();
        assert_eq!(find_session(1, 50).await, None);
    })
    .await;
}
