//! Each check of an assertion fails by itself, with a signature that is otherwise valid.

use serde_json::json;

use super::*;
use crate::fixtures::authenticator::{Authenticator, ORIGIN};

const CHALLENGE: [u8; 32] = [0xfb; 32];

#[test]
fn every_algorithm_verifies_its_own_signature_alone() {
    for algorithm in ALGORITHMS {
        let own = Authenticator::with_algorithm(ORIGIN, algorithm);
        own.passkey.check_creation(&CHALLENGE, &own.data("webauthn.create", &CHALLENGE)).unwrap();
        let (mut data, signature) = own.sign(&CHALLENGE);
        own.passkey.verify(&CHALLENGE, &data, &signature).unwrap();
        assert_eq!(own.passkey.verify(&[0; 32], &data, &signature), Err(PasskeyError::Challenge));
        let other = Authenticator::new(ORIGIN).passkey;
        assert_eq!(other.verify(&CHALLENGE, &data, &signature), Err(PasskeyError::Signature));
        data.client_data.push(' ');
        assert_eq!(own.passkey.verify(&CHALLENGE, &data, &signature), Err(PasskeyError::Signature));
    }
}

#[test]
fn site_ceremony_and_user_verification_are_checked() {
    type Change = fn(&mut Authenticator);
    let cases: [(Change, PasskeyError); 9] = [
        (|it| it.flags = USER_PRESENT, PasskeyError::UserVerification),
        (|it| it.flags = USER_VERIFIED, PasskeyError::UserVerification),
        (|it| it.relying_party = "example.gov".into(), PasskeyError::Origin),
        (|it| it.client["origin"] = json!("https://desk.example.gov"), PasskeyError::Origin),
        (|it| it.client["origin"] = json!("https://a.desk.example.gov:8445"), PasskeyError::Origin),
        (|it| it.client["crossOrigin"] = json!(true), PasskeyError::Origin),
        (|it| it.client["topOrigin"] = json!("https://login.example.gov"), PasskeyError::Origin),
        (|it| it.client["type"] = json!("webauthn.create"), PasskeyError::Challenge),
        (|it| it.client["padding"] = json!("a".repeat(MAX_FIELD_BYTES)), PasskeyError::Malformed),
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
fn truncated_fields_and_unfit_keys_are_refused() {
    let own = Authenticator::new(ORIGIN);
    let (data, signature) = own.sign(&CHALLENGE);
    for length in 0..data.authenticator_data.len() {
        let authenticator_data = data.authenticator_data[..length].to_owned();
        let cut = SignedData { authenticator_data, ..data.clone() };
        assert_eq!(own.passkey.verify(&CHALLENGE, &cut, &signature), Err(PasskeyError::Malformed));
    }
    let created = own.data("webauthn.create", &CHALLENGE);
    for unfit in [
        Passkey { algorithm: RS256, ..own.passkey.clone() },
        Passkey { algorithm: -65535, ..own.passkey.clone() },
        Passkey { public_key: "00".into(), ..own.passkey.clone() },
    ] {
        assert_eq!(unfit.check_creation(&CHALLENGE, &created), Err(PasskeyError::Key));
        assert_ne!(unfit.fingerprint(), own.passkey.fingerprint());
    }
}
