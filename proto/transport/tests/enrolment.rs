//! Tests of enrolment over a real connection, including the client's validation of the server and of its reply.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::time::SystemTime;

use common::*;
use tributary_transport::*;
use tributary_wire::session::ToNode;
use tributary_wire::v1::EnrolReply;

/// Enrols with `token`, an arbitrary public signing key and an arbitrary software version.
async fn try_enrol(server: &TestServer, token: &EnrolmentToken) -> Result<Enrolment, EnrolError> {
    enrol(&server.endpoint, token, Some([5; 32]), "0.1.0", &ClientOptions::default()).await
}

#[tokio::test]
async fn enrolment_exchanges_a_token_for_working_credentials() {
    let server = TestServer::start().await;
    let token = EnrolmentToken::parse(&server.token("north").to_string()).unwrap();
    let enrolment = try_enrol(&server, &token).await.unwrap();
    assert_eq!(enrolment.member, agency("north").into());
    // The test server always replies with this key.
    assert_eq!(enrolment.aggregator_signing_key, [8; 32]);
    // Save and reload the credentials, as after a restart.
    let folder = tempfile::tempdir().unwrap();
    enrolment.credentials.save(folder.path()).unwrap();
    let credentials = NodeCredentials::load(folder.path()).unwrap();
    assert_eq!(credentials.member(&TrustDomain::default()).unwrap(), agency("north").into());
    let channel = connect(&server.endpoint, &credentials, &ClientOptions::default()).await.unwrap();
    let mut session = Session::open(channel).await.unwrap();
    let ToNode::Welcome(welcome) = session.receive().await.unwrap() else { panic!() };
    assert!(
        welcome.software_version.as_str().starts_with("north "),
        "the test server echoes the caller's name"
    );
}

#[tokio::test]
async fn token_is_not_sent_to_a_server_with_another_ca() {
    let server = TestServer::start().await;
    // The token pins another CA, so the handshake fails before the client sends the token.
    let other = new_test_ca().fingerprint();
    let token = EnrolmentToken::new(agency("north"), other, SystemTime::now() + HOUR).unwrap();
    let error = try_enrol(&server, &token).await.unwrap_err();
    let expected = TransportError::WrongFingerprint {
        endpoint: server.address(),
        expected: other.to_string(),
    };
    assert_eq!(error, EnrolError::Transport(expected));
}

#[tokio::test]
async fn pinning_the_leaf_is_not_enough() {
    // The token must carry the fingerprint of the CA that issued the server's certificate. The fingerprint of the
    // server's certificate is rejected.
    let ca = new_test_ca();
    let credentials = ca.issue_server(&["127.0.0.1"], HOUR, SystemTime::now()).unwrap();
    let leaf = pki::certificate::leaf_from_pem(&credentials.chain_pem).unwrap();
    let pin = Fingerprint::from_der(&leaf);
    let server = TestServer::with_credentials(ca, credentials, short_timeouts()).await;
    let error = connect_for_enrolment(&server.endpoint, pin, &ClientOptions::default()).await;
    assert!(matches!(error, Err(TransportError::WrongFingerprint { .. })));
}

#[tokio::test]
async fn showing_the_right_authority_without_its_signature_is_not_enough() {
    // The attacker's chain includes a copy of the pinned CA's certificate, but that CA did not sign the leaf.
    let (genuine, attacker) = (new_test_ca(), new_test_ca());
    let mut credentials = attacker.issue_server(&["127.0.0.1"], HOUR, SystemTime::now()).unwrap();
    credentials.chain_pem.push_str(genuine.certificate_pem());
    let pin = genuine.fingerprint();
    let server = TestServer::with_credentials(attacker, credentials, short_timeouts()).await;
    let error = connect_for_enrolment(&server.endpoint, pin, &ClientOptions::default()).await;
    let endpoint = server.address();
    assert_eq!(error.err(), Some(TransportError::ForeignServer { endpoint }));
}

#[tokio::test]
async fn an_expired_token_is_not_sent_and_an_unknown_one_is_refused() {
    let server = TestServer::start().await;
    let past = SystemTime::now() - HOUR;
    let expired = EnrolmentToken::new(agency("north"), server.ca.fingerprint(), past).unwrap();
    let error = try_enrol(&server, &expired).await.unwrap_err();
    assert!(matches!(error, EnrolError::Token(TokenError::Expired(_))));
    // The test server refuses every token for the member name `unknown`.
    let error = try_enrol(&server, &server.token("unknown")).await.unwrap_err();
    let reason = "this token is not known or was used".to_owned();
    assert_eq!(error, EnrolError::Refused { reason });
}

#[tokio::test]
async fn a_reply_is_checked_before_it_is_accepted() {
    let issue = |ca: &CertificateAuthority, request: &[u8], name: &str, issued: SystemTime| {
        ca.issue_agency(request, &agency(name), HOUR, issued).unwrap()
    };
    let now = SystemTime::now();
    // Each case is the expected error text and a function that corrupts the server's reply.
    let tampers: Vec<(&str, Tamper)> = vec![
        (
            "no CA certificate matches the token's fingerprint",
            Box::new(|_, _, reply: &mut EnrolReply| {
                reply.ca_pem = new_test_ca().certificate_pem().to_owned();
            }),
        ),
        (
            "there are too many CA certificates",
            // The limit, `MAX_AUTHORITIES`, is 8.
            Box::new(|ca, _, reply| reply.ca_pem = ca.certificate_pem().repeat(9)),
        ),
        ("the CA certificate cannot be parsed", Box::new(|_, _, reply| reply.ca_pem = "x".into())),
        (
            "the certificate is for another key",
            Box::new(move |ca, _, reply| {
                let other = CertificateRequest::generate().unwrap();
                reply.certificate_chain_pem = issue(ca, &other.request_der, "north", now);
            }),
        ),
        (
            "the certificate is for another member",
            Box::new(move |ca, request, reply| {
                reply.certificate_chain_pem = issue(ca, request, "south", now);
            }),
        ),
        (
            "the certificate does not verify; check the clock",
            Box::new(move |ca, request, reply| {
                reply.certificate_chain_pem = issue(ca, request, "north", now - 2 * HOUR);
            }),
        ),
        (
            "the certificate does not verify; check the clock",
            Box::new(move |_, request, reply| {
                reply.certificate_chain_pem = issue(&new_test_ca(), request, "north", now);
            }),
        ),
        (
            "the enrolled member differs from the token's member",
            Box::new(|_, _, reply| reply.member = "south".into()),
        ),
        (
            "the certificate cannot be read",
            Box::new(|_, _, reply| reply.certificate_chain_pem = "x".into()),
        ),
        (
            "there is no certificate",
            Box::new(|_, _, reply| reply.certificate_chain_pem = String::new()),
        ),
    ];
    let server = TestServer::start().await;
    for (problem, tamper) in tampers {
        *server.tamper.lock().unwrap() = Some(tamper);
        let error = try_enrol(&server, &server.token("north")).await.unwrap_err();
        assert_eq!(error, EnrolError::Unacceptable(problem));
    }
    *server.tamper.lock().unwrap() =
        Some(Box::new(|_, _, reply| reply.aggregator_signing_key.truncate(31)));
    let error = try_enrol(&server, &server.token("north")).await.unwrap_err();
    assert!(matches!(error, EnrolError::Reply(_)));
}
