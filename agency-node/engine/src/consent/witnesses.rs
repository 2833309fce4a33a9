//! Decides whether the known agencies that have certified a model can vouch for the other keys in its job.
//!
//! A former member's key is pinned nowhere, and has no authority of its own. It counts only inside a manifest whose result
//! agencies with pinned keys have signed, each after checking that manifest's keys against its own pins. No date is involved,
//! because the aggregator would state it.

use tributary_job::{Job, RosterEntry};
use tributary_secagg::{ResultQc, VerifyingKey};

use super::Consent;
use super::pins::{PinStatus, fingerprint_of, pin_status};

/// Whether this node's own key has signed the certificate, or more pinned keys than may belong to colluders.
///
/// The aggregator may have written the manifest, so its limit on colluders counts only if it exceeds `min_colluders`, and
/// one signer is never enough. The caller must check that the certificate is for the model's state.
pub fn has_enough_witnesses(
    job: &Job,
    certificate: &[u8],
    (own_agency, own_key): (&str, VerifyingKey),
    consent: &Consent,
    min_colluders: u16,
) -> bool {
    let Ok(certificate) = ResultQc::decode_verified(certificate, job.roster()) else {
        return false;
    };
    let entry = |(signer, _): &(tributary_secagg::NodeIndex, _)| {
        job.manifest().roster.get(usize::from(signer.0))
    };
    let signers: Vec<&RosterEntry> = certificate.signatures.iter().filter_map(entry).collect();
    let colluders = job.roster().thresholds.corrupt.max(min_colluders);
    are_enough(&signers, (own_agency, own_key), consent, colluders)
}

fn are_enough(
    signers: &[&RosterEntry],
    (own_agency, own_key): (&str, VerifyingKey),
    consent: &Consent,
    colluders: u16,
) -> bool {
    let pinned = signers
        .iter()
        .filter(|signer| pin_status(consent, own_agency, signer) == PinStatus::Pinned);
    signers.iter().any(|signer| fingerprint_of(signer) == own_key.fingerprint())
        || pinned.count() > usize::from(colluders.max(1))
}

#[cfg(test)]
mod tests {
    use tributary_secagg::Identity;

    use super::*;

    fn key(seed: u8) -> VerifyingKey {
        Identity::from_seed(&[seed; 32]).unwrap().verifying_key()
    }

    #[test]
    fn only_the_own_key_or_several_pinned_keys_vouch_for_a_former_member() {
        let peers =
            [("nih".to_owned(), key(1).fingerprint()), ("va".to_owned(), key(2).fingerprint())];
        let consent = Consent { peers: peers.into(), ..Consent::default() };
        for (signers, colluders, expected) in [
            ([("nih", 1), ("va", 2), ("left", 3)], 1, true),
            ([("own", 9), ("gone", 4), ("left", 3)], 1, true),
            ([("nih", 1), ("va", 2), ("left", 3)], 2, false),
            // The aggregator holds the keys of former members, and invents others under known names.
            ([("nih", 1), ("gone", 4), ("left", 3)], 0, false),
            ([("nih", 1), ("va", 4), ("left", 3)], 1, false),
            ([("nih", 1), ("own", 4), ("left", 3)], 1, false),
        ] {
            let entries = signers.map(|(agency, seed)| RosterEntry {
                agency: agency.to_owned(),
                signing_key: key(seed).to_string(),
                declared_records: 100,
            });
            let found = are_enough(&entries.each_ref(), ("own", key(9)), &consent, colluders);
            assert_eq!(found, expected, "{signers:?} {colluders}");
        }
    }
}
