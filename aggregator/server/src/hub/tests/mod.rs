//! Tests of queries that run alongside a training job. Agencies are channels that the test drives.
//!
//! The fixture's training job has the identifier `long`, and its queries have the identifiers `short` and `next`.

use tributary_catalogue::{Study, card_digest, study_digest};
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_job::source::{ApprovalKind, SourceStatement};
use tributary_job::{JobHash, MAX_WAITING_QUERIES};
use tributary_store::{Commit, JobState, NewCertificate, Offer, Store, StoredStudy};
use tributary_wire::session::{
    Card, Dataset, FromNode, JobDecision, JobReply, RefusalCode, SignedJson,
};
use tributary_wire::{DatasetName, PROTOCOL_VERSION, Text};

use super::*;
use crate::fixtures::catalogue::published_card;
use crate::fixtures::studies::study;

mod damaged;
mod precedence;
mod projects;

const AGENCIES: [&str; 5] = ["a", "b", "c", "d", "e"];

const JOB: &str = r#"
name = "toy"
description = "A small job for tests."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"

[data]
label = { column = "y", positive = "1", negative = "0" }
features = [{ kind = "numeric", column = "x", min = 0.0, max = 10.0 }]

[model]
family = "mlp"
hidden = []

[training]
rounds = 3
learning_rate = 0.5

[privacy]
mode = "none"
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.1
"#;

/// [`QUERY_FILE`] as the aggregator stores it.
fn query() -> String {
    tributary_job::JobSpec::from_toml(QUERY_FILE).unwrap().to_full_toml().unwrap()
}

const QUERY_FILE: &str = r#"
name = "query-toy"
description = "How many rows there are."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"

[privacy]
mode = "record"
delta = 1e-6

[query]
columns = {}
tables = [{ rows = true }]
noise_multiplier = 20.0
methods = "version14"
answer = { columns = [{ name = "n", formula = { rows = { table = 0 } } }] }
"#;

/// Returns the signing key of the agency with this index.
fn key(agency: usize) -> Identity {
    Identity::from_seed(&[agency as u8 + 1; 32]).unwrap()
}

/// A frame that an agency received, with the job's hash: a job offer, the start of key agreement, or the end of the
/// job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReceivedFrame {
    Offer([u8; 32]),
    KeyAgreement([u8; 32]),
    End([u8; 32]),
}

struct HubFixture {
    _dir: tempfile::TempDir,
    identity: Arc<Identity>,
    hub: Hub,
    received: Vec<mpsc::Receiver<ToNode>>,
}

impl HubFixture {
    /// Connects all agencies, and has the hub offer them a training job and then a query. Returns the fixture and the
    /// hashes of the two jobs, in that order.
    async fn with_training_and_query() -> (Self, [u8; 32], [u8; 32]) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        for (agency, i) in AGENCIES.into_iter().zip(1_u8..) {
            store.put_token(&[i; 32], agency, 100).await.unwrap();
            let certificate = NewCertificate {
                member: agency.into(),
                serial: format!("0{i}"),
                key: [i; 32],
                issuer: "ca".into(),
                renewed_from: None,
                ends_at: 1000,
            };
            let key = Identity::from_seed(&[i; 32]).unwrap().verifying_key().0;
            store.enrol(&[i; 32], Some(&key), &certificate, 1).await.unwrap().unwrap();
        }
        store.submit("long", "toy", JOB, "local", 1, None).await.unwrap();
        let identity = Arc::new(Identity::generate().unwrap());
        let hub = hub(store, &identity);
        let mut fixture = Self { _dir: dir, identity, hub, received: Vec::new() };
        fixture.connect(&[]).await;
        fixture.tick().await;
        let [ReceivedFrame::Offer(training_job)] = fixture.take_frames()[..] else {
            panic!("one offer expected")
        };
        fixture.hub.store.submit("short", "query-toy", &query(), "local", 2, None).await.unwrap();
        fixture.tick().await;
        let [ReceivedFrame::Offer(query_job)] = fixture.take_frames()[..] else {
            panic!("one offer expected")
        };
        assert_ne!(training_job, query_job);
        (fixture, training_job, query_job)
    }

    /// Sets up a query that all agencies but the last have accepted, and submits a second one. The training job is
    /// cancelled first. Returns the fixture and the first query's hash.
    async fn with_two_queries() -> (Self, [u8; 32]) {
        let (mut fixture, training_job, first) = Self::with_training_and_query().await;
        fixture.cancel("long").await;
        assert_eq!(fixture.take_frames(), [ReceivedFrame::End(training_job)]);
        for agency in 0..AGENCIES.len() - 1 {
            fixture.answer(agency, first, JobDecision::Accepted).await;
        }
        fixture.hub.store.submit("next", "query-toy", &query(), "local", 3, None).await.unwrap();
        (fixture, first)
    }

    /// Sets up a first query that awaits approval by the last agency's data steward, and offers a second query. Returns
    /// the fixture and the hashes of the first and the second query.
    async fn with_query_awaiting_approval() -> (Self, [u8; 32], [u8; 32]) {
        let (mut fixture, first) = Self::with_two_queries().await;
        fixture.refuse(AGENCIES.len() - 1, first, RefusalCode::NotApproved).await;
        fixture.tick().await;
        let [ReceivedFrame::Offer(next)] = fixture.take_frames()[..] else {
            panic!("one offer expected")
        };
        assert_ne!(first, next);
        (fixture, first, next)
    }

    async fn tick(&mut self) {
        self.hub.tick().await.unwrap();
        self.settle().await;
    }

    /// Handles the job tasks' reports and exits until the hub and all job tasks are idle.
    async fn settle(&mut self) {
        let hub = &mut self.hub;
        loop {
            let is_idle = hub.jobs.iter().all(jobs::RunningJob::is_idle);
            if let Ok(report) = hub.reports.1.try_recv() {
                hub.on_report(report);
            } else if let Some(ended) = hub.tasks.try_join_next_with_id() {
                hub.on_exit(ended).unwrap();
            } else if is_idle {
                return;
            } else {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    /// Cancels a job and lets the hub detect it.
    async fn cancel(&mut self, job: &str) {
        let state = Some((JobState::Failed, "cancelled by ada".to_owned()));
        self.hub.store.commit(job, &Commit { state, ..Commit::default() }).await.unwrap();
        self.tick().await;
    }

    async fn connect(&mut self, waiting_jobs: &[[u8; 32]]) {
        self.received.clear();
        for (agency, id) in AGENCIES.into_iter().zip(1..) {
            let name = DatasetName::new("d").unwrap();
            let hello = Hello {
                protocol_version: PROTOCOL_VERSION,
                software_version: Text::clipped("test"),
                datasets: vec![Dataset { name, declared_records: 100, card: None }],
                resume: None,
                manifest_version: MANIFEST_VERSION,
                process: None,
                waiting_jobs: waiting_jobs.to_vec(),
                training_jobs: 2,
                other_jobs: Vec::new(),
                withdrawals: Vec::new(),
                ledger: None,
                capabilities: tributary_wire::Capabilities::own(),
            };
            let (frames, received) = frame_queue();
            let (agency, address) = (agency.to_owned(), "?".to_owned());
            let close_guard = oneshot::channel().0;
            let opened = FromSession::Opened { id, agency, address, hello, frames, close_guard };
            self.hub.on_session(opened).await.unwrap();
            self.received.push(received);
        }
        self.settle().await;
    }

    /// Returns the frames received since the last call, which must be the same for all agencies.
    fn take_frames(&mut self) -> Vec<ReceivedFrame> {
        let read_frames = |received: &mut mpsc::Receiver<ToNode>| {
            let frames = std::iter::from_fn(|| received.try_recv().ok());
            let job_frames = frames.filter_map(|frame| match frame {
                ToNode::JobOffer(offer) => {
                    Some(ReceivedFrame::Offer(JobHash::from_canonical(&offer.manifest).0))
                }
                ToNode::Secagg(secagg) => Some(ReceivedFrame::KeyAgreement(secagg.job)),
                ToNode::JobEnd(end) => Some(ReceivedFrame::End(end.job)),
                _ => None,
            });
            job_frames.collect::<Vec<_>>()
        };
        let mut job_frames: Vec<_> = self.received.iter_mut().map(read_frames).collect();
        let first = job_frames.pop().unwrap();
        assert!(job_frames.iter().all(|other| *other == first), "{first:?} {job_frames:?}");
        first
    }

    async fn answer(&mut self, agency: usize, job: [u8; 32], answer: JobDecision) {
        match answer {
            // Real nodes always attach a source statement to an acceptance.
            JobDecision::Accepted => self.accept_with(agency, job, ("1", None), agency).await,
            answer => self.reply(agency, JobReply { job, answer, source: None }).await,
        }
    }

    async fn reply(&mut self, agency: usize, reply: JobReply) {
        let (id, agency) = (agency as u64 + 1, AGENCIES[agency].to_owned());
        let frame = FromNode::JobReply(reply);
        self.hub.on_session(FromSession::Frame { id, agency, frame }).await.unwrap();
        self.settle().await;
    }

    /// Accepts a job with a source statement for this dataset version and card, signed with the key of the agency whose
    /// index is `signer`.
    async fn accept_with(
        &mut self,
        agency: usize,
        job: [u8; 32],
        (version, card): (&str, Option<String>),
        signer: usize,
    ) {
        let statement = SourceStatement {
            version: SourceStatement::VERSION,
            job: hex::encode(job),
            agency: AGENCIES[agency].into(),
            dataset: "d".into(),
            card,
            dataset_version: version.into(),
            approval: ApprovalKind::Policy,
            study: None,
            until: None,
            extensions: Default::default(),
            critical: Vec::new(),
        };
        let (text, signature) = statement.sign(&key(signer)).unwrap();
        let source = Some(SignedJson { text: text.into_bytes(), signature });
        self.reply(agency, JobReply { job, answer: JobDecision::Accepted, source }).await;
    }

    /// Returns the agency of each of the job's source statements, in the order in which the statements were stored.
    async fn sources(&self, job: &str) -> Vec<String> {
        let sources = self.hub.store.sources(job).await.unwrap();
        sources.into_iter().map(|source| source.agency).collect()
    }

    async fn refuse(&mut self, agency: usize, job: [u8; 32], code: RefusalCode) {
        let text = Text::clipped("");
        self.answer(agency, job, JobDecision::Refused { code, detail: None, text }).await;
    }

    async fn all_accept(&mut self, job: [u8; 32]) {
        for agency in 0..AGENCIES.len() {
            self.answer(agency, job, JobDecision::Accepted).await;
        }
    }

    async fn state(&self, job: &str) -> (JobState, String) {
        self.hub.store.job_state(job).await.unwrap().unwrap()
    }
}

/// Creates a hub whose timeouts are all 60 seconds, so that a test triggers one by advancing the time by 61 seconds.
fn hub(store: Store, identity: &Arc<Identity>) -> Hub {
    let timeouts = Timeouts {
        gather: 60_000,
        step: 60_000,
        train: 60_000,
        resume: 60_000,
        rejoin: 60_000,
        max_computing: None,
    };
    Hub::new(store, identity.clone(), timeouts, Capacity::default())
}

#[tokio::test]
async fn training_resumes_after_the_query_ends() {
    let (mut fixture, training_job, query_job) = HubFixture::with_training_and_query().await;
    fixture.all_accept(training_job).await;
    assert_eq!(fixture.take_frames(), [], "the query runs before the training job");
    fixture.all_accept(query_job).await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(query_job)]);
    fixture.cancel("short").await;
    assert_eq!(
        fixture.take_frames(),
        [ReceivedFrame::End(query_job), ReceivedFrame::KeyAgreement(training_job)]
    );
    assert_eq!(fixture.state("long").await.0, JobState::Training);
}

#[tokio::test]
async fn valid_source_statements_are_stored_before_the_first_round() {
    let (mut fixture, training_job, query_job) = HubFixture::with_training_and_query().await;
    fixture.all_accept(query_job).await;
    fixture.cancel("short").await;
    fixture.take_frames();
    for agency in 0..AGENCIES.len() - 1 {
        fixture.accept_with(agency, training_job, ("1", None), agency).await;
    }
    assert_eq!(
        fixture.sources("long").await,
        [""; 0],
        "source statements are not committed one by one"
    );
    fixture.accept_with(4, training_job, ("1", None), 4).await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(training_job)]);
    assert_eq!(fixture.sources("long").await, ["a", "b", "c", "d", "e"]);
    assert_eq!(fixture.sources("short").await, ["a", "b", "c", "d", "e"]);

    // After a service restart, only new or changed source statements are stored.
    fixture.hub = hub(fixture.hub.store.clone(), &fixture.identity);
    fixture.tick().await;
    fixture.connect(&[]).await;
    for (agency, version) in (0..).zip(["1", "2", "1", "1", "1"]) {
        fixture.accept_with(agency, training_job, (version, None), agency).await;
    }
    assert_eq!(fixture.sources("long").await, ["a", "b", "c", "d", "e", "b"]);
}

#[tokio::test]
async fn study_job_requires_a_source_statement_from_every_agency() {
    // The last agency sends either no source statement, or one that is signed with the first agency's key.
    for signer in [None, Some(0)] {
        let (mut fixture, ..) = HubFixture::with_training_and_query().await;
        fixture.cancel("short").await;
        fixture.cancel("long").await;
        fixture.take_frames();
        let query = format!("study = \"{}\"\n{}", "77".repeat(32), query());
        let store = &fixture.hub.store;
        store.submit("studied", "query-toy", &query, "local", 3, None).await.unwrap();
        fixture.tick().await;
        let [ReceivedFrame::Offer(job)] = fixture.take_frames()[..] else {
            panic!("one offer expected")
        };
        for agency in 0..AGENCIES.len() - 1 {
            fixture.accept_with(agency, job, ("1", None), agency).await;
        }
        match signer {
            Some(other) => fixture.accept_with(4, job, ("1", None), other).await,
            None => {
                let answer = JobDecision::Accepted;
                fixture.reply(4, JobReply { job, answer, source: None }).await;
            }
        }
        assert_eq!(fixture.take_frames(), [ReceivedFrame::End(job)]);
        let (state, reason) = fixture.state("studied").await;
        let names_agency =
            reason.starts_with("e refuses the job: unsupported: the agency has not signed");
        assert!(state == JobState::Failed && names_agency, "{reason}");
    }
}

#[tokio::test]
async fn dataset_card_received_after_acceptance_is_stored_with_source_statement() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    let (card, signature) = published_card(&key(0), "a", "d");
    let hash = card_digest(&card);
    let dataset = DatasetName::new("d").unwrap();
    let offer = Offer { dataset: dataset.to_string(), records: 100, card: Some(hash.0) };
    fixture.hub.store.put_offers("a", &[offer]).await.unwrap();
    fixture.accept_with(0, training_job, ("1", Some(hash.to_string())), 0).await;
    let frame = FromNode::Card(Card { dataset, card, signature });
    let reported = FromSession::Frame { id: 1, agency: "a".into(), frame };
    fixture.hub.on_session(reported).await.unwrap();
    fixture.cancel("long").await;
    let stored = fixture.hub.store.sources("long").await.unwrap();
    // The marking `CUI//SP-PRVCY` occurs only in the dataset card. The source statement is stored twice: first without
    // the card, and then with it.
    let includes_card: Vec<bool> =
        stored.iter().map(|stored| stored.text.contains("CUI//SP-PRVCY")).collect();
    assert_eq!(includes_card, [false, true]);
}

#[tokio::test]
async fn query_awaiting_approval_does_not_block_training() {
    let (mut fixture, training_job, query_job) = HubFixture::with_training_and_query().await;
    fixture.all_accept(training_job).await;
    fixture.refuse(2, query_job, RefusalCode::NotApproved).await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(training_job)]);
    fixture.all_accept(query_job).await;
    assert_eq!(
        fixture.take_frames(),
        [],
        "the query waits until the training job's key agreement ends"
    );
}

#[tokio::test]
async fn query_awaiting_approval_yields_to_the_next_and_resumes() {
    let (mut fixture, first, next) = HubFixture::with_query_awaiting_approval().await;
    let progress = fixture.hub.store.job("short").await.unwrap().unwrap().progress;
    assert!(progress.contains("deferred by e (not-approved)"), "{progress}");
    fixture.all_accept(next).await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(next)]);
    // The first query is approved while the second one runs.
    fixture.answer(4, first, JobDecision::Accepted).await;
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [], "only one query runs at a time");
    fixture.cancel("next").await;
    fixture.tick().await;
    assert_eq!(
        fixture.take_frames(),
        [ReceivedFrame::End(next), ReceivedFrame::KeyAgreement(first)],
        "the first query is not offered again"
    );
}

#[tokio::test]
async fn unaccepted_query_times_out_with_a_reason() {
    let (mut fixture, first, next) = HubFixture::with_query_awaiting_approval().await;
    fixture.cancel("next").await;
    for _ in 0..3 {
        fixture.tick().await;
    }
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(next)], "no offer is repeated");
    fixture.hub.jobs[0].send(Command::AdvanceClock(Duration::from_secs(61)));
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(first)]);
    let (state, reason) = fixture.state("short").await;
    let expected = "not every agency accepted in time; missing: e; deferred by e (not-approved)";
    assert_eq!((state, reason.as_str()), (JobState::Failed, expected));
    let job = fixture.hub.store.job("short").await.unwrap().unwrap();
    assert_eq!(job.reason_code.as_deref(), Some(r#"{"code":"not-accepted","agencies":["e"]}"#));
    let progress: serde_json::Value = serde_json::from_str(&job.progress).unwrap();
    assert_eq!(progress["deferrals"][0]["refusal"], "not-approved");
}

#[tokio::test]
async fn unresponsive_agency_delays_the_next_query_only_until_timeout() {
    let (mut fixture, first) = HubFixture::with_two_queries().await;
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [], "the agency still has time to reply");
    fixture.hub.timeouts.step = 0;
    fixture.tick().await;
    let [ReceivedFrame::Offer(next)] = fixture.take_frames()[..] else {
        panic!("one offer expected")
    };
    assert_ne!(first, next);
}

#[tokio::test]
async fn busy_agencies_are_reoffered_queries_when_a_query_ends() {
    let (mut fixture, first, next) = HubFixture::with_query_awaiting_approval().await;
    fixture.all_accept(next).await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(next)]);
    for agency in 0..AGENCIES.len() {
        fixture.refuse(agency, first, RefusalCode::Busy).await;
    }
    fixture.cancel("next").await;
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(next), ReceivedFrame::Offer(first)]);
}

/// A busy node stays connected and does not tell the aggregator that it has become free.
#[tokio::test]
async fn busy_agencies_are_periodically_reoffered_a_training_job() {
    let (mut fixture, training_job, query_job) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::End(query_job)]);
    for agency in 0..AGENCIES.len() {
        fixture.refuse(agency, training_job, RefusalCode::Busy).await;
    }
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [], "the offer is not repeated on every tick");
    fixture.hub.last_busy_retry -= Duration::from_secs(61);
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::Offer(training_job)]);
    fixture.all_accept(training_job).await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(training_job)]);
    fixture.hub.last_busy_retry -= Duration::from_secs(61);
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [], "no agency is busy any more");
}

#[tokio::test]
async fn running_query_and_training_survive_a_restart() {
    let (mut fixture, training_job, query_job) = HubFixture::with_training_and_query().await;
    fixture.all_accept(query_job).await;
    fixture.hub = hub(fixture.hub.store.clone(), &fixture.identity);
    fixture.tick().await;
    assert_eq!(fixture.state("short").await.0, JobState::Training);
    assert_eq!(fixture.state("long").await.0, JobState::Training);
    fixture.connect(&[query_job]).await;
    let frames = fixture.take_frames();
    for job in [query_job, training_job] {
        assert!(frames.contains(&ReceivedFrame::Offer(job)), "{frames:?}");
    }
}

#[tokio::test]
async fn queries_awaiting_approval_survive_a_restart() {
    let (mut fixture, first, next) = HubFixture::with_query_awaiting_approval().await;
    fixture.hub = hub(fixture.hub.store.clone(), &fixture.identity);
    fixture.tick().await;
    fixture.connect(&[first, next]).await;
    let job_frames = fixture.take_frames();
    assert!(
        job_frames.len() == 2 && job_frames.contains(&ReceivedFrame::Offer(first)),
        "{job_frames:?}"
    );
    assert!(job_frames.contains(&ReceivedFrame::Offer(next)), "{job_frames:?}");
    fixture.refuse(4, next, RefusalCode::NotApproved).await;
    fixture.all_accept(first).await;
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), [ReceivedFrame::KeyAgreement(first)]);
    assert_eq!(fixture.state("next").await.0, JobState::Training);
}

/// `MAX_WAITING_QUERIES` must hold after a restart of the aggregator too, because agencies refuse any further query as
/// busy. The limit does not count the one query that occupies the query slot.
#[tokio::test]
async fn waiting_query_limit_holds_across_a_restart() {
    let (mut fixture, _, mut newest) = HubFixture::with_query_awaiting_approval().await;
    for i in 1..MAX_WAITING_QUERIES {
        fixture.refuse(4, newest, RefusalCode::NotApproved).await;
        let (store, id) = (&fixture.hub.store, format!("question-{i}"));
        store.submit(&id, "query-toy", &query(), "local", 4, None).await.unwrap();
        fixture.tick().await;
        let [ReceivedFrame::Offer(next)] = fixture.take_frames()[..] else {
            panic!("one offer expected")
        };
        newest = next;
    }
    fixture.refuse(4, newest, RefusalCode::NotApproved).await;
    fixture.hub.store.submit("more", "query-toy", &query(), "local", 5, None).await.unwrap();
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), []);
    assert_eq!(fixture.hub.jobs.len(), MAX_WAITING_QUERIES + 1);
    fixture.hub = hub(fixture.hub.store.clone(), &fixture.identity);
    fixture.tick().await;
    assert_eq!(fixture.hub.jobs.len(), MAX_WAITING_QUERIES + 1);
}

/// An agency that has not received the study refuses the job, which ends the job for all agencies.
#[tokio::test]
async fn study_is_offered_before_the_job_that_names_it() {
    let (mut fixture, ..) = HubFixture::with_training_and_query().await;
    for job in ["long", "short"] {
        fixture.cancel(job).await;
    }
    fixture.take_frames();
    let text = Study { dataset: "d".into(), ..study() }.to_canonical().unwrap();
    let hash = study_digest(text.as_bytes()).0;
    let stored =
        StoredStudy { hash, text, submitter: "researcher/ada".into(), at: 3, ended_at: None };
    fixture.hub.store.put_study(&stored).await.unwrap();
    let job = format!("study = \"{}\"\n{}", hex::encode(hash), query());
    fixture.hub.store.submit("next", "query-toy", &job, "local", 3, None).await.unwrap();
    fixture.tick().await;
    // The study's offer must also be sent before the job's offer after a reconnection, because an agency may have been
    // offline when the study was submitted.
    for reconnects in [false, true] {
        if reconnects {
            fixture.connect(&[]).await;
        }
        for received in &mut fixture.received {
            let frames: Vec<_> = std::iter::from_fn(|| received.try_recv().ok()).collect();
            let position_of =
                |predicate: fn(&ToNode) -> bool| frames.iter().position(predicate).unwrap();
            let study = position_of(|frame| matches!(frame, ToNode::StudyOffer(_)));
            assert!(
                study < position_of(|frame| matches!(frame, ToNode::JobOffer(_))),
                "{frames:?}"
            );
        }
    }
}

/// A node may lack the memory or the privacy budget to run both jobs at once.
#[tokio::test]
async fn a_job_waits_for_agencies_that_are_busy_with_an_older_one_however_long_that_takes() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    fixture.refuse(0, training_job, RefusalCode::NotApproved).await;
    fixture.take_frames();
    fixture.hub.store.submit("second", "toy", JOB, "local", 3, None).await.unwrap();
    fixture.tick().await;
    let [ReceivedFrame::Offer(second)] = fixture.take_frames()[..] else {
        panic!("one offer expected")
    };
    for _ in 0..3 {
        for agency in 0..AGENCIES.len() {
            fixture.refuse(agency, second, RefusalCode::Busy).await;
        }
        // The three advances together exceed the 60-second timeout for acceptance.
        fixture.hub.jobs[1].send(Command::AdvanceClock(Duration::from_secs(40)));
        fixture.hub.last_busy_retry -= Duration::from_secs(61);
        fixture.tick().await;
        assert_eq!(fixture.take_frames(), [ReceivedFrame::Offer(second)]);
    }
    assert_eq!(fixture.state("second").await.0, JobState::Training);
}

#[tokio::test]
async fn a_job_waits_until_its_estimated_memory_is_free() {
    let (mut fixture, training_job, _) = HubFixture::with_training_and_query().await;
    // Limit the jobs' memory to 1 MiB.
    fixture.hub.limits = Limits::new(None, std::num::NonZeroU64::new(1));
    fixture.cancel("short").await;
    fixture.refuse(0, training_job, RefusalCode::NotApproved).await;
    fixture.take_frames();
    let large = JOB.replace("hidden = []", "hidden = [512, 512]");
    fixture.hub.store.submit("large", "toy", &large, "local", 3, None).await.unwrap();
    fixture.tick().await;
    let (state, reason) = fixture.state("large").await;
    assert!(state == JobState::Waiting && reason.contains("capacity.memory_mib"), "{reason}");
    fixture.cancel("long").await;
    assert!(matches!(fixture.take_frames()[..], [ReceivedFrame::End(_), ReceivedFrame::Offer(_)]));
}
