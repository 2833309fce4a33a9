//! Applies the proxy environment variables (such as `HTTPS_PROXY` and `NO_PROXY`) to each request of a ureq agent,
//! replacing ureq's built-in handling, which interprets these variables differently.

use std::io;
use std::net::IpAddr;

use http::{Request, Response, Uri};
use ureq::config::ConfigBuilder;
use ureq::middleware::{Middleware, MiddlewareNext};
use ureq::typestate::AgentScope;
use ureq::{Body, Proxy, ProxyProtocol, RequestExt as _, SendBody};

use crate::address::{ProxyAddress, ProxyError};
use crate::variables::{ProxyVariables, Scheme};

/// How HTTPS requests to a loopback address are routed. Plain HTTP requests to such an address always bypass the proxy,
/// which could otherwise read secrets in them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loopback {
    /// Connect without a proxy.
    Direct,
    /// Follow the proxy variables, as for any other destination.
    ByVariables,
}

/// Chooses the proxy of each request.
#[derive(Debug, Clone)]
pub struct ProxyRouter {
    variables: ProxyVariables,
    loopback: Loopback,
}

impl ProxyRouter {
    /// A router for these variables.
    pub fn new(variables: ProxyVariables, loopback: Loopback) -> Self {
        Self { variables, loopback }
    }

    /// The configuration that every agent starts from. The agent must not follow redirects by itself, since the
    /// redirected request would reuse the proxy that was chosen for the first URL.
    pub fn agent_config(self) -> ConfigBuilder<AgentScope> {
        ureq::Agent::config_builder().proxy(None).max_redirects(0).middleware(self)
    }

    fn route(&self, to: &Uri) -> Result<Option<ProxyAddress>, ProxyError> {
        let is_plain = to.scheme_str() == Some("http");
        let (scheme, default_port) =
            if is_plain { (Scheme::Http, 80) } else { (Scheme::Https, 443) };
        let host = to.host().unwrap_or_default();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_loopback = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
        let port = to.port_u16().unwrap_or(default_port);
        if is_loopback && (is_plain || self.loopback == Loopback::Direct) {
            return Ok(None);
        }
        self.variables.http_client_proxy(scheme, host, port)
    }
}

impl Middleware for ProxyRouter {
    fn handle(
        &self,
        request: Request<SendBody<'_>>,
        next: MiddlewareNext<'_>,
    ) -> Result<Response<Body>, ureq::Error> {
        let Some(address) = self.route(request.uri()).map_err(io::Error::other)? else {
            return next.handle(request);
        };
        let proxy = ureq_proxy(&address).map_err(io::Error::other)?;
        let config = request.middleware_config().ok_or(ureq::Error::InvalidProxyUrl)?;
        next.handle(config.proxy(Some(proxy)).build()).map_err(|error| match error {
            // Errors with a typed cause, such as those of TLS, stay as they are.
            ureq::Error::Io(cause) if cause.get_ref().is_some() => cause.into(),
            ureq::Error::Io(cause) => error_with_proxy(&address, cause.kind(), &cause),
            ureq::Error::HostNotFound | ureq::Error::ConnectProxyFailed(_) => {
                error_with_proxy(&address, io::ErrorKind::Other, &error)
            }
            other => other,
        })
    }
}

/// Adds the proxy's address to an error, because users easily overlook the proxy as the cause of a failure.
fn error_with_proxy(
    proxy: &ProxyAddress,
    kind: io::ErrorKind,
    error: &dyn std::error::Error,
) -> ureq::Error {
    let source = proxy.source;
    let text =
        format!("{error} (through the proxy {proxy} set by {source}; NO_PROXY exempts a host)");
    io::Error::new(kind, text).into()
}

fn ureq_proxy(address: &ProxyAddress) -> Result<Proxy, ProxyError> {
    let protocol = if address.uses_tls { ProxyProtocol::Https } else { ProxyProtocol::Http };
    let host = &address.host;
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let mut builder = Proxy::builder(protocol).host(&host).port(address.port);
    if let Some(credentials) = &address.credentials {
        let text = std::str::from_utf8(credentials)
            .map_err(|_| address.unusable("its user or password is not UTF-8"))?;
        let (user, password) = text.split_once(':').unwrap_or((text, ""));
        builder = builder.username(user).password(password);
    }
    builder.build().map_err(|_| address.unusable("its URL cannot be parsed"))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    fn router(loopback: Loopback, pairs: &[(&str, &str)]) -> ProxyRouter {
        ProxyRouter::new(ProxyVariables::from_pairs(pairs), loopback)
    }

    #[test]
    fn exemptions_use_the_default_port_and_plain_loopback_is_always_direct() {
        let pairs = [("ALL_PROXY", "proxy:1"), ("NO_PROXY", "a.example, example.gov:443")];
        // Each case is a URL and whether it is proxied with `Loopback::Direct` and with `Loopback::ByVariables`.
        for (to, expected) in [
            ("https://s3.example.gov/b", [false, false]),
            ("https://s3.example.gov:9000/b", [true, true]),
            ("http://s3.example.gov/b", [true, true]),
            ("http://[::1]:1/", [false, false]),
            ("https://localhost/", [false, true]),
        ] {
            let is_proxied = [Loopback::Direct, Loopback::ByVariables].map(|loopback| {
                router(loopback, &pairs).route(&to.parse().unwrap()).unwrap().is_some()
            });
            assert_eq!(is_proxied, expected, "{to}");
        }
    }

    #[test]
    fn proxy_receives_the_credentials_and_an_unsupported_proxy_is_not_bypassed() {
        let [proxy, server] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [proxy_address, target] =
            [&proxy, &server].map(|listener| listener.local_addr().unwrap());
        let proxy_thread = std::thread::spawn(move || {
            let (mut stream, _) = proxy.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").unwrap();
            head.join("\n")
        });
        let error_with = |proxy: &str| {
            let config = router(Loopback::ByVariables, &[("HTTPS_PROXY", proxy)]).agent_config();
            let agent = config.build().new_agent();
            agent.get(format!("https://{target}/")).call().unwrap_err().to_string()
        };
        let error = error_with(&format!("http://me:p%40:ss@{proxy_address}"));
        assert!(error.contains("403") && error.contains("set by HTTPS_PROXY"), "{error}");
        let head = proxy_thread.join().unwrap();
        assert!(head.starts_with(&format!("CONNECT {target} ")), "{head}");
        // The credentials are `me:p@:ss` in Base64.
        assert!(head.contains("Basic bWU6cEA6c3M="), "{head}");
        let error = error_with("socks5://proxy:1");
        assert!(error.contains("HTTPS_PROXY cannot be used"), "{error}");
        // Neither request has connected to the server directly.
        server.set_nonblocking(true).unwrap();
        assert!(server.accept().is_err());
    }
}
