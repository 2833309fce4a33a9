//! Tests of certificate renewal over a real connection: the member keeps its name, gets a new key and validates the
//! reply.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::time::SystemTime;

use common::*;
use tributary_transport::*;
use tributary_wire::session::ToNode;

#[tokio::test]
async fn renewal_gives_a_new_key_and_leaves_the_old_certificate_valid() {
    let server = TestServer::start().await;
    let old = server.agency_credentials("north");
    let options = ClientOptions::default();
    let channel = connect(&server.endpoint, &old, &options).await.unwrap();
    let renewed = renew::renew(channel, &old, &options).await.unwrap();
    assert_eq!(renewed.member(&TrustDomain::default()).unwrap(), agency("north").into());
    let (before, after) = (old.certificate().unwrap(), renewed.certificate().unwrap());
    assert_ne!(before.key, after.key);
    assert_ne!(before.serial, after.serial);
    for credentials in [&old, &renewed] {
        let channel = connect(&server.endpoint, credentials, &options).await.unwrap();
        let mut session = Session::open(channel).await.unwrap();
        let ToNode::Welcome(welcome) = session.receive().await.unwrap() else { panic!() };
        // The test server reports the authenticated agency's name in this field.
        assert!(welcome.software_version.as_str().starts_with("north "));
    }
}

#[tokio::test]
async fn a_renewal_is_checked_before_it_is_accepted() {
    let now = SystemTime::now();
    let issue = move |ca: &CertificateAuthority, request: &[u8], name: &str| {
        ca.issue_agency(request, &agency(name), HOUR, now).unwrap()
    };
    // Each case is the expected error text and a function that corrupts the server's reply.
    let tampers: Vec<(&str, RenewTamper)> = vec![
        (
            "it lists no CA that this client currently trusts",
            Box::new(|_, _, reply| reply.ca_pem = new_test_ca().certificate_pem().to_owned()),
        ),
        (
            "there are too many CA certificates",
            Box::new(|ca, _, reply| reply.ca_pem = ca.certificate_pem().repeat(9)),
        ),
        ("the CA certificates cannot be parsed", Box::new(|_, _, reply| reply.ca_pem = "x".into())),
        (
            "the certificate is for another key",
            Box::new(move |ca, _, reply| {
                let other = CertificateRequest::generate().unwrap();
                reply.certificate_chain_pem = issue(ca, &other.request_der, "north");
            }),
        ),
        (
            "the certificate is for another member",
            Box::new(move |ca, request, reply| {
                reply.certificate_chain_pem = issue(ca, request, "south");
            }),
        ),
        (
            "the certificate does not verify; check the clock",
            Box::new(move |_, request, reply| {
                reply.certificate_chain_pem = issue(&new_test_ca(), request, "north");
            }),
        ),
        (
            "there is no certificate",
            Box::new(|_, _, reply| reply.certificate_chain_pem = String::new()),
        ),
    ];
    let server = TestServer::start().await;
    let old = server.agency_credentials("north");
    let options = ClientOptions::default();
    for (problem, tamper) in tampers {
        *server.renewal_tamper.lock().unwrap() = Some(tamper);
        let channel = connect(&server.endpoint, &old, &options).await.unwrap();
        let error = renew::renew(channel, &old, &options).await.unwrap_err();
        assert_eq!(error, RenewError::Unacceptable(problem));
    }
}

#[tokio::test]
async fn a_new_authority_is_learnt_from_one_that_is_trusted() {
    let server = TestServer::start().await;
    let old = server.agency_credentials("north");
    let options = ClientOptions::default();
    let connected = async || connect(&server.endpoint, &old, &options).await.unwrap();
    let unchanged_status = renew::fetch_credential_status(connected().await, &old).await.unwrap();
    assert_eq!(unchanged_status, renew::CredentialStatus { ca_pem: None, renew_now: false });
    // During a CA rotation, the server lists the next CA over a connection that the current CA authenticates.
    let next_ca_pem = new_test_ca().certificate_pem().to_owned();
    *server.renewal_tamper.lock().unwrap() = Some(Box::new(move |ca, _, reply| {
        reply.ca_pem = format!("{}{next_ca_pem}", ca.certificate_pem());
        reply.renew_now = true;
    }));
    let rotation_status = renew::fetch_credential_status(connected().await, &old).await.unwrap();
    assert!(rotation_status.renew_now);
    let ca_pem = rotation_status.ca_pem.unwrap();
    assert_eq!(pki::credentials::authority_fingerprints(&ca_pem).unwrap().len(), 2);
}
