//! Tests each check of a WebAuthn assertion in isolation, using assertions that are otherwise valid.

use serde_json::json;

use super::*;
use crate::fixtures::authenticator::{Authenticator, ORIGIN};

const CHALLENGE: [u8; 32] = [0xfb; 32];

#[test]
fn each_algorithm_accepts_only_the_matching_signature() {
    for algorithm in ALGORITHMS {
        let signer = Authenticator::with_algorithm(ORIGIN, algorithm);
        signer
            .passkey
            .check_creation(&CHALLENGE, &signer.data("webauthn.create", &CHALLENGE))
            .unwrap();
        let (mut data, signature) = signer.sign(&CHALLENGE);
        signer.passkey.verify(&CHALLENGE, &data, &signature).unwrap();
        assert_eq!(
            signer.passkey.verify(&[0; 32], &data, &signature),
            Err(PasskeyError::Challenge)
        );
        let other = Authenticator::new(ORIGIN).passkey;
        assert_eq!(other.verify(&CHALLENGE, &data, &signature), Err(PasskeyError::Signature));
        data.client_data.push(' ');
        assert_eq!(
            signer.passkey.verify(&CHALLENGE, &data, &signature),
            Err(PasskeyError::Signature)
        );
    }
}

#[test]
fn site_ceremony_and_user_verification_are_checked() {
    type Change = fn(&mut Authenticator);
    // A valid assertion has both `USER_PRESENT` and `USER_VERIFIED` set and comes from exactly `ORIGIN`, which is
    // `https://desk.example.gov:8445`.
    let cases: [(Change, PasskeyError); 9] = [
        (|signer| signer.flags = USER_PRESENT, PasskeyError::UserVerification),
        (|signer| signer.flags = USER_VERIFIED, PasskeyError::UserVerification),
        (|signer| signer.relying_party = "example.gov".into(), PasskeyError::Origin),
        (
            |signer| signer.client["origin"] = json!("https://desk.example.gov"),
            PasskeyError::Origin,
        ),
        (
            |signer| signer.client["origin"] = json!("https://a.desk.example.gov:8445"),
            PasskeyError::Origin,
        ),
        (|signer| signer.client["crossOrigin"] = json!(true), PasskeyError::Origin),
        (
            |signer| signer.client["topOrigin"] = json!("https://login.example.gov"),
            PasskeyError::Origin,
        ),
        (|signer| signer.client["type"] = json!("webauthn.create"), PasskeyError::Challenge),
        (
            |signer| signer.client["padding"] = json!("a".repeat(MAX_FIELD_BYTES)),
            PasskeyError::Malformed,
        ),
    ];
    for (index, (change, expected)) in cases.into_iter().enumerate() {
        let mut authenticator = Authenticator::new(ORIGIN);
        change(&mut authenticator);
        let (data, signature) = authenticator.sign(&CHALLENGE);
        let verified = authenticator.passkey.verify(&CHALLENGE, &data, &signature);
        assert_eq!(verified, Err(expected), "case {index}");
    }
}

#[test]
fn truncated_fields_and_invalid_keys_are_refused() {
    let signer = Authenticator::new(ORIGIN);
    let (data, signature) = signer.sign(&CHALLENGE);
    for length in 0..data.authenticator_data.len() {
        let authenticator_data = data.authenticator_data[..length].to_owned();
        let truncated = SignedData { authenticator_data, ..data.clone() };
        assert_eq!(
            signer.passkey.verify(&CHALLENGE, &truncated, &signature),
            Err(PasskeyError::Malformed)
        );
    }
    let creation_data = signer.data("webauthn.create", &CHALLENGE);
    for invalid_passkey in [
        Passkey { algorithm: RS256, ..signer.passkey.clone() },
        // -65535 is the COSE identifier of RSA with SHA-1, which is not supported.
        Passkey { algorithm: -65535, ..signer.passkey.clone() },
        Passkey { public_key: "00".into(), ..signer.passkey.clone() },
    ] {
        assert_eq!(
            invalid_passkey.check_creation(&CHALLENGE, &creation_data),
            Err(PasskeyError::Key)
        );
        assert_ne!(invalid_passkey.fingerprint(), signer.passkey.fingerprint());
    }
}
