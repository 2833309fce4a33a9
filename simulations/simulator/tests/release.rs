//! Tests signed releases as a recipient gets them: alone, and with their job's evidence.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tributary_catalogue::{DatasetCard, RegistrationFacts, card_digest};
use tributary_daemon::keys::release_key::ReleaseKey;
use tributary_evidence::replay::Replay;
use tributary_evidence::{SOURCES, WITHDRAWALS, sources};
use tributary_federation::evidence::RunDir;
use tributary_federation::rounds;
use tributary_job::source::{
    ApprovalKind, SignedSource, SignedWithdrawal, SourceStatement, withdrawal_digest,
};
use tributary_job::{Job, Manifest};
use tributary_ledger::{Chain, Entry};
use tributary_model_files::card::fairness::Waiver;
use tributary_model_files::card::{Fairness, ModelCard};
use tributary_model_files::provenance::{KEY, LINEAGE, Lineage, MODEL, SIGNED_KEY, release_files};
use tributary_results::signed_release::{Request, is_release, verify};
use tributary_results::{card, lineage};
use tributary_scenario_loader::scenario::Scenario;
use tributary_secagg::{Identity, hash};

use crate::toy;

/// Returns the path of a reference release, which the validators of its provenance formats have accepted.
fn golden() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/model-files/tests/release")
}

/// Verifies a release, and returns the findings (the failed checks) and the text that is printed.
fn verdict(dir: &Path, key: Option<&str>, evidence: Option<&Path>) -> (Vec<String>, String) {
    let evidence: Vec<PathBuf> = evidence.into_iter().map(Path::to_owned).collect();
    let verdict =
        verify(&Request { dir, aggregator_key: key, evidence: &evidence, roster: None }).unwrap();
    (verdict.findings.clone(), verdict.to_string())
}

#[test]
fn release_verifies_without_evidence_against_the_aggregator_key() {
    let dir = golden();
    assert!(is_release(&dir));
    // This is the key of the aggregator that made the reference release.
    let aggregator = Identity::from_seed(&[7; 32]).unwrap().verifying_key();
    let (findings, text) = verdict(&dir, Some(&aggregator.to_string()), None);
    assert!(findings.is_empty(), "{findings:?}");
    let released_line = "released  2026-12-21T10:00:00Z";
    for part in
        [&*aggregator.fingerprint(), released_line, "none given", "terms  health", "nih/flights"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }
    let (findings, text) = verdict(&dir, None, None);
    assert!(findings.is_empty() && text.contains("SHA-256"), "{text}");
    let other = Identity::from_seed(&[8; 32]).unwrap().verifying_key();
    for (key, expected) in [
        (other.to_string(), "not signed by the aggregator"),
        (aggregator.fingerprint(), "cannot be verified with a fingerprint alone"),
    ] {
        let (findings, text) = verdict(&dir, Some(&key), None);
        assert!(matches!(&findings[..], [finding] if finding.contains(expected)), "{findings:?}");
        assert_eq!(text.lines().count(), 1, "{text}");
    }
}

#[test]
fn added_and_missing_release_files_are_reported() {
    let copy = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir(golden()).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    // Git's own files are not part of the release, and are ignored.
    std::fs::create_dir(copy.path().join(".git")).unwrap();
    std::fs::write(copy.path().join(".git/config"), "[core]").unwrap();
    std::fs::write(copy.path().join(".gitattributes"), "*.safetensors filter=lfs").unwrap();
    std::fs::write(copy.path().join(".gitignore"), "*.tmp").unwrap();
    assert!(verdict(copy.path(), None, None).0.is_empty());
    std::fs::write(copy.path().join(".gitmodules"), "").unwrap();
    std::fs::create_dir(copy.path().join("more")).unwrap();
    std::fs::write(copy.path().join("notes\n.txt"), "").unwrap();
    std::fs::remove_file(copy.path().join("prov.json")).unwrap();
    let (mut findings, text) = verdict(copy.path(), None, None);
    findings.sort();
    assert_eq!(findings.len(), 4, "{findings:?}");
    for (line, prefix) in findings.iter().zip([
        ".gitmodules: added",
        "more: added",
        "notes\n.txt: added",
        "prov.json: missing",
    ]) {
        assert!(line.starts_with(prefix), "{line}");
    }
    assert!(text.lines().count() == 4 && text.contains("notes .txt: added"), "{text}");
}

/// A release of the toy run, its evidence, and the aggregator's key.
struct ToyRelease {
    results: tempfile::TempDir,
    aggregator: Identity,
    key: ReleaseKey,
}

impl ToyRelease {
    fn new() -> Self {
        let results = toy::copy();
        let run = RunDir::find(results.path()).unwrap();
        let job = Job::from_canonical(run.read_manifest().unwrap().trim_end()).unwrap();
        let lines = job.spec().agencies.iter().map(|agency| {
            serde_json::to_string(&source(&job, agency, &identity(agency))).unwrap() + "\n"
        });
        std::fs::write(run.root().join(SOURCES), lines.collect::<String>()).unwrap();
        let key = ReleaseKey::load_or_create(&results.path().join("key.pem")).unwrap();
        let released = Self { aggregator: identity("aggregator"), key, results };
        released.write(|_| ());
        released
    }

    fn release(&self) -> PathBuf {
        self.results.path().join("release")
    }

    fn evidence(&self) -> RunDir {
        RunDir::find(self.results.path()).unwrap()
    }

    /// Releases the run's model after `change` has tampered with its lineage.
    fn write(&self, change: impl FnOnce(&mut Lineage)) {
        self.write_with(change, |_| ());
    }

    /// Also lets `change_card` tamper with the model card.
    fn write_with(
        &self,
        change: impl FnOnce(&mut Lineage),
        change_card: impl FnOnce(&mut ModelCard),
    ) {
        let run = self.evidence();
        let replayed = Replay::verify(&run).unwrap();
        let mut lineage = lineage::build(&run, &replayed, None).unwrap();
        change(&mut lineage);
        let pem = self.key.public_pem();
        let digest = hash("tributary/release-key/v1", &[pem.as_bytes()]);
        let signature = hex::encode(self.aggregator.sign(&digest.0));
        let signed = json!({"key": pem, "signature": signature}).to_string();
        let model = std::fs::read(self.results.path().join(MODEL)).unwrap();
        let files = vec![(MODEL.to_owned(), model), (SIGNED_KEY.to_owned(), signed.into_bytes())];
        let signer = (pem, |message: &[u8]| self.key.sign(message));
        let mut card = card::build(&replayed).unwrap();
        change_card(&mut card);
        let files = release_files(&lineage, &card, files, &signer, "2026-12-21T10:00:00Z").unwrap();
        std::fs::create_dir_all(self.release()).unwrap();
        for (name, content) in files {
            std::fs::write(self.release().join(name), content).unwrap();
        }
    }
}

/// Returns the identity of the named party in the toy run.
fn identity(name: &str) -> Identity {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy.toml");
    rounds::identity(Scenario::load(&file).unwrap().seed, name).unwrap()
}

/// Returns an agency's signed source statement, whose terms of use are general research use (`GRU`).
fn source(job: &Job, agency: &str, key: &Identity) -> SignedSource {
    let text = "title = \"T\"\ndescription = \"D\"\ncontact = { name = \"N\", email = \"a@b.c\" }\n\
                terms = { permission = \"GRU\" }\n";
    let facts = RegistrationFacts {
        agency: agency.into(),
        dataset: job.spec().dataset.clone(),
        records: 1000,
        unit: "record".into(),
        version: 1,
        date: "2026-11-02".into(),
    };
    let card = DatasetCard::from_toml(text, facts).unwrap().to_canonical().unwrap();
    let statement = SourceStatement {
        version: SourceStatement::VERSION,
        job: job.hash().to_string(),
        agency: agency.into(),
        dataset: job.spec().dataset.clone(),
        card: Some(card_digest(card.as_bytes()).to_string()),
        dataset_version: "v1".into(),
        approval: ApprovalKind::Policy,
        study: None,
        until: None,
        extensions: Default::default(),
        critical: Vec::new(),
    };
    let (statement, signature) = statement.sign(key).unwrap();
    SignedSource { statement, signature: hex::encode(signature), card: Some(card), from_round: 0 }
}

#[test]
fn evidence_confirms_a_release_and_exposes_a_false_lineage() {
    let released = ToyRelease::new();
    let (dir, run) = (released.release(), released.evidence());
    let fingerprint = released.aggregator.verifying_key().fingerprint();
    let (findings, text) = verdict(&dir, Some(&fingerprint), Some(released.results.path()));
    assert!(findings.is_empty(), "{findings:?}");
    // The job forbids naming its agencies, so the output gives only their number.
    for part in ["recomputed", "5 agencies", "41 of 41 rounds", "general research use"] {
        assert!(text.contains(part), "{part}: {text}");
    }

    // A correctly signed but false lineage.
    released.write(|lineage| lineage.datasets[0].declared_records += 1);
    let (findings, _) = verdict(&dir, None, Some(run.root()));
    let expected =
        "lineage.json: .datasets[0].declared_records of job toy does not match the evidence";
    assert_eq!(findings, [expected]);
    // The lineage names agencies although the job forbids it.
    released.write(|lineage| lineage.hides_agencies = false);
    let (findings, _) = verdict(&dir, None, Some(run.root()));
    assert!(
        matches!(&findings[..], [_, finding] if finding.contains(".hides_agencies")),
        "{findings:?}"
    );
    // The lineage may state a dataset's withdrawal that the evidence does not mention, because the withdrawal may have
    // happened after the evidence was exported.
    released.write(|lineage| lineage.datasets[0].withdrawn = Some("2026-12-05".into()));
    let (findings, text) = verdict(&dir, None, Some(run.root()));
    assert!(findings.is_empty() && text.contains("withdrawn on 2026-12-05\n"), "{findings:?}");

    // Another job's release is reported, and so is tampered evidence.
    let (findings, _) = verdict(&golden(), None, Some(run.root()));
    assert!(findings.iter().any(|line| line.starts_with(LINEAGE) && line.contains("another job")));
    let path = run.root().join(SOURCES);
    let text = std::fs::read_to_string(&path).unwrap();
    // Change the dataset version in the first signed source statement.
    std::fs::write(&path, text.replacen("v1", "v7", 1)).unwrap();
    let (findings, _) = verdict(&dir, None, Some(run.root()));
    assert!(
        matches!(&findings[..], [finding] if finding.contains("line 1: source statement")),
        "{findings:?}"
    );
    // Emptying the release's public key file makes several checks fail.
    std::fs::write(dir.join(KEY), "").unwrap();
    assert!(verdict(&dir, None, None).0.len() > 2);
}

/// Without round certificates, nothing stops the aggregator from writing arbitrary sums into a job log.
#[test]
fn job_log_without_certificates_does_not_prove_a_release() {
    let released = ToyRelease::new();
    let run = released.evidence();
    let text = std::fs::read_to_string(run.job_log_path()).unwrap();
    for keeps_certificates in [true, false] {
        let (mut chain, mut lines) = (Chain::new(), String::new());
        let mut add = |kind: &str, body: Value| {
            let sign = |bytes: &[u8]| released.aggregator.sign(bytes);
            let entry = chain.append("2026-01-01T00:00:00Z", kind, body, sign).unwrap();
            lines += &(entry.to_line().unwrap() + "\n");
        };
        for line in text.lines() {
            let Entry { sequence, kind, mut body, .. } = serde_json::from_str(line).unwrap();
            if kind == "round" && !keeps_certificates {
                body["certificate"] = json!("");
            }
            add(&kind, body);
            // This entry marks the job log as that of a simulation without masks, whose rounds have no certificates.
            if sequence == 0 {
                add("unmasked", json!({}));
            }
        }
        std::fs::write(run.job_log_path(), lines).unwrap();
        let (findings, _) = verdict(&released.release(), None, Some(run.root()));
        let expected = if keeps_certificates {
            "round 0: has a certificate"
        } else {
            "the evidence of job toy comes from a simulation in which no agency has signed"
        };
        assert!(
            matches!(&findings[..], [finding] if finding.starts_with(expected)),
            "{findings:?}"
        );
    }
}

/// A release omits an agency's withdrawal of its dataset if the release is older than the withdrawal, or if the
/// aggregator conceals the withdrawal.
#[test]
fn release_that_omits_a_withdrawal_is_reported() {
    let released = ToyRelease::new();
    let (dir, run) = (released.release(), released.evidence());
    let signature = identity("north").sign(&withdrawal_digest("north", "toy", 86_400).0);
    let withdrawal = SignedWithdrawal {
        agency: "north".into(),
        dataset: "toy".into(),
        at: 86_400,
        signature: hex::encode(signature),
    };
    let line = serde_json::to_string(&withdrawal).unwrap();
    std::fs::write(run.root().join(WITHDRAWALS), line).unwrap();
    let (findings, _) = verdict(&dir, None, Some(run.root()));
    assert!(
        matches!(&findings[..], [finding] if finding.contains("were withdrawn on 1970-01-02")),
        "{findings:?}"
    );
    released.write(|_| ());
    let (findings, text) = verdict(&dir, None, Some(run.root()));
    assert!(findings.is_empty() && text.contains("withdrawn on 1970-01-02\n"), "{findings:?}");
}

/// A recipient must see a waiver without having to read the model card.
#[test]
fn release_verification_shows_the_fairness_verdict_and_waiver() {
    let released = ToyRelease::new();
    let dir = released.release();
    assert!(!verdict(&dir, None, None).1.contains("groups "));
    let (by, at) = ("operator/bob".to_owned(), "2026-12-21T10:00:00Z".to_owned());
    let waiver = Some(Waiver { by, at, reason: "A pilot".to_owned() });
    let fairness = Some(Fairness { waiver, ..Fairness::default() });
    released.write_with(|_| (), |card| card.fairness = fairness);
    let (findings, text) = verdict(&dir, None, None);
    assert!(findings.is_empty(), "{findings:?}");
    for part in [
        "groups    The groups were never compared",
        "; operator/bob granted a waiver on 2026-12-21",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

/// The verification of a run also checks the model card in its results folder, even without a signed release.
#[test]
fn terms_of_use_in_the_model_card_must_match_the_source_statements() {
    let released = ToyRelease::new();
    let results = released.results.path();
    for name in ["model-card.json", "model-card.md"] {
        std::fs::copy(released.release().join(name), results.join(name)).unwrap();
    }
    let verify = || tributary_results::verify::verify(results, None);
    verify().unwrap();
    let path = results.join("model-card.json");
    let card = std::fs::read_to_string(&path).unwrap();
    assert!(card.contains("\"GRU\""), "{card}");
    std::fs::write(&path, card.replace("\"GRU\"", "\"NRES\"")).unwrap();
    let error = verify().unwrap_err().to_string();
    assert!(error.contains("model-card.json: differs from the evidence on the terms"), "{error}");
}

/// From manifest version 6, every node writes a source statement, so the aggregator cannot omit one unnoticed.
#[test]
fn source_statements_are_required_from_manifest_version_6() {
    let results = toy::copy();
    let run = RunDir::find(results.path()).unwrap();
    let _ = std::fs::remove_file(run.root().join(SOURCES));
    let mut replayed = Replay::verify(&run).unwrap();
    let manifest: Manifest = replayed.job.manifest().clone();
    let mut sources_at_version = |version| {
        replayed.job = Job::new(Manifest { version, ..manifest.clone() }).unwrap();
        sources(&run, &replayed)
    };
    assert!(sources_at_version(5).unwrap().is_empty());
    let error = sources_at_version(6).unwrap_err().to_string();
    assert!(error.contains("took part, but its source statement is missing"), "{error}");
}
