//! Tests of agencies that use external CAs, including two that share one CA, and of those CAs' revocation lists.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};

use super::*;
use crate::pki::ca::CertificateAuthority;
use crate::pki::identity::TrustDomain;
use crate::pki::members::{ClientAuthorities, MemberVerifier};
use crate::pki::revocation::Revocations;

/// A version 1 revocation list, which `openssl ca -gencrl` writes by default.
const VERSION_1: &str = "-----BEGIN X509 CRL-----
MIGRMDgwCgYIKoZIzj0EAwIwDDEKMAgGA1UEAwwBdBcNMjYxMjIwMTY0OTA3WhcN
MjcwMTE5MTY0OTA3WjAKBggqhkjOPQQDAgNJADBGAiEAmguu/WFeKyHZg8bYC1Hl
Y+8yWAnDPKAeHmSI+oE7kdICIQDhbpe8ttsZ1AWi4ycUxLYOfNvvLF6y3QB1f4bl
2w6qPg==
-----END X509 CRL-----
";

/// A certificate authority outside the federation.
struct ExternalCa {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl ExternalCa {
    fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pem = params.self_signed(&key).unwrap().pem();
        Self { pem, issuer: Issuer::new(params, key) }
    }

    fn issue_node_certificate(&self, names: &[&str], serial: u64) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.serial_number = Some(SerialNumber::from(serial));
        params.subject_alt_names =
            names.iter().map(|name| SanType::DnsName((*name).try_into().unwrap())).collect();
        let key = KeyPair::generate().unwrap();
        params.signed_by(&key, &self.issuer).unwrap().der().clone()
    }

    /// Returns a revocation list that expires at the start of the year `until`.
    fn revocation_list(&self, until: i32, revoked: &[u64]) -> String {
        let revoked = revoked.iter().map(|serial| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(until, 1, 1),
            crl_number: SerialNumber::from(1u64),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap().pem().unwrap()
    }

    fn authority_entry(&self, agency: &str, crl_pem: Option<String>) -> ForeignAuthority {
        let name = format!("DNS:{agency}.example").parse().unwrap();
        ForeignAuthority {
            agency: agency.parse().unwrap(),
            ca_pem: self.pem.clone(),
            name,
            crl_pem,
        }
    }
}

/// Returns the member that an aggregator that trusts the external CAs in `foreign` identifies from the certificate.
fn identify(foreign: &[ForeignAuthority], leaf: &CertificateDer<'_>) -> Result<String, Error> {
    let day = Duration::from_secs(86_400);
    let domain = TrustDomain::default();
    let (ca, _) =
        CertificateAuthority::create("t", domain.clone(), SystemTime::now(), day).unwrap();
    let own_pem = ca.certificate_pem().to_owned();
    let clients = ClientAuthorities { own_pem, foreign: foreign.to_vec() };
    let verifier = MemberVerifier::new(&clients, domain, Revocations::new([]).list()).unwrap();
    verifier.identify(leaf, &[], UnixTime::now()).map(|(member, _)| member.to_string())
}

#[test]
fn agencies_that_share_a_ca_are_told_apart_by_the_dns_names_in_their_certificates() {
    let external_ca = ExternalCa::new();
    let entries =
        [external_ca.authority_entry("nih", None), external_ca.authority_entry("cdc", None)];
    for agency in ["nih", "cdc"] {
        let leaf = external_ca.issue_node_certificate(&[&format!("{agency}.example")], 1);
        assert_eq!(identify(&entries, &leaf).as_deref(), Ok(agency));
    }
    let no_such_member = Error::from(CertificateError::ApplicationVerificationFailure);
    assert_eq!(
        identify(&entries, &external_ca.issue_node_certificate(&["fda.example"], 1)),
        Err(no_such_member)
    );
    let unknown_ca_leaf = ExternalCa::new().issue_node_certificate(&["nih.example"], 1);
    let unknown = identify(&entries, &unknown_ca_leaf).unwrap_err();
    assert!(matches!(unknown, Error::InvalidCertificate(_)), "{unknown:?}");
}

#[test]
fn unusable_crl_locks_out_only_its_agency() {
    let external_ca = ExternalCa::new();
    let now = SystemTime::now();
    let nih = external_ca.issue_node_certificate(&["nih.example"], 1);
    let cdc = external_ca.issue_node_certificate(&["cdc.example"], 2);
    let cases = [
        (VERSION_1.to_owned(), "version 1"),
        (external_ca.revocation_list(2021, &[]), "expired at 2021-01-01T00:00:00Z"),
        ("no list".to_owned(), "must be PEM"),
        (String::new(), "must be PEM"),
    ];
    for (list, problem) in cases {
        let entries = [
            external_ca.authority_entry("nih", Some(list)),
            external_ca.authority_entry("cdc", None),
        ];
        let fault = entries[0].check(now).unwrap_err().to_string();
        assert!(fault.contains(problem), "{fault}");
        assert!(identify(&entries, &nih).is_err(), "{problem}");
        assert_eq!(identify(&entries, &cdc).as_deref(), Ok("cdc"), "{problem}");
    }
    let broken =
        ForeignAuthority { ca_pem: "junk".into(), ..external_ca.authority_entry("nih", None) };
    assert!(matches!(broken.check(now), Err(ForeignFault::Authority(_))));
    let entries = [broken, external_ca.authority_entry("cdc", None)];
    assert!(identify(&entries, &nih).is_err());
    assert_eq!(identify(&entries, &cdc).as_deref(), Ok("cdc"));
}

#[test]
fn valid_crl_revokes_listed_serials_and_reports_its_expiry() {
    let external_ca = ExternalCa::new();
    let entry = external_ca.authority_entry("nih", Some(external_ca.revocation_list(2090, &[7])));
    assert!(entry.check(SystemTime::now()).unwrap().is_some());
    assert_eq!(external_ca.authority_entry("nih", None).check(SystemTime::now()), Ok(None));
    let entries = [entry, external_ca.authority_entry("cdc", None)];
    assert_eq!(
        identify(&entries, &external_ca.issue_node_certificate(&["nih.example"], 8)).as_deref(),
        Ok("nih"),
        "a certificate whose serial number is not listed is accepted"
    );
    // The revoked certificate is rejected even if it also names the agency `cdc`, whose entry has no revocation list.
    for names in [&["nih.example"][..], &["nih.example", "cdc.example"]] {
        let revoked = identify(&entries, &external_ca.issue_node_certificate(names, 7));
        assert_eq!(revoked, Err(CertificateError::Revoked.into()));
    }
}
