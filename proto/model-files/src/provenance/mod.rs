//! Signed releases: a model file with its provenance in standard formats.
//!
//! All documents are derived deterministically from the [`Lineage`], the model card, the model's hash and a timestamp,
//! so a verifier can regenerate and compare them. The caller supplies the signer; this module handles neither private
//! keys nor file system paths.

mod anonymise;
mod bom;
mod check;
mod in_toto;
mod lineage;
mod predecessors;
mod prov;
mod release_key;
mod signature;
mod text;
mod verify;

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use tributary_job::source::SourceError;

use crate::card::ModelCard;
use crate::export::ExportError;
use crate::readme;

pub use crate::hash::sha256;
pub use anonymise::MergedDatasets;
pub use check::{Finding, ReleaseReport, check, is_standard_file};
pub use lineage::{DatasetUse, FORMAT, Lineage};
pub use release_key::check_release_key;
pub use verify::verify_release;

/// File name of the model.
pub const MODEL: &str = "model.safetensors";
/// File name of the [`Lineage`].
pub const LINEAGE: &str = "lineage.json";
/// File name of the signed in-toto statement of how the model was built.
pub const IN_TOTO: &str = "provenance.intoto.json";
/// The provenance in W3C PROV.
pub const PROV: &str = "prov.json";
/// The CycloneDX bill of materials.
pub const BOM: &str = "bom.cdx.json";
/// File name of the public key that verifies the release's signatures.
pub const KEY: &str = "release-key.pem";
/// File name of the same public key with the aggregator's signature on it.
pub const SIGNED_KEY: &str = "release-key.json";
/// File name of the privacy statement. [`check`] covers only its signature: the caller recomputes its claims.
pub const PRIVACY_STATEMENT: &str = "privacy-statement.json";
/// The signature over all other files.
pub const SIGNATURE: &str = "model.sig";

/// Returns the version of a release's generated documents, including the Markdown card and the companion files for other
/// libraries. Increase it whenever the same card, lineage and model would give different documents. Verification does not
/// compare documents of other versions word for word with regenerated ones; they only have to name the same model, job
/// and datasets. Companion files are compared in every version from 3 on, so one with new contents needs a new name.
///
/// Version 3 only adds the privacy statement, which 0.4.0 would report as a foreign file in version 2.
fn documents_version(files: &BTreeMap<String, Vec<u8>>) -> &'static str {
    if files.contains_key(PRIVACY_STATEMENT) { "3" } else { "2" }
}

/// The files that a signed release adds to a plain export, which already has the model and its card.
pub const FILES: [&str; 7] = [LINEAGE, IN_TOTO, PROV, BOM, KEY, SIGNED_KEY, SIGNATURE];

/// A key that signs releases.
pub trait ReleaseSigner {
    /// Signs a message with ECDSA P-384 and SHA-384, encoded as ASN.1 DER.
    ///
    /// # Errors
    /// A description of the signing failure.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String>;

    /// The public key: PEM as OpenSSL writes it, since verifiers identify the key by the hash of that text.
    fn public_pem(&self) -> String;
}

/// A public key with a function that signs.
impl<S: Fn(&[u8]) -> Result<Vec<u8>, String>> ReleaseSigner for (String, S) {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        (self.1)(message)
    }

    fn public_pem(&self) -> String {
        self.0.clone()
    }
}

/// A signature verification function that takes a public key (PEM), a message and a signature.
pub type Verify<'a> = &'a dyn Fn(&str, &[u8], &[u8]) -> Result<(), String>;

/// A lineage or release cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum ProvenanceError {
    /// An agency's source statement failed verification.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The card of an agency's dataset cannot be read.
    #[error("the dataset of {agency}: {problem}")]
    Card {
        /// The agency.
        agency: String,
        /// The parse error.
        problem: String,
    },
    /// The predecessor job's lineage is missing or belongs to a different job. The value is the expected predecessor's
    /// hash, or `None` if a lineage was given for a job that has no predecessor.
    #[error("{}", predecessor_message(.0.as_deref()))]
    Predecessor(Option<String>),
    /// There is no model to release.
    #[error("a release needs {MODEL}, and none was given")]
    NoModel,
    /// The model card cannot be written.
    #[error(transparent)]
    Export(#[from] ExportError),
    /// A document cannot be written as JSON.
    #[error("a release cannot be written: {0}")]
    Json(String),
    /// Signing failed.
    #[error("the release cannot be signed: {0}")]
    Signer(String),
}

/// Returns all files of a release, with the signature last: the files of `model export` (the model card is regenerated
/// to include information from the lineage), optionally [`SIGNED_KEY`], and the provenance documents. `at` is an RFC
/// 3339 timestamp. The output is deterministic except for signatures. Agencies are named only if their job permits it;
/// see [`Lineage::into_released`].
///
/// # Errors
/// If there is no model among the files, or signing fails.
pub fn release_files(
    lineage: &Lineage,
    card: &ModelCard,
    files: Vec<(String, Vec<u8>)>,
    signer: &dyn ReleaseSigner,
    at: &str,
) -> Result<Vec<(String, Vec<u8>)>, ProvenanceError> {
    let lineage = &lineage.clone().into_released();
    let card = card.clone().with_lineage(lineage);
    let mut files: BTreeMap<String, Vec<u8>> = files.into_iter().collect();
    let model = files.get(MODEL).ok_or(ProvenanceError::NoModel)?;
    let model_hash = sha256(model);
    // Software that cannot read a card's details also refuses a release with a README.
    if card.details.is_some() {
        let text = readme::from_model_file(model, &card.to_string())?;
        files.insert(readme::FILE.to_owned(), text.into_bytes());
    }
    let statement = in_toto::statement(lineage, &model_hash, at, documents_version(&files));
    let envelope = in_toto::Envelope::seal(&statement, signer)?;
    let documents = [
        (LINEAGE, to_pretty_json(lineage)?),
        (IN_TOTO, to_pretty_json(&json(&envelope)?)?),
        (PROV, to_pretty_json(&prov::document(lineage, &model_hash, at))?),
        (BOM, to_pretty_json(&bom::document(lineage, &card, &model_hash, at))?),
        (KEY, signer.public_pem()),
    ];
    for (name, text) in card.files()?.into_iter().chain(documents) {
        files.insert(name.to_owned(), text.into_bytes());
    }
    files.remove(SIGNATURE);
    let signature = to_pretty_json(&signature::sign(&lineage.job, &files, signer)?)?;
    let signature = (SIGNATURE.to_owned(), signature.into_bytes());
    Ok(files.into_iter().chain([signature]).collect())
}

fn json(value: &impl Serialize) -> Result<Value, ProvenanceError> {
    serde_json::to_value(value).map_err(|error| ProvenanceError::Json(error.to_string()))
}

fn to_pretty_json(value: &impl Serialize) -> Result<String, ProvenanceError> {
    let text = serde_json::to_string_pretty(value);
    text.map(|text| text + "\n").map_err(|error| ProvenanceError::Json(error.to_string()))
}

fn predecessor_message(job: Option<&str>) -> String {
    match job {
        Some(job) => {
            format!("the model continues the model of job {job}: the lineage of that job is needed")
        }
        None => {
            "an earlier job's lineage was given, but the model was trained from scratch".to_owned()
        }
    }
}

#[cfg(test)]
mod tests;
