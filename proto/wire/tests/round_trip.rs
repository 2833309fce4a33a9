//! Tests that frames survive encoding and decoding, and that no input causes a panic.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use tributary_wire::session::*;
use tributary_wire::session::{AttemptProgress, StateProgress};
use tributary_wire::{DatasetName, Text, WireError, control, enrolment, renewal, v1};

fn text() -> impl Strategy<Value = Text> {
    "\\PC{0,300}".prop_map(Text::clipped)
}

fn some_bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 1..100)
}

fn one_of<T: Copy + std::fmt::Debug>(all: &'static [T]) -> impl Strategy<Value = T> {
    (0..all.len()).prop_map(|i| all[i])
}

fn hello() -> impl Strategy<Value = Hello> {
    // Maps each dataset's name to its declared record count.
    let dataset = btree_map("[a-z0-9-]{1,63}", 1..=u64::MAX, 0..6);
    let resume = proptest::option::of((
        any::<[u8; 32]>(),
        any::<u32>(),
        any::<Option<u32>>(),
        any::<Option<[u8; 32]>>(),
    ));
    // The random `version` also varies the optional fields and the list lengths, through arbitrary remainders.
    (any::<u32>(), text(), dataset, resume).prop_map(
        |(version, software_version, datasets, resume)| Hello {
            manifest_version: version % 7,
            process: (version % 2 == 0).then_some([7; 16]),
            waiting_jobs: vec![[version as u8; 32]; version as usize % 3],
            training_jobs: 1 + version % 4,
            other_jobs: (0..version % 3)
                .map(|n| Resume {
                    job: [n as u8 + 1; 32],
                    next_round: n,
                    epoch: None,
                    attempt: Some(AttemptProgress {
                        context: [4; 32],
                        sum_chunks: n,
                        awaits_certificate: n > 0,
                    }),
                    state: Some(StateProgress { job: [6; 32], round: 2, chunks: n }),
                    used: UsedNumbers { epoch: n, next_attempt: 3, charged_attempts: 2 },
                    identifier: Some(Text::clipped("toy-01234567")),
                })
                .collect(),
            withdrawals: (0..version % 3)
                .map(|number| Withdrawal {
                    dataset: DatasetName::new("gone").unwrap(),
                    unix_seconds: number.into(),
                    signature: [3; 64],
                })
                .collect(),
            ledger: (version % 5 == 0)
                .then_some(LedgerMark { entries: version.into(), mark: [1; 32] }),
            protocol_version: version,
            software_version,
            datasets: datasets
                .into_iter()
                .map(|(name, declared_records)| Dataset {
                    name: DatasetName::new(name).unwrap(),
                    declared_records,
                    card: (declared_records % 2 == 0).then_some([5; 32]),
                })
                .collect(),
            resume: resume.map(|(job, next_round, epoch, upload)| Resume {
                job,
                next_round,
                epoch,
                attempt: upload.map(|context| AttemptProgress {
                    context,
                    sum_chunks: 0,
                    awaits_certificate: false,
                }),
                state: None,
                used: UsedNumbers::default(),
                identifier: None,
            }),
            capabilities: Default::default(),
        },
    )
}

fn dataset_name() -> impl Strategy<Value = DatasetName> {
    "[a-z0-9-]{1,63}".prop_map(|name| DatasetName::new(name).unwrap())
}

fn job_reply() -> impl Strategy<Value = JobReply> {
    let refused =
        (one_of(RefusalCode::ALL), proptest::option::of(one_of(RefusalDetail::ALL)), text())
            .prop_map(|(code, detail, text)| JobDecision::Refused {
                code,
                detail: detail.filter(|detail| detail.refines(code)),
                text,
            });
    let source = proptest::option::of(some_bytes());
    (any::<[u8; 32]>(), prop_oneof![Just(JobDecision::Accepted), refused], source).prop_map(
        |(job, answer, source)| {
            let source = source.filter(|_| answer == JobDecision::Accepted);
            let source = source.map(|text| SignedJson { text, signature: [2; 64] });
            JobReply { job, answer, source }
        },
    )
}

fn secagg() -> impl Strategy<Value = Secagg> {
    (any::<[u8; 32]>(), some_bytes()).prop_map(|(job, frame)| Secagg { job, frame: frame.into() })
}

fn report() -> impl Strategy<Value = Report> {
    (any::<[u8; 32]>(), any::<u32>(), any::<u16>(), one_of(ReportCode::ALL), text())
        .prop_map(|(job, round, attempt, code, text)| Report { job, round, attempt, code, text })
}

fn from_node() -> impl Strategy<Value = FromNode> {
    prop_oneof![
        hello().prop_map(FromNode::Hello),
        job_reply().prop_map(FromNode::JobReply),
        secagg().prop_map(FromNode::Secagg),
        report().prop_map(FromNode::Report),
        Just(FromNode::Heartbeat),
        prop_oneof![
            any::<[u8; 32]>().prop_map(FromNode::Computing),
            Just(FromNode::Leaving),
            vec(any::<u8>(), 1..64).prop_map(FromNode::Limits),
            (vec(any::<u8>(), 0..64), vec(any::<u8>(), 0..64)).prop_map(
                |(state, evaluation_sum)| {
                    let chunk = StateChunk::split([1; 32], 4, &state.into(), &[9]).next();
                    FromNode::HeldState(HeldState { job: [1; 32], chunk, evaluation_sum })
                }
            ),
        ],
        ledger_mark().prop_map(FromNode::Ledger),
        (dataset_name(), some_bytes(), vec(any::<u8>(), 64)).prop_map(
            |(dataset, card, signature)| {
                let signature = signature.try_into().unwrap();
                FromNode::Card(Card { dataset, card, signature })
            }
        ),
        (any::<[u8; 32]>(), one_of(StudyAnswer::ALL), 1..=u64::MAX).prop_map(
            |(study, answer, until)| {
                let until = if answer == StudyAnswer::Approved { until } else { 0 };
                let message = if answer == StudyAnswer::Refused { "Not yet <b>." } else { "" };
                let message = Text::clipped(message);
                FromNode::StudyReply(StudyReply { study, answer, until, message })
            }
        ),
    ]
}

fn requester() -> impl Strategy<Value = Requester> {
    let details =
        (text(), text(), text(), text()).prop_map(|(provider, full_name, organisation, email)| {
            PersonDetails { provider, full_name, organisation, email }
        });
    (text(), vec(details, 0..3)).prop_map(|(member, details)| Requester { member, details })
}

fn ledger_mark() -> impl Strategy<Value = LedgerMark> {
    (any::<u64>(), any::<[u8; 32]>()).prop_map(|(entries, mark)| LedgerMark { entries, mark })
}

fn state_chunk() -> impl Strategy<Value = StateChunk> {
    (any::<[u8; 32]>(), any::<u32>(), 0_u32..8192, some_bytes(), some_bytes()).prop_flat_map(
        |(job, round, index, data, certificate)| {
            (index + 1..=8192).prop_map(move |count| StateChunk {
                job,
                round,
                index,
                count,
                data: data.clone().into(),
                certificate: (index == 0).then(|| certificate.clone()),
            })
        },
    )
}

fn job_end() -> impl Strategy<Value = JobEnd> {
    (any::<[u8; 32]>(), one_of(JobOutcome::ALL), text(), some_bytes(), any::<bool>()).prop_map(
        |(job, outcome, text, certificate, certified)| {
            let certified = certified || outcome == JobOutcome::Completed;
            JobEnd { job, outcome, text, certificate: certified.then_some(certificate) }
        },
    )
}

fn to_node() -> impl Strategy<Value = ToNode> {
    let welcome = (any::<u32>(), text(), any::<u64>()).prop_map(
        |(protocol_version, software_version, time)| Welcome {
            protocol_version,
            software_version,
            unix_seconds: time,
            capabilities: Default::default(),
        },
    );
    let refused =
        (one_of(SessionRefusalCode::ALL), text()).prop_map(|(code, text)| Refused { code, text });
    let start = (some_bytes(), some_bytes())
        .prop_map(|(manifest, certificate)| JobStart { manifest, certificate });
    let optional_requester = proptest::option::of(requester());
    let offer =
        (some_bytes(), vec(any::<u8>(), 64), proptest::option::of(start), optional_requester)
            .prop_map(|(manifest, signature, start, requester)| JobOffer {
                has_all_holders: true,
                // Derive an arbitrary optional rank from the manifest's first byte, which is random.
                rank: manifest
                    .first()
                    .filter(|byte| **byte > 99)
                    .map(|byte| u64::from(*byte) << 56),
                compared: start.clone().filter(|start| start.manifest.len() % 2 == 0),
                manifest,
                signature: signature.try_into().unwrap(),
                start,
                requester,
            });
    let checkpoint = (any::<[u8; 32]>(), 1..=u64::MAX, any::<[u8; 32]>(), vec(any::<u8>(), 64))
        .prop_map(|(job, length, head, signature)| Checkpoint {
            job,
            length,
            head,
            has_lost_rounds: length % 2 == 0,
            signature: signature.try_into().unwrap(),
        });
    prop_oneof![
        checkpoint.prop_map(ToNode::Checkpoint),
        (some_bytes(), text(), proptest::option::of(requester())).prop_map(
            |(study, end_reason, requester)| {
                let ended = Some(end_reason).filter(|end_reason| !end_reason.as_str().is_empty());
                ToNode::StudyOffer(StudyOffer { study, signature: [4; 64], ended, requester })
            }
        ),
        welcome.prop_map(ToNode::Welcome),
        proptest::option::of(ledger_mark()).prop_map(ToNode::KnownLedger),
        any::<([u8; 32], u32)>()
            .prop_map(|(job, first_chunk)| ToNode::StateRequest { job, first_chunk }),
        any::<([u8; 32], bool)>().prop_map(|(job, continues)| ToNode::Resumed { job, continues }),
        refused.prop_map(ToNode::Refused),
        offer.prop_map(ToNode::JobOffer),
        secagg().prop_map(ToNode::Secagg),
        state_chunk().prop_map(ToNode::StateChunk),
        text().prop_map(|text| ToNode::Idle { text }),
        job_end().prop_map(ToNode::JobEnd),
        dataset_name().prop_map(|dataset| ToNode::CardRequest { dataset }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn node_frames_round_trip(frame in from_node()) {
        prop_assert_eq!(FromNode::decode(&frame.clone().encode()), Ok(frame));
    }

    #[test]
    fn server_frames_round_trip(frame in to_node()) {
        prop_assert_eq!(ToNode::decode(&frame.clone().encode()), Ok(frame));
    }

    #[test]
    fn random_bytes_never_panic(bytes in vec(any::<u8>(), 0..300)) {
        // Whatever is accepted must be a valid value, that is one that survives a round trip.
        if let Ok(frame) = FromNode::decode(&bytes) {
            prop_assert_eq!(FromNode::decode(&frame.clone().encode()), Ok(frame));
        }
        if let Ok(frame) = ToNode::decode(&bytes) {
            prop_assert_eq!(ToNode::decode(&frame.clone().encode()), Ok(frame));
        }
    }

    /// Random bytes rarely reach the inner fields; frames with a few bytes changed do.
    #[test]
    fn damaged_frames_never_panic(
        which in any::<proptest::sample::Index>(),
        damage in vec((any::<proptest::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut frames: Vec<Vec<u8>> =
            common::node_frames().into_iter().map(|(_, frame)| frame.encode()).collect();
        frames.extend(common::server_frames().into_iter().map(|(_, frame)| frame.encode()));
        let mut bytes = frames[which.index(frames.len())].clone();
        for (position, byte) in damage {
            let position = position.index(bytes.len());
            bytes[position] = byte;
        }
        if let Ok(frame) = FromNode::decode(&bytes) {
            prop_assert_eq!(FromNode::decode(&frame.clone().encode()), Ok(frame));
        }
        if let Ok(frame) = ToNode::decode(&bytes) {
            prop_assert_eq!(ToNode::decode(&frame.clone().encode()), Ok(frame));
        }
    }
}

#[test]
fn enrolment_round_trips_and_hides_its_token() {
    let request = v1::EnrolRequest {
        protocol_version: 1,
        token: "trb1_secret".into(),
        certificate_request: vec![0x30],
        signing_key: vec![5; 32],
        software_version: "0.1.0".into(),
    };
    assert!(!format!("{request:?}").contains("secret"));
    let parsed = enrolment::Enrol::try_from(request.clone()).unwrap();
    assert!(!format!("{parsed:?}").contains("secret"));
    assert_eq!(v1::EnrolRequest::from(parsed), request);

    let token_with_space = v1::EnrolRequest { token: "a b".into(), ..request.clone() };
    assert!(matches!(
        enrolment::Enrol::try_from(token_with_space),
        Err(WireError::Invalid { field: "enrol.token", .. })
    ));
    let overlong_token = v1::EnrolRequest { token: "a".repeat(1025), ..request.clone() };
    assert!(matches!(
        enrolment::Enrol::try_from(overlong_token),
        Err(WireError::Length { field: "enrol.token", found: 1025, .. })
    ));
    let short_key = v1::EnrolRequest { signing_key: vec![5; 31], ..request };
    assert!(matches!(
        enrolment::Enrol::try_from(short_key),
        Err(WireError::Length { field: "enrol.signing_key", found: 31, .. })
    ));

    let reply = enrolment::Enrolled {
        certificate_chain_pem: Some("chain".into()),
        ca_pem: "ca".into(),
        aggregator_signing_key: [6; 32],
        member: "north".parse().unwrap(),
        codebooks: [("visits".into(), "title = 'Visits'".into())].into(),
    };
    let wire = v1::EnrolReply::from(reply.clone());
    assert_eq!(enrolment::Enrolled::try_from(wire.clone()), Ok(reply));
    for (dataset, count) in [("../policy", 1), ("", 1), ("visits", 33)] {
        let codebook = v1::DatasetCodebook { dataset: dataset.into(), text: String::new() };
        let invalid = v1::EnrolReply { codebooks: vec![codebook; count], ..wire.clone() };
        assert!(enrolment::Enrolled::try_from(invalid).is_err(), "{dataset}");
    }
    let invalid_member_name = v1::EnrolReply { member: "North!".into(), ..wire };
    assert!(matches!(
        enrolment::Enrolled::try_from(invalid_member_name),
        Err(WireError::Invalid { field: "enrolled.member", .. })
    ));
}

#[test]
fn renewal_messages_round_trip_and_invalid_ones_are_rejected() {
    let request = renewal::Renew {
        certificate_request: Some(vec![0x30]),
        trusted_authorities: vec![[1; 32], [2; 32]],
    };
    let wire = v1::RenewRequest::from(request.clone());
    assert_eq!(renewal::Renew::try_from(wire.clone()), Ok(request));
    let without_csr = v1::RenewRequest { certificate_request: vec![], ..wire.clone() };
    assert_eq!(renewal::Renew::try_from(without_csr).unwrap().certificate_request, None);
    // Invalid lists: a fingerprint that is one byte short, and too many fingerprints.
    for trusted_authorities in [vec![vec![1; 31]], vec![vec![1; 32]; 9]] {
        let invalid = v1::RenewRequest { trusted_authorities, ..wire.clone() };
        let error = renewal::Renew::try_from(invalid).unwrap_err();
        let field = "renew.trusted_authorities";
        assert!(matches!(error, WireError::Length { field: f, .. } if f == field), "{error}");
    }
    let reply =
        renewal::Renewed { certificate_chain_pem: None, ca_pem: "ca".into(), renew_now: true };
    let wire = v1::RenewReply::from(reply.clone());
    assert_eq!(renewal::Renewed::try_from(wire), Ok(reply));
    assert!(
        renewal::Renewed::try_from(v1::RenewReply::default()).is_err(),
        "a reply without CA certificates is invalid"
    );
}

#[test]
fn control_requests_round_trip_and_enforce_their_limits() {
    let submit = |job_toml: String, from_job: &str| {
        let wire =
            v1::SubmitJobRequest { job_toml, from_job: from_job.into(), ..Default::default() };
        let parsed = control::SubmitJob::try_from(wire.clone())?;
        assert_eq!(v1::SubmitJobRequest::from(parsed.clone()), wire);
        Ok::<_, WireError>(parsed.from_job.map(|job| job.as_str().to_owned()))
    };
    assert_eq!(submit("x".into(), ""), Ok(None));
    assert_eq!(submit("x".into(), "toy-1"), Ok(Some("toy-1".to_owned())));
    assert!(submit("x".repeat(1024 * 1024 + 1), "").is_err());
    assert!(submit("x".into(), "toy 1").is_err());
    let token = v1::IssueTokenRequest { member: "auditor/ada".into(), valid_hours: 1 };
    let parsed = control::IssueToken::try_from(token.clone()).unwrap();
    assert_eq!(v1::IssueTokenRequest::from(parsed), token);
    let reply = v1::IssueTokenReply { token: "trb1_secret".into(), notes: vec!["a note".into()] };
    assert!(!format!("{reply:?}").contains("secret"));
    let issued = control::IssuedToken::try_from(reply).unwrap();
    assert!(!format!("{issued:?}").contains("secret"));
    // Invalid requests: an unknown role, no member, too long a validity, and a validity of zero.
    for (member, valid_hours) in [("king/ada", 1), ("", 1), ("north", 9000), ("north", 0)] {
        let invalid = v1::IssueTokenRequest { member: member.into(), valid_hours };
        assert!(control::IssueToken::try_from(invalid).is_err(), "{member} {valid_hours}");
    }
    for arrangement in control::JobAction::ALL {
        let job = control::JobName::try_from(v1::JobRequest { job: "toy-1".into() }).unwrap();
        let arrange = control::ArrangeJob { job, arrangement };
        let wire = v1::ArrangeJobRequest::from(arrange.clone());
        assert_eq!(control::ArrangeJob::try_from(wire), Ok(arrange));
    }
    // Invalid requests: the unspecified enum value, an unknown enum value, and no job name.
    for (job, arrangement) in [("toy-1", 0), ("toy-1", 99), ("", 1)] {
        let invalid = v1::ArrangeJobRequest { job: job.into(), arrangement };
        assert!(control::ArrangeJob::try_from(invalid).is_err(), "{job} {arrangement}");
    }
    let waive = |reason: &str| {
        let wire = v1::WaiveModelRequest { job: "toy-1".into(), reason: reason.into() };
        let parsed = control::WaiveModel::try_from(wire.clone())?;
        assert_eq!(v1::WaiveModelRequest::from(parsed), wire);
        Ok::<_, WireError>(())
    };
    assert_eq!(waive("A pilot without decisions."), Ok(()));
    for reason in ["", " ", "a\nb", &"x".repeat(257)] {
        assert!(waive(reason).is_err(), "{reason}");
    }
    let revoke = |member: &str, serial: &str| {
        let keep_jobs = !member.is_empty();
        let wire = v1::RevokeRequest { member: member.into(), serial: serial.into(), keep_jobs };
        let parsed = control::Revoke::try_from(wire.clone())?;
        assert_eq!(v1::RevokeRequest::from(parsed.clone()), wire);
        Ok::<_, WireError>(parsed)
    };
    let north = control::Revoke::Member { member: "north".parse().unwrap(), keep_jobs: true };
    assert_eq!(revoke("north", ""), Ok(north));
    let revoked = v1::RevokeReply { certificates: 2, notes: vec!["job toy-1 has ended".into()] };
    let parsed = control::RevocationReply::try_from(revoked.clone()).unwrap();
    assert_eq!(v1::RevokeReply::from(parsed), revoked);
    let serial = control::Serial::new("7F:00").unwrap();
    assert_eq!(revoke("", "7f00"), Ok(control::Revoke::Certificate(serial)));
    // Invalid requests: neither `member` nor `serial`, both of them, a serial that is not hexadecimal, and an overlong
    // serial.
    for (member, serial) in [("", ""), ("north", "7f"), ("", "xyz"), ("", &"7".repeat(41))] {
        assert!(revoke(member, serial).is_err(), "{member} {serial}");
    }
    for job in ["", "a b", "a\u{7f}", &"j".repeat(161)] {
        assert!(control::JobName::try_from(v1::JobRequest { job: job.into() }).is_err(), "{job}");
    }
    let report = control::AgencyReport {
        agency: "north".parse().unwrap(),
        revoked: true,
        signing_key: [3; 32],
        certificate: Some((control::Serial::new("ab").unwrap(), 7)),
    };
    let wire = v1::AgencyReport::from(report.clone());
    assert_eq!(control::AgencyReport::try_from(wire), Ok(report));
}

#[test]
fn catalogue_messages_round_trip_and_invalid_ones_are_rejected() {
    for search in [
        control::CatalogueSearch::Words(Text::default()),
        control::CatalogueSearch::Words(Text::clipped("delay airports")),
        control::CatalogueSearch::parse_dataset("nih/flights").unwrap(),
    ] {
        let wire = v1::CatalogueRequest::from(search.clone());
        assert_eq!(control::CatalogueSearch::try_from(wire), Ok(search));
    }
    let long = "x".repeat(257);
    // Invalid requests: two names that are not AGENCY/DATASET, both `words` and `dataset`, a line break, and overlong
    // search text.
    for (words, dataset) in
        [("", "nih"), ("", "nih/a/b"), ("x", "nih/a"), ("a\nb", ""), (long.as_str(), "")]
    {
        let invalid = v1::CatalogueRequest {
            words: words.into(),
            dataset: dataset.into(),
            ..Default::default()
        };
        assert!(control::CatalogueSearch::try_from(invalid).is_err(), "{words} {dataset}");
    }
    let entry = control::CatalogueEntry {
        manifest_version: 14,
        agency: "nih".parse().unwrap(),
        dataset: "flights".parse().unwrap(),
        declared_records: 26_000,
        signing_key: [3; 32],
        card: Some((b"{}".to_vec(), [4; 64])),
        away: true,
        untrusted: vec!["va".parse().unwrap()],
        limits: Some(b"{}".to_vec()),
    };
    let wire = v1::CatalogueEntry::from(entry.clone());
    assert_eq!(control::CatalogueEntry::try_from(wire.clone()), Ok(entry.clone()));
    let unsigned = v1::CatalogueEntry { signature: Vec::new(), ..wire.clone() };
    assert!(control::CatalogueEntry::try_from(unsigned).is_err());
    let large = v1::CatalogueEntry { card: vec![b' '; 128 * 1024 + 1], ..wire };
    assert!(control::CatalogueEntry::try_from(large).is_err());
    let minimal_entry = control::CatalogueEntry { card: None, away: false, limits: None, ..entry };
    let wire = v1::CatalogueEntry::from(minimal_entry.clone());
    assert_eq!(control::CatalogueEntry::try_from(wire), Ok(minimal_entry));
}

#[test]
fn file_chunks_reject_path_traversal() {
    let chunk = |path: &str| {
        let (path, data) = (path.into(), vec![1]);
        control::FileChunk::try_from(v1::FileChunk { path, data, total_bytes: 0 })
    };
    for good in ["manifest.json", "sums/0001.bin", "model.safetensors"] {
        assert_eq!(chunk(good).unwrap().path, good);
    }
    for bad in ["", "/etc/passwd", "../x", "sums/../../x", "a//b", ".ssh/x", "a\\b", "C:x", "A"] {
        assert!(chunk(bad).is_err(), "{bad}");
    }
    let long = v1::FileChunk { data: vec![0; 1024 * 1024 + 1], ..v1::FileChunk::default() };
    assert!(control::FileChunk::try_from(v1::FileChunk { path: "a".into(), ..long }).is_err());
    // An older aggregator does not send the total size.
    for total_bytes in [None, Some(7)] {
        let first = control::FileChunk { total_bytes, ..chunk("a").unwrap() };
        let wire = v1::FileChunk::from(first.clone());
        assert_eq!(control::FileChunk::try_from(wire), Ok(first));
    }
}

#[test]
fn submission_carries_the_job_and_the_clients_version() {
    let request = |job_toml: &str| v1::SubmitJobRequest {
        sql: "SELECT 1".into(),
        job_toml: job_toml.into(),
        from_job: String::new(),
        manifest_version: 19,
    };
    let parsed = control::SubmitJob::try_from(request("name = 'toy'")).unwrap();
    assert_eq!(v1::SubmitJobRequest::from(parsed), request("name = 'toy'"));
    assert!(control::SubmitJob::try_from(request(&" ".repeat(1024 * 1024 + 1))).is_err());
}
