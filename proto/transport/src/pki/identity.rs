//! Identities in certificates.
//!
//! A certificate of the federation names its holder by exactly one URI (SPIFFE): an agency by
//! `spiffe://<trust domain>/agency/<name>`, a person by `spiffe://<trust domain>/role/<role>/<name>`, the aggregator by
//! `spiffe://<trust domain>/aggregator`. [`member_from_certificate`] is the only place that turns such a certificate
//! into a member; it assumes that the chain has been verified. A certificate from an agency's own CA (a *foreign* CA)
//! carries a name of that agency's choice, which is compared with the registered name by [`ForeignName::check`].

use std::fmt;
use std::str::FromStr;

use tributary_wire::{AgencyName, Member, PersonName, Text};
use x509_parser::extensions::GeneralName;

use crate::pki::certificate;

/// The SPIFFE trust domain of a federation: 1 to 255 characters of `a-z`, `0-9`, `.`, `-`, `_`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustDomain(String);

/// A certificate's identity is missing or invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The text is not a valid trust domain.
    #[error("a trust domain must have 1 to 255 characters of a-z, 0-9, '.', '-' and '_'")]
    TrustDomain,
    /// The certificate cannot be parsed.
    #[error("the certificate cannot be read")]
    Unreadable,
    /// The certificate's subject alternative names do not include exactly one URI.
    #[error("the certificate has {found} URI names, but must have exactly one")]
    UriCount {
        /// The number of URIs in the certificate.
        found: usize,
    },
    /// The URI does not identify a member of this federation.
    #[error("the certificate is for {uri}, which is not a member of {trust_domain}")]
    NotAMember {
        /// The URI found, shortened.
        uri: String,
        /// The trust domain expected.
        trust_domain: String,
    },
    /// A certificate from an agency's own CA lacks the name that is registered for the agency.
    #[error("the certificate does not carry the name {expected} that was agreed with the agency")]
    ForeignName {
        /// The name expected.
        expected: String,
    },
    /// The text is not a valid `URI:` or `DNS:` name.
    #[error(
        "{0:?} is not a valid subject alternative name: write URI:spiffe://... or DNS:host.example"
    )]
    NameText(String),
    /// The URI does not identify the aggregator of this federation.
    #[error("the certificate is for {uri}, which is not the aggregator of {trust_domain}")]
    NotTheAggregator {
        /// The URI found, shortened.
        uri: String,
        /// The trust domain expected.
        trust_domain: String,
    },
}

impl TrustDomain {
    /// Creates a trust domain after validating its characters and length.
    ///
    /// # Errors
    /// [`IdentityError::TrustDomain`].
    pub fn new(name: impl Into<String>) -> Result<Self, IdentityError> {
        let name = name.into();
        let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-".contains(&b);
        if (1..=255).contains(&name.len()) && name.bytes().all(allowed) {
            return Ok(Self(name));
        }
        Err(IdentityError::TrustDomain)
    }

    /// The URI of an agency.
    pub fn agency_uri(&self, agency: &AgencyName) -> String {
        format!("spiffe://{}/agency/{agency}", self.0)
    }

    /// The URI of a member.
    pub fn member_uri(&self, member: &Member) -> String {
        match member {
            Member::Agency(agency) => self.agency_uri(agency),
            Member::Person(role, name) => format!("spiffe://{}/role/{role}/{name}", self.0),
        }
    }

    /// The URI of the aggregator.
    pub fn aggregator_uri(&self) -> String {
        format!("spiffe://{}/aggregator", self.0)
    }
}

impl Default for TrustDomain {
    fn default() -> Self {
        Self("tributary".into())
    }
}

impl fmt::Display for TrustDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns the member that a verified certificate from the federation's CA identifies.
///
/// # Errors
/// [`IdentityError::Unreadable`], [`IdentityError::UriCount`] or [`IdentityError::NotAMember`].
pub fn member_from_certificate(
    der: &[u8],
    trust_domain: &TrustDomain,
) -> Result<Member, IdentityError> {
    let uri = single_san_uri(der)?;
    uri.strip_prefix("spiffe://")
        .and_then(|rest| rest.strip_prefix(trust_domain.0.as_str()))
        .and_then(member_from_path)
        .ok_or_else(|| IdentityError::NotAMember {
            uri: Text::clipped(&uri).into_string(),
            trust_domain: trust_domain.0.clone(),
        })
}

/// Parses the path of a SPIFFE URI: `/agency/<name>` or `/role/<role>/<name>`.
fn member_from_path(path: &str) -> Option<Member> {
    if let Some(name) = path.strip_prefix("/agency/") {
        return AgencyName::new(name).ok().map(Member::Agency);
    }
    let (role, name) = path.strip_prefix("/role/")?.split_once('/')?;
    Some(Member::Person(role.parse().ok()?, PersonName::new(name).ok()?))
}

/// The subject alternative name that an agency's own CA writes into the node's certificate, as agreed with the central
/// team. It is one URI or one DNS name, and must match in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForeignName {
    /// A URI, such as a SPIFFE identity of the agency's own trust domain.
    Uri(String),
    /// A DNS name.
    Dns(String),
}

impl ForeignName {
    /// Checks that a verified certificate carries this name.
    ///
    /// # Errors
    /// [`IdentityError::ForeignName`] or [`IdentityError::Unreadable`].
    pub fn check(&self, der: &[u8]) -> Result<(), IdentityError> {
        let certificate = certificate::parse(der).map_err(|_| IdentityError::Unreadable)?;
        let names = certificate.subject_alternative_name();
        let names = names.map_err(|_| IdentityError::Unreadable)?;
        let found = names.iter().flat_map(|extension| &extension.value.general_names).any(|name| {
            match (name, self) {
                (GeneralName::URI(uri), Self::Uri(wanted)) => uri == wanted,
                (GeneralName::DNSName(dns), Self::Dns(wanted)) => dns.eq_ignore_ascii_case(wanted),
                _ => false,
            }
        });
        if found { Ok(()) } else { Err(IdentityError::ForeignName { expected: self.to_string() }) }
    }
}

impl fmt::Display for ForeignName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uri(uri) => write!(f, "URI:{uri}"),
            Self::Dns(name) => write!(f, "DNS:{name}"),
        }
    }
}

impl FromStr for ForeignName {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let error = || IdentityError::NameText(Text::clipped(text).into_string());
        let is_valid_name = |name: &str| {
            (1..=255).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_graphic())
        };
        match text.split_once(':').ok_or_else(error)? {
            ("URI", uri) if is_valid_name(uri) && uri.contains("://") => {
                Ok(Self::Uri(uri.to_owned()))
            }
            // A wildcard would cover every host in the domain.
            ("DNS", name) if is_valid_name(name) && !name.contains('*') => {
                Ok(Self::Dns(name.to_owned()))
            }
            _ => Err(error()),
        }
    }
}

/// Checks that a verified certificate identifies the aggregator.
///
/// # Errors
/// [`IdentityError::Unreadable`], [`IdentityError::UriCount`] or [`IdentityError::NotTheAggregator`].
pub fn check_aggregator(der: &[u8], trust_domain: &TrustDomain) -> Result<(), IdentityError> {
    let uri = single_san_uri(der)?;
    if uri == trust_domain.aggregator_uri() {
        return Ok(());
    }
    Err(IdentityError::NotTheAggregator {
        uri: Text::clipped(&uri).into_string(),
        trust_domain: trust_domain.0.clone(),
    })
}

fn single_san_uri(der: &[u8]) -> Result<String, IdentityError> {
    let certificate = certificate::parse(der).map_err(|_| IdentityError::Unreadable)?;
    // An Err here is a duplicated or damaged extension.
    let names = certificate.subject_alternative_name().map_err(|_| IdentityError::Unreadable)?;
    let uris: Vec<&str> = names
        .iter()
        .flat_map(|extension| &extension.value.general_names)
        .filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        })
        .collect();
    match uris.as_slice() {
        [uri] => Ok((*uri).to_owned()),
        _ => Err(IdentityError::UriCount { found: uris.len() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, SanType};

    fn certificate(uris: &[&str]) -> Vec<u8> {
        let mut params = CertificateParams::new(vec!["host.example".to_owned()]).unwrap();
        for uri in uris {
            params.subject_alt_names.push(SanType::URI((*uri).try_into().unwrap()));
        }
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    #[test]
    fn one_uri_of_the_right_form_names_the_agency() {
        let domain = TrustDomain::new("health.example").unwrap();
        let good = certificate(&["spiffe://health.example/agency/north-3"]);
        assert_eq!(
            member_from_certificate(&good, &domain).unwrap().agency().unwrap().as_str(),
            "north-3"
        );
        assert!(matches!(
            check_aggregator(&good, &domain),
            Err(IdentityError::NotTheAggregator { .. })
        ));
        assert!(matches!(
            member_from_certificate(&good, &TrustDomain::default()),
            Err(IdentityError::NotAMember { .. })
        ));
    }

    #[test]
    fn missing_multiple_or_malformed_uris_are_rejected() {
        let domain = TrustDomain::default();
        for (uris, found) in
            [(&[][..], 0), (&["spiffe://tributary/agency/a", "spiffe://tributary/agency/b"], 2)]
        {
            let error = member_from_certificate(&certificate(uris), &domain).unwrap_err();
            assert_eq!(error, IdentityError::UriCount { found });
        }
        for uri in [
            "spiffe://tributary/agency/",
            "spiffe://tributary/agency/a/b",
            "spiffe://tributary/agency/A",
            "spiffe://tributary/aggregator",
            "spiffe://tributary.evil/agency/a",
            "spiffe://evil/spiffe://tributary/agency/a",
            "https://tributary/agency/a",
            "SPIFFE://tributary/agency/a",
        ] {
            assert!(
                matches!(
                    member_from_certificate(&certificate(&[uri]), &domain),
                    Err(IdentityError::NotAMember { .. })
                ),
                "{uri}"
            );
        }
        assert_eq!(member_from_certificate(b"junk", &domain), Err(IdentityError::Unreadable));
    }

    #[test]
    fn user_uri_gives_a_role_and_a_name_but_no_agency() {
        let domain = TrustDomain::default();
        let ada = certificate(&["spiffe://tributary/role/researcher/ada"]);
        let member: Member = "researcher/ada".parse().unwrap();
        assert_eq!(member_from_certificate(&ada, &domain).unwrap(), member);
        assert_eq!(domain.member_uri(&member), "spiffe://tributary/role/researcher/ada");
        assert!(member.agency().is_none());
        for uri in [
            "spiffe://tributary/role/king/ada",
            "spiffe://tributary/role/researcher",
            "spiffe://tributary/role/researcher/",
            "spiffe://tributary/role/researcher/ada/x",
            "spiffe://tributary/role/Researcher/ada",
            "spiffe://tributary/role//ada",
            "spiffe://elsewhere/role/researcher/ada",
        ] {
            let error = member_from_certificate(&certificate(&[uri]), &domain).unwrap_err();
            assert!(matches!(error, IdentityError::NotAMember { .. }), "{uri}");
        }
    }

    #[test]
    fn foreign_name_must_match_exactly() {
        let agency_certificate = certificate(&["spiffe://nih.example/node"]);
        let check = |name: &str| name.parse::<ForeignName>().unwrap().check(&agency_certificate);
        check("URI:spiffe://nih.example/node").unwrap();
        check("DNS:HOST.example").unwrap();
        for other in ["URI:spiffe://nih.example/node2", "DNS:example", "DNS:a.host.example"] {
            assert!(matches!(check(other), Err(IdentityError::ForeignName { .. })), "{other}");
        }
        for text in ["", "host.example", "DNS:", "DNS:*.example", "URI:x", "IP:10.0.0.1", "DNS:a b"]
        {
            assert!(text.parse::<ForeignName>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_aggregator_has_its_own_uri() {
        let domain = TrustDomain::default();
        let aggregator = certificate(&["spiffe://tributary/aggregator"]);
        assert_eq!(check_aggregator(&aggregator, &domain), Ok(()));
        let agency = certificate(&["spiffe://tributary/agency/aggregator"]);
        assert!(check_aggregator(&agency, &domain).is_err());
    }

    #[test]
    fn invalid_trust_domains_are_rejected() {
        for bad in ["", "A", "a/b", "a b", &"x".repeat(256)] {
            assert_eq!(TrustDomain::new(bad), Err(IdentityError::TrustDomain), "{bad:?}");
        }
    }
}
