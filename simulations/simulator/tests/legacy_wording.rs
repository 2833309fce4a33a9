//! Tests that a job with manifest version 12 keeps the legacy wording of its documents.
//!
//! `manifest-12/` holds the evidence and documents of a toy job with a fairness gate. They were written before the
//! current wording (`Wording::Standard`) existed. Never regenerate them.

use std::path::{Path, PathBuf};

use tributary_dp::PrivacyStatement;
use tributary_evidence::replay::Replay;
use tributary_federation::evidence::RunDir;
use tributary_results::statement;
use tributary_results::verify::verify;

fn stored_run() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/manifest-12")
}

#[test]
fn legacy_model_card_and_privacy_statement_verify() {
    let verdict = verify(&stored_run(), None).unwrap().to_string();
    assert!(verdict.contains("model-card.json") && verdict.contains(statement::FILE), "{verdict}");
    let replay = Replay::verify(&RunDir::find(&stored_run()).unwrap()).unwrap();
    // Privacy statements of format 3 have the legacy wording.
    assert_eq!(statement::build(&replay).unwrap().format, 3);
}

#[test]
fn statement_in_the_standard_wording_is_refused() {
    let stored = statement::read(&stored_run().join(statement::FILE)).unwrap();
    let reworded = PrivacyStatement::for_job(&stored.job().unwrap(), stored.about).unwrap();
    let reworded = reworded.simulated(stored.simulation.unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &reworded).unwrap();
    let error = verify(&stored_run(), Some(file.path())).err().unwrap().to_string();
    assert!(error.contains("format does not match the job's manifest version"), "{error}");
}
