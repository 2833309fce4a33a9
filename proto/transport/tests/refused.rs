//! Tests that each kind of connection failure produces its own error.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use common::*;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType};
use tokio::net::{TcpListener, TcpStream};
use tributary_transport::*;
use zeroize::Zeroizing;

/// A CA whose key the test holds, in order to issue certificates that the built-in CA would never issue.
struct RogueCa {
    certificate_pem: String,
    key: KeyPair,
    ca: CertificateAuthority,
}

impl RogueCa {
    fn new() -> Self {
        let now = SystemTime::now() - HOUR;
        let (ca, key) =
            CertificateAuthority::create("test", TrustDomain::default(), now, 24 * HOUR).unwrap();
        let key = KeyPair::from_pem(&key).unwrap();
        Self { certificate_pem: ca.certificate_pem().to_owned(), key, ca }
    }

    /// Issues a leaf certificate for these URIs and 127.0.0.1 with the given key usage. Returns the chain and the key
    /// as PEM.
    fn issue(&self, uris: &[&str], usage: ExtendedKeyUsagePurpose) -> (String, Zeroizing<String>) {
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        for uri in uris {
            params.subject_alt_names.push(SanType::URI((*uri).try_into().unwrap()));
        }
        params.extended_key_usages = vec![usage];
        let key = KeyPair::generate().unwrap();
        let issuer = Issuer::from_ca_cert_pem(&self.certificate_pem, &self.key).unwrap();
        let leaf = params.signed_by(&key, &issuer).unwrap();
        let chain = format!("{}{}", leaf.pem(), self.certificate_pem);
        (chain, Zeroizing::new(key.serialize_pem()))
    }

    fn node(&self, uris: &[&str], usage: ExtendedKeyUsagePurpose) -> NodeCredentials {
        let (chain_pem, key_pem) = self.issue(uris, usage);
        NodeCredentials { ca_pem: self.certificate_pem.clone(), chain_pem, key_pem }
    }
}

#[tokio::test]
async fn client_certificate_from_an_unknown_ca_is_rejected() {
    let test_server = TestServer::start().await;
    let mut foreign = node_credentials(&new_test_ca(), "north", SystemTime::now());
    // The node trusts the server's CA, so the only failure is that the server does not trust the node's CA.
    foreign.ca_pem = test_server.ca.certificate_pem().to_owned();
    let error = test_server.connection_error(&foreign).await;
    assert_eq!(error, TransportError::OwnCertificateForeign { endpoint: test_server.address() });
    assert!(!error.is_transient());
}

#[tokio::test]
async fn server_certificate_from_an_unknown_ca_is_rejected() {
    let test_server = TestServer::start().await;
    let mut credentials = test_server.agency_credentials("north");
    credentials.ca_pem = new_test_ca().certificate_pem().to_owned();
    let error = test_server.connection_error(&credentials).await;
    assert_eq!(error, TransportError::ForeignServer { endpoint: test_server.address() });
}

#[tokio::test]
async fn expired_client_certificate_is_reported() {
    let test_server = TestServer::start().await;
    // Test certificates are valid for one hour, so one that was issued two hours ago has expired.
    let expired = node_credentials(&test_server.ca, "north", SystemTime::now() - 2 * HOUR);
    let not_after = Some(expired.not_after().unwrap());
    let error = test_server.connection_error(&expired).await;
    let endpoint = test_server.address();
    assert_eq!(error, TransportError::OwnCertificateExpired { endpoint, not_after });
    assert!(error.to_string().contains("check the clock"), "{error}");
}

#[tokio::test]
async fn expired_server_certificate_is_reported() {
    let issued = SystemTime::now() - 2 * HOUR;
    let test_server =
        TestServer::start_with(new_test_ca(), issued, &["127.0.0.1"], short_timeouts()).await;
    let error = test_server.connection_error(&test_server.agency_credentials("north")).await;
    let TransportError::ServerCertificateExpired { endpoint, not_after: Some(not_after) } = &error
    else {
        panic!("{error:?}");
    };
    assert_eq!(*endpoint, test_server.address());
    // The certificate was valid for one hour, so it expired about an hour ago.
    let time_since_expiry = SystemTime::now().duration_since(*not_after).unwrap();
    assert!(
        (HOUR - Duration::from_secs(5)..HOUR + Duration::from_secs(60))
            .contains(&time_since_expiry)
    );
    assert!(error.to_string().contains("check the clock"), "{error}");
    // An enrolment connection also rejects the expired certificate.
    let options = ClientOptions::default();
    let error =
        connect_for_enrolment(&test_server.endpoint, test_server.ca.fingerprint(), &options).await;
    assert!(matches!(error, Err(TransportError::ServerCertificateExpired { .. })));
}

#[tokio::test]
async fn not_yet_valid_server_certificate_is_reported() {
    let issued = SystemTime::now() + 2 * HOUR;
    let test_server =
        TestServer::start_with(new_test_ca(), issued, &["127.0.0.1"], short_timeouts()).await;
    let error = test_server.connection_error(&test_server.agency_credentials("north")).await;
    assert!(matches!(
        error,
        TransportError::ServerCertificateNotYetValid { not_before: Some(_), .. }
    ));
}

#[tokio::test]
async fn server_name_mismatch_is_reported() {
    let test_server = TestServer::start_with(
        new_test_ca(),
        SystemTime::now(),
        &["other.example"],
        short_timeouts(),
    )
    .await;
    let error = test_server.connection_error(&test_server.agency_credentials("north")).await;
    assert!(
        matches!(&error, TransportError::NameMismatch { problem, .. }
        if problem.contains("other.example")),
        "{error:?}"
    );
}

#[tokio::test]
async fn member_cannot_impersonate_the_aggregator() {
    let rogue = RogueCa::new();
    let north = "spiffe://tributary/agency/north";
    let (chain_pem, key_pem) = rogue.issue(&[north], ExtendedKeyUsagePurpose::ServerAuth);
    let credentials = ServerCredentials { chain_pem, key_pem };
    let test_server = TestServer::with_credentials(rogue.ca, credentials, short_timeouts()).await;
    let error = test_server.connection_error(&test_server.agency_credentials("south")).await;
    assert!(
        matches!(&error, TransportError::NotTheAggregator {
        source: IdentityError::NotTheAggregator { uri, .. }, ..
    } if uri == north),
        "{error:?}"
    );
    // An agency's certificate from the built-in CA is not valid for server authentication.
    let ca = new_test_ca();
    let NodeCredentials { chain_pem, key_pem, .. } =
        node_credentials(&ca, "north", SystemTime::now());
    let credentials = ServerCredentials { chain_pem, key_pem };
    let test_server = TestServer::with_credentials(ca, credentials, short_timeouts()).await;
    let error = test_server.connection_error(&test_server.agency_credentials("south")).await;
    assert!(!error.is_transient(), "{error:?}");
}

#[tokio::test]
async fn certificate_without_a_member_identity_is_rejected() {
    let rogue = RogueCa::new();
    let client = || ExtendedKeyUsagePurpose::ClientAuth;
    let invalid_credentials = [
        rogue.node(&[], client()),
        rogue.node(&["spiffe://tributary/aggregator"], client()),
        rogue.node(&["spiffe://elsewhere/agency/north"], client()),
        rogue.node(
            &["spiffe://tributary/agency/north", "spiffe://tributary/agency/south"],
            client(),
        ),
    ];
    let good = rogue.node(&["spiffe://tributary/agency/north"], client());
    let server =
        rogue.node(&["spiffe://tributary/agency/north"], ExtendedKeyUsagePurpose::ServerAuth);
    let test_server =
        TestServer::start_with(rogue.ca, SystemTime::now(), &["127.0.0.1"], short_timeouts()).await;
    let endpoint = test_server.address();
    for credentials in invalid_credentials {
        let error = test_server.connection_error(&credentials).await;
        let expected = TransportError::OwnCertificateNotAnAgency { endpoint: endpoint.clone() };
        assert_eq!(error, expected);
    }
    // A client cannot authenticate with a certificate whose key usage is server authentication, even if it names an
    // agency. A client certificate that names the same agency is accepted.
    assert!(matches!(
        test_server.connection_error(&server).await,
        TransportError::Handshake { .. }
    ));
    connect(&test_server.endpoint, &good, &ClientOptions::default()).await.unwrap();
}

#[tokio::test]
async fn revoked_agency_cannot_connect() {
    let test_server = TestServer::start().await;
    test_server.revocations.replace([agency("north")]);
    let error = test_server.connection_error(&test_server.agency_credentials("north")).await;
    assert_eq!(error, TransportError::Revoked { endpoint: test_server.address() });
    // A new certificate is rejected too, because the agency is revoked by name.
    let error = test_server.connection_error(&test_server.agency_credentials("north")).await;
    assert_eq!(error, TransportError::Revoked { endpoint: test_server.address() });
    test_server.connect("south").await;
}

#[tokio::test]
async fn tls_1_2_is_rejected() {
    let test_server = TestServer::start().await;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(pki::certificate::leaf_from_pem(test_server.ca.certificate_pem()).unwrap()).unwrap();
    let attempt = async |versions: &[&'static rustls::SupportedProtocolVersion]| {
        let config = rustls::ClientConfig::builder_with_provider(pki::tls::provider())
            .with_protocol_versions(versions)
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        let tcp = TcpStream::connect(("127.0.0.1", test_server.port)).await.unwrap();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        connector.connect("127.0.0.1".try_into().unwrap(), tcp).await.map(drop)
    };
    attempt(&[&rustls::version::TLS13]).await.unwrap();
    let error = attempt(&[&rustls::version::TLS12]).await.unwrap_err();
    let error = error.get_ref().unwrap().downcast_ref::<rustls::Error>().unwrap();
    let expected = rustls::Error::AlertReceived(rustls::AlertDescription::ProtocolVersion);
    assert_eq!(*error, expected);
}

#[tokio::test]
async fn plain_http_is_dropped_and_the_server_keeps_serving() {
    let test_server = TestServer::start().await;
    let mut tcp = TcpStream::connect(("127.0.0.1", test_server.port)).await.unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut tcp, b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    // The server sends a TLS alert, closes the connection and continues to serve other clients.
    let _ = tokio::io::AsyncReadExt::read_to_end(&mut tcp, &mut answer).await;
    assert!(!answer.starts_with(b"HTTP"));
    test_server.connect("north").await;
}

#[tokio::test]
async fn timeout_and_refused_connection_and_unknown_host_have_distinct_errors() {
    let credentials = node_credentials(&new_test_ca(), "north", SystemTime::now());
    let options =
        ClientOptions { handshake_timeout: Duration::from_millis(200), ..ClientOptions::default() };
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let attempt = async |to: &str| connect(to, &credentials, &options).await.unwrap_err();
    // The kernel accepts the connection, but no server answers the TLS handshake.
    let error = attempt(&format!("https://{address}")).await;
    let limit = options.handshake_timeout;
    let expected =
        TransportError::TimedOut { endpoint: address.clone(), step: Step::Handshake, limit };
    assert_eq!(error, expected);
    drop(listener);
    let error = attempt(&format!("https://{address}")).await;
    assert_eq!(error, TransportError::ConnectionRefused { endpoint: address });
    let error = attempt("https://no-such-host.invalid:1").await;
    assert!(matches!(error, TransportError::Unreachable { .. }), "{error:?}");
    let error = attempt("http://127.0.0.1:1").await;
    assert!(matches!(error, TransportError::Endpoint { .. }), "{error:?}");
}

#[tokio::test]
async fn idle_client_is_closed_at_the_handshake_timeout() {
    let limits =
        ServerOptions { handshake_timeout: Duration::from_millis(100), ..short_timeouts() };
    let test_server =
        TestServer::start_with(new_test_ca(), SystemTime::now(), &["127.0.0.1"], limits).await;
    let mut silent = TcpStream::connect(("127.0.0.1", test_server.port)).await.unwrap();
    let mut byte = [0];
    let read = tokio::io::AsyncReadExt::read(&mut silent, &mut byte);
    let read = tokio::time::timeout(TEST_TIMEOUT, read).await;
    assert!(matches!(read.expect("the idle connection is still open"), Ok(0) | Err(_)));
}

#[tokio::test]
async fn mismatched_client_key_and_certificate_are_reported() {
    let test_server = TestServer::start().await;
    let mut credentials = test_server.agency_credentials("north");
    credentials.key_pem = test_server.agency_credentials("south").key_pem;
    let error = test_server.connection_error(&credentials).await;
    assert!(
        matches!(error, TransportError::Credentials(CredentialsError::Mismatch(_))),
        "{error:?}"
    );
}
