//! Tests of the contents of a signed release.

use std::fs;

use serde_json::Value;
use tributary_job::manifest::release_key_digest;
use tributary_model_files::card;
use tributary_model_files::provenance::{FILES, KEY};
use tributary_store::{CertifiedState, Commit};

use super::*;
use crate::models::lineage::tests::{add_job_with_rounds, store};
use crate::models::transfer::file_receiver::FileReceiver;

#[tokio::test]
async fn release_has_all_documents_and_a_key_signed_by_the_aggregator() {
    let (dir, store) = store().await;
    let mut state =
        add_job_with_rounds(&store, "old", None, &[&["north", "east"]]).await.initial_state();
    state.completed = 1;
    let certified = CertifiedState { round: 0, bytes: state.encode(), certificate: vec![3] };
    let commit = Commit { certified: Some(certified), ..Commit::default() };
    store.commit("old", &commit).await.unwrap();
    let job = store.job("old").await.unwrap().unwrap();
    let (identity, key) = (Arc::new(Identity::generate().unwrap()), dir.path().join("key.pem"));
    let mut keys = Vec::new();
    for out in ["one", "two"] {
        let out = dir.path().join(out);
        let sender = files(&store, &job, "researcher/ada", &key, identity.clone()).await.unwrap();
        FileReceiver::new(sender.stream()).save_signed_release(&out).await.unwrap();
        for name in FILES.into_iter().chain([MODEL, card::JSON, card::MARKDOWN]) {
            assert!(out.join(name).is_file(), "{name}");
        }
        let certified_key = fs::read(out.join(SIGNED_KEY)).unwrap();
        let certified_key: Value = serde_json::from_slice(&certified_key).unwrap();
        let pem = fs::read_to_string(out.join(KEY)).unwrap();
        assert_eq!(certified_key["key"], pem.as_str());
        let signature = hex::decode(certified_key["signature"].as_str().unwrap()).unwrap();
        let digest = release_key_digest(&pem);
        identity.verifying_key().verify(&digest.0, &signature).unwrap();
        keys.push(pem);
    }
    assert_eq!(keys[0], keys[1], "the release key is created once and reused");
    let exports = store.exports(Some("old")).await.unwrap();
    assert!(exports.len() == 2 && exports.iter().all(|export| export.member == "researcher/ada"));
}
