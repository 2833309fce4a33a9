//! Sample frames of each type, shared by the integration tests. In the samples' names, `book` is the wire protocol's
//! name for the budget ledger.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_wire::DatasetName;
use tributary_wire::Text;
use tributary_wire::session::AttemptProgress;
use tributary_wire::session::*;

pub fn node_frames() -> Vec<(&'static str, FromNode)> {
    let job = [0xab; 32];
    let text = Text::clipped("2.5 > 2.0");
    let dataset = |name: &str, declared_records| Dataset {
        name: DatasetName::new(name).unwrap(),
        declared_records,
        card: None,
    };
    vec![
        (
            "hello",
            FromNode::Hello(Hello {
                protocol_version: 1,
                software_version: Text::clipped("0.1.0"),
                datasets: vec![dataset("intake-2024", 12_345), dataset("b", 1)],
                resume: Some(Resume {
                    job,
                    next_round: 7,
                    epoch: Some(0),
                    attempt: None,
                    state: None,
                    used: Default::default(),
                    identifier: None,
                }),
                manifest_version: 0,
                process: None,
                waiting_jobs: Vec::new(),
                training_jobs: 1,
                other_jobs: Vec::new(),
                withdrawals: Vec::new(),
                ledger: None,
                capabilities: Default::default(),
            }),
        ),
        (
            "hello.upload",
            FromNode::Hello(Hello {
                protocol_version: 1,
                software_version: Text::clipped("0.1.0"),
                datasets: Vec::new(),
                resume: Some(Resume {
                    job,
                    next_round: 7,
                    epoch: Some(1),
                    attempt: Some(AttemptProgress {
                        context: [5; 32],
                        sum_chunks: 0,
                        awaits_certificate: false,
                    }),
                    state: None,
                    used: Default::default(),
                    identifier: None,
                }),
                manifest_version: 0,
                process: None,
                waiting_jobs: Vec::new(),
                training_jobs: 1,
                other_jobs: Vec::new(),
                withdrawals: Vec::new(),
                ledger: None,
                capabilities: Default::default(),
            }),
        ),
        (
            "job_reply.accepted",
            FromNode::JobReply(JobReply { job, answer: JobDecision::Accepted, source: None }),
        ),
        (
            "job_reply.refused",
            FromNode::JobReply(JobReply {
                job,
                answer: JobDecision::Refused {
                    code: RefusalCode::PolicyEpsilon,
                    detail: None,
                    text: text.clone(),
                },
                source: None,
            }),
        ),
        ("secagg", FromNode::Secagg(Secagg { job, frame: vec![1, 2, 3].into() })),
        (
            "report",
            FromNode::Report(Report {
                job,
                round: 3,
                attempt: 1,
                code: ReportCode::NonFinite,
                text,
            }),
        ),
        ("heartbeat", FromNode::Heartbeat),
        (
            "hello.card",
            FromNode::Hello(Hello {
                protocol_version: 1,
                software_version: Text::clipped("0.1.0"),
                datasets: vec![Dataset { card: Some([4; 32]), ..dataset("b", 1) }],
                resume: None,
                manifest_version: 0,
                process: None,
                waiting_jobs: Vec::new(),
                training_jobs: 1,
                other_jobs: Vec::new(),
                withdrawals: Vec::new(),
                ledger: None,
                capabilities: Default::default(),
            }),
        ),
        (
            "card",
            FromNode::Card(Card {
                dataset: DatasetName::new("b").unwrap(),
                card: b"{}".to_vec(),
                signature: [9; 64],
            }),
        ),
        (
            "job_reply.source",
            FromNode::JobReply(JobReply {
                job,
                answer: JobDecision::Accepted,
                source: Some(SignedJson { text: b"{}".to_vec(), signature: [8; 64] }),
            }),
        ),
        ("heartbeat.book", FromNode::Ledger(LedgerMark { entries: 41, mark: [6; 32] })),
        (
            "hello.book",
            FromNode::Hello(Hello {
                protocol_version: 1,
                software_version: Text::clipped("0.1.0"),
                datasets: Vec::new(),
                resume: None,
                manifest_version: 0,
                process: None,
                waiting_jobs: Vec::new(),
                training_jobs: 1,
                other_jobs: Vec::new(),
                withdrawals: Vec::new(),
                ledger: Some(LedgerMark { entries: 40, mark: [7; 32] }),
                capabilities: Default::default(),
            }),
        ),
        (
            "study_reply",
            FromNode::StudyReply(StudyReply {
                study: job,
                answer: StudyAnswer::Approved,
                until: 1_900_000_000,
                message: Default::default(),
            }),
        ),
    ]
}

pub fn server_frames() -> Vec<(&'static str, ToNode)> {
    let job = [0xcd; 32];
    vec![
        (
            "welcome",
            ToNode::Welcome(Welcome {
                protocol_version: 1,
                software_version: Text::clipped("0.1.0"),
                unix_seconds: 1_900_000_000,
                capabilities: Default::default(),
            }),
        ),
        (
            "refused",
            ToNode::Refused(Refused {
                code: SessionRefusalCode::Version,
                text: Text::clipped("speak version 1"),
            }),
        ),
        (
            "job_offer",
            ToNode::JobOffer(JobOffer {
                has_all_holders: false,
                rank: None,
                manifest: b"{}".to_vec(),
                signature: [7; 64],
                compared: None,
                start: None,
                requester: None,
            }),
        ),
        (
            "job_offer.start",
            ToNode::JobOffer(JobOffer {
                has_all_holders: false,
                rank: None,
                manifest: b"{}".to_vec(),
                signature: [7; 64],
                compared: None,
                start: Some(JobStart { manifest: b"[]".to_vec(), certificate: vec![6; 4] }),
                requester: None,
            }),
        ),
        ("secagg", ToNode::Secagg(Secagg { job, frame: vec![4, 5].into() })),
        (
            "state_chunk",
            ToNode::StateChunk(StateChunk {
                job,
                round: 9,
                index: 0,
                count: 2,
                data: vec![1; 8].into(),
                certificate: Some(vec![2; 4]),
            }),
        ),
        (
            "state_chunk.later",
            ToNode::StateChunk(StateChunk {
                job,
                round: 9,
                index: 1,
                count: 2,
                data: vec![3; 8].into(),
                certificate: None,
            }),
        ),
        ("idle", ToNode::Idle { text: Text::clipped("round 4 runs without you") }),
        (
            "job_end",
            ToNode::JobEnd(JobEnd {
                job,
                outcome: JobOutcome::Completed,
                text: Text::clipped("40 of 40 rounds"),
                certificate: Some(vec![9; 3]),
            }),
        ),
        (
            "checkpoint",
            ToNode::Checkpoint(Checkpoint {
                job,
                length: 17,
                head: [3; 32],
                signature: [8; 64],
                has_lost_rounds: false,
            }),
        ),
        ("card_request", ToNode::CardRequest { dataset: DatasetName::new("b").unwrap() }),
        (
            "study_offer",
            ToNode::StudyOffer(StudyOffer {
                study: b"{}".to_vec(),
                signature: [5; 64],
                ended: None,
                requester: None,
            }),
        ),
        (
            "study_ended",
            ToNode::StudyOffer(StudyOffer {
                study: b"{}".to_vec(),
                signature: [5; 64],
                ended: Some(Text::clipped("researcher/ada is gone")),
                requester: None,
            }),
        ),
        ("known_book", ToNode::KnownLedger(Some(LedgerMark { entries: 40, mark: [7; 32] }))),
        ("known_book.none", ToNode::KnownLedger(None)),
    ]
}
