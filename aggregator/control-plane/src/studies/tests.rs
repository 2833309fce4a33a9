//! Tests of studies on a store in which `nih` has `flights`: submission notes, statuses and job checks.

use std::sync::Arc;

use tributary_catalogue::card_digest;
use tributary_job::{JobSpec, Operation};
use tributary_messages::to_lines;
use tributary_secagg::Identity;
use tributary_store::{ConnectedAgency, Offer, SignedCard, Store, StoredAnswer};
use tributary_value::calendar::format_utc_date;

use super::quota::{MAX_OPEN_STUDIES, MAX_STUDIES_PER_DAY};
use super::*;
use crate::fixtures::catalogue::{published_card, store_with_agency};
use crate::fixtures::studies::*;
use crate::submission;

struct Fixture {
    _dir: tempfile::TempDir,
    store: Store,
    actor: Actor,
}

impl Fixture {
    /// Creates a store in which `nih` offers `flights`, with a dataset card that forbids commercial use.
    async fn new() -> Self {
        let key = Identity::generate().unwrap();
        let (dir, store) = store_with_agency(&key).await;
        let (text, signature) = published_card(&key, "nih", "flights");
        let hash = card_digest(&text).0;
        let offer = Offer { dataset: "flights".into(), records: 300, card: Some(hash) };
        store.put_offers("nih", &[offer]).await.unwrap();
        let card = SignedCard { text: String::from_utf8(text).unwrap(), signature };
        assert!(store.put_card("nih", "flights", &hash, &card).await.unwrap());
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        Self { _dir: dir, store, actor }
    }

    async fn request(&self, file: &str, who: &str) -> Result<SubmittedStudy, OperationError> {
        submission::request_study(&self.store, file, who, &self.actor).await
    }

    async fn request_error(&self, file: &str, who: &str) -> String {
        self.request(file, who).await.unwrap_err().to_string()
    }

    async fn store_answer(&self, study: &Digest, agency: &str, answer: &str, until: i64) {
        let (agency, answer) = (agency.to_owned(), answer.to_owned());
        let answer = StoredAnswer { agency, answer, until, at: 5, message: String::new() };
        assert!(self.store.put_answer(&study.0, &answer).await.unwrap());
    }

    /// Returns each agency's approval state.
    async fn approval_states(&self, study: &Digest) -> Vec<(String, ApprovalState)> {
        let status = status(&View::unrestricted(&self.store), &study.to_string()).await.unwrap();
        status.agencies.into_iter().map(|one| (one.agency, one.standing)).collect()
    }
}

#[tokio::test]
async fn submission_notes_list_recipients_missing_datasets_and_conflicting_terms() {
    let fixture = Fixture::new().await;
    let done = fixture.request(FILE, "researcher/ada").await.unwrap();
    assert_eq!(
        to_lines(&done.submission_notes),
        ["note: the request goes to these agencies when they connect: nih"]
    );
    let session = ConnectedAgency { agency: "nih".into(), since: 1, software: "0.1.0".into() };
    fixture.store.change_connected("", &[session], None).await.unwrap();
    let file = format!("agencies = [\"va\", \"nih\"]\ncommercial = true\n{FILE}");
    let other = fixture.request(&file, "researcher/ada").await.unwrap();
    let expected = [
        "note: the request goes to nih",
        "note: these agencies have no such dataset: va",
        "note: the terms of nih exclude the study: NCU: no commercial use",
    ];
    assert_eq!(to_lines(&other.submission_notes), expected);
    let same = fixture.request(FILE, "researcher/ada").await.unwrap();
    assert_eq!(
        (same.hash, all(&View::unrestricted(&fixture.store)).await.unwrap().len()),
        (done.hash, 2)
    );
    let audit_log = fixture.store.audit_log().await.unwrap();
    assert!(audit_log.len() == 2 && audit_log[0].contains("access-requested"), "{audit_log:?}");
}

#[tokio::test]
async fn invalid_study_is_refused_with_a_remedy() {
    let fixture = Fixture::new().await;
    let ada = "researcher/ada";
    let message = fixture.request_error(&FILE.replace("flights", "flight"), ada).await;
    assert!(message.contains("no agency has flight; did you mean flights?"), "{message}");
    let message = fixture.request_error(&format!("agencies = [\"va\"]\n{FILE}"), ada).await;
    assert!(message.contains("none of the listed agencies has a dataset flights"), "{message}");
    let wrong = FILE.replace("epsilon = 2", "epsilon = 0").replace("2999", "2001");
    let message = fixture.request_error(&wrong, ada).await;
    assert!(
        message.contains("epsilon: must be above 0") && message.contains("until: is in the past"),
        "{message}"
    );
    let agencies: Vec<String> = (0..1000).map(|i| format!("\"{i:063}\"")).collect();
    let long = format!("agencies = [\"nih\", {}]\n{FILE}", agencies[1..].join(", "));
    let message = fixture.request_error(&long, ada).await;
    assert!(message.contains("name fewer agencies"), "{message}");
    assert_eq!(
        fixture.store.study_changes().await.unwrap(),
        (0, 0),
        "no study was stored or ended"
    );
}

#[tokio::test]
async fn open_study_quota_applies_per_researcher_and_not_to_operators() {
    let fixture = Fixture::new().await;
    for i in 0..MAX_OPEN_STUDIES {
        let study = Study { title: i.to_string(), ..study() };
        let text = study.to_canonical().unwrap();
        let (hash, submitter) = (study_digest(text.as_bytes()).0, "researcher/ada".to_owned());
        fixture
            .store
            .put_study(&StoredStudy { hash, text, submitter, at: 1, ended_at: None })
            .await
            .unwrap();
    }
    let message = fixture.request_error(FILE, "researcher/ada").await;
    assert!(message.contains("100 studies of researcher/ada"), "{message}");
    for other in ["researcher/bob", "operator/joe", LOCAL] {
        fixture.request(FILE, other).await.unwrap();
    }
}

/// A user submits and closes studies in a loop. Agencies receive each study, so closed ones also count towards the
/// daily quota. The oldest closed studies are deleted when the user next submits a study.
#[tokio::test]
async fn closed_studies_count_towards_daily_quota_and_oldest_are_pruned() {
    let fixture = Fixture::new().await;
    let now = unix_now();
    let add_closed_studies = async |from: usize, to: usize, at: i64| {
        for i in from..to {
            let study = Study { title: i.to_string(), ..study() };
            let text = study.to_canonical().unwrap();
            let (hash, submitter) = (study_digest(text.as_bytes()).0, "researcher/ada".to_owned());
            let stored = StoredStudy { hash, text, submitter, at, ended_at: None };
            assert!(fixture.store.put_study(&stored).await.unwrap());
            assert!(fixture.store.close_study(&hash, at + i as i64).await.unwrap());
            if i == 0 {
                let spec = format!("study = \"{}\"\n", hex::encode(hash));
                fixture.store.submit("j", "toy", &spec, &stored.submitter, at, None).await.unwrap();
            }
        }
    };
    add_closed_studies(0, MAX_STUDIES_PER_DAY + 5, 1).await;
    let before = fixture.store.study_changes().await.unwrap();
    fixture.request(FILE, "researcher/ada").await.unwrap();
    assert!(
        fixture.store.study_changes().await.unwrap().0 > before.0,
        "the change counter must rise, so that agencies receive the new study"
    );
    let remaining = fixture.store.studies().await.unwrap();
    let titles: BTreeSet<String> =
        remaining.iter().map(|study| Study::from_canonical(&study.text).unwrap().title).collect();
    // Two more studies than `MAX_STUDIES_PER_DAY` remain: the new open one, and study 0, which a job refers to.
    assert_eq!(titles.len(), MAX_STUDIES_PER_DAY + 2);
    let is_retained = |i: usize| titles.contains(&i.to_string());
    assert!(
        is_retained(0) && !(1..5).any(is_retained) && (5..MAX_STUDIES_PER_DAY + 5).all(is_retained),
        "{titles:?}"
    );

    // Together with the open study above, these studies use up today's quota.
    add_closed_studies(1000, 1000 + MAX_STUDIES_PER_DAY - 1, now).await;
    let message = fixture.request_error(&FILE.replace("hour", "day"), "researcher/ada").await;
    assert!(message.contains("200 studies within a day"), "{message}");
    fixture.request(FILE, "researcher/bob").await.unwrap();
}

#[tokio::test]
async fn approval_state_follows_each_agencys_latest_answer() {
    use ApprovalState::{Approved, Away, Ended, Refused, UnknownDataset};
    let fixture = Fixture::new().await;
    let file = format!("agencies = [\"cdc\", \"nih\", \"va\"]\n{FILE}");
    let study_hash = fixture.request(&file, "researcher/ada").await.unwrap().hash;
    let to_owned_states = |all: &[(&str, ApprovalState)]| -> Vec<(String, ApprovalState)> {
        all.iter().map(|(agency, standing)| ((*agency).to_owned(), *standing)).collect()
    };
    let expected = [("cdc", UnknownDataset), ("nih", Away), ("va", UnknownDataset)];
    assert_eq!(fixture.approval_states(&study_hash).await, to_owned_states(&expected));
    // An approval that expires at midnight is shown as lasting until the previous day.
    let later = (unix_now() / 86_400 + 2) * 86_400;
    fixture.store_answer(&study_hash, "nih", "approved", later).await;
    fixture.store_answer(&study_hash, "cdc", "approved", 10).await;
    fixture.store_answer(&study_hash, "va", "refused", 0).await;
    let expected = [("cdc", Ended), ("nih", Approved), ("va", Refused)];
    assert_eq!(fixture.approval_states(&study_hash).await, to_owned_states(&expected));

    let status =
        status(&View::unrestricted(&fixture.store), &study_hash.to_string()).await.unwrap();
    assert_eq!((status.approved(), status.is_over), (vec!["nih"], false));
    assert_eq!(status.exclusion_reason("nih"), None);
    let why = status.exclusion_reason("cdc").unwrap();
    assert!(
        why.contains("has expired or was withdrawn (it was given until 1970-01-01 00:00 UTC)"),
        "{why}"
    );
    assert!(status.exclusion_reason("doe").unwrap().contains("not sent"));
    let text = tributary_render::format_sections(&status.sections());
    for line in [
        format!("{}: Delays by hour\n", &study_hash.to_string()[..12]),
        format!("  hash          {study_hash}\n"),
        format!("  nih     approved until {}  ", format_utc_date(later - 1)),
        "  va      refused by the agency's data steward  ".to_owned(),
        "  status        approved by 1 of 3; ends 2999-01-01\n".to_owned(),
    ] {
        assert!(text.contains(&line), "{line}{text}");
    }

    // The status survives a JSON round trip, but is rejected if the study in the JSON no longer matches its hash.
    let json = serde_json::to_string(&status).unwrap();
    assert_eq!(StudyStatus::from_remote_json(&json).unwrap(), status);
    let other = StudyStatus::from_remote_json(&json.replace("Delays by hour", "Delays by name"));
    assert!(other.unwrap_err().to_string().contains("does not match the hash"));
    fixture.store.put_offers("nih", &[]).await.unwrap();
    let expected = [("cdc", Ended), ("nih", UnknownDataset), ("va", Refused)];
    assert_eq!(
        fixture.approval_states(&study_hash).await,
        to_owned_states(&expected),
        "an approval does not count once the agency stops listing the dataset"
    );
    // A revoked agency is omitted from the study's status.
    assert!(fixture.store.revoke("nih", None, 9).await.unwrap().is_some());
    assert!(fixture.approval_states(&study_hash).await.len() == 2);
}

#[test]
fn study_is_resolved_by_a_hash_prefix() {
    let find = |wanted: &str| {
        let all = vec!["77ab90c2", "77ab0000", "1f2e3d4c"];
        find_by_prefix(all, wanted, |hash| (*hash).to_owned()).map_err(|error| error.to_string())
    };
    assert_eq!(find("1F2E"), Ok("1f2e3d4c"));
    assert_eq!(find("77ab9"), Ok("77ab90c2"));
    for (wanted, expected) in [
        ("77ab", "several study hashes begin with 77ab"),
        ("0000", "no study 0000; `tributary study list`"),
        ("", "at least 4 digits"),
    ] {
        let message = find(wanted).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn a_job_names_an_open_study_of_its_submitter_about_its_dataset() {
    let fixture = Fixture::new().await;
    let limited = format!("operations = [\"training\"]\n{FILE}");
    let unrestricted_study =
        fixture.request(FILE, "researcher/ada").await.unwrap().hash.to_string();
    let training_only_study =
        fixture.request(&limited, "researcher/ada").await.unwrap().hash.to_string();
    let job = include_str!("../../../../simulations/scenarios/toy-job.toml");
    let spec = |study: &str, dataset: &str| JobSpec {
        study: Some(study.to_owned()),
        dataset: dataset.to_owned(),
        ..JobSpec::from_toml(job).unwrap()
    };
    let submit = async |spec: &JobSpec, who: &str| {
        let done =
            submission::submit(&fixture.store, &spec.clone().into(), None, who, &fixture.actor)
                .await;
        done.map(|done| to_lines(&done.notes)).map_err(|error| error.to_string())
    };
    let flights = spec(&unrestricted_study, "flights");
    for who in ["researcher/ada", "operator/joe", LOCAL] {
        let notes = submit(&flights, who).await.unwrap();
        let has_note = notes.iter().any(|note| note.contains("not approved at north, east, south"));
        assert!(has_note, "{notes:?}");
    }
    for (spec, who, expected) in [
        (flights.clone(), "researcher/bob", "no study "),
        (
            spec(&unrestricted_study, "toy"),
            "researcher/ada",
            "about the dataset flights, but the job uses toy",
        ),
        (spec(&training_only_study, "flights"), "researcher/ada", "does not allow statistics"),
        (spec(&"00".repeat(32), "flights"), "researcher/ada", "no study 0000"),
    ] {
        let message = submit(&spec, who).await.unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
    let expired = Study { until: study().asked.on, ..study() };
    let text = expired.to_canonical().unwrap();
    let (hash, submitter) = (study_digest(text.as_bytes()), "researcher/ada".to_owned());
    let stored = StoredStudy { hash: hash.0, text, submitter, at: 1, ended_at: None };
    fixture.store.put_study(&stored).await.unwrap();
    let message = submit(&spec(&hash.to_string(), "flights"), "researcher/ada").await.unwrap_err();
    assert!(message.contains("until 2026-01-01"), "{message}");
    let kinds = [Operation::Training];
    let mut non_private = flights;
    non_private.privacy.mode = tributary_job::spec::PrivacyMode::None;
    let message =
        check_job(&fixture.store, &non_private, &kinds, LOCAL).await.unwrap_err().to_string();
    assert!(message.contains("mode \"none\""), "{message}");
}

#[tokio::test]
async fn study_results_are_withheld_from_other_researchers() {
    let fixture = Fixture::new().await;
    let study = fixture.request(FILE, "researcher/ada").await.unwrap().hash.to_string();
    let job = include_str!("../../../../simulations/scenarios/toy-job.toml");
    let mut spec = JobSpec::from_toml(job).unwrap();
    let check_access = async |id: &str, spec: &JobSpec, who: &str| {
        let text = toml::to_string(spec).unwrap();
        fixture.store.submit(id, "toy", &text, "operator/joe", 1, None).await.unwrap();
        let job = fixture.store.job(id).await.unwrap().unwrap();
        check_results(&View::for_submitter(&fixture.store, who), &crate::jobs::StoredJob::new(job))
            .await
    };
    check_access("plain", &spec, "researcher/eve").await.unwrap_err();
    spec.study = Some(study);
    for (id, who) in [("a", "researcher/ada"), ("b", "auditor/bob"), ("c", "operator/jane")] {
        check_access(id, &spec, who).await.unwrap();
    }
    let refused = check_access("d", &spec, "researcher/eve").await.unwrap_err().to_string();
    assert!(refused.contains("go only to operator/joe"), "{refused}");
}

#[tokio::test]
async fn requester_can_close_a_study_which_then_accepts_no_jobs() {
    let fixture = Fixture::new().await;
    let study = fixture.request(FILE, "researcher/ada").await.unwrap().hash.to_string();
    let job = include_str!("../../../../simulations/scenarios/toy-job.toml");
    let dataset = "flights".to_owned();
    let spec = JobSpec { study: Some(study.clone()), dataset, ..JobSpec::from_toml(job).unwrap() };
    let submit = async || {
        submission::submit(
            &fixture.store,
            &spec.clone().into(),
            None,
            "researcher/ada",
            &fixture.actor,
        )
        .await
    };
    let running = submit().await.unwrap().id;
    let close = async |who: &str| {
        let done = close(&fixture.store, &study[..8], who, &fixture.actor).await;
        done.map(|(_, notes)| to_lines(&notes)).map_err(|error| error.to_string())
    };
    assert!(close("researcher/eve").await.unwrap_err().contains("no study "));
    let notes = close("researcher/ada").await.unwrap();
    assert!(notes.len() == 1 && notes[0].contains(&running), "{notes:?}");
    assert!(close("researcher/ada").await.unwrap_err().contains("closed on "));
    let message = submit().await.unwrap_err().to_string();
    assert!(message.contains("closed on "), "{message}");
    let message = fixture.request_error(FILE, "researcher/ada").await;
    assert!(message.contains("closed an identical study today"), "{message}");
}
