//! Protobuf conversions of the aggregator's frames. The protobuf schema calls the privacy budget ledger `book`.

use super::parse_ledger_mark;
use crate::capabilities::Capabilities;
use crate::error::WireError;
use crate::fields::{array, bounded, bytes, optional};
use crate::limits::{
    MAX_CERTIFICATE_BYTES, MAX_MANIFEST_BYTES, MAX_PERSON_DETAILS, MAX_STATE_CHUNK_BYTES,
    MAX_STATE_CHUNKS, MAX_STUDY_BYTES,
};
use crate::names::DatasetName;
use crate::session::{
    Checkpoint, JobEnd, JobOffer, JobOutcome, JobStart, PersonDetails, Refused, Requester,
    SessionRefusalCode, StateChunk, StudyOffer, ToNode, Welcome,
};
use crate::text::Text;
use crate::v1::{self, server_frame::Frame};

impl TryFrom<v1::ServerFrame> for ToNode {
    type Error = WireError;

    fn try_from(frame: v1::ServerFrame) -> Result<Self, WireError> {
        match frame.frame.ok_or(WireError::Missing { field: "frame" })? {
            Frame::Welcome(m) => parse_welcome(m).map(Self::Welcome),
            Frame::Refused(m) => parse_refusal(m).map(Self::Refused),
            Frame::JobOffer(m) => parse_job_offer(m).map(Self::JobOffer),
            Frame::Secagg(m) => m.try_into().map(Self::Secagg),
            Frame::StateChunk(m) => parse_state_chunk(m).map(Self::StateChunk),
            Frame::StateRequest(m) => {
                let job = array("state_request.job_hash", &m.job_hash)?;
                Ok(Self::StateRequest { job, first_chunk: m.first_chunk })
            }
            Frame::Resumed(m) => Ok(Self::Resumed {
                job: array("resumed.job_hash", &m.job_hash)?,
                continues: m.continues,
            }),
            Frame::Idle(m) => Ok(Self::Idle { text: Text::parse("idle.text", m.text)? }),
            Frame::JobEnd(m) => parse_job_end(m).map(Self::JobEnd),
            Frame::Checkpoint(m) => parse_checkpoint(&m).map(Self::Checkpoint),
            Frame::CardRequest(m) => Ok(Self::CardRequest {
                dataset: DatasetName::parse("card_request.dataset", m.dataset)?,
            }),
            Frame::StudyOffer(m) => Ok(Self::StudyOffer(StudyOffer {
                study: bytes("study_offer.study", m.study, MAX_STUDY_BYTES)?,
                signature: array("study_offer.signature", &m.signature)?,
                ended: match m.ended {
                    why if why.is_empty() => None,
                    why => Some(Text::parse("study_offer.ended", why)?),
                },
                requester: m.requester.map(parse_requester).transpose()?,
            })),
            Frame::KnownBook(m) => {
                let ledger_mark = m
                    .book
                    .map(|ledger_mark| parse_ledger_mark("known_book.book.mark", &ledger_mark));
                ledger_mark.transpose().map(Self::KnownLedger)
            }
        }
    }
}

impl From<ToNode> for v1::ServerFrame {
    fn from(frame: ToNode) -> Self {
        let frame = match frame {
            ToNode::Welcome(m) => Frame::Welcome(v1::Welcome {
                protocol_version: m.protocol_version,
                software_version: m.software_version.into_string(),
                unix_seconds: m.unix_seconds,
                capabilities: m.capabilities.names(),
            }),
            ToNode::Refused(m) => {
                Frame::Refused(v1::Refused { code: m.code.to_wire(), text: m.text.into_string() })
            }
            ToNode::JobOffer(m) => Frame::JobOffer(v1::JobOffer {
                manifest: m.manifest,
                signature: m.signature.to_vec(),
                start: m.start.map(Into::into),
                compared: m.compared.map(Into::into),
                rank: m.rank,
                has_all_holders: m.has_all_holders,
                requester: m.requester.map(Into::into),
            }),
            ToNode::Secagg(m) => Frame::Secagg(m.into()),
            ToNode::StateChunk(m) => Frame::StateChunk(m.into()),
            ToNode::StateRequest { job, first_chunk } => {
                Frame::StateRequest(v1::StateRequest { job_hash: job.to_vec(), first_chunk })
            }
            ToNode::Resumed { job, continues } => {
                Frame::Resumed(v1::Resumed { job_hash: job.to_vec(), continues })
            }
            ToNode::Idle { text } => Frame::Idle(v1::Idle { text: text.into_string() }),
            ToNode::JobEnd(m) => Frame::JobEnd(v1::JobEnd {
                job_hash: m.job.to_vec(),
                outcome: m.outcome.to_wire(),
                text: m.text.into_string(),
                certificate: m.certificate.unwrap_or_default(),
            }),
            ToNode::Checkpoint(m) => Frame::Checkpoint(v1::Checkpoint {
                job_hash: m.job.to_vec(),
                length: m.length,
                head: m.head.to_vec(),
                has_lost_rounds: m.has_lost_rounds,
                signature: m.signature.to_vec(),
            }),
            ToNode::CardRequest { dataset } => {
                Frame::CardRequest(v1::CardRequest { dataset: dataset.into() })
            }
            ToNode::StudyOffer(m) => Frame::StudyOffer(v1::StudyOffer {
                study: m.study,
                signature: m.signature.to_vec(),
                ended: m.ended.map(Text::into_string).unwrap_or_default(),
                requester: m.requester.map(Into::into),
            }),
            ToNode::KnownLedger(ledger_mark) => {
                Frame::KnownBook(v1::KnownBook { book: ledger_mark.map(Into::into) })
            }
        };
        Self { frame: Some(frame) }
    }
}

fn parse_welcome(m: v1::Welcome) -> Result<Welcome, WireError> {
    Ok(Welcome {
        protocol_version: m.protocol_version,
        software_version: Text::parse("welcome.software_version", m.software_version)?,
        unix_seconds: m.unix_seconds,
        capabilities: Capabilities::from_names(&m.capabilities),
    })
}

fn parse_refusal(m: v1::Refused) -> Result<Refused, WireError> {
    Ok(Refused {
        code: SessionRefusalCode::parse("refused.code", m.code)?,
        text: Text::parse("refused.text", m.text)?,
    })
}

fn parse_job_offer(m: v1::JobOffer) -> Result<JobOffer, WireError> {
    Ok(JobOffer {
        manifest: bytes("job_offer.manifest", m.manifest, MAX_MANIFEST_BYTES)?,
        signature: array("job_offer.signature", &m.signature)?,
        start: m.start.map(parse_job_start).transpose()?,
        compared: m.compared.map(parse_job_start).transpose()?,
        rank: m.rank,
        has_all_holders: m.has_all_holders,
        requester: m.requester.map(parse_requester).transpose()?,
    })
}

fn parse_requester(m: v1::Requester) -> Result<Requester, WireError> {
    let found = m.details.len();
    let details = bounded("requester.details", m.details, found, 0, MAX_PERSON_DETAILS)?;
    let parse = |m: v1::PersonDetails| {
        Ok(PersonDetails {
            provider: Text::parse("requester.details.provider", m.provider)?,
            full_name: Text::parse("requester.details.full_name", m.full_name)?,
            organisation: Text::parse("requester.details.organisation", m.organisation)?,
            email: Text::parse("requester.details.email", m.email)?,
        })
    };
    Ok(Requester {
        member: Text::parse("requester.member", m.member)?,
        details: details.into_iter().map(parse).collect::<Result<_, WireError>>()?,
    })
}

impl From<Requester> for v1::Requester {
    fn from(m: Requester) -> Self {
        let details = m.details.into_iter().map(|m| v1::PersonDetails {
            provider: m.provider.into_string(),
            full_name: m.full_name.into_string(),
            organisation: m.organisation.into_string(),
            email: m.email.into_string(),
        });
        Self { member: m.member.into_string(), details: details.collect() }
    }
}

impl From<JobStart> for v1::JobStart {
    fn from(m: JobStart) -> Self {
        Self { manifest: m.manifest, certificate: m.certificate }
    }
}

fn parse_job_start(m: v1::JobStart) -> Result<JobStart, WireError> {
    let field = "job_offer.start.certificate";
    Ok(JobStart {
        manifest: bytes("job_offer.start.manifest", m.manifest, MAX_MANIFEST_BYTES)?,
        certificate: bytes(field, m.certificate, MAX_CERTIFICATE_BYTES)?,
    })
}

impl From<StateChunk> for v1::StateChunk {
    fn from(m: StateChunk) -> Self {
        Self {
            job_hash: m.job.to_vec(),
            round: m.round,
            index: m.index,
            count: m.count,
            data: m.data,
            certificate: m.certificate.unwrap_or_default(),
        }
    }
}

pub(super) fn parse_state_chunk(m: v1::StateChunk) -> Result<StateChunk, WireError> {
    if !(1..=MAX_STATE_CHUNKS).contains(&m.count) {
        return Err(WireError::Invalid { field: "state_chunk.count", problem: "is out of bounds" });
    }
    if m.index >= m.count {
        let problem = "must be less than state_chunk.count";
        return Err(WireError::Invalid { field: "state_chunk.index", problem });
    }
    let certificate = optional("state_chunk.certificate", m.certificate, MAX_CERTIFICATE_BYTES)?;
    if certificate.is_some() != (m.index == 0) {
        let problem = "must be set in chunk 0 and in no other chunk";
        return Err(WireError::Invalid { field: "state_chunk.certificate", problem });
    }
    let found = m.data.len();
    Ok(StateChunk {
        job: array("state_chunk.job_hash", &m.job_hash)?,
        round: m.round,
        index: m.index,
        count: m.count,
        data: bounded("state_chunk.data", m.data, found, 1, MAX_STATE_CHUNK_BYTES)?,
        certificate,
    })
}

fn parse_job_end(m: v1::JobEnd) -> Result<JobEnd, WireError> {
    let outcome = JobOutcome::parse("job_end.outcome", m.outcome)?;
    let certificate = optional("job_end.certificate", m.certificate, MAX_CERTIFICATE_BYTES)?;
    if outcome == JobOutcome::Completed && certificate.is_none() {
        return Err(WireError::Missing { field: "job_end.certificate" });
    }
    Ok(JobEnd {
        job: array("job_end.job_hash", &m.job_hash)?,
        outcome,
        text: Text::parse("job_end.text", m.text)?,
        certificate,
    })
}

fn parse_checkpoint(m: &v1::Checkpoint) -> Result<Checkpoint, WireError> {
    if m.length == 0 {
        let field = "checkpoint.length";
        return Err(WireError::Invalid { field, problem: "must be at least 1" });
    }
    Ok(Checkpoint {
        job: array("checkpoint.job_hash", &m.job_hash)?,
        length: m.length,
        head: array("checkpoint.head", &m.head)?,
        has_lost_rounds: m.has_lost_rounds,
        signature: array("checkpoint.signature", &m.signature)?,
    })
}
