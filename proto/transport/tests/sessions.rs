//! Tests of established sessions: mutual TLS with identities, limits, revocation and shutdown of live connections.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use common::*;
use tokio::time::timeout;
use tonic::Code;
use tributary_transport::*;
use tributary_wire::session::{FromNode, ToNode};
use tributary_wire::v1;

#[tokio::test]
async fn server_learns_the_client_identity_and_key_exchange_is_post_quantum() {
    let test_server = TestServer::start().await;
    for name in ["north", "south-2"] {
        let mut session = Session::open(test_server.connect(name).await).await.unwrap();
        let ToNode::Welcome(welcome) = session.receive().await.unwrap() else { panic!() };
        // The test server reports the client's name and the key exchange group in the field for the server's software
        // version.
        assert_eq!(welcome.software_version.as_str(), format!("{name} X25519MLKEM768"));
        for byte in 0..5 {
            session.send(ping(byte)).await;
            let FromNode::Secagg(sent) = ping(byte) else { panic!() };
            assert_eq!(session.receive().await.unwrap(), ToNode::Secagg(sent));
        }
    }
}

#[tokio::test]
async fn anonymous_client_may_only_enrol() {
    let test_server = TestServer::start().await;
    let options = ClientOptions::default();
    let channel =
        connect_for_enrolment(&test_server.endpoint, test_server.ca.fingerprint(), &options)
            .await
            .unwrap();
    let status = Session::open(channel.clone()).await.err().unwrap();
    assert_eq!(status.code(), Code::Unauthenticated);
    assert!(status.message().contains("enrol this node first"), "{status}");
    let junk = v1::EnrolRequest { token: "junk".into(), ..Default::default() };
    let status = enrolment_client(channel).enrol(junk).await.unwrap_err();
    assert_eq!(
        status.code(),
        Code::InvalidArgument,
        "the call should reach the enrolment service: {status}"
    );
}

#[tokio::test]
async fn an_oversized_message_is_refused_by_the_server() {
    let test_server = TestServer::start().await;
    let too_large = v1::NodeFrame {
        frame: Some(v1::node_frame::Frame::Secagg(v1::Secagg {
            job_hash: vec![0; 32],
            frame: vec![0; tributary_wire::limits::MAX_MESSAGE_BYTES + 1].into(),
        })),
    };
    let mut client = federation_client(test_server.connect("north").await);
    let mut answers = client.session(tokio_stream::iter([too_large])).await.unwrap().into_inner();
    assert!(answers.message().await.unwrap().is_some(), "the first frame is the Welcome message");
    let status = answers.message().await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{status}");
    assert!(
        status.message().contains("4194304"),
        "the error should state the size limit: {status}"
    );
}

#[tokio::test]
async fn revocation_ends_a_live_session_and_forbids_the_next() {
    let test_server = TestServer::start().await;
    let credentials = test_server.agency_credentials("north");
    let options = ClientOptions::default();
    let north = connect(&test_server.endpoint, &credentials, &options).await.unwrap();
    let mut north = Session::open(north).await.unwrap();
    let mut south = Session::open(test_server.connect("south").await).await.unwrap();
    north.receive().await.unwrap();
    south.receive().await.unwrap();

    test_server.revocations.revoke(agency("north"));
    let ended = timeout(TEST_TIMEOUT, north.receive()).await.expect("the connection is still open");
    assert!(ended.is_err());
    assert_eq!(
        test_server.connection_error(&credentials).await,
        TransportError::Revoked { endpoint: test_server.address() }
    );
    // Other agencies are unaffected, and lifting the revocation restores access.
    south.send(ping(1)).await;
    assert!(matches!(south.receive().await.unwrap(), ToNode::Secagg(_)));
    test_server.revocations.replace([]);
    assert!(connect(&test_server.endpoint, &credentials, &options).await.is_ok());
}

#[tokio::test]
async fn failed_reconnect_reports_its_transport_error() {
    let test_server = TestServer::start().await;
    let channel = test_server.connect("north").await;
    let mut session = Session::open(channel.clone()).await.unwrap();
    session.receive().await.unwrap();
    test_server.revocations.revoke(agency("north"));
    timeout(TEST_TIMEOUT, session.receive())
        .await
        .expect("the connection is still open")
        .unwrap_err();
    let reason = timeout(TEST_TIMEOUT, async {
        loop {
            let status = Session::open(channel.clone())
                .await
                .err()
                .expect("the revoked agency opened a new session");
            if let Some(error) = TransportError::find_in_chain(&status) {
                break error;
            }
        }
    })
    .await
    .expect("no reason was given");
    assert_eq!(reason, TransportError::Revoked { endpoint: test_server.address() });
}

#[tokio::test]
async fn connection_closes_when_its_certificate_expires() {
    let test_server = TestServer::start().await;
    let request = CertificateRequest::generate().unwrap();
    let now = SystemTime::now();
    let validity = Duration::from_secs(4);
    let name = agency("north");
    let chain_pem =
        test_server.ca.issue_agency(&request.request_der, &name, validity, now).unwrap();
    let credentials = NodeCredentials {
        ca_pem: test_server.ca.certificate_pem().into(),
        chain_pem,
        key_pem: request.key_pem,
    };
    let channel =
        connect(&test_server.endpoint, &credentials, &ClientOptions::default()).await.unwrap();
    let mut session = Session::open(channel).await.unwrap();
    session.receive().await.unwrap();
    let ended =
        timeout(TEST_TIMEOUT, session.receive()).await.expect("the connection is still open");
    assert!(ended.is_err());
}

#[tokio::test]
async fn anonymous_connections_are_limited_in_number_and_lifetime() {
    let limits = ServerOptions {
        max_anonymous_connections: 1,
        anonymous_lifetime: Duration::from_secs(2),
        ..short_timeouts()
    };
    let test_server =
        TestServer::start_with(new_test_ca(), SystemTime::now(), &["127.0.0.1"], limits).await;
    let options = ClientOptions::default();
    let open =
        || connect_for_enrolment(&test_server.endpoint, test_server.ca.fingerprint(), &options);
    let first = open().await.unwrap();
    let limit_error = open().await.unwrap_err();
    assert_eq!(limit_error, TransportError::Closed { endpoint: test_server.address() });
    assert!(limit_error.is_transient());
    // Agencies can still connect. Another anonymous client can connect once the first anonymous connection has reached
    // `anonymous_lifetime`.
    let mut agency = Session::open(test_server.connect("north").await).await.unwrap();
    let reconnect = async {
        while open().await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(TEST_TIMEOUT, reconnect).await.expect("the first anonymous connection was not closed");
    agency.receive().await.unwrap();
    drop(first);
}

#[tokio::test]
async fn shutdown_closes_open_sessions_after_the_grace_period() {
    let mut test_server = TestServer::start().await;
    let mut session = Session::open(test_server.connect("north").await).await.unwrap();
    session.receive().await.unwrap();
    test_server.stop.take().unwrap().send(()).unwrap();
    timeout(TEST_TIMEOUT, &mut test_server.server)
        .await
        .expect("the server hangs")
        .unwrap()
        .unwrap();
    assert!(timeout(TEST_TIMEOUT, session.receive()).await.expect("the session hangs").is_err());
    let refused = test_server.connection_error(&test_server.agency_credentials("north")).await;
    assert_eq!(refused, TransportError::ConnectionRefused { endpoint: test_server.address() });
}

#[tokio::test]
async fn credentials_can_be_replaced_while_serving() {
    let test_server = TestServer::start().await;
    let mut old_session = Session::open(test_server.connect("north").await).await.unwrap();
    old_session.receive().await.unwrap();
    // Replace the authority for both server and clients.
    let next_ca = new_test_ca();
    let credentials = next_ca.issue_server(&["127.0.0.1"], HOUR, SystemTime::now()).unwrap();
    test_server.tls.replace(&credentials, next_ca.certificate_pem()).unwrap();
    // The server closes an open connection once it no longer trusts the CA of the client's certificate.
    let ended =
        timeout(TEST_TIMEOUT, old_session.receive()).await.expect("the connection is still open");
    assert!(ended.is_err());
    let foreign = test_server.connection_error(&test_server.agency_credentials("north")).await;
    assert_eq!(foreign, TransportError::ForeignServer { endpoint: test_server.address() });
    let renewed = node_credentials(&next_ca, "north", SystemTime::now());
    let channel =
        connect(&test_server.endpoint, &renewed, &ClientOptions::default()).await.unwrap();
    let mut open = Session::open(channel).await.unwrap();
    open.receive().await.unwrap();
    // Trusting both CAs leaves the open session intact.
    let both_cas_pem = format!("{}{}", test_server.ca.certificate_pem(), next_ca.certificate_pem());
    test_server.tls.replace(&credentials, both_cas_pem.as_str()).unwrap();
    open.send(ping(3)).await;
    open.receive().await.unwrap();
    // Replacing the credentials with unusable ones fails and leaves the TLS settings unchanged.
    let mismatched = ServerCredentials {
        chain_pem: credentials.chain_pem.clone(),
        key_pem: test_server.agency_credentials("x").key_pem,
    };
    assert!(matches!(
        test_server.tls.replace(&mismatched, next_ca.certificate_pem()),
        Err(CredentialsError::Mismatch(_))
    ));
    assert!(connect(&test_server.endpoint, &renewed, &ClientOptions::default()).await.is_ok());
}

#[tokio::test]
async fn every_connection_is_a_full_handshake_with_tls_1_3() {
    let test_server = TestServer::start().await;
    // This client would resume a TLS session if the server issued a ticket.
    let mut config =
        pki::tls::enrolment_config(test_server.ca.fingerprint(), &TrustDomain::default()).unwrap();
    config.resumption = rustls::client::Resumption::in_memory_sessions(8);
    config.enable_early_data = true;
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    for _ in 0..2 {
        let tcp = tokio::net::TcpStream::connect(("127.0.0.1", test_server.port)).await.unwrap();
        let name = "127.0.0.1".try_into().unwrap();
        let mut tls = connector.connect(name, tcp).await.unwrap();
        let mut byte = [0];
        tokio::io::AsyncReadExt::read_exact(&mut tls, &mut byte).await.unwrap();
        let (_, session) = tls.get_ref();
        assert_eq!(session.handshake_kind(), Some(rustls::HandshakeKind::Full));
        assert_eq!(session.tls13_tickets_received(), 0);
        assert_eq!(session.protocol_version(), Some(rustls::ProtocolVersion::TLSv1_3));
        let group = session.negotiated_key_exchange_group().unwrap().name();
        assert_eq!(group, rustls::NamedGroup::X25519MLKEM768);
    }
}
