//! Tests of lineage on a store with synthetic job logs and signed source statements.

use tributary_catalogue::card_digest;
use tributary_coordinator::record::{KIND_ROUND, RoundEntry};
use tributary_evidence::WITHDRAWALS;
use tributary_job::source::{ApprovalKind, SignedSource, SourceStatement, withdrawal_digest};
use tributary_job::{Job as Planned, JobSpec, Manifest, RosterEntry, Start, canonical_json};
use tributary_ledger::Chain;
use tributary_secagg::Identity;
use tributary_store::{Commit, JobState, Offer, SignedCard, Store, StoredSource};
use tributary_wire::control::{JobName, LineageSubject};

use super::*;
use crate::fixtures::catalogue::{published_card, store_with_agency};

const JOB: &str = include_str!("../../../../../simulations/scenarios/toy-job.toml");

fn key(agency: u8) -> Identity {
    Identity::from_seed(&[agency + 1; 32]).unwrap()
}

pub(crate) async fn store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    (dir, store)
}

/// Stores a finished job. `rounds` lists the agencies in each round's sum, and `from` is the job whose model it
/// continues.
pub(crate) async fn add_job_with_rounds(
    store: &Store,
    id: &str,
    from: Option<(&str, &Planned)>,
    rounds: &[&[&str]],
) -> Planned {
    add_submitted_job(store, JOB, id, from, rounds).await
}

/// Like [`add_job_with_rounds`], for a job that was submitted as `text`. Its manifest is that of the toy job, with the
/// text's base stages.
async fn add_submitted_job(
    store: &Store,
    text: &str,
    id: &str,
    from: Option<(&str, &Planned)>,
    rounds: &[&[&str]],
) -> Planned {
    let base_stages = JobSpec::from_toml(text).map(|spec| spec.base_stages).unwrap_or_default();
    let spec = JobSpec { base_stages, ..JobSpec::from_toml(JOB).unwrap() };
    let entry = |(i, agency): (u8, &String)| RosterEntry {
        agency: agency.clone(),
        signing_key: key(i).verifying_key().to_string(),
        declared_records: 100,
    };
    let roster = (0..).zip(&spec.agencies).map(entry).collect();
    let start = from.map(|(_, job)| Start {
        job: job.hash().to_string(),
        state_hash: "00".repeat(32),
        stages: Vec::new(),
        statistics_version: None,
    });
    // A manifest that continues another job's model (`start`) needs version 4.
    let (version, aggregator_key) = (if start.is_some() { 4 } else { 3 }, "63".repeat(32));
    let version = if spec.base_stages.is_empty() { version } else { 15 };
    let manifest = Manifest { version, spec, roster, aggregator_key, nonce: "00".into(), start };
    let job = Planned::new(manifest).unwrap();
    let at = store.jobs().await.unwrap().len() as i64;
    store.submit(id, "toy", text, "local", at, from.map(|(id, _)| id)).await.unwrap();
    let (mut chain, signer) = (Chain::new(), key(99));
    for (round, survivors) in (0..).zip(rounds) {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let entry = RoundEntry {
            round,
            attempt: 0,
            attempt_kind: tributary_job::AttemptKind::Tolerant,
            operation: "training".into(),
            cohort: names(survivors),
            survivors: names(survivors),
            dropped: Vec::new(),
            ctx: String::new(),
            sum_root: String::new(),
            state_hash: String::new(),
            certificate: String::new(),
            bytes_up: 0,
            millis: 0,
            late: Vec::new(),
            gone: Vec::new(),
        };
        let body = serde_json::to_value(entry).unwrap();
        let entry = chain.append("2026-12-01T00:00:00Z", KIND_ROUND, body, |b| signer.sign(b));
        let commit = Commit {
            state: Some((JobState::Done, String::new())),
            manifest: Some(job.text().to_owned()),
            log_entries: vec![(round.into(), entry.unwrap().to_line().unwrap())],
            sum: Some((round, vec![0])),
            ..Commit::default()
        };
        store.commit(id, &commit).await.unwrap();
    }
    job
}

/// Returns the source statement of `north` for a job, naming this card.
fn source_statement(job: &Planned, card: &[u8]) -> StoredSource {
    let statement = SourceStatement {
        version: SourceStatement::VERSION,
        job: job.hash().to_string(),
        agency: "north".into(),
        dataset: "toy".into(),
        card: Some(card_digest(card).to_string()),
        dataset_version: "51c0e7aa".into(),
        approval: ApprovalKind::Steward,
        study: None,
        until: None,
        extensions: Default::default(),
        critical: Vec::new(),
    };
    let (statement, signature) = statement.sign(&key(0)).unwrap();
    let signature = hex::encode(signature);
    let signed = SignedSource { statement, signature, card: None, from_round: 0 };
    StoredSource { agency: "north".into(), text: canonical_json(&signed).unwrap() }
}

#[tokio::test]
async fn lineage_by_hash_has_each_agencys_rounds_statement_and_card() {
    let (_dir, store) = store().await;
    let job = add_job_with_rounds(&store, "old", None, &[&["north", "east"], &["north"]]).await;
    // In this test, the dataset card reaches the store after the source statement with which the agency accepted the
    // job.
    let (card, signature) = published_card(&key(0), "north", "toy");
    let commit = Commit { sources: vec![source_statement(&job, &card)], ..Commit::default() };
    store.commit("old", &commit).await.unwrap();
    let hash = card_digest(&card).0;
    let offer = Offer { dataset: "toy".into(), records: 100, card: Some(hash) };
    store.put_offers("north", &[offer]).await.unwrap();
    let card = SignedCard { text: String::from_utf8(card).unwrap(), signature };
    assert!(store.put_card("north", "toy", &hash, &card).await.unwrap());

    let subject = LineageSubject::JobHash(job.hash().0);
    let found: LineageReport =
        serde_json::from_str(&report(&View::unrestricted(&store), &subject).await.unwrap())
            .unwrap();
    assert_eq!((found.id.as_str(), found.lineage.rounds), ("old", 2));
    let [north, east, south, ..] = &found.lineage.datasets[..] else {
        panic!("the lineage must have at least three datasets")
    };
    assert_eq!((north.rounds, east.rounds, south.rounds), (2, 1, 0));
    assert_eq!((north.approval, east.approval), (Some(ApprovalKind::Steward), None));
    let card = north.card.as_ref().unwrap();
    // The marking and the modifier `NCU` (no commercial use) come from `published_card`.
    assert!(card.marking == "CUI//SP-PRVCY" && card.columns.is_empty(), "{card:?}");
    assert_eq!(found.lineage.terms.modifiers, ["NCU"]);

    let unknown = report(&View::unrestricted(&store), &LineageSubject::JobHash([7; 32]))
        .await
        .unwrap_err()
        .to_string();
    assert!(unknown.contains("another aggregator"), "{unknown}");
    store.submit("new", "toy", JOB, "local", 9, None).await.unwrap();
    let waiting_job = LineageSubject::Job(JobName::parse("job", "new".to_owned()).unwrap());
    assert!(
        report(&View::unrestricted(&store), &waiting_job)
            .await
            .unwrap_err()
            .to_string()
            .contains("has not begun")
    );
}

#[tokio::test]
async fn an_evaluation_is_an_answer_about_the_data_that_it_read_and_no_model() {
    let (_dir, store) = store().await;
    let evaluation = JOB.replace("rounds = 40", "rounds = 0") + "\n[evaluation]\n";
    let model = add_job_with_rounds(&store, "model", None, &[&["north"]]).await;
    add_submitted_job(&store, &evaluation, "figures", Some(("model", &model)), &[&["east"]]).await;
    let view = View::unrestricted(&store);
    for (agency, expected) in [("north", (1, 0)), ("east", (0, 1))] {
        let uses = find_uses(&view, agency, "toy").await.unwrap();
        assert_eq!((uses.models.len(), uses.answers.len()), expected, "{agency}");
    }
}

#[tokio::test]
async fn continued_model_inherits_its_predecessors_datasets() {
    let (_dir, store) = store().await;
    let old = add_job_with_rounds(&store, "old", None, &[&["north", "east"]]).await;
    add_job_with_rounds(&store, "next", Some(("old", &old)), &[&["east", "south"]]).await;
    let export = ModelExport {
        job: "next".into(),
        sha256: [7; 32],
        member: "researcher/ada".into(),
        at: 86_400,
    };
    store.put_export(&export).await.unwrap();
    store.put_export(&export).await.unwrap();
    let exports = vec![ExportEntry::from_export(&export); 2];
    let found = find_uses(&View::unrestricted(&store), "north", "toy").await.unwrap();
    // `through` is the earlier job from which a model inherits the dataset, and `given` lists the model's exports.
    let expected = [
        DatasetUse { job: "old".into(), through: None, given: Vec::new() },
        DatasetUse { job: "next".into(), through: Some("old".into()), given: exports },
    ];
    assert_eq!((&found.models[..], found.answers.len()), (&expected[..], 0));
    let text = text::format_uses(&found);
    for expected_text in
        ["in 2 models and 0 answers", "from old: exported to researcher/ada on 1970-01-02"]
    {
        assert!(text.contains(expected_text), "{text}");
    }
    assert_eq!(
        text.matches("researcher/ada").count(),
        1,
        "two exports on the same day are listed once: {text}"
    );
    assert_eq!(
        find_uses(&View::unrestricted(&store), "south", "toy").await.unwrap().models.len(),
        1
    );
    for (agency, dataset) in [("isle", "toy"), ("north", "other")] {
        assert!(
            find_uses(&View::unrestricted(&store), agency, dataset)
                .await
                .unwrap()
                .models
                .is_empty()
        );
    }
}

#[tokio::test]
async fn job_log_search_stops_at_the_agencys_first_round() {
    let (_dir, store) = store().await;
    add_job_with_rounds(&store, "old", None, &[&["north", "east"], &["north"]]).await;
    let corrupt_commit =
        Commit { log_entries: vec![(2, "unreadable".into())], ..Commit::default() };
    store.commit("old", &corrupt_commit).await.unwrap();
    assert_eq!(
        find_uses(&View::unrestricted(&store), "north", "toy").await.unwrap().models.len(),
        1
    );
    assert!(
        find_uses(&View::unrestricted(&store), "south", "toy").await.is_err(),
        "south is in no round, so the search reaches the unreadable line"
    );
}

#[tokio::test]
async fn mistyped_dataset_is_an_error_with_a_suggestion() {
    let (_dir, store) = store_with_agency(&key(0)).await;
    let offer = Offer { dataset: "flights".into(), records: 100, card: None };
    store.put_offers("nih", &[offer]).await.unwrap();
    let report_for = async |dataset: &str| {
        let subject = LineageSubject::Dataset("nih".parse().unwrap(), dataset.parse().unwrap());
        report(&View::unrestricted(&store), &subject).await.map_err(|error| error.to_string())
    };
    assert!(report_for("flights").await.unwrap().contains("\"models\":[]"));
    let mistyped = report_for("flight").await.unwrap_err();
    assert!(mistyped.contains("did you mean nih/flights?"), "{mistyped}");
}

#[tokio::test]
async fn a_model_inherits_from_the_job_that_trained_its_base() {
    let (_dir, store) = store().await;
    let encoder = add_job_with_rounds(&store, "encoder", None, &[&["north", "east"]]).await;
    let spec =
        JobSpec { base_stages: encoder.stages().unwrap(), ..JobSpec::from_toml(JOB).unwrap() };
    let text = spec.to_full_toml().unwrap();
    let head = add_submitted_job(&store, &text, "head", None, &[&["east"]]).await;
    add_job_with_rounds(&store, "later", Some(("head", &head)), &[&["east"]]).await;
    let withdrawal = StoredWithdrawal {
        agency: "north".into(),
        dataset: "toy".into(),
        at: 86_400,
        signature: [0; 64],
    };
    store.put_withdrawal(&withdrawal).await.unwrap();

    for (id, jobs) in [("head", 2), ("later", 3)] {
        let job = store.job(id).await.unwrap().unwrap();
        assert_eq!(load_if_withdrawn(&store, &job).await.unwrap().unwrap().jobs().count(), jobs);
    }
    let uses = find_uses(&View::unrestricted(&store), "north", "toy").await.unwrap().models;
    let through: Vec<_> = uses.iter().map(|used| used.through.as_deref()).collect();
    assert_eq!(through, [None, Some("encoder"), Some("encoder")]);
    let mut written = spec.into();
    let base = crate::models::base::resolve_stages(&store, &mut written).await.unwrap();
    let mut spec = written.outline();
    let warnings = crate::models::predecessor::warnings(&store, None, base, &spec).await.unwrap();
    assert!(warnings.iter().any(|one| one.code == "data_withdrawn"), "{warnings:?}");

    // A base from another aggregator is only named.
    spec.base_stages[0].job_hash = "ab".repeat(32);
    add_submitted_job(&store, &spec.to_full_toml().unwrap(), "other", None, &[&["east"]]).await;
    let lineage = load_lineage(&store, &store.job("other").await.unwrap().unwrap()).await.unwrap();
    assert_eq!((lineage.earlier.len(), lineage.base_jobs), (0, vec!["ab".repeat(32)]));
}

#[tokio::test]
async fn withdrawal_affects_only_models_trained_on_the_dataset() {
    let (_dir, store) = store().await;
    add_job_with_rounds(&store, "old", None, &[&["north", "east"]]).await;
    let job = store.job("old").await.unwrap().unwrap();
    assert!(load_if_withdrawn(&store, &job).await.unwrap().is_none());
    for (agency, is_marked) in [("isle", false), ("north", true)] {
        let withdrawal = StoredWithdrawal {
            agency: agency.into(),
            dataset: "toy".into(),
            at: 86_400,
            signature: [0; 64],
        };
        store.put_withdrawal(&withdrawal).await.unwrap();
        assert_eq!(load_if_withdrawn(&store, &job).await.unwrap().is_some(), is_marked, "{agency}");
    }
    let found = find_uses(&View::unrestricted(&store), "north", "toy").await.unwrap();
    assert_eq!(found.withdrawn.as_deref(), Some("1970-01-02"));
    assert!(text::format_uses(&found).contains("withdrawn on 1970-01-02"));
}

#[tokio::test]
async fn evidence_includes_verified_withdrawals_of_the_jobs_dataset() {
    let (_dir, store) = store().await;
    let planned = add_job_with_rounds(&store, "old", None, &[&["north", "east"]]).await;
    // The withdrawal by `west` is signed with a key that differs from its key in the job's roster.
    for (agency, dataset, signer) in
        [("north", "toy", 0), ("north", "other", 0), ("west", "toy", 7)]
    {
        let signature = key(signer).sign(&withdrawal_digest(agency, dataset, 5).0);
        let (agency, dataset) = (agency.into(), dataset.into());
        store
            .put_withdrawal(&StoredWithdrawal { agency, dataset, at: 5, signature })
            .await
            .unwrap();
    }
    let found = sources::load_withdrawals(&store, planned.text()).await.unwrap();
    assert!(matches!(&found[..], [one] if one.agency == "north"), "{found:?}");
    let job = store.job("old").await.unwrap().unwrap();
    let files = crate::models::export::evidence(&store, &job).await.unwrap();
    assert!(files.files().any(|(path, _)| path == WITHDRAWALS));
}

#[tokio::test]
async fn terms_of_the_first_stage_bind_every_later_stage_and_head() {
    use tributary_catalogue::{Study, Terms};

    let (_dir, store) = store().await;
    let encoder = add_job_with_rounds(&store, "encoder", None, &[&["north"]]).await;
    // This card forbids commercial use.
    let (card, _) = published_card(&key(0), "north", "toy");
    let mut source = source_statement(&encoder, &card);
    let signed = sources::parse_statement(&source).unwrap();
    source.text =
        canonical_json(&SignedSource { card: String::from_utf8(card).ok(), ..signed }).unwrap();
    store.commit("encoder", &Commit { sources: vec![source], ..Commit::default() }).await.unwrap();
    let spec =
        JobSpec { base_stages: encoder.stages().unwrap(), ..JobSpec::from_toml(JOB).unwrap() };
    let head =
        add_submitted_job(&store, &spec.to_full_toml().unwrap(), "head", None, &[&["east"]]).await;
    add_job_with_rounds(&store, "later", Some(("head", &head)), &[&["east"]]).await;
    let (mut abroad, mut stage) = (spec.clone(), spec.base_stages[0].clone());
    stage.job_hash = "ab".repeat(32);
    abroad.base_stages.push(stage);
    add_submitted_job(&store, &abroad.to_full_toml().unwrap(), "returned", None, &[&["east"]])
        .await;

    let academic: Study = serde_json::from_value(serde_json::json!({
        "title": "Delays", "purpose": "Find causes.", "dataset": "open", "research": "general", "commercial": false,
        "operations": ["training"], "epsilon": 1.0, "until": "2027-06-30",
        "asked": {"by": "local", "on": "2026-12-21"},
    })).unwrap();
    let commercial = Study { commercial: true, ..academic.clone() };
    let open = Terms { permission: "NRES".into(), modifiers: Vec::new() };
    let stricter = Terms { permission: "HMB".into(), modifiers: vec!["NCU".into()] };
    for id in ["encoder", "head", "later", "returned"] {
        let job = store.job(id).await.unwrap().unwrap();
        for (study, own, is_refused) in [
            (Some(&commercial), &open, true),
            (Some(&academic), &open, false),
            (None, &open, true),
            (None, &stricter, false),
        ] {
            match terms::check(&store, &job, study, &[own]).await {
                Ok(warning) => assert!(!is_refused && warning.is_none(), "{id}"),
                Err(error) => assert!(
                    is_refused && error.to_string().contains("no commercial use"),
                    "{id}: {error}"
                ),
            }
        }
    }
}
