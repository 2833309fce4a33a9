//! Verifies the key that signed a release. The job's aggregator certifies this release key by signing it with the
//! aggregator's own key, which the agencies have pinned.

use std::collections::BTreeMap;

use serde::Deserialize;
use tributary_job::manifest::release_key_digest;
use tributary_secagg::VerifyingKey;

use super::{KEY, SIGNED_KEY, sha256};

/// The aggregator's certification of its release key.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignedKey {
    /// The public release key in PEM format.
    key: String,
    /// The aggregator's Ed25519 signature over the hash of `key`, in hex.
    signature: String,
    /// The aggregator's public signing key in hex. It is untrusted until it has been compared with a key or fingerprint
    /// from outside the release.
    #[serde(default)]
    aggregator: Option<String>,
}

/// Verifies a release's key against the aggregator's key, which is `given` by the user (hex or fingerprint) or `known`
/// from the job's manifest. Returns the outcome as a message, which asks the user to compare a key's hash manually if
/// `given` is `None`.
///
/// # Errors
/// If the key is not certified by that aggregator. The message names the file and the problem.
pub fn check_release_key(
    files: &BTreeMap<String, Vec<u8>>,
    given: Option<&str>,
    known: Option<VerifyingKey>,
) -> Result<String, String> {
    let refuse = |problem: &str| format!("{SIGNED_KEY}: {problem}");
    let manual_check_advice = || {
        let hash = files.get(KEY).map(|pem| sha256(pem)).unwrap_or_default();
        format!(
            "{KEY} with SHA-256 {hash}: compare it with the hash of the aggregator's release key, or give --aggregator-key"
        )
    };
    let text = match files.get(SIGNED_KEY) {
        Some(text) => text,
        // If the user or the job's manifest identifies the aggregator's key, the release key must be certified. Without
        // this requirement, an attacker could re-sign the release with another key and hide facts that cannot be
        // checked against the job's evidence, such as a dataset withdrawal after the evidence was exported.
        None if given.is_some() || known.is_some() => {
            return Err(refuse("missing: the key that signed this release is not certified"));
        }
        None => return Ok(manual_check_advice()),
    };
    let signed: SignedKey =
        serde_json::from_slice(text).map_err(|e| refuse(&format!("cannot be read: {e}")))?;
    if files.get(KEY).is_none_or(|pem| *pem != signed.key.as_bytes()) {
        return Err(refuse(&format!("certifies a key other than {KEY}")));
    }
    let key_in_file = signed.aggregator.as_deref().map(VerifyingKey::from_hex).transpose();
    let key_in_file = key_in_file.map_err(|e| refuse(&format!("the aggregator's key: {e}")))?;
    let given = given.map(|text| text.trim().to_ascii_lowercase());
    let given_key = given.as_deref().and_then(|text| VerifyingKey::from_hex(text).ok());
    let Some(key) = given_key.or(known).or(key_in_file) else {
        let problem = "cannot be verified with a fingerprint alone: give the aggregator's whole key, or --evidence";
        return if given.is_some() { Err(refuse(problem)) } else { Ok(manual_check_advice()) };
    };
    let fingerprint = key.fingerprint();
    if given_key.is_none() && given.as_ref().is_some_and(|given| *given != fingerprint) {
        return Err(refuse(&format!(
            "belongs to the aggregator {fingerprint}, not the one that was given"
        )));
    }
    let digest = release_key_digest(&signed.key);
    let signature = hex::decode(&signed.signature).unwrap_or_default();
    if key.verify(&digest.0, &signature).is_err() {
        return Err(refuse(&format!("not signed by the aggregator {fingerprint}")));
    }
    Ok(match given {
        Some(_) => format!("signed by the aggregator {fingerprint}"),
        None => format!(
            "signed by the aggregator {fingerprint}: compare that fingerprint with the one that agencies have pinned"
        ),
    })
}

#[cfg(test)]
mod tests {
    use tributary_secagg::Identity;

    use super::*;

    #[test]
    fn release_key_must_be_certified_if_the_aggregator_is_known() {
        let key = Identity::from_seed(&[7; 32]).unwrap().verifying_key();
        let files = BTreeMap::from([(KEY.to_owned(), b"a key".to_vec())]);
        assert!(check_release_key(&files, None, None).unwrap().contains("compare it"));
        for (given, known) in [(None, Some(key)), (Some("1f2e-3d4c"), None)] {
            let error = check_release_key(&files, given, known).unwrap_err();
            assert!(error.contains("release-key.json: missing"), "{error}");
        }
    }
}
