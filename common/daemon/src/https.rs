//! A blocking HTTP client for external servers, such as an identity provider. Requests have a timeout and a response
//! size limit, and redirects are not followed. Do not call it on the async runtime's threads.
//!
//! The client uses the system's trust store and, except for loopback hosts, the proxy environment variables.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::CryptoProvider;
use rustls_pki_types::CertificateDer;
use tributary_proxy::{Loopback, ProxyRouter, ProxyVariables};
use tributary_transport::pki::{certificate, tls};
use ureq::config::ConfigBuilder;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::typestate::AgentScope;
use url::Url;

use crate::machine::is_loopback_host;

/// Maximum size of a response body, in bytes.
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

/// A blocking HTTP client.
#[derive(Debug, Clone)]
pub struct Client(ureq::Agent);

/// An HTTP response with any status. The body may contain a secret.
pub struct HttpResponse {
    /// The status.
    pub status: u16,
    /// The body.
    pub body: Vec<u8>,
}

/// Parses a URL to which secrets may be sent: `https`, or `http` to a loopback host.
///
/// # Errors
/// Describes the form that the URL must have.
pub fn parse_secure_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text)
        .map_err(|error| format!("{error}; an address must begin with https://"))?;
    if !url.username().is_empty() || url.password().is_some() || url.fragment().is_some() {
        return Err("must be an address without a user, a password or `#`".to_owned());
    }
    match url.scheme() {
        "https" => Ok(url),
        "http" if url.host_str().is_some_and(is_loopback_host) => Ok(url),
        _ => Err("must use https, since an eavesdropper on http could also sign in".to_owned()),
    }
}

/// Returns a TLS configuration that trusts the system's certificate authorities and those in a PEM file.
///
/// # Errors
/// If that file cannot be used.
pub fn tls_settings(authorities: Option<&Path>) -> Result<TlsConfig, String> {
    let mut trusted = rustls_native_certs::load_native_certs().certs;
    trusted.extend(authorities.map(read_certificates).transpose()?.unwrap_or_default());
    Ok(tls_config_with_roots(&trusted, tls::provider()))
}

/// Returns the base configuration of a daemon's HTTP clients: HTTP error statuses are returned as ordinary responses,
/// redirects are not followed, and the proxy variables apply to all but loopback hosts. `timeout` covers the whole
/// request.
pub fn base_agent_config(timeout: Duration) -> ConfigBuilder<AgentScope> {
    ProxyRouter::new(ProxyVariables::from_env(), Loopback::Direct)
        .agent_config()
        .user_agent(concat!("tributary/", env!("CARGO_PKG_VERSION")))
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
}

/// Returns a TLS configuration that trusts only the given certificate authorities.
pub(crate) fn tls_config_with_roots(
    trusted: &[CertificateDer<'_>],
    provider: Arc<CryptoProvider>,
) -> TlsConfig {
    let trusted: Vec<_> = trusted.iter().map(|one| Certificate::from_der(one).to_owned()).collect();
    let builder = TlsConfig::builder().root_certs(RootCerts::Specific(Arc::new(trusted)));
    builder.unversioned_rustls_crypto_provider(provider).build()
}

/// Reads the certificates in a PEM file.
pub(crate) fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = tributary_files::read_text(file).map_err(|error| error.to_string())?;
    certificate::from_pem(&pem).map_err(|fault| format!("{}: {fault}", file.display()))
}

impl Client {
    /// Creates a client. `authorities` is a PEM file of additional trusted certificate authorities. `timeout` covers
    /// the whole request.
    ///
    /// # Errors
    /// If that file cannot be used.
    pub fn new(authorities: Option<&Path>, timeout: Duration) -> Result<Self, String> {
        let agent = base_agent_config(timeout)
            .tls_config(tls_settings(authorities)?)
            .accept("application/json")
            // Do not pool connections: requests are rare, and would fail on a connection that the server has closed.
            .max_idle_connections(0)
            .build();
        Ok(Self(agent.into()))
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub fn get(&self, url: &Url) -> Result<HttpResponse, String> {
        read_response(self.0.get(url.as_str()).call())
    }

    /// Like [`Self::get`], with the header `Authorization`.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub fn get_authorized(&self, url: &Url, authorization: &str) -> Result<HttpResponse, String> {
        read_response(self.0.get(url.as_str()).header("authorization", authorization).call())
    }

    /// Posts a form, with an optional `Authorization` header.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub fn post(
        &self,
        url: &Url,
        form: &[(&str, &str)],
        authorization: Option<&str>,
    ) -> Result<HttpResponse, String> {
        let mut request = self.0.post(url.as_str());
        if let Some(value) = authorization {
            request = request.header("authorization", value);
        }
        read_response(request.send_form(form.iter().copied()))
    }
}

fn read_response(
    response: Result<http::Response<ureq::Body>, ureq::Error>,
) -> Result<HttpResponse, String> {
    let response = response.map_err(|error| error.to_string())?;
    let status = response.status().as_u16();
    let body = response.into_body().into_with_config().limit(MAX_RESPONSE_BYTES).read_to_vec();
    Ok(HttpResponse { status, body: body.map_err(|error| error.to_string())? })
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::response::Redirect;
    use axum::routing::get;

    use super::*;
    use crate::web;

    #[test]
    fn secure_url_requires_https_or_loopback() {
        for good in ["https://a.example/b?c=d", "http://localhost:1", "http://[::1]:1/"] {
            parse_secure_url(good).unwrap();
        }
        for bad in
            ["a.example", "http://localhost.example", "https://u:p@a.example", "javascript:1"]
        {
            assert!(parse_secure_url(bad).is_err(), "{bad}");
        }
    }

    #[tokio::test]
    async fn client_enforces_trust_timeout_and_size_limit() {
        let folder = tempfile::tempdir().unwrap();
        let self_signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let (chain, key) = (folder.path().join("own.pem"), folder.path().join("own.key"));
        tributary_files::save(&chain, self_signed.cert.pem().as_bytes(), false).unwrap();
        tributary_files::save(&key, self_signed.signing_key.serialize_pem().as_bytes(), true)
            .unwrap();
        let pages = Router::new()
            .route("/short", get(async || "hello"))
            .route("/long", get(async || "a".repeat(MAX_RESPONSE_BYTES as usize + 1)))
            .route("/moved", get(async || Redirect::to("/short")))
            .route("/never", get(std::future::pending::<()>));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(web::serve(
            listener,
            Some(web::load_tls_config(&chain, &key).unwrap()),
            pages,
        ));
        let run_requests = move || {
            let fetch = |authorities: Option<&Path>, path: &str, millis| {
                let client = Client::new(authorities, Duration::from_millis(millis)).unwrap();
                let answer =
                    client.get(&parse_secure_url(&format!("https://{address}{path}")).unwrap());
                answer.map(|answer| (answer.status, answer.body))
            };
            let self_signed = Some(chain.as_path());
            assert_eq!(fetch(self_signed, "/short", 60_000), Ok((200, b"hello".to_vec())));
            assert!(fetch(None, "/short", 60_000).is_err());
            assert_eq!(fetch(self_signed, "/moved", 60_000).unwrap().0, 303);
            assert!(fetch(self_signed, "/long", 60_000).is_err_and(|why| why.contains("limit")));
            assert!(fetch(self_signed, "/never", 200).unwrap_err().contains("timeout"));
            assert!(Client::new(Some(&key), Duration::ZERO).unwrap_err().contains("own.key"));
        };
        tokio::task::spawn_blocking(run_requests).await.unwrap();
    }
}
