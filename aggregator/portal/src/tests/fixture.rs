//! Test fixtures: agencies that offer the dataset `flights`; an answered query; and a study.

use serde_json::json;
use tributary_analysis_client::SqlQuery;
use tributary_catalogue::card_digest;
use tributary_control_plane::query::{Noise, PreparedQuery};
use tributary_control_plane::view::View;
use tributary_coordinator::record::{KIND_END, KIND_EPOCH, KIND_MANIFEST, KIND_ROUND, RoundEntry};
use tributary_job::{AttemptKind, Job as Planned, Manifest, RosterEntry};
use tributary_ledger::Chain;
use tributary_secagg::messages::{ResultAck, SignedMessage as _};
use tributary_secagg::{
    Digest, NodeIndex, NodeSet, ResultQc, RoundView, VectorKind, context, vector_root,
};
use tributary_store::{CertifiedState, Commit, ConnectedAgency, NewCertificate, Offer, SignedCard};
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;

use super::*;
use crate::fixtures::catalogue::published_card;

/// The answered query.
pub(super) const SQL: &str = "SELECT COUNT(*) AS n, AVG(dep_delay) AS late FROM flights";

/// The agencies other than `nih`.
const OTHER_AGENCIES: [&str; 5] = ["cdc", "doe", "ed", "hud", "va"];

/// Returns an agency's signing identity. `seed` is the agency's number, starting at 1.
pub(super) fn key(seed: u8) -> Identity {
    Identity::from_seed(&[seed; 32]).unwrap()
}

/// Advertises an agency's `flights` dataset with this card.
pub(super) async fn offer(store: &Store, agency: &str, card: (Vec<u8>, [u8; 64])) {
    let (text, signature) = card;
    let hash = card_digest(&text).0;
    let offer = Offer { dataset: "flights".into(), records: 300, card: Some(hash) };
    store.put_offers(agency, &[offer]).await.unwrap();
    let card = SignedCard { text: String::from_utf8(text).unwrap(), signature };
    assert!(store.put_card(agency, "flights", &hash, &card).await.unwrap());
}

/// Enrols five more agencies whose `flights` datasets have the same columns as that of `nih`, and marks them and `nih`
/// as connected.
pub(super) async fn enrol_other_agencies(store: &Store) {
    for (agency, i) in OTHER_AGENCIES.into_iter().zip(2_u8..) {
        store.put_token(&[i; 32], agency, 100).await.unwrap();
        let certificate = NewCertificate {
            member: agency.into(),
            serial: format!("0{i}"),
            key: [i; 32],
            issuer: "ca".into(),
            renewed_from: None,
            ends_at: 1000,
        };
        let signing_key = key(i).verifying_key().0;
        store.enrol(&[i; 32], Some(&signing_key), &certificate, 1).await.unwrap().unwrap();
        offer(store, agency, published_card(&key(i), agency, "flights")).await;
    }
    let session = |agency: &str| ConnectedAgency {
        agency: agency.into(),
        since: 1,
        software: "0.1.0".into(),
    };
    let all: Vec<ConnectedAgency> =
        OTHER_AGENCIES.into_iter().chain(["nih"]).map(session).collect();
    store.change_connected("", &all, None).await.unwrap();
}

/// Stores an answered query with valid evidence, and returns its job identifier.
pub(super) async fn store_answered_query(store: &Store, aggregator: &Identity) -> String {
    store_answer_for_sql(store, aggregator, SQL, false).await
}

/// Stores an answered query for `sql`.
pub(super) async fn store_answer_for_sql(
    store: &Store,
    aggregator: &Identity,
    sql: &str,
    has_misread_rows: bool,
) -> String {
    let query = SqlQuery::parse(sql, &[]).unwrap();
    let entries = tributary_control_plane::catalogue::find(
        &View::unrestricted(store),
        &CatalogueSearch::Words(Text::default()),
    )
    .await
    .unwrap();
    let prepared_query =
        PreparedQuery::new(None, None, &query, &entries, None, Noise::Multiplier(20.0)).unwrap();
    let spec = prepared_query.job(&prepared_query.connected_agencies()).unwrap();
    let id = format!("{}-1f2e3d4c", spec.name);
    let text = toml::to_string(&spec).unwrap();
    store.submit(&id, &spec.name, &text, "researcher/bob", 1, None).await.unwrap();

    let members: Vec<Identity> = (1..).take(spec.agencies.len()).map(key).collect();
    let entry = |(agency, member): (&String, &Identity)| RosterEntry {
        agency: agency.clone(),
        signing_key: member.verifying_key().to_string(),
        declared_records: 300,
    };
    let roster = spec.agencies.iter().zip(&members).map(entry).collect();
    let aggregator_key = aggregator.verifying_key().to_string();
    let version = tributary_job::manifest::MANIFEST_VERSION;
    let manifest =
        Manifest { version, spec, roster, aggregator_key, nonce: id.clone(), start: None };
    let job = Planned::new(manifest).unwrap();
    store
        .commit(&id, &certified_commit(&job, &members, aggregator, has_misread_rows))
        .await
        .unwrap();
    id
}

/// Builds the batch of store changes that completes a one-round job, with a round certificate signed by a quorum of
/// `members`.
fn certified_commit(
    job: &Planned,
    members: &[Identity],
    aggregator: &Identity,
    has_misread_rows: bool,
) -> Commit {
    let (state, operation) = (job.initial_state(), job.plan().operation(0).unwrap());
    let everybody = NodeSet::full(members.len() as u16);
    let view = RoundView {
        round: 0,
        attempt: 0,
        operation: operation.operation.code(),
        vector_len: operation.vector_len,
        lane_bits: operation.lanes(),
        state_hash: state.hash(&job.hash()),
        params_hash: job
            .plan()
            .attempt(operation, AttemptKind::Tolerant, members.len())
            .unwrap()
            .params_hash,
        previous: Digest::ZERO,
    };
    let ctx = context(job.roster(), &Digest::ZERO, &view, &everybody);
    // As the sum, use the largest value that one agency can contribute to each lane.
    let mut sum = vec![operation.clamp(); operation.vector_len as usize];
    if !has_misread_rows {
        let account = job.spec().query.as_ref().unwrap().account_layout().items.len();
        sum[operation.vector_len as usize + 1 - account..].fill(0);
    }
    let sum = operation.to_lanes(&sum);
    let next = job.apply(&state, &operation.from_lanes(&sum), members.len()).unwrap();
    let ack = ResultAck {
        context: ctx,
        manifest: Digest::ZERO,
        sum_root: vector_root(VectorKind::Sum, &ctx, operation.lanes(), &sum),
        state_hash: next.hash(&job.hash()),
        survivors: everybody.clone(),
        signature: [0; 64],
    };
    let signed =
        |(i, member): (u16, &Identity)| (NodeIndex(i), ack.clone().signed_by(member).signature);
    let quorum = usize::from(job.plan().thresholds.quorum);
    let certificate = ResultQc {
        context: ctx,
        manifest_hash: ack.manifest,
        sum_root: ack.sum_root,
        state_hash: ack.state_hash,
        survivors: everybody,
        signatures: (0..).zip(members).take(quorum).map(signed).collect(),
    };
    let round = RoundEntry {
        round: 0,
        attempt: 0,
        attempt_kind: AttemptKind::Tolerant,
        operation: "query".into(),
        cohort: job.spec().agencies.clone(),
        survivors: job.spec().agencies.clone(),
        dropped: Vec::new(),
        ctx: ctx.to_string(),
        sum_root: ack.sum_root.to_string(),
        state_hash: ack.state_hash.to_string(),
        certificate: hex::encode(certificate.encode()),
        bytes_up: 0,
        millis: 0,
        late: Vec::new(),
        gone: Vec::new(),
    };
    let zero = Digest::ZERO.to_string();
    let entries = [
        (KIND_MANIFEST, serde_json::from_str(job.text()).unwrap()),
        (KIND_EPOCH, json!({"epoch": 1, "transcript": zero, "coin": zero})),
        (KIND_ROUND, serde_json::to_value(round).unwrap()),
        (KIND_END, json!({"complete": true, "reason": "", "rounds": 1, "attempts": 1})),
    ];
    let mut chain = Chain::new();
    let lines = entries.into_iter().map(|(kind, body)| {
        let entry =
            chain.append("2026-12-01T00:00:00Z", kind, body, |bytes| aggregator.sign(bytes));
        let entry = entry.unwrap();
        (entry.sequence, entry.to_line().unwrap())
    });
    Commit {
        state: Some((JobState::Done, String::new())),
        manifest: Some(job.text().to_owned()),
        log_entries: lines.collect(),
        sum: Some((0, operation.pack(&sum))),
        certified: Some(CertifiedState {
            round: 0,
            bytes: next.encode(),
            certificate: certificate.encode(),
        }),
        ..Commit::default()
    }
}

/// Adds a study of `researcher/ada`; returns its hash.
pub(super) async fn study(store: &Store, actor: &Actor) -> String {
    let file = "title = \"Delays by hour\"\npurpose = \"Find out when delays begin.\"\n\
                dataset = \"flights\"\nepsilon = 2\nuntil = \"2999-01-01\"\n";
    let done =
        tributary_control_plane::submission::request_study(store, file, "researcher/ada", actor)
            .await
            .unwrap();
    done.hash.to_string()
}
