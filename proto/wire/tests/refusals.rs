//! Violates each limit of the wire format once, and checks that the error names the field.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use tributary_wire::limits::*;
use tributary_wire::session::{FromNode, JobDecision, RefusalDetail, ToNode};
use tributary_wire::{WireError, v1};
use v1::node_frame::Frame as N;
use v1::server_frame::Frame as S;

/// The field that an error names.
fn field(error: &WireError) -> &'static str {
    match error {
        WireError::NotProtobuf => "(bytes)",
        WireError::Missing { field }
        | WireError::Length { field, .. }
        | WireError::UnknownCode { field, .. }
        | WireError::Invalid { field, .. } => field,
    }
}

/// Corrupts the sample frame `name` and returns the field that the parser's error names.
fn rejected_node_field(name: &str, corrupt: impl Fn(&mut N)) -> &'static str {
    let (_, frame) = common::node_frames().into_iter().find(|(n, _)| *n == name).unwrap();
    let mut wire = v1::NodeFrame::from(frame);
    corrupt(wire.frame.as_mut().unwrap());
    field(&FromNode::try_from(wire).unwrap_err())
}

fn rejected_server_field(name: &str, corrupt: impl Fn(&mut S)) -> &'static str {
    let (_, frame) = common::server_frames().into_iter().find(|(n, _)| *n == name).unwrap();
    let mut wire = v1::ServerFrame::from(frame);
    corrupt(wire.frame.as_mut().unwrap());
    field(&ToNode::try_from(wire).unwrap_err())
}

/// Changes the message inside a frame of a known kind.
macro_rules! with {
    ($frames:ident :: $kind:ident, |$m:ident| $change:expr) => {
        |frame: &mut $frames| {
            let $frames::$kind($m) = frame else { panic!("unexpected frame type") };
            $change;
        }
    };
}

#[test]
fn an_empty_frame_is_refused() {
    let missing = WireError::Missing { field: "frame" };
    assert_eq!(FromNode::decode(&[]), Err(missing.clone()));
    assert_eq!(ToNode::decode(&[]), Err(missing));
    assert_eq!(FromNode::decode(&[0xff]), Err(WireError::NotProtobuf));
    assert_eq!(ToNode::decode(&[0xff]), Err(WireError::NotProtobuf));
}

#[test]
fn invalid_hello_fields_are_named() {
    let too_long = "x".repeat(MAX_TEXT_CHARS + 1);
    let break_version = with!(N::Hello, |m| m.software_version = too_long.clone());
    assert_eq!(rejected_node_field("hello", break_version), "hello.software_version");
    let repeated = with!(N::Hello, |m| m.datasets.push(m.datasets[0].clone()));
    assert_eq!(rejected_node_field("hello", repeated), "hello.datasets");
    let too_many = with!(N::Hello, |m| {
        m.datasets = (0..=MAX_DATASETS)
            .map(|i| v1::Dataset {
                name: format!("d{i}"),
                declared_records: 1,
                ..Default::default()
            })
            .collect();
    });
    assert_eq!(rejected_node_field("hello", too_many), "hello.datasets");
    let upper_case_name = with!(N::Hello, |m| m.datasets[0].name = "Intake".into());
    assert_eq!(rejected_node_field("hello", upper_case_name), "hello.datasets.name");
    let empty = with!(N::Hello, |m| m.datasets[0].declared_records = 0);
    assert_eq!(rejected_node_field("hello", empty), "hello.datasets.declared_records");
    let too_short = with!(N::Hello, |m| m.resume.as_mut().unwrap().job_hash.truncate(31));
    assert_eq!(rejected_node_field("hello", too_short), "hello.resume.job_hash");
    let too_short = with!(N::Hello, |m| m.waiting_jobs = vec![vec![0; 31]]);
    assert_eq!(rejected_node_field("hello", too_short), "hello.waiting_jobs");
    let too_many = with!(N::Hello, |m| m.waiting_jobs = vec![vec![0; 32]; MAX_WAITING_JOBS + 1]);
    assert_eq!(rejected_node_field("hello", too_many), "hello.waiting_jobs");
    let duplicate_job = with!(N::Hello, |m| m.other_jobs = m.resume.iter().cloned().collect());
    assert_eq!(rejected_node_field("hello", duplicate_job), "hello.other_jobs");
    let too_many = with!(N::Hello, |m| {
        // The limit is `MAX_TRAINING_JOBS - 1`, because `resume` holds one more job.
        m.other_jobs = (0..MAX_TRAINING_JOBS)
            .map(|n| v1::Resume { job_hash: vec![100 + n as u8; 32], ..Default::default() })
            .collect();
    });
    assert_eq!(rejected_node_field("hello", too_many), "hello.other_jobs");
}

#[test]
fn invalid_reply_and_report_fields_are_named() {
    let missing = with!(N::JobReply, |m| m.answer = None);
    assert_eq!(rejected_node_field("job_reply.accepted", missing), "job_reply.answer");
    let hash = with!(N::JobReply, |m| m.job_hash.push(0));
    assert_eq!(rejected_node_field("job_reply.accepted", hash), "job_reply.job_hash");
    let code = with!(N::JobReply, |m| {
        let Some(v1::job_reply::Answer::Refused(r)) = &mut m.answer else { panic!("accepted") };
        r.code = 0;
    });
    assert_eq!(rejected_node_field("job_reply.refused", code), "job_reply.refused.code");
    assert_eq!(rejected_node_field("report", with!(N::Report, |m| m.code = 99)), "report.code");
    assert_eq!(
        rejected_node_field("report", with!(N::Report, |m| m.attempt = 65_536)),
        "report.attempt"
    );
    assert_eq!(
        rejected_node_field("report", with!(N::Report, |m| m.text = "a\nb".into())),
        "report.text"
    );
    assert_eq!(
        rejected_node_field("report", with!(N::Report, |m| m.job_hash.clear())),
        "report.job_hash"
    );
}

#[test]
fn invalid_secagg_frames_are_rejected_in_both_directions() {
    assert_eq!(
        rejected_node_field("secagg", with!(N::Secagg, |m| m.frame.clear())),
        "secagg.frame"
    );
    let too_long = with!(N::Secagg, |m| m.frame = vec![0; MAX_SECAGG_BYTES + 1].into());
    assert_eq!(rejected_node_field("secagg", too_long), "secagg.frame");
    assert_eq!(
        rejected_server_field("secagg", with!(S::Secagg, |m| m.job_hash.clear())),
        "secagg.job_hash"
    );
}

#[test]
fn invalid_welcome_refusal_and_idle_fields_are_named() {
    let tab = with!(S::Welcome, |m| m.software_version = "0\t1".into());
    assert_eq!(rejected_server_field("welcome", tab), "welcome.software_version");
    assert_eq!(rejected_server_field("refused", with!(S::Refused, |m| m.code = 0)), "refused.code");
    assert_eq!(
        rejected_server_field("idle", with!(S::Idle, |m| m.text = "\u{1b}[31m".into())),
        "idle.text"
    );
}

#[test]
fn invalid_job_offer_and_job_end_fields_are_named() {
    let missing = with!(S::JobOffer, |m| m.manifest.clear());
    assert_eq!(rejected_server_field("job_offer", missing), "job_offer.manifest");
    let too_long = with!(S::JobOffer, |m| m.manifest = vec![b' '; MAX_MANIFEST_BYTES + 1]);
    assert_eq!(rejected_server_field("job_offer", too_long), "job_offer.manifest");
    let too_short = with!(S::JobOffer, |m| m.signature.truncate(63));
    assert_eq!(rejected_server_field("job_offer", too_short), "job_offer.signature");
    let no_certificate = with!(S::JobOffer, |m| m.start.as_mut().unwrap().certificate.clear());
    assert_eq!(
        rejected_server_field("job_offer.start", no_certificate),
        "job_offer.start.certificate"
    );
    let too_long = with!(S::JobOffer, |m| m.start.as_mut().unwrap().manifest =
        vec![b' '; MAX_MANIFEST_BYTES + 1]);
    assert_eq!(rejected_server_field("job_offer.start", too_long), "job_offer.start.manifest");
    assert_eq!(
        rejected_server_field("job_end", with!(S::JobEnd, |m| m.outcome = 5)),
        "job_end.outcome"
    );
    let uncertified = with!(S::JobEnd, |m| m.certificate.clear());
    assert_eq!(rejected_server_field("job_end", uncertified), "job_end.certificate");
    let too_long = with!(S::JobEnd, |m| m.certificate = vec![0; MAX_CERTIFICATE_BYTES + 1]);
    assert_eq!(rejected_server_field("job_end", too_long), "job_end.certificate");
}

#[test]
fn invalid_state_chunk_fields_are_named() {
    let no_certificate = with!(S::StateChunk, |m| m.certificate.clear());
    assert_eq!(rejected_server_field("state_chunk", no_certificate), "state_chunk.certificate");
    let certificate_in_later_chunk = with!(S::StateChunk, |m| m.certificate = vec![1]);
    assert_eq!(
        rejected_server_field("state_chunk.later", certificate_in_later_chunk),
        "state_chunk.certificate"
    );
    let index_out_of_range = with!(S::StateChunk, |m| m.index = m.count);
    assert_eq!(rejected_server_field("state_chunk.later", index_out_of_range), "state_chunk.index");
    let too_many_chunks = with!(S::StateChunk, |m| m.count = MAX_STATE_CHUNKS + 1);
    assert_eq!(rejected_server_field("state_chunk", too_many_chunks), "state_chunk.count");
    let zero_count = with!(S::StateChunk, |m| m.count = 0);
    assert_eq!(rejected_server_field("state_chunk", zero_count), "state_chunk.count");
    let empty = with!(S::StateChunk, |m| m.data.clear());
    assert_eq!(rejected_server_field("state_chunk", empty), "state_chunk.data");
    let too_long = with!(S::StateChunk, |m| m.data = vec![0; MAX_STATE_CHUNK_BYTES + 1].into());
    assert_eq!(rejected_server_field("state_chunk", too_long), "state_chunk.data");
}

#[test]
fn invalid_checkpoint_fields_are_named() {
    let rejected_field = |change: &dyn Fn(&mut v1::Checkpoint)| {
        rejected_server_field("checkpoint", |frame| {
            let S::Checkpoint(m) = frame else { panic!("unexpected frame type") };
            change(m);
        })
    };
    assert_eq!(rejected_field(&|m| m.job_hash.truncate(31)), "checkpoint.job_hash");
    assert_eq!(rejected_field(&|m| m.length = 0), "checkpoint.length");
    assert_eq!(rejected_field(&|m| m.head.push(0)), "checkpoint.head");
    assert_eq!(rejected_field(&|m| m.signature.clear()), "checkpoint.signature");
}

#[test]
fn invalid_card_fields_are_named() {
    let too_short = with!(N::Hello, |m| m.datasets[0].card.truncate(31));
    assert_eq!(rejected_node_field("hello.card", too_short), "hello.datasets.card");
    assert_eq!(
        rejected_node_field("card", with!(N::Card, |m| m.dataset = "B".into())),
        "card.dataset"
    );
    assert_eq!(rejected_node_field("card", with!(N::Card, |m| m.card.clear())), "card.card");
    let too_long = with!(N::Card, |m| m.card = vec![b' '; MAX_CARD_BYTES + 1]);
    assert_eq!(rejected_node_field("card", too_long), "card.card");
    assert_eq!(
        rejected_node_field("card", with!(N::Card, |m| m.signature.truncate(63))),
        "card.signature"
    );
    let missing = with!(S::CardRequest, |m| m.dataset.clear());
    assert_eq!(rejected_server_field("card_request", missing), "card_request.dataset");
}

#[test]
fn the_context_of_an_upload_has_32_bytes() {
    let rejected_field = rejected_node_field("hello.upload", |frame| {
        let N::Hello(m) = frame else { panic!("unexpected frame type") };
        m.resume.as_mut().unwrap().attempt_context.pop();
    });
    assert_eq!(rejected_field, "hello.resume.attempt_context");
}

#[test]
fn a_refusal_detail_comes_from_its_field_alone() {
    use v1::JobRefusalCode::SchemaMismatch;
    let unreadable = Some(RefusalDetail::DatasetUnreadable);
    // `detail` is the protobuf number: 1 is `DatasetUnreadable`, 3 is `AlreadyEnded`, 0 is unspecified and 999 is
    // unknown.
    for (code, detail, text, expected) in [
        (SchemaMismatch, Some(1), "any wording", unreadable),
        (SchemaMismatch, None, "the dataset cannot be read now", None),
        (SchemaMismatch, Some(3), "a detail of another code", None),
        (SchemaMismatch, None, "any wording", None),
        (SchemaMismatch, Some(0), "any wording", None),
        (SchemaMismatch, Some(999), "a detail that only newer software knows", None),
    ] {
        let code = code.into();
        let refused = v1::JobRefused { code, text: text.to_owned(), detail };
        let answer = Some(v1::job_reply::Answer::Refused(refused));
        let frame = Some(N::JobReply(v1::JobReply { job_hash: vec![1; 32], answer }));
        let Ok(FromNode::JobReply(reply)) = FromNode::try_from(v1::NodeFrame { frame }) else {
            panic!("refused: {detail:?}, {text}");
        };
        let JobDecision::Refused { detail, .. } = reply.answer else { panic!("accepted") };
        assert_eq!(detail, expected, "{text}");
    }
}
