//! Tests of how the hub offers studies to nodes and stores the nodes' answers, such as approvals, with a channel in
//! place of a node.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use tributary_coordinator::{Capacity, Timeouts};
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_secagg::Identity;
use tributary_store::StoredStudy;
use tributary_wire::session::{Dataset, FromNode};
use tributary_wire::{Capabilities, DatasetName, PROTOCOL_VERSION, Text};

use super::*;
use crate::fixtures::catalogue::store_with_agency;
use crate::fixtures::studies::study;
use crate::hub::FromSession;

/// Creates a hub whose store has the agency `nih` enrolled.
async fn hub() -> (tempfile::TempDir, Hub) {
    let (dir, store) = store_with_agency(&Identity::generate().unwrap()).await;
    let timeouts =
        Timeouts { gather: 1, step: 1, train: 1, resume: 1, rejoin: 1, max_computing: None };
    let identity = Arc::new(Identity::generate().unwrap());
    (dir, Hub::new(store, identity, timeouts, Capacity::default()))
}

/// Opens a session of `nih` with the dataset `flights`.
async fn open_session(hub: &mut Hub, id: u64) -> mpsc::Receiver<ToNode> {
    open_session_with(hub, id, Capabilities::own(), "flights").await
}

/// Opens a session of `nih` with these capabilities and this dataset.
async fn open_session_with(
    hub: &mut Hub,
    id: u64,
    capabilities: Capabilities,
    dataset: &str,
) -> mpsc::Receiver<ToNode> {
    let name = DatasetName::new(dataset).unwrap();
    let hello = Hello {
        protocol_version: PROTOCOL_VERSION,
        software_version: Text::clipped("test"),
        datasets: vec![Dataset { name, declared_records: 300, card: None }],
        resume: None,
        manifest_version: MANIFEST_VERSION,
        process: None,
        waiting_jobs: Vec::new(),
        training_jobs: 1,
        other_jobs: Vec::new(),
        withdrawals: Vec::new(),
        ledger: None,
        capabilities,
    };
    let (frames, received) = mpsc::channel(64);
    let (agency, address, close_guard) = ("nih".to_owned(), "?".to_owned(), oneshot::channel().0);
    let opened = FromSession::Opened { id, agency, address, hello, frames, close_guard };
    hub.on_session(opened).await.unwrap();
    hub.offer_studies().await;
    received
}

/// Returns the titles of the studies sent to a node, after verifying the aggregator's signature on each.
fn titles(hub: &Hub, received: &mut mpsc::Receiver<ToNode>) -> Vec<String> {
    let key = hub.identity.verifying_key();
    let frames = std::iter::from_fn(|| received.try_recv().ok());
    let offers = frames.filter_map(|frame| match frame {
        ToNode::StudyOffer(offer) => Some(offer),
        _ => None,
    });
    let title = |offer: StudyOffer| {
        key.verify(&study_digest(&offer.study).0, &offer.signature).unwrap();
        Study::from_canonical(std::str::from_utf8(&offer.study).unwrap()).unwrap().title
    };
    offers.map(title).collect()
}

async fn request_study(hub: &Hub, study: &Study) -> [u8; 32] {
    let text = study.to_canonical().unwrap();
    let hash = study_digest(text.as_bytes()).0;
    let (submitter, at) = ("researcher/ada".to_owned(), unix_now());
    hub.store.put_study(&StoredStudy { hash, text, submitter, at, ended_at: None }).await.unwrap();
    hash
}

async fn send_answer(hub: &mut Hub, id: u64, study: [u8; 32], answer: StudyAnswer) {
    let until = if answer == StudyAnswer::Approved { 4_000_000_000 } else { 0 };
    let frame =
        FromNode::StudyReply(StudyReply { study, answer, until, message: Default::default() });
    hub.on_session(FromSession::Frame { id, agency: "nih".into(), frame }).await.unwrap();
    hub.offer_studies().await;
}

async fn answers(hub: &Hub, study: [u8; 32]) -> Vec<String> {
    let answers = hub.store.answers(&study).await.unwrap();
    answers.into_iter().map(|answer| answer.answer).collect()
}

#[tokio::test]
async fn study_is_offered_to_its_agencies_once_per_session() {
    let (_dir, mut hub) = hub().await;
    let mut received = open_session(&mut hub, 1).await;
    assert!(titles(&hub, &mut received).is_empty());
    let make_study = |title: &str, dataset: &str, agencies: &[&str], until: &str| Study {
        title: title.into(),
        dataset: dataset.into(),
        agencies: agencies.iter().map(|&agency| agency.to_owned()).collect(),
        until: until.into(),
        ..study()
    };
    for other in [
        make_study("another dataset", "toys", &[], "2999-01-01"),
        make_study("another agency", "flights", &["cdc"], "2999-01-01"),
        make_study("over", "flights", &[], &study().asked.on),
    ] {
        request_study(&hub, &other).await;
    }
    request_study(&hub, &make_study("all", "flights", &[], "2999-01-01")).await;
    hub.offer_studies().await;
    assert_eq!(titles(&hub, &mut received), ["all"]);
    request_study(&hub, &make_study("nih", "flights", &["cdc", "nih"], "2999-01-01")).await;
    for expected in [&["nih"][..], &[]] {
        hub.offer_studies().await;
        assert_eq!(titles(&hub, &mut received), expected);
    }
    let mut received = open_session(&mut hub, 2).await;
    let mut resent_titles = titles(&hub, &mut received);
    resent_titles.sort();
    assert_eq!(resent_titles, ["all", "nih"]);
}

#[tokio::test]
async fn study_offers_do_not_fill_a_slow_nodes_queue() {
    let (_dir, mut hub) = hub().await;
    for i in 0..2 * MAX_QUEUED_FRAMES {
        request_study(&hub, &Study { title: i.to_string(), ..study() }).await;
    }
    let mut received = open_session(&mut hub, 1).await;
    hub.offer_studies().await;
    assert_eq!(titles(&hub, &mut received).len(), MAX_QUEUED_FRAMES);
    hub.offer_studies().await;
    assert_eq!(titles(&hub, &mut received).len(), MAX_QUEUED_FRAMES);
}

#[tokio::test]
async fn latest_answer_is_stored_only_for_offered_studies() {
    let (_dir, mut hub) = hub().await;
    let requested = request_study(&hub, &study()).await;
    let other = request_study(&hub, &Study { agencies: vec!["cdc".into()], ..study() }).await;
    let mut received = open_session(&mut hub, 1).await;
    assert_eq!(titles(&hub, &mut received).len(), 1);
    for study in [other, [7; 32]] {
        send_answer(&mut hub, 1, study, StudyAnswer::Approved).await;
        assert!(answers(&hub, study).await.is_empty());
    }
    for answer in [StudyAnswer::Waits, StudyAnswer::Approved] {
        send_answer(&mut hub, 1, requested, answer).await;
        assert_eq!(answers(&hub, requested).await, [answer.as_str()]);
    }
    // Repeat the same answer after a service restart.
    let (store, identity) = (hub.store.clone(), hub.identity.clone());
    let mut hub = Hub::new(store, identity, hub.timeouts, Capacity::default());
    open_session(&mut hub, 1).await;
    send_answer(&mut hub, 1, requested, StudyAnswer::Approved).await;
    let count_decisions = |audit_log: Vec<String>| {
        audit_log.iter().filter(|line| line.contains("access-decided")).count()
    };
    assert_eq!(count_decisions(hub.store.audit_log().await.unwrap()), 1);
    send_answer(&mut hub, 1, requested, StudyAnswer::Refused).await;
    assert_eq!(answers(&hub, requested).await, ["refused"]);
    assert_eq!(count_decisions(hub.store.audit_log().await.unwrap()), 2);
}

#[tokio::test]
async fn unknown_dataset_answer_is_accepted_without_an_offer() {
    let (_dir, mut hub) = hub().await;
    let requested = request_study(&hub, &study()).await;
    let never_offered =
        request_study(&hub, &Study { agencies: vec!["cdc".into()], ..study() }).await;
    open_session(&mut hub, 1).await;
    send_answer(&mut hub, 1, requested, StudyAnswer::Approved).await;
    // The node no longer has the dataset in the next session, so no study is offered.
    let mut received = open_session_with(&mut hub, 2, Capabilities::own(), "toys").await;
    assert!(titles(&hub, &mut received).is_empty());
    send_answer(&mut hub, 2, requested, StudyAnswer::Refused).await;
    assert_eq!(
        answers(&hub, requested).await,
        ["approved"],
        "a refusal is accepted only after an offer"
    );
    for study in [requested, never_offered] {
        send_answer(&mut hub, 2, study, StudyAnswer::UnknownDataset).await;
    }
    assert_eq!(answers(&hub, requested).await, ["unknown-dataset"]);
    assert!(answers(&hub, never_offered).await.is_empty());
}

#[tokio::test]
async fn answer_changes_are_rate_limited_per_hour() {
    let (_dir, mut hub) = hub().await;
    let study = request_study(&hub, &study()).await;
    open_session(&mut hub, 1).await;
    // Send `3 * MAX_CHANGES_PER_HOUR` replies, because the counter resets if the hour changes during the test.
    for until in 1..=3 * MAX_CHANGES_PER_HOUR as u64 {
        let reply =
            StudyReply { study, answer: StudyAnswer::Approved, until, message: Default::default() };
        hub.handle_study_reply("nih", &reply);
    }
    // Each reply has its sequence number as `until`, so the recorded value identifies the last accepted reply.
    let recorded_until = hub.studies.all[0].answers["nih"].until;
    assert!(recorded_until < 3 * MAX_CHANGES_PER_HOUR as i64, "{recorded_until}");
    assert_eq!(hub.studies.unstored_answers.len(), 1);
}

#[tokio::test]
async fn a_study_goes_only_to_software_that_can_read_it() {
    let (_dir, mut hub) = hub().await;
    let hash = request_study(&hub, &study()).await;
    for (id, capabilities, offers) in [(1, Capabilities::default(), 0), (2, Capabilities::own(), 1)]
    {
        let mut received = open_session_with(&mut hub, id, capabilities, "flights").await;
        assert_eq!(titles(&hub, &mut received).len(), offers);
        assert_eq!(answers(&hub, hash).await, ["outdated"]);
    }
    send_answer(&mut hub, 2, hash, StudyAnswer::Waits).await;
    assert_eq!(answers(&hub, hash).await, ["waits"]);
}

/// Returns the end reason of each study that was sent to the node, or `open` for a study that has not ended.
fn end_reasons(received: &mut mpsc::Receiver<ToNode>) -> Vec<String> {
    let frames = std::iter::from_fn(|| received.try_recv().ok());
    let end_reason_of = |frame| match frame {
        ToNode::StudyOffer(StudyOffer { ended, .. }) => {
            Some(ended.map(Text::into_string).unwrap_or_else(|| "open".into()))
        }
        _ => None,
    };
    frames.filter_map(end_reason_of).collect()
}

#[tokio::test]
async fn study_end_after_its_requester_is_revoked_reaches_only_agencies_that_have_the_study() {
    let (_dir, mut hub) = hub().await;
    hub.store.admit_person("researcher/ada", 1).await.unwrap();
    let requested = request_study(&hub, &study()).await;
    let mut received = open_session(&mut hub, 1).await;
    assert_eq!(end_reasons(&mut received), ["open"]);
    send_answer(&mut hub, 1, requested, StudyAnswer::Approved).await;

    // The end of the study is not announced while an unfinished job of the requester needs the study.
    let toy = include_str!("../../../../../simulations/scenarios/toy-job.toml");
    let mut spec = JobSpec::from_toml(toy).unwrap();
    spec.study = Some(hex::encode(requested));
    let spec = toml::to_string(&spec).unwrap();
    hub.store.submit("toy-1", "toy", &spec, "researcher/ada", 1, None).await.unwrap();
    hub.check_queue().await.unwrap();
    hub.store.revoke("researcher/ada", None, unix_now()).await.unwrap().unwrap();
    hub.offer_studies().await;
    assert!(end_reasons(&mut received).is_empty());
    let job_end = Some((tributary_store::JobState::Failed, String::new()));
    let job_end = tributary_store::Commit { state: job_end, ..Default::default() };
    hub.store.commit("toy-1", &job_end).await.unwrap();
    hub.check_queue().await.unwrap();
    let end_reason = "researcher/ada, who requested the study, no longer has access";
    for expected in [&[end_reason][..], &[]] {
        hub.offer_studies().await;
        assert_eq!(end_reasons(&mut received), expected);
    }
    // The study has ended, so the store keeps the agency's approval although the node now refuses the study.
    send_answer(&mut hub, 1, requested, StudyAnswer::Refused).await;
    assert_eq!(answers(&hub, requested).await, ["approved"]);
    let mut received = open_session(&mut hub, 2).await;
    assert_eq!(end_reasons(&mut received), [end_reason]);

    // The end of the study is still announced after a service restart, but not to an agency that never answered the
    // study's offer.
    let (store, identity) = (hub.store.clone(), hub.identity.clone());
    let mut hub = Hub::new(store, identity, hub.timeouts, Capacity::default());
    assert_eq!(end_reasons(&mut open_session(&mut hub, 1).await), [end_reason]);
    hub.studies.all[0].answers.clear();
    assert!(end_reasons(&mut open_session(&mut hub, 2).await).is_empty());
}

#[tokio::test]
async fn charter_is_offered_before_project_jobs() {
    let (_dir, mut hub) = hub().await;
    let project_study = Study { project: Some("cardio".into()), title: "study".into(), ..study() };
    let charter = Study { charter: true, title: "charter".into(), ..project_study.clone() };
    let hashes = [request_study(&hub, &project_study).await, request_study(&hub, &charter).await];
    let mut received = open_session(&mut hub, 2).await;
    assert_eq!(titles(&hub, &mut received), ["charter"]);
    send_answer(&mut hub, 2, hashes[1], StudyAnswer::Approved).await;
    assert_eq!(titles(&hub, &mut received), ["study"]);

    let job = include_str!("../../../../../simulations/scenarios/toy-job.toml");
    let (study, project) = (Some(hex::encode(hashes[0])), project_study.project);
    let spec = JobSpec {
        study,
        project,
        dataset: project_study.dataset,
        ..JobSpec::from_toml(job).unwrap()
    };
    let (frames, mut received) = mpsc::channel(2);
    hub.studies
        .offers_for(&spec, "nih")
        .into_iter()
        .for_each(|offer| frames.try_send(offer).unwrap());
    assert_eq!(titles(&hub, &mut received), ["charter", "study"]);
}

#[tokio::test]
async fn study_is_not_offered_while_a_project_created_later_hides_the_dataset_from_its_requester() {
    use tributary_wire::control::ProjectChange;

    use crate::fixtures::projects::{ADA, EVE, apply_change, project_toml};

    let (_dir, mut hub) = hub().await;
    request_study(&hub, &Study { title: "older".into(), dataset: "flights".into(), ..study() })
        .await;
    // Ada, who requested the study, is replaced by Eve as the project's member.
    let project = project_toml("cardio", "hide_datasets = true").replace(ADA, EVE);
    apply_change(&hub.store, ProjectChange::Create(project)).await.unwrap();
    let mut received = open_session(&mut hub, 1).await;
    // Only the project's charter is offered.
    assert_eq!(titles(&hub, &mut received), ["Title of cardio"]);
    apply_change(&hub.store, ProjectChange::Close(Text::clipped("cardio"))).await.unwrap();
    hub.offer_studies().await;
    assert!(titles(&hub, &mut received).contains(&"older".to_owned()));
}

#[tokio::test]
async fn waiting_after_an_approval_keeps_the_end_of_that_approval() {
    let (_dir, mut hub) = hub().await;
    let study = request_study(&hub, &study()).await;
    let _received = open_session(&mut hub, 1).await;
    let mut stored_end = async |answer| {
        send_answer(&mut hub, 1, study, answer).await;
        hub.store.answers(&study).await.unwrap()[0].until
    };
    assert_eq!(stored_end(StudyAnswer::Waits).await, 0);
    let approved_until = stored_end(StudyAnswer::Approved).await;
    let ended = stored_end(StudyAnswer::Waits).await;
    assert!(0 < ended && ended <= approved_until.min(unix_now()));
    assert_eq!(stored_end(StudyAnswer::Waits).await, ended);
}
