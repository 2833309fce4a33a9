//! Tests of the web server with minimal pages.

use std::net::SocketAddr;

use axum::body::Bytes;
use axum::routing::{get, post};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::*;

/// Starts the server on a loopback port.
async fn start(tls: Option<Arc<rustls::ServerConfig>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let hello = || async { html_response(StatusCode::OK, "<p>hello</p>".to_owned(), Some(7)) };
    let pages = Router::new()
        .route("/", get(hello))
        .route("/kept", get(|| async { ([(CACHE_CONTROL, "max-age=60")], "kept") }))
        .route("/form", post(|body: Bytes| async move { body.len().to_string() }));
    tokio::spawn(serve(listener, tls, pages));
    address
}

/// Sends a request and returns the response. I/O errors are ignored, because the server may close the connection early.
async fn send_request(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
    let _ = stream.write_all(request.as_bytes()).await;
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn responses_have_security_headers_and_requests_have_size_limits() {
    let address = start(None).await;
    let send = async |request: &str| {
        send_request(TcpStream::connect(address).await.unwrap(), request).await
    };
    let get = async |path: &str| send(&format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")).await;
    let (hello, not_found) = (get("/").await, get("/none").await);
    assert!(hello.starts_with("HTTP/1.1 200") && hello.ends_with("<p>hello</p>"), "{hello}");
    assert!(not_found.starts_with("HTTP/1.1 404"), "{not_found}");
    for response in [&hello, &not_found] {
        for header in [
            "content-security-policy: default-src 'none'; style-src 'self'; img-src 'self'; \
             form-action 'self'; frame-ancestors 'none'; base-uri 'none'\r\n",
            "x-content-type-options: nosniff\r\n",
            "referrer-policy: no-referrer\r\n",
            "cache-control: no-store\r\n",
            "connection: close\r\n",
        ] {
            assert!(response.contains(header), "{header}: {response}");
        }
    }
    assert!(hello.contains("content-type: text/html; charset=utf-8\r\n"), "{hello}");
    assert!(hello.contains("refresh: 7; url=?reload=auto\r\n"), "{hello}");
    let cacheable = get("/kept").await;
    assert!(cacheable.contains("max-age=60") && !cacheable.contains("no-store"), "{cacheable}");

    let form = async |length: usize, extra_headers: &str| {
        let head = format!(
            "POST /form HTTP/1.1\r\nhost: x\r\ncontent-length: {length}\r\n{extra_headers}\r\n"
        );
        send(&(head + &"a".repeat(length))).await
    };
    assert!(form(MAX_BODY_BYTES, "").await.ends_with(&MAX_BODY_BYTES.to_string()));
    assert!(form(MAX_BODY_BYTES + 1, "").await.starts_with("HTTP/1.1 413"));
    assert!(form(1, "sec-fetch-site: same-origin\r\n").await.starts_with("HTTP/1.1 200"));
    assert!(form(1, "sec-fetch-site: cross-site\r\n").await.starts_with("HTTP/1.1 403"));
    let typed = "%E4%B8%AD".repeat(4000);
    assert!(
        get(&format!("/?typed={typed}")).await.starts_with("HTTP/1.1 200"),
        "a long form input fits in the URL"
    );
    assert!(!get(&format!("/{}", "a".repeat(2 * MAX_HEADER_BYTES))).await.contains(" 200 "));
    // These bytes start a TLS handshake, which this plain HTTP listener must reject.
    assert!(!send("\x16\x03\x01 hello\r\n\r\n").await.contains(" 200 "));
}

#[test]
fn loopback_addresses_are_exempt_from_the_per_address_connection_limit() {
    for (address, limit) in [
        ("127.0.0.1", MAX_CONNECTIONS),
        ("::1", MAX_CONNECTIONS),
        ("::ffff:127.0.0.1", MAX_CONNECTIONS),
        ("192.0.2.1", MAX_CONNECTIONS_PER_ADDRESS),
        ("::ffff:192.0.2.1", MAX_CONNECTIONS_PER_ADDRESS),
    ] {
        assert_eq!(connection_limit(address.parse().unwrap()), limit, "{address}");
    }
}

#[tokio::test]
async fn server_accepts_tls_1_3_and_1_2_but_not_plain_http() {
    let folder = tempfile::tempdir().unwrap();
    let (certificate, key) = certificate::tests::write(folder.path(), 1);
    let address = start(Some(load_tls_config(&certificate, &key).unwrap())).await;
    let mut roots = RootCertStore::empty();
    let pem = std::fs::read_to_string(&certificate).unwrap();
    roots.add(tributary_transport::pki::certificate::leaf_from_pem(&pem).unwrap()).unwrap();
    for version in [&TLS13, &TLS12] {
        let versions: [&'static SupportedProtocolVersion; 1] = [version];
        let client = ClientConfig::builder_with_provider(tributary_transport::pki::tls::provider())
            .with_protocol_versions(&versions)
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        let stream = TcpStream::connect(address).await.unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let stream = TlsConnector::from(Arc::new(client)).connect(name, stream).await.unwrap();
        let response = send_request(stream, "GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
        assert!(response.starts_with("HTTP/1.1 200"), "{version:?}: {response}");
    }
    let plain = TcpStream::connect(address).await.unwrap();
    assert!(!send_request(plain, "GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.contains("hello"));
}
