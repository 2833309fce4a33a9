//! A passkey approval as stored in the audit log, with everything that an auditor needs to verify it without the node.

use serde::{Deserialize, Serialize};

use super::Event;
use crate::consent::{Passkey, SignedApproval};

/// A signed approval statement, with the public key of the passkey that signed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PasskeyProof {
    /// The approval statement and its WebAuthn assertion.
    pub approval: SignedApproval,
    /// The public key of the passkey. The audit event contains this key's fingerprint.
    pub passkey: Passkey,
}

/// Verifies an approval event's WebAuthn assertion, and that the event matches the statement that the steward signed.
/// Events without a passkey proof pass.
pub(super) fn verify_proof(event: &Event) -> Result<(), String> {
    let (Event::Approved {
        job: hash,
        dataset,
        dataset_version,
        steward,
        steward_key,
        expires,
        proof: Some(proof),
        ..
    }
    | Event::StudyApproved {
        study: hash,
        dataset,
        dataset_version,
        steward,
        steward_key,
        expires,
        proof: Some(proof),
        ..
    }) = event
    else {
        return Ok(());
    };
    let signed =
        proof.approval.verify_passkey(&proof.passkey).map_err(|error| error.to_string())?;
    let own_networks = matches!(event, Event::StudyApproved { own_networks: true, .. });
    let fields_match = [hash, dataset, dataset_version, steward, expires]
        == [
            &signed.job,
            &signed.dataset,
            &signed.dataset_version,
            &signed.steward,
            &signed.expires,
        ];
    if !fields_match
        || own_networks != signed.own_networks
        || *steward_key != proof.passkey.fingerprint()
    {
        return Err(format!("the entry differs from what the passkey of {steward} has signed"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tributary_ledger::Chain;
    use tributary_secagg::Identity;

    use super::*;
    use crate::consent::Approval;
    use crate::fixtures::authenticator::{Authenticator, ORIGIN};

    /// The node's own signature is valid in each case, so only the check of the steward's passkey proof can fail.
    #[test]
    fn log_is_rejected_if_the_passkey_did_not_sign_the_approval() {
        let (node, jane) = (Identity::generate().unwrap(), Authenticator::new(ORIGIN));
        let statement = Approval::new(("a", "j"), ("d", "v1"), "jane", ("now", "later"));
        let verify = |job: &str, signer: &Authenticator, key: &Passkey| {
            let proof = PasskeyProof { approval: signer.approve(&statement), passkey: key.clone() };
            let event = Event::Approved {
                job: job.into(),
                dataset: "d".into(),
                dataset_version: "v1".into(),
                steward: "jane".into(),
                steward_key: jane.passkey.fingerprint(),
                expires: "later".into(),
                by: "test".into(),
                proof: Some(Box::new(proof)),
            };
            let (body, at) = (event.to_body().unwrap(), "2026-01-01T00:00:00Z");
            let entry = Chain::new().append(at, &event.kind(), body, |bytes| node.sign(bytes));
            crate::audit::verify_log(
                &[entry.unwrap().to_line().unwrap()],
                &node.verifying_key(),
                None,
            )
        };
        verify("j", &jane, &jane.passkey).unwrap();
        let other = Authenticator::new(ORIGIN);
        assert!(verify("another job", &jane, &jane.passkey).is_err());
        assert!(verify("j", &other, &jane.passkey).is_err());
        assert!(verify("j", &other, &other.passkey).is_err());
    }
}
