//! Tests that releases match a sample that third-party validators accepted, and that verification reports every
//! modification of a signed release.
//!
//! `proto/model-files/tests/release` is a release that `tests/python/release.py` accepted. After changing what this
//! crate writes into a release, increase [`documents_version`], regenerate the sample with
//! `TRIBUTARY_UPDATE_RELEASE=1`, and run that script on it.

mod groups;
mod origin;

use std::collections::BTreeMap;
use std::path::PathBuf;

use aws_lc_rs::encoding::{AsDer as _, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P384_SHA384_ASN1, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _,
    UnparsedPublicKey,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tributary_job::family::LoraTarget;
use tributary_secagg::Identity;

use super::*;
use crate::{card, peft};

/// Timestamp of the stored release.
const RELEASED_AT: &str = "2026-12-21T10:00:00Z";

type Files = BTreeMap<String, Vec<u8>>;

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/release")
}

/// Loads the stored release.
fn golden() -> Files {
    let files = std::fs::read_dir(folder()).unwrap().map(|file| {
        let file = file.unwrap();
        (file.file_name().into_string().unwrap(), std::fs::read(file.path()).unwrap())
    });
    files.collect()
}

fn read<T: serde::de::DeserializeOwned>(files: &Files, name: &str) -> T {
    serde_json::from_slice(&files[name]).unwrap()
}

/// Signs with a newly generated key.
struct FreshSigner(EcdsaKeyPair);

impl FreshSigner {
    fn new() -> Self {
        Self(EcdsaKeyPair::generate(&ECDSA_P384_SHA384_ASN1_SIGNING).unwrap())
    }
}

impl ReleaseSigner for FreshSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok(self.0.sign(&SystemRandom::new(), message).unwrap().as_ref().to_vec())
    }

    fn public_pem(&self) -> String {
        let der: PublicKeyX509Der<'_> = self.0.public_key().as_der().unwrap();
        let text = STANDARD.encode(der.as_ref());
        let lines: Vec<&str> =
            text.as_bytes().chunks(64).map(|line| std::str::from_utf8(line).unwrap()).collect();
        format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", lines.join("\n"))
    }
}

/// Signs by returning the signatures of the sample release, whose private key no longer exists.
struct ReplaySigner {
    pem: String,
    signatures: Vec<Vec<u8>>,
}

impl ReplaySigner {
    fn from_files(files: &Files) -> Self {
        let pointers =
            [(IN_TOTO, "/signatures/0/sig"), (SIGNATURE, "/dsseEnvelope/signatures/0/sig")];
        let signature = |(file, pointer): (&str, &str)| {
            let text = read::<Value>(files, file);
            STANDARD.decode(text.pointer(pointer).unwrap().as_str().unwrap()).unwrap()
        };
        let pem = String::from_utf8(files[KEY].clone()).unwrap();
        Self { pem, signatures: pointers.map(signature).into() }
    }
}

impl ReleaseSigner for ReplaySigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        let known = self.signatures.iter().find(|item| verify(&self.pem, message, item).is_ok());
        Ok(known.cloned().unwrap_or_else(|| b"not what was signed".to_vec()))
    }

    fn public_pem(&self) -> String {
        self.pem.clone()
    }
}

fn verify(pem: &str, message: &[u8], signature: &[u8]) -> Result<(), String> {
    let text: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let der = STANDARD.decode(text).map_err(|error| error.to_string())?;
    let key = UnparsedPublicKey::new(&ECDSA_P384_SHA384_ASN1, der);
    key.verify(message, signature).map_err(|error| error.to_string())
}

/// Regenerates the stored release with the given signer.
fn release(golden: &Files, signer: &dyn ReleaseSigner) -> Files {
    let (lineage, card) = (read::<Lineage>(golden, LINEAGE), read::<ModelCard>(golden, card::JSON));
    // Remove the terms of use that the model card inherits from the datasets, so that the release must derive them from
    // the lineage.
    let card = ModelCard { origin: None, ..card };
    let given = [MODEL, SIGNED_KEY].map(|name| (name.to_owned(), golden[name].clone()));
    let files = release_files(&lineage, &card, given.into(), signer, RELEASED_AT).unwrap();
    assert_eq!(files.last().unwrap().0, SIGNATURE);
    files.into_iter().collect()
}

fn findings(files: &Files) -> Vec<String> {
    check(files, &verify).findings.iter().map(Finding::to_string).collect()
}

#[test]
fn release_matches_the_externally_validated_sample() {
    let mut golden = golden();
    if std::env::var_os("TRIBUTARY_UPDATE_RELEASE").is_some() {
        let (key, aggregator) = (FreshSigner::new(), Identity::from_seed(&[7; 32]).unwrap());
        let pem = key.public_pem();
        let digest = tributary_secagg::hash("tributary/release-key/v1", &[pem.as_bytes()]);
        let signature = hex::encode(aggregator.sign(&digest.0));
        let signed = json!({"key": pem, "signature": signature}).to_string();
        golden.insert(SIGNED_KEY.to_owned(), signed.into_bytes());
        for (name, content) in release(&golden, &key) {
            std::fs::write(folder().join(&name), &content).unwrap();
            golden.insert(name, content);
        }
    }
    let written = release(&golden, &ReplaySigner::from_files(&golden));
    assert_eq!(written.keys().collect::<Vec<_>>(), golden.keys().collect::<Vec<_>>());
    for (name, content) in &written {
        let [written, golden] = [content, &golden[name]].map(|text| String::from_utf8_lossy(text));
        assert_eq!(written, golden, "{name}");
    }
}

#[test]
fn each_file_that_is_changed_missing_added_or_swapped_is_named() {
    let golden = golden();
    assert_eq!(findings(&golden), Vec::<String>::new());
    let names = |files: &Files| -> Vec<String> {
        check(files, &verify).findings.into_iter().map(|finding| finding.file).collect()
    };
    let all: Vec<&String> = golden.keys().collect();
    for (i, name) in all.iter().enumerate() {
        let mut files = golden.clone();
        let content = files.get_mut(*name).unwrap();
        let middle = content.len() / 2;
        content[middle] ^= 1;
        assert!(names(&files).contains(name), "{name} changed: {:?}", findings(&files));
        files.remove(*name);
        assert!(names(&files).contains(name), "{name} missing: {:?}", findings(&files));
        for other in &all[i + 1..] {
            let mut files = golden.clone();
            files.insert((*name).clone(), golden[*other].clone());
            files.insert((*other).clone(), golden[*name].clone());
            let names = names(&files);
            let is_signature_swapped = [name, other].iter().any(|item| ***item == SIGNATURE);
            let are_both_reported = names.contains(name) && names.contains(other);
            // If one of the swapped files is the signature, its list of file hashes is unreadable, so only the
            // signature file can be reported.
            let is_signature_reported = names.iter().any(|name| name == SIGNATURE);
            assert!(
                are_both_reported || (is_signature_swapped && is_signature_reported),
                "{name}, {other}: {names:?}"
            );
        }
    }
    let mut files = golden.clone();
    files.insert("notes.txt".to_owned(), b"trust me".to_vec());
    assert_eq!(findings(&files), ["notes.txt: added after the release was signed"]);
}

/// A signer can sign anything, so the files must also be consistent with each other.
#[test]
fn inconsistent_release_is_refused_despite_valid_signatures() {
    let (golden, key) = (golden(), FreshSigner::new());
    let release = release(&golden, &key);
    // Replaces or adds one file, signs the release again and returns the findings.
    let signed = |name: &str, content: Vec<u8>| {
        let mut files = release.clone();
        files.insert(name.to_owned(), content);
        files.remove(SIGNATURE);
        let signature = signature::sign("flights", &files, &key).unwrap().to_string();
        files.insert(SIGNATURE.to_owned(), signature.into_bytes());
        findings(&files)
    };
    assert_eq!(signed("model.safetensors", release[MODEL].clone()), Vec::<String>::new());

    let found = signed("approval.txt", b"All agencies agree.".to_vec());
    assert!(matches!(&found[..], [item] if item.contains("not part of a release")), "{found:?}");

    // Change each field of the lineage, except those of the one agency whose data did not contribute to the model.
    let lineage: Value = read(&release, LINEAGE);
    let mut pointers = Vec::new();
    leaves(&lineage, String::new(), &mut pointers);
    assert!(pointers.len() > 60, "{pointers:?}");
    for pointer in pointers.iter().filter(|pointer| !pointer.starts_with("/datasets/3/")) {
        let mut changed = lineage.clone();
        let field = changed.pointer_mut(pointer).unwrap();
        *field = match &*field {
            Value::String(text) => json!(format!("{text}x")),
            Value::Bool(flag) => json!(!flag),
            number => json!(number.as_u64().unwrap() + 1),
        };
        let found = signed(LINEAGE, changed.to_string().into_bytes());
        assert!(found.iter().any(|line| line.contains(LINEAGE)), "{pointer}: {found:?}");
    }

    let edit = |name: &str, from: &str, to: &str| {
        let text = String::from_utf8_lossy(&release[name]).into_owned();
        assert!(text.contains(from), "{name}: {from}");
        signed(name, text.replace(from, to).into_bytes())
    };
    let rounds = "\"rounds\": 7,\n  \"datasets\"";
    let hides = format!("\"hides_agencies\": true, {rounds}");
    for (name, from, to, expected_message) in [
        (PROV, "5 of 7", "7 of 7", ".entity.node:va/flights#"),
        (BOM, "GRU NCU", "GRU", ".components[0].properties["),
        (card::JSON, "\"epsilon\": 1.9", "\"epsilon\": 0.1", "does not match model-card.json"),
        (card::MARKDOWN, "Epsilon", "Less than epsilon", "does not match model-card.json"),
        (card::JSON, "CUI//SP-PRVCY", "CUI", "different terms of use than lineage.json"),
        (LINEAGE, rounds, hides.as_str(), "their job does not permit that"),
        (LINEAGE, rounds, hides.as_str(), "model-card.json: disagrees with lineage.json"),
    ] {
        let found = edit(name, from, to);
        assert!(
            found.iter().any(|line| line.contains(expected_message)),
            "{name}, {from}: {found:?}"
        );
    }
    let mut future_card: Value = serde_json::from_slice(&release["model-card.json"]).unwrap();
    future_card["format"] = "tributary-model-card/3".into();
    let problems = signed("model-card.json", serde_json::to_vec(&future_card).unwrap());
    let unsupported = "model-card.json: has a format that this software does not support";
    assert!(problems.contains(&unsupported.into()), "{problems:?}");
    let model = release[MODEL].clone();
    let hash = lineage["job_hash"].as_str().unwrap().as_bytes();
    let at = model.windows(hash.len()).position(|part| part == hash).unwrap();
    let mut other = model;
    other[at] ^= 1;
    let found = signed(MODEL, other);
    assert!(
        found.contains(&"model.safetensors: belongs to a different job than lineage.json".into())
    );
}

#[test]
fn a_release_with_a_privacy_statement_has_the_next_version_and_is_compared_in_full() {
    let (golden, key) = (golden(), FreshSigner::new());
    let (lineage, card) = (read(&golden, LINEAGE), read(&golden, card::JSON));
    let given = vec![
        (MODEL.to_owned(), golden[MODEL].clone()),
        (PRIVACY_STATEMENT.to_owned(), b"{}".to_vec()),
    ];
    let files = release_files(&lineage, &card, given, &key, RELEASED_AT).unwrap();
    let files: Files = files.into_iter().collect();
    assert_eq!(findings(&files), [""; 0]);
    assert!(check(&files, &verify).same_documents_version);
    let envelope: in_toto::Envelope = read(&files, IN_TOTO);
    let (statement, _) = envelope.open(&key.public_pem(), &verify).unwrap();
    assert_eq!(statement.pointer(in_toto::VERSION_POINTER), Some(&json!("3")));
}

/// A release with documents of another version may word its provenance documents differently, but they must name the
/// same model, job and datasets.
#[test]
fn documents_of_another_version_must_name_the_same_subject() {
    let (golden, key) = (golden(), FreshSigner::new());
    let mut files = release(&golden, &key);
    let lineage: Lineage = read(&files, LINEAGE);
    let statement = in_toto::statement(&lineage, &sha256(&files[MODEL]), RELEASED_AT, "0");
    // Replaces one file, signs the release again and returns the findings. The changes accumulate.
    let mut put = |name: &str, text: String| {
        files.insert(name.to_owned(), text.into_bytes());
        files.remove(SIGNATURE);
        let signature = signature::sign("flights", &files, &key).unwrap().to_string();
        files.insert(SIGNATURE.to_owned(), signature.into_bytes());
        assert!(!check(&files, &verify).same_documents_version);
        findings(&files)
    };
    let envelope = in_toto::Envelope::seal(&statement, &key).unwrap();
    let found = put(IN_TOTO, serde_json::to_string(&envelope).unwrap());
    assert_eq!(found, Vec::<String>::new());
    let prov = String::from_utf8(golden[PROV].clone()).unwrap();
    assert_eq!(put(PROV, prov.replace("5 of 7", "5 out of 7")), Vec::<String>::new());
    let found = put(PROV, prov.replace("va/flights", "va/trains"));
    let expected_message = "prov.json: does not mention va/flights#";
    assert!(matches!(&found[..], [item] if item.starts_with(expected_message)), "{found:?}");
    // The reworded card is accepted: the one finding is still the one about `prov.json`.
    assert_eq!(put(card::MARKDOWN, "Other words.".into()).len(), 1);
}

/// Collects the paths of all leaf values.
fn leaves(value: &Value, at: String, out: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            fields.iter().for_each(|(name, value)| leaves(value, format!("{at}/{name}"), out));
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(i, value)| leaves(value, format!("{at}/{i}"), out));
        }
        _ => out.push(at),
    }
}

#[test]
fn card_format_selects_the_wording_of_a_release() {
    let mut inputs = golden();
    let card = ModelCard { format: card::FORMAT.to_owned(), ..read(&inputs, card::JSON) };
    inputs.insert(card::JSON.to_owned(), card.to_json().unwrap().into_bytes());
    let mut files = release(&inputs, &FreshSigner::new());
    assert_eq!(findings(&files), Vec::<String>::new());
    assert!(String::from_utf8_lossy(&files[BOM]).contains("Disclosure of information"));
    // The stored Markdown describes the same card in the legacy wording.
    files.insert(card::MARKDOWN.to_owned(), inputs[card::MARKDOWN].clone());
    assert!(findings(&files).contains(&"model-card.md: does not match model-card.json".into()));
}

#[test]
fn another_version_verifies_no_unknown_file_and_excuses_no_companion_file() {
    let (golden, key) = (golden(), FreshSigner::new());
    let mut files = release(&golden, &key);
    let lineage: Lineage = read(&files, LINEAGE);
    let statement = in_toto::statement(&lineage, &sha256(&files[MODEL]), RELEASED_AT, "99");
    let envelope = in_toto::Envelope::seal(&statement, &key).unwrap();
    files.insert(IN_TOTO.to_owned(), serde_json::to_vec(&envelope).unwrap());
    files.insert(PRIVACY_STATEMENT.to_owned(), b"{}".to_vec());
    files.insert("load.py".to_owned(), b"print()".to_vec());
    files.remove(SIGNATURE);
    let signature = signature::sign("flights", &files, &key).unwrap().to_string();
    files.insert(SIGNATURE.to_owned(), signature.into_bytes());
    assert_eq!(findings(&files), [""; 0]);
    assert_eq!(check(&files, &verify).unverified_files, ["load.py"]);

    let folder = tempfile::tempdir().unwrap();
    let description = peft::tests::adapters(&[LoraTarget::Query], Some(2));
    peft::tests::write_files(&folder.path().join(MODEL), &description).unwrap();
    for name in [MODEL, peft::TENSORS] {
        files.insert(name.to_owned(), std::fs::read(folder.path().join(name)).unwrap());
    }
    let mismatch = format!("{}: does not match {MODEL}", peft::TENSORS);
    for is_forged in [false, true] {
        files.get_mut(peft::TENSORS).unwrap().extend(is_forged.then_some(0_u8));
        files.remove(SIGNATURE);
        let signature = signature::sign("flights", &files, &key).unwrap().to_string();
        files.insert(SIGNATURE.to_owned(), signature.into_bytes());
        assert_eq!(findings(&files).contains(&mismatch), is_forged);
    }
}
