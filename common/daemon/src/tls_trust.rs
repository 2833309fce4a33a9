//! Trusted certificate authorities (CAs) for database connections, and explanations of TLS failures with external
//! servers.

use std::error::Error;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::{AlertDescription, CertificateError, RootCertStore};

/// Returns the system's CA certificates as PEM, for sqlx, which otherwise trusts only a built-in list of public CAs.
/// Certificates that rustls cannot use are left out, because sqlx would refuse the whole list if it contained such a
/// certificate.
pub fn system_authorities_pem() -> Vec<u8> {
    let all = rustls_native_certs::load_native_certs().certs.into_iter();
    let usable = all.filter(|der| RootCertStore::empty().add(der.clone()).is_ok());
    let blocks = usable.map(|der| {
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            STANDARD.encode(der)
        )
    });
    blocks.collect::<String>().into_bytes()
}

/// Explains a failed TLS handshake, with the remedy. `ca_setting` is the name of the setting that selects the server's
/// CA certificate. Returns `None` unless the cause is a problem with a certificate or the client key.
pub fn explain(error: &(dyn Error + 'static), ca_setting: &str) -> Option<String> {
    use AlertDescription as Alert;
    match tls_cause(error)? {
        rustls::Error::InvalidCertificate(fault) => Some(explain_certificate(fault, ca_setting)),
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            Some("the server requires a client certificate".to_owned())
        }
        rustls::Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::UnsupportedCertificate),
        ) => Some(format!(
            "the server refuses the client certificate ({alert:?}). Check that it is current, allows client \
             authentication, and is from an authority that the server trusts"
        )),
        rustls::Error::InconsistentKeys(_) => {
            Some("the client key does not belong to the client certificate".to_owned())
        }
        _ => None,
    }
}

fn explain_certificate(fault: &CertificateError, ca_setting: &str) -> String {
    // Two faults are common: a CA certificate used as the server's certificate, and a host name that is missing from
    // `subjectAltName`. PostgreSQL's manual shows commands that create such certificates, and libpq accepts them.
    let remedy = format!(
        "The certificate must name the host as subjectAltName and must not be a CA certificate: `openssl req -new \
         -x509 -days 365 -nodes -out server.crt -keyout server.key -subj /CN=HOST -addext subjectAltName=DNS:HOST \
         -addext basicConstraints=critical,CA:FALSE` makes one, and `{ca_setting} = \"server.crt\"` trusts it"
    );
    match fault {
        CertificateError::Other(_) => format!(
            "the server's certificate is a CA certificate, has X.509 version 1, or is otherwise unfit for a server. {remedy}"
        ),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("the server's certificate is not for this host: {fault}. {remedy}")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
            "the server's certificate is from an authority that is not trusted here ({fault:?}). Check that \
             `{ca_setting}` names a file with that authority's certificate, and that the server sends its \
             intermediate certificates"
        ),
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => format!(
            "the server's certificate has expired or is not valid yet: {fault}. Renew it, or correct this machine's clock"
        ),
        _ => format!("the server's certificate is refused: {fault}. {remedy}"),
    }
}

/// Finds the rustls error in a chain of causes. `io::Error` and `ureq::Error` need special cases, because their
/// `source` does not return the wrapped error.
fn tls_cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    if let Some(found) = error.downcast_ref() {
        return Some(found);
    }
    match (error.downcast_ref::<io::Error>(), error.downcast_ref::<ureq::Error>()) {
        (Some(io), _) | (_, Some(ureq::Error::Io(io))) => tls_cause(io.get_ref()?),
        (_, Some(ureq::Error::Rustls(found))) => Some(found),
        _ => tls_cause(error.source()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrapped_tls_error_is_explained_and_a_non_tls_error_is_not() {
        let refused = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let wrapped = ureq::Error::Io(io::Error::new(io::ErrorKind::InvalidData, refused));
        assert!(explain(&wrapped, "objects_ca").unwrap().contains("`objects_ca` names"));
        assert_eq!(explain(&io::Error::other("UnknownIssuer"), "ca"), None);
    }
}
