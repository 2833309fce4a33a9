//! Connection errors, with remedies for the administrator.
//!
//! In TLS 1.3 a client learns only after the handshake, from an alert, that the server rejected its certificate. This
//! module classifies the certificate failures of both sides.

use std::error::Error;
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::{AlertDescription, CertificateError};

use crate::pki::certificate::utc;
use crate::pki::credentials::CredentialsError;
use crate::pki::identity::IdentityError;
use crate::pki::verify::PinMismatch;

/// A connection step that can time out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Name resolution and the TCP connection.
    Connect,
    /// The TLS handshake, up to the server's first bytes.
    Handshake,
}

/// A connection failure. `endpoint` is `host:port`, followed by the IP addresses that were tried if a host name was
/// unreachable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)] // The field names are self-explanatory.
pub enum TransportError {
    /// The given aggregator address is not a valid `https://host:port` address.
    #[error("{endpoint:?} is not a valid aggregator address: {problem}; write https://host:port")]
    Endpoint { endpoint: String, problem: &'static str },
    /// The local credentials are unusable.
    #[error("client credentials: {0}")]
    Credentials(#[from] CredentialsError),
    /// The TCP connection was refused.
    #[error("{endpoint}: connection refused; is the aggregator running, and is the port correct?")]
    ConnectionRefused { endpoint: String },
    /// The host is unreachable.
    #[error("{endpoint}: cannot be reached ({problem}); check the name, the network and the proxy")]
    Unreachable { endpoint: String, problem: String },
    /// The proxy is unreachable or refuses the tunnel.
    #[error(
        "{endpoint}: cannot be reached through the proxy {proxy}: {problem}; check `proxy` in the \
         configuration, HTTPS_PROXY and NO_PROXY, and ask the proxy's administrator to allow the aggregator's address"
    )]
    Proxy { endpoint: String, proxy: String, problem: String },
    /// None of the aggregator's addresses answers. `each` lists the distinct error messages of the attempts.
    #[error("the aggregator cannot be reached at any of its addresses. {}", each.join(". "))]
    NoAddress { each: Vec<String> },
    /// A step took too long.
    #[error("{endpoint}: {} did not finish within {limit:?}; check firewall and network", step.name())]
    TimedOut { endpoint: String, step: Step, limit: Duration },
    /// The server's certificate is for another host.
    #[error("{endpoint}: the server's certificate is for another name ({problem})")]
    NameMismatch { endpoint: String, problem: String },
    /// The server's certificate was not issued by the federation's certificate authority (CA).
    #[error(
        "{endpoint}: the server's certificate was not issued by the federation's certificate authority; an attacker \
         may be intercepting the connection, or the aggregator has a new authority"
    )]
    ForeignServer { endpoint: String },
    /// The server does not present the CA whose fingerprint is in the enrolment token.
    #[error(
        "{endpoint}: the server does not present the certificate authority {expected} that the enrolment token \
         names; the token is for another aggregator, or an attacker is intercepting the connection"
    )]
    WrongFingerprint { endpoint: String, expected: String },
    /// The server's certificate has expired.
    #[error(
        "{endpoint}: the server's certificate expired at {}; it must be renewed, or this machine's \
         clock is wrong: check the clock", format_time(*not_after)
    )]
    ServerCertificateExpired { endpoint: String, not_after: Option<SystemTime> },
    /// The server's certificate is not valid yet.
    #[error(
        "{endpoint}: the server's certificate is valid only from {}; this machine's clock is \
         probably wrong: check the clock", format_time(*not_before)
    )]
    ServerCertificateNotYetValid { endpoint: String, not_before: Option<SystemTime> },
    /// The server's certificate belongs to the federation, but not to the aggregator.
    #[error("{endpoint}: the server is not the aggregator: {source}")]
    NotTheAggregator { endpoint: String, source: IdentityError },
    /// The server rejected the client's certificate as expired.
    #[error(
        "{endpoint}: the aggregator refused the client certificate as expired (valid until {}); renew it, \
         and check the clock of both machines", format_time(*not_after)
    )]
    OwnCertificateExpired { endpoint: String, not_after: Option<SystemTime> },
    /// The server does not trust the CA that issued the client's certificate.
    #[error(
        "{endpoint}: the aggregator does not accept the authority that issued the client certificate; enrol with this \
         aggregator"
    )]
    OwnCertificateForeign { endpoint: String },
    /// The client's certificate does not identify a member.
    #[error("{endpoint}: the client certificate names no agency of this federation; enrol again")]
    OwnCertificateNotAnAgency { endpoint: String },
    /// The member or its certificate is revoked.
    #[error(
        "{endpoint}: this agency or its certificate is revoked; ask an operator of the aggregator for a new token \
         and enrol again"
    )]
    Revoked { endpoint: String },
    /// The peer closed the connection.
    #[error(
        "{endpoint}: the server closed the connection; it may be at its connection limit or shutting down"
    )]
    Closed { endpoint: String },
    /// The port serves web pages or another protocol.
    #[error(
        "{endpoint}: this port serves web pages or another protocol. Use the port in `listen` of the aggregator's \
         configuration: 7443 by default"
    )]
    WebPages { endpoint: String },
    /// Any other failure of the handshake.
    #[error("{endpoint}: TLS handshake failed: {problem}")]
    Handshake { endpoint: String, problem: String },
    /// The gRPC layer failed for a reason that no other variant covers.
    #[error("{endpoint}: {problem}")]
    Rpc { endpoint: String, problem: String },
    /// The server's listener failed.
    #[error("the server stopped: {0}")]
    Serve(String),
}

impl TransportError {
    /// Finds a transport error in the source chain of another error, such as a [`tonic::Status`]. A channel reconnects
    /// automatically, so a failure to reconnect appears only in the source chain of a call's error.
    pub fn find_in_chain(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(found) = error.downcast_ref::<Self>() {
                return Some(found.clone());
            }
            // `io::Error::source` skips the wrapped error, so unwrap it explicitly.
            next = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
                Some(inner) => Some(inner),
                None => error.source(),
            };
        }
        None
    }

    /// Returns whether a later retry may succeed without a change to the configuration or the credentials.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::ConnectionRefused { .. }
                | Self::Unreachable { .. }
                | Self::Proxy { .. }
                | Self::NoAddress { .. }
                | Self::TimedOut { .. }
                | Self::Closed { .. }
                | Self::Rpc { .. }
        )
    }

    /// Combines the errors of several connection attempts. A permanent error takes precedence, because it is the most
    /// informative.
    pub(crate) fn from_attempts(errors: Vec<Self>) -> Self {
        let permanent = errors.iter().find(|error| !error.is_transient());
        let mut each = Vec::new();
        for error in &errors {
            match error {
                Self::NoAddress { each: nested_messages } => {
                    each.extend_from_slice(nested_messages)
                }
                error => each.push(error.to_string()),
            }
        }
        each.sort();
        each.dedup();
        let sole_error = errors.first().filter(|_| each.len() == 1);
        permanent.or(sole_error).cloned().unwrap_or(Self::NoAddress { each })
    }

    /// Classifies a failed TCP connection.
    pub(crate) fn from_connect(endpoint: &str, error: &io::Error) -> Self {
        let endpoint = endpoint.to_owned();
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::ConnectionRefused { endpoint },
            _ => Self::Unreachable { endpoint, problem: error.to_string() },
        }
    }

    /// Classifies a failed handshake, as the client sees it. `own_not_after` is the expiry of the client's certificate.
    pub(crate) fn from_handshake(
        endpoint: &str,
        error: &io::Error,
        own_not_after: Option<SystemTime>,
    ) -> Self {
        let endpoint_str = endpoint;
        let endpoint = endpoint.to_owned();
        let tls_error = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        match tls_error {
            Some(rustls::Error::InvalidCertificate(fault)) => {
                Self::from_certificate(endpoint_str, fault)
            }
            Some(rustls::Error::AlertReceived(alert)) => {
                Self::from_alert(endpoint_str, *alert, own_not_after)
            }
            // The server replied without TLS.
            Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                Self::WebPages { endpoint }
            }
            Some(other) => Self::Handshake { endpoint, problem: other.to_string() },
            None => match error.kind() {
                io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionAborted
                | io::ErrorKind::BrokenPipe => Self::Closed { endpoint },
                _ => Self::Handshake { endpoint, problem: error.to_string() },
            },
        }
    }

    /// Classifies the client's rejection of the server's certificate.
    fn from_certificate(endpoint: &str, fault: &CertificateError) -> Self {
        let endpoint = endpoint.to_owned();
        let time = |t: &rustls_pki_types::UnixTime| {
            UNIX_EPOCH.checked_add(Duration::from_secs(t.as_secs()))
        };
        match fault {
            CertificateError::Expired => {
                Self::ServerCertificateExpired { endpoint, not_after: None }
            }
            CertificateError::ExpiredContext { not_after, .. } => {
                Self::ServerCertificateExpired { endpoint, not_after: time(not_after) }
            }
            CertificateError::NotValidYet => {
                Self::ServerCertificateNotYetValid { endpoint, not_before: None }
            }
            CertificateError::NotValidYetContext { not_before, .. } => {
                Self::ServerCertificateNotYetValid { endpoint, not_before: time(not_before) }
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                Self::NameMismatch { endpoint, problem: fault.to_string() }
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                Self::ForeignServer { endpoint }
            }
            CertificateError::Other(other) => {
                if let Some(source) = other.0.downcast_ref::<IdentityError>() {
                    return Self::NotTheAggregator { endpoint, source: source.clone() };
                }
                if let Some(PinMismatch { expected }) = other.0.downcast_ref::<PinMismatch>() {
                    return Self::WrongFingerprint { endpoint, expected: expected.to_string() };
                }
                Self::Handshake { endpoint, problem: fault.to_string() }
            }
            _ => Self::Handshake { endpoint, problem: fault.to_string() },
        }
    }

    /// Classifies a TLS alert from the server.
    fn from_alert(
        endpoint: &str,
        alert: AlertDescription,
        own_not_after: Option<SystemTime>,
    ) -> Self {
        let endpoint = endpoint.to_owned();
        match alert {
            AlertDescription::CertificateExpired => {
                Self::OwnCertificateExpired { endpoint, not_after: own_not_after }
            }
            AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                Self::OwnCertificateForeign { endpoint }
            }
            AlertDescription::AccessDenied => Self::OwnCertificateNotAnAgency { endpoint },
            AlertDescription::CertificateRevoked => Self::Revoked { endpoint },
            // A port that serves web pages offers different ALPN protocols from the aggregator's gRPC port.
            AlertDescription::NoApplicationProtocol => Self::WebPages { endpoint },
            AlertDescription::ProtocolVersion => {
                Self::Handshake { endpoint, problem: "the server does not support TLS 1.3".into() }
            }
            other => Self::Handshake { endpoint, problem: format!("alert {other:?}") },
        }
    }
}

impl Step {
    fn name(self) -> &'static str {
        match self {
            Self::Connect => "connecting",
            Self::Handshake => "the TLS handshake",
        }
    }
}

fn format_time(time: Option<SystemTime>) -> String {
    time.map_or_else(|| "an unknown time".into(), utc)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(error: rustls::Error) -> TransportError {
        let io = io::Error::new(io::ErrorKind::InvalidData, error);
        TransportError::from_handshake("a:1", &io, Some(UNIX_EPOCH))
    }

    #[test]
    fn tls_alerts_map_to_client_certificate_errors() {
        let endpoint = || "a:1".to_owned();
        let alert = |a| classify(rustls::Error::AlertReceived(a));
        let expired = alert(AlertDescription::CertificateExpired);
        let expected = TransportError::OwnCertificateExpired {
            endpoint: endpoint(),
            not_after: Some(UNIX_EPOCH),
        };
        assert_eq!(expired, expected);
        assert!(expired.to_string().contains("1970-01-01T00:00:00Z"));
        assert!(expired.to_string().contains("check the clock"));
        let revoked = alert(AlertDescription::CertificateRevoked);
        assert_eq!(revoked, TransportError::Revoked { endpoint: endpoint() });
        assert!(!revoked.is_transient());
        let web_port_error = TransportError::WebPages { endpoint: endpoint() };
        assert_eq!(alert(AlertDescription::NoApplicationProtocol), web_port_error);
        let not_tls = rustls::InvalidMessage::InvalidContentType;
        assert_eq!(classify(rustls::Error::InvalidMessage(not_tls)), web_port_error);
        let foreign = alert(AlertDescription::UnknownCA);
        assert_eq!(foreign, TransportError::OwnCertificateForeign { endpoint: endpoint() });
    }

    #[test]
    fn find_in_chain_unwraps_nested_io_errors() {
        let inner = TransportError::Closed { endpoint: "a:1".into() };
        let outer = io::Error::other(io::Error::other(inner.clone()));
        assert_eq!(TransportError::find_in_chain(&outer), Some(inner));
        assert_eq!(TransportError::find_in_chain(&io::Error::other("x")), None);
    }
}
