//! Control messages for the dataset catalogue and for studies (data access requests).

use super::{read_notes, write_notes};
use crate::capabilities::Capabilities;
use crate::error::WireError;
use crate::fields::{array, bounded, optional};
use crate::limits::{MAX_CARD_BYTES, MAX_LIMITS_BYTES, MAX_STUDY_BYTES};
use crate::names::{AgencyName, DatasetName, NameError};
use crate::text::Text;
use crate::v1;

/// A search of the catalogue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CatalogueSearch {
    /// Datasets that match all of these search words. An empty text matches every dataset.
    Words(Text),
    /// One dataset of one agency. Written as `nih/flights`.
    Dataset(AgencyName, DatasetName),
}

impl CatalogueSearch {
    /// Parses `agency/dataset`.
    ///
    /// # Errors
    /// [`NameError`] unless the text is two valid names separated by a slash.
    pub fn parse_dataset(text: &str) -> Result<Self, NameError> {
        let (agency, dataset) = text.split_once('/').ok_or(NameError)?;
        Ok(Self::Dataset(agency.parse()?, dataset.parse()?))
    }
}

impl TryFrom<v1::CatalogueRequest> for CatalogueSearch {
    type Error = WireError;

    fn try_from(m: v1::CatalogueRequest) -> Result<Self, WireError> {
        if m.dataset.is_empty() {
            return Ok(Self::Words(Text::parse("catalogue.words", m.words)?));
        }
        let problem = "must have the form agency/dataset, as in nih/flights";
        let field = "catalogue.dataset";
        match (Self::parse_dataset(&m.dataset), m.words.is_empty()) {
            (Ok(search), true) => Ok(search),
            (Ok(_), false) => Err(WireError::Invalid {
                field,
                problem: "cannot be combined with catalogue.words",
            }),
            (Err(_), _) => Err(WireError::Invalid { field, problem }),
        }
    }
}

impl From<CatalogueSearch> for v1::CatalogueRequest {
    fn from(search: CatalogueSearch) -> Self {
        let (words, dataset) = match search {
            CatalogueSearch::Words(words) => (words.into_string(), String::new()),
            CatalogueSearch::Dataset(agency, dataset) => {
                (String::new(), format!("{agency}/{dataset}"))
            }
        };
        Self { words, dataset, capabilities: Capabilities::own().names() }
    }
}

/// A dataset that an agency has on offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogueEntry {
    /// The agency.
    pub agency: AgencyName,
    /// The agency's name for the dataset.
    pub dataset: DatasetName,
    /// The declared, public number of records.
    pub declared_records: u64,
    /// Ed25519 public key that verifies the agency's protocol messages.
    pub signing_key: [u8; 32],
    /// The dataset card as canonical JSON, with the agency's signature over the card's hash.
    pub card: Option<(Vec<u8>, [u8; 64])>,
    /// Whether the agency's node is known to be disconnected.
    pub away: bool,
    /// The newest manifest version that the agency's node supports.
    pub manifest_version: u32,
    /// The policy limits that the agency publishes for the dataset, as JSON.
    pub limits: Option<Vec<u8>>,
    /// The agencies with this dataset whose keys this agency's node says that it would refuse.
    pub untrusted: Vec<AgencyName>,
}

impl TryFrom<v1::CatalogueEntry> for CatalogueEntry {
    type Error = WireError;

    fn try_from(m: v1::CatalogueEntry) -> Result<Self, WireError> {
        let card = optional("catalogue.card", m.card, MAX_CARD_BYTES)?;
        let untrusted =
            m.untrusted.into_iter().map(|name| AgencyName::parse("catalogue.untrusted", name));
        Ok(Self {
            agency: AgencyName::parse("catalogue.agency", m.agency)?,
            dataset: DatasetName::parse("catalogue.dataset", m.dataset)?,
            declared_records: m.declared_records,
            signing_key: array("catalogue.signing_key", &m.signing_key)?,
            card: match card {
                Some(card) => Some((card, array("catalogue.signature", &m.signature)?)),
                None => None,
            },
            away: m.away,
            manifest_version: m.manifest_version,
            limits: optional("catalogue.limits", m.limits, MAX_LIMITS_BYTES)?,
            untrusted: untrusted.collect::<Result<_, _>>()?,
        })
    }
}

impl From<CatalogueEntry> for v1::CatalogueEntry {
    fn from(m: CatalogueEntry) -> Self {
        let (card, signature) = match m.card {
            Some((card, signature)) => (card, signature.to_vec()),
            None => Default::default(),
        };
        Self {
            agency: m.agency.into(),
            dataset: m.dataset.into(),
            declared_records: m.declared_records,
            signing_key: m.signing_key.to_vec(),
            card,
            signature,
            away: m.away,
            manifest_version: m.manifest_version,
            limits: m.limits.unwrap_or_default(),
            untrusted: m.untrusted.into_iter().map(Into::into).collect(),
        }
    }
}

/// A request to create a study.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestAccess {
    /// The contents of the study's TOML file.
    pub study_toml: String,
}

impl TryFrom<v1::AccessRequest> for RequestAccess {
    type Error = WireError;

    fn try_from(m: v1::AccessRequest) -> Result<Self, WireError> {
        let found = m.study_toml.len();
        let study_toml = bounded("access.study_toml", m.study_toml, found, 1, MAX_STUDY_BYTES)?;
        Ok(Self { study_toml })
    }
}

impl From<RequestAccess> for v1::AccessRequest {
    fn from(m: RequestAccess) -> Self {
        Self { study_toml: m.study_toml }
    }
}

/// A request to close a study before its end date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CloseStudy {
    /// The study's hash.
    pub study: [u8; 32],
}

impl TryFrom<v1::CloseStudyRequest> for CloseStudy {
    type Error = WireError;

    fn try_from(m: v1::CloseStudyRequest) -> Result<Self, WireError> {
        Ok(Self { study: array("close.study", &m.study)? })
    }
}

impl From<CloseStudy> for v1::CloseStudyRequest {
    fn from(m: CloseStudy) -> Self {
        Self { study: m.study.to_vec() }
    }
}

/// The reply to a request that creates or closes a study.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessRequested {
    /// The study's hash.
    pub study: [u8; 32],
    /// Notes for the requester.
    pub notes: Vec<Text>,
}

impl TryFrom<v1::AccessReply> for AccessRequested {
    type Error = WireError;

    fn try_from(m: v1::AccessReply) -> Result<Self, WireError> {
        let notes = read_notes("access.notes", m.notes)?;
        Ok(Self { study: array("access.study", &m.study)?, notes })
    }
}

impl From<AccessRequested> for v1::AccessReply {
    fn from(m: AccessRequested) -> Self {
        Self { study: m.study.to_vec(), notes: write_notes(m.notes) }
    }
}
