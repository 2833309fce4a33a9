//! The list of enrolled agencies, with their keys and certificates.

use tributary_secagg::VerifyingKey;
use tributary_store::Store;
use tributary_value::calendar::format_utc;
use tributary_wire::control::{AgencyReport, Serial};

use crate::error::OperationError;
use crate::unix_now;

/// Returns all agencies, including revoked ones, each with its newest certificate that is neither expired nor revoked.
///
/// # Errors
/// If the store cannot be read.
pub async fn all(store: &Store) -> Result<Vec<AgencyReport>, OperationError> {
    let mut certificates = store.certificates().await?;
    let now = unix_now();
    certificates.retain(|c| c.revoked_at.is_none() && c.certificate.ends_at >= now);
    let report = |agency: tributary_store::Agency| {
        let mut valid_certificates = certificates.iter().map(|c| &c.certificate);
        // The store lists the newest certificates first.
        let newest = valid_certificates
            .find(|c| c.member == agency.name)
            .and_then(|c| Some((Serial::new(&c.serial)?, u64::try_from(c.ends_at).unwrap_or(0))));
        Some(AgencyReport {
            agency: agency.name.parse().ok()?,
            revoked: agency.revoked_at.is_some(),
            signing_key: agency.signing_key,
            certificate: newest,
        })
    };
    Ok(store.agencies().await?.into_iter().filter_map(report).collect())
}

/// Formats an agency's line in `node list`.
pub fn agency_line(report: &AgencyReport) -> String {
    let state = if report.revoked { "revoked" } else { "enrolled" };
    let key = VerifyingKey(report.signing_key).fingerprint();
    let certificate = match &report.certificate {
        Some((serial, ends)) => format!("certificate {serial} until {}", format_utc(*ends)),
        None => "no valid certificate known".to_owned(),
    };
    format!("{:<24} {state:<9} {key}  {certificate}", report.agency)
}

#[cfg(test)]
mod tests {
    use tributary_store::NewCertificate;

    use super::*;

    #[tokio::test]
    async fn a_revoked_certificate_is_not_shown_as_valid() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let certificate = NewCertificate {
            member: "va".to_owned(),
            serial: "4a0f".to_owned(),
            key: [1; 32],
            issuer: "ca".to_owned(),
            renewed_from: None,
            ends_at: 4_000_000_000,
        };
        // In Unix seconds, the token expires at 9, the agency enrols at 1, and its certificate is revoked at 2.
        store.put_token(&[1; 32], "va", 9).await.unwrap();
        store.enrol(&[1; 32], Some(&[7; 32]), &certificate, 1).await.unwrap().unwrap();
        let line = async || agency_line(&all(&store).await.unwrap()[0]);
        assert!(line().await.contains("certificate 4a0f until 2096-10-02"));
        assert_eq!(store.revoke_certificate("4a0f", 2).await.unwrap(), 1);
        let output = line().await;
        assert!(
            output.contains("enrolled") && output.ends_with("no valid certificate known"),
            "{output}"
        );
    }
}
