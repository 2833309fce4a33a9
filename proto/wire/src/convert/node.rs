//! Protobuf conversions of a node's frames. The protobuf schema calls the privacy budget ledger `book`.

use std::collections::BTreeSet;

use super::parse_ledger_mark;
use super::server::parse_state_chunk;
use crate::capabilities::Capabilities;
use crate::error::WireError;
use crate::fields::{array, bounded, bytes, optional, optional_array};
use crate::limits::{
    MAX_CARD_BYTES, MAX_DATASETS, MAX_LIMITS_BYTES, MAX_SECAGG_BYTES, MAX_SOURCE_BYTES,
    MAX_STATE_CHUNK_BYTES, MAX_TRAINING_JOBS, MAX_WAITING_JOBS, MAX_WITHDRAWALS,
};
use crate::names::DatasetName;
use crate::session::{
    AttemptProgress, Card, Dataset, FromNode, HeldState, Hello, JobDecision, JobReply, RefusalCode,
    RefusalDetail, Report, ReportCode, Resume, Secagg, SignedJson, StateProgress, StudyAnswer,
    StudyReply, UsedNumbers, Withdrawal,
};
use crate::text::Text;
use crate::v1::{self, job_reply::Answer, node_frame::Frame};

impl TryFrom<v1::NodeFrame> for FromNode {
    type Error = WireError;

    fn try_from(frame: v1::NodeFrame) -> Result<Self, WireError> {
        match frame.frame.ok_or(WireError::Missing { field: "frame" })? {
            Frame::Hello(m) => parse_hello(m).map(Self::Hello),
            Frame::JobReply(m) => parse_job_reply(m).map(Self::JobReply),
            Frame::Secagg(m) => m.try_into().map(Self::Secagg),
            Frame::Report(m) => parse_report(m).map(Self::Report),
            Frame::Heartbeat(v1::Heartbeat { leaving: true, .. }) => Ok(Self::Leaving),
            Frame::Heartbeat(v1::Heartbeat { book: None, limits, .. }) if !limits.is_empty() => {
                bytes("heartbeat.limits", limits, MAX_LIMITS_BYTES).map(Self::Limits)
            }
            Frame::Heartbeat(v1::Heartbeat { book: None, computing, .. })
                if computing.is_empty() =>
            {
                Ok(Self::Heartbeat)
            }
            Frame::Heartbeat(v1::Heartbeat { book: None, computing, .. }) => {
                array("heartbeat.computing", &computing).map(Self::Computing)
            }
            Frame::Heartbeat(v1::Heartbeat { book: Some(ledger), .. }) => {
                parse_ledger_mark("heartbeat.book.mark", &ledger).map(Self::Ledger)
            }
            Frame::Card(m) => parse_card(m).map(Self::Card),
            Frame::StudyReply(m) => parse_study_reply(&m).map(Self::StudyReply),
            Frame::HeldState(m) => parse_held_state(m).map(Self::HeldState),
        }
    }
}

impl From<FromNode> for v1::NodeFrame {
    fn from(frame: FromNode) -> Self {
        let frame = match frame {
            FromNode::Hello(m) => Frame::Hello(v1::Hello {
                protocol_version: m.protocol_version,
                software_version: m.software_version.into_string(),
                datasets: m.datasets.into_iter().map(Into::into).collect(),
                resume: m.resume.map(Into::into),
                manifest_version: m.manifest_version,
                process: m.process.map(|process| process.to_vec()).unwrap_or_default(),
                waiting_jobs: m.waiting_jobs.iter().map(|job| job.to_vec()).collect(),
                withdrawals: m.withdrawals.into_iter().map(Into::into).collect(),
                book: m.ledger.map(Into::into),
                // `training_jobs` is the number of training jobs that the node can run at once (its slots). The value 1
                // is sent as 0, the protobuf default, which `parse_hello` reads as 1.
                training_jobs: if m.training_jobs > 1 { m.training_jobs } else { 0 },
                other_jobs: m.other_jobs.into_iter().map(Into::into).collect(),
                capabilities: m.capabilities.names(),
            }),
            FromNode::JobReply(m) => Frame::JobReply(v1::JobReply {
                job_hash: m.job.to_vec(),
                answer: Some(encode_answer(m.answer, m.source)),
            }),
            FromNode::Secagg(m) => Frame::Secagg(m.into()),
            FromNode::Report(m) => Frame::Report(v1::Report {
                job_hash: m.job.to_vec(),
                round: m.round,
                attempt: m.attempt.into(),
                code: m.code.to_wire(),
                text: m.text.into_string(),
            }),
            FromNode::Heartbeat => Frame::Heartbeat(v1::Heartbeat::default()),
            FromNode::Ledger(ledger) => {
                Frame::Heartbeat(v1::Heartbeat { book: Some(ledger.into()), ..Default::default() })
            }
            FromNode::Computing(job) => {
                Frame::Heartbeat(v1::Heartbeat { computing: job.to_vec(), ..Default::default() })
            }
            FromNode::Leaving => {
                Frame::Heartbeat(v1::Heartbeat { leaving: true, ..Default::default() })
            }
            FromNode::Limits(limits) => {
                Frame::Heartbeat(v1::Heartbeat { limits, ..Default::default() })
            }
            FromNode::Card(m) => Frame::Card(v1::Card {
                dataset: m.dataset.into(),
                card: m.card,
                signature: m.signature.to_vec(),
            }),
            FromNode::HeldState(m) => Frame::HeldState(v1::HeldState {
                job_hash: m.job.to_vec(),
                chunk: m.chunk.map(Into::into),
                evaluation_sum: m.evaluation_sum,
            }),
            FromNode::StudyReply(m) => Frame::StudyReply(v1::StudyReply {
                study: m.study.to_vec(),
                answer: m.answer.to_wire(),
                until: m.until,
                message: m.message.into_string(),
            }),
        };
        Self { frame: Some(frame) }
    }
}

impl TryFrom<v1::Secagg> for Secagg {
    type Error = WireError;

    fn try_from(m: v1::Secagg) -> Result<Self, WireError> {
        Ok(Self {
            job: array("secagg.job_hash", &m.job_hash)?,
            frame: {
                let found = m.frame.len();
                bounded("secagg.frame", m.frame, found, 1, MAX_SECAGG_BYTES)?
            },
        })
    }
}

impl From<Secagg> for v1::Secagg {
    fn from(m: Secagg) -> Self {
        Self { job_hash: m.job.to_vec(), frame: m.frame }
    }
}

impl From<Dataset> for v1::Dataset {
    fn from(m: Dataset) -> Self {
        let card = m.card.map(Vec::from).unwrap_or_default();
        Self {
            name: m.name.into(),
            declared_records: m.declared_records,
            card,
            extended_card: Vec::new(),
        }
    }
}

impl From<Resume> for v1::Resume {
    fn from(m: Resume) -> Self {
        let state = m.state.map(|StateProgress { job, round, chunks }| v1::StateProgress {
            job_hash: job.to_vec(),
            round,
            chunks,
        });
        Self {
            job_hash: m.job.to_vec(),
            next_round: m.next_round,
            epoch: m.epoch,
            attempt_context: m.attempt.map(|attempt| attempt.context.to_vec()).unwrap_or_default(),
            sum_chunks: m.attempt.map_or(0, |attempt| attempt.sum_chunks),
            awaits_certificate: m.attempt.is_some_and(|attempt| attempt.awaits_certificate),
            state,
            answered_epoch: m.used.epoch,
            next_attempt: m.used.next_attempt.into(),
            charged_attempts: m.used.charged_attempts.into(),
            identifier: m.identifier.map(Text::into_string).unwrap_or_default(),
        }
    }
}

impl From<Withdrawal> for v1::Withdrawal {
    fn from(m: Withdrawal) -> Self {
        let signature = m.signature.to_vec();
        Self { dataset: m.dataset.into(), unix_seconds: m.unix_seconds, signature }
    }
}

/// Encodes a node's decision on a job. `source` is the agency's signed source statement, which only an acceptance
/// carries.
fn encode_answer(answer: JobDecision, source: Option<SignedJson>) -> Answer {
    match answer {
        JobDecision::Accepted => {
            let source = source.map(|source| (source.text, source.signature.to_vec()));
            let (source, signature) = source.unwrap_or_default();
            Answer::Accepted(v1::JobAccepted { source, signature })
        }
        JobDecision::Refused { code, detail, text } => Answer::Refused(v1::JobRefused {
            code: code.to_wire(),
            text: text.into_string(),
            detail: detail.map(RefusalDetail::to_wire),
        }),
    }
}

fn parse_hello(m: v1::Hello) -> Result<Hello, WireError> {
    let found = m.datasets.len();
    let datasets = bounded("hello.datasets", m.datasets, found, 0, MAX_DATASETS)?;
    let datasets: Vec<Dataset> =
        datasets.into_iter().map(parse_dataset).collect::<Result<_, _>>()?;
    let names: BTreeSet<_> = datasets.iter().map(|d| &d.name).collect();
    if names.len() != datasets.len() {
        let problem = "contains a duplicate dataset name";
        return Err(WireError::Invalid { field: "hello.datasets", problem });
    }
    let (field, found) = ("hello.waiting_jobs", m.waiting_jobs.len());
    let waiting = bounded(field, m.waiting_jobs, found, 0, MAX_WAITING_JOBS)?;
    let primary_job = m.resume.map(parse_resume).transpose()?;
    let other_jobs = parse_other_jobs(m.other_jobs, primary_job.as_ref())?;
    Ok(Hello {
        protocol_version: m.protocol_version,
        software_version: Text::parse("hello.software_version", m.software_version)?,
        datasets,
        resume: primary_job,
        manifest_version: m.manifest_version,
        process: if m.process.is_empty() {
            None
        } else {
            Some(array("hello.process", &m.process)?)
        },
        waiting_jobs: waiting.iter().map(|job| array(field, job)).collect::<Result<_, _>>()?,
        withdrawals: {
            let found = m.withdrawals.len();
            let all = bounded("hello.withdrawals", m.withdrawals, found, 0, MAX_WITHDRAWALS)?;
            all.into_iter().map(parse_withdrawal).collect::<Result<_, _>>()?
        },
        ledger: m.book.map(|ledger| parse_ledger_mark("hello.book.mark", &ledger)).transpose()?,
        // A newer node may report more training slots than this version supports, so clamp the number instead of
        // rejecting the frame.
        training_jobs: m.training_jobs.clamp(1, MAX_TRAINING_JOBS),
        other_jobs,
        capabilities: Capabilities::from_names(&m.capabilities),
    })
}

fn parse_other_jobs(
    m: Vec<v1::Resume>,
    primary_job: Option<&Resume>,
) -> Result<Vec<Resume>, WireError> {
    let (field, found) = ("hello.other_jobs", m.len());
    let others = bounded(field, m, found, 0, MAX_TRAINING_JOBS as usize - 1)?;
    let others: Vec<Resume> = others.into_iter().map(parse_resume).collect::<Result<_, _>>()?;
    let mut seen_jobs = BTreeSet::new();
    if !primary_job.into_iter().chain(&others).all(|job| seen_jobs.insert(job.job)) {
        return Err(WireError::Invalid { field, problem: "contains a duplicate job" });
    }
    Ok(others)
}

fn parse_withdrawal(m: v1::Withdrawal) -> Result<Withdrawal, WireError> {
    Ok(Withdrawal {
        dataset: DatasetName::parse("hello.withdrawals.dataset", m.dataset)?,
        unix_seconds: m.unix_seconds,
        signature: array("hello.withdrawals.signature", &m.signature)?,
    })
}

fn parse_study_reply(m: &v1::StudyReply) -> Result<StudyReply, WireError> {
    let answer = StudyAnswer::parse("study_reply.answer", m.answer)?;
    if (m.until > 0) != (answer == StudyAnswer::Approved) {
        let problem = "must be set if and only if the study is approved";
        return Err(WireError::Invalid { field: "study_reply.until", problem });
    }
    if !m.message.is_empty() && answer != StudyAnswer::Refused {
        let problem = "may be set only if the study is refused";
        return Err(WireError::Invalid { field: "study_reply.message", problem });
    }
    let message = Text::parse("study_reply.message", m.message.clone())?;
    Ok(StudyReply { study: array("study_reply.study", &m.study)?, answer, until: m.until, message })
}

fn parse_dataset(m: v1::Dataset) -> Result<Dataset, WireError> {
    if m.declared_records == 0 {
        let field = "hello.datasets.declared_records";
        return Err(WireError::Invalid { field, problem: "must be at least 1" });
    }
    let name = DatasetName::parse("hello.datasets.name", m.name)?;
    let card = optional_array("hello.datasets.card", &m.card)?;
    let extended_card = optional_array("hello.datasets.extended_card", &m.extended_card)?;
    Ok(Dataset { name, declared_records: m.declared_records, card: extended_card.or(card) })
}

fn parse_card(m: v1::Card) -> Result<Card, WireError> {
    Ok(Card {
        dataset: DatasetName::parse("card.dataset", m.dataset)?,
        card: bytes("card.card", m.card, MAX_CARD_BYTES)?,
        signature: array("card.signature", &m.signature)?,
    })
}

fn parse_resume(m: v1::Resume) -> Result<Resume, WireError> {
    let job = array("hello.resume.job_hash", &m.job_hash)?;
    let progress = if m.attempt_context.is_empty() {
        None
    } else {
        let context = array("hello.resume.attempt_context", &m.attempt_context)?;
        Some(AttemptProgress {
            context,
            sum_chunks: m.sum_chunks,
            awaits_certificate: m.awaits_certificate,
        })
    };
    let state = m.state.map(|v1::StateProgress { job_hash, round, chunks }| {
        array("hello.resume.state.job_hash", &job_hash).map(|job| StateProgress {
            job,
            round,
            chunks,
        })
    });
    let state = state.transpose()?;
    let attempt = |number: u32| {
        let problem = "has an attempt number above 65535";
        u16::try_from(number).map_err(|_| WireError::Invalid { field: "hello.resume", problem })
    };
    let used = UsedNumbers {
        epoch: m.answered_epoch,
        next_attempt: attempt(m.next_attempt)?,
        charged_attempts: attempt(m.charged_attempts)?,
    };
    let identifier = Some(m.identifier).filter(|identifier| !identifier.is_empty());
    let identifier = identifier.map(|text| Text::parse("hello.resume.identifier", text));
    let identifier = identifier.transpose()?;
    Ok(Resume {
        job,
        next_round: m.next_round,
        epoch: m.epoch,
        attempt: progress,
        state,
        used,
        identifier,
    })
}

fn parse_held_state(m: v1::HeldState) -> Result<HeldState, WireError> {
    let sum = optional("held_state.evaluation_sum", m.evaluation_sum, MAX_STATE_CHUNK_BYTES)?;
    Ok(HeldState {
        job: array("held_state.job_hash", &m.job_hash)?,
        chunk: m.chunk.map(parse_state_chunk).transpose()?,
        evaluation_sum: sum.unwrap_or_default(),
    })
}

fn parse_job_reply(m: v1::JobReply) -> Result<JobReply, WireError> {
    let mut source = None;
    let answer = match m.answer.ok_or(WireError::Missing { field: "job_reply.answer" })? {
        Answer::Accepted(m) => {
            if !m.source.is_empty() {
                source = Some(SignedJson {
                    text: bytes("job_reply.accepted.source", m.source, MAX_SOURCE_BYTES)?,
                    signature: array("job_reply.accepted.signature", &m.signature)?,
                });
            }
            JobDecision::Accepted
        }
        Answer::Refused(m) => {
            let code = RefusalCode::parse("job_reply.refused.code", m.code)?;
            let detail = refusal_detail(&m).filter(|detail| detail.refines(code));
            JobDecision::Refused {
                code,
                detail,
                text: Text::parse("job_reply.refused.text", m.text)?,
            }
        }
    };
    Ok(JobReply { job: array("job_reply.job_hash", &m.job_hash)?, answer, source })
}

/// Returns a refusal's detail. An unknown detail from newer software counts as absent, because the refusal code is
/// enough to act on.
fn refusal_detail(m: &v1::JobRefused) -> Option<RefusalDetail> {
    let parse_known = |value| RefusalDetail::parse("job_reply.refused.detail", value).ok();
    m.detail.and_then(parse_known)
}

fn parse_report(m: v1::Report) -> Result<Report, WireError> {
    let too_large = |_| WireError::Invalid { field: "report.attempt", problem: "is above 65535" };
    Ok(Report {
        job: array("report.job_hash", &m.job_hash)?,
        round: m.round,
        attempt: m.attempt.try_into().map_err(too_large)?,
        code: ReportCode::parse("report.code", m.code)?,
        text: Text::parse("report.text", m.text)?,
    })
}
