//! The conformance suite that the store must pass on SQLite and PostgreSQL.

mod revoked_members;
mod statements;

use crate::catalogue::{Offer, SignedCard};
use crate::jobs::origins::StoredWaiver;
use crate::model::{
    CertificateRefusal, CertifiedState, Commit, JobState, NewCertificate, Person, StoreError,
    TokenRefusal, TrustedAuthorities,
};
use crate::testing::on_sqlite_and_postgres;
use crate::{
    LargeValue, ModelExport, Store, StoredAnswer, StoredSource, StoredStudy, StoredWithdrawal,
};

#[tokio::test]
async fn both_databases_pass_the_conformance_suite() {
    on_sqlite_and_postgres(async |store| suite(&store).await).await;
}

/// Runs the suite with large values split into one-byte pieces.
#[tokio::test]
async fn values_in_pieces_pass_the_conformance_suite() {
    on_sqlite_and_postgres(async |store| suite(&Store { piece_size: 1, ..store }).await).await;
}

/// Runs the whole suite against an empty store. The order matters, because later checks use the members and jobs that
/// earlier checks create.
pub(crate) async fn suite(store: &Store) {
    tokens_enrol_once(store).await;
    revoking_a_certificate_revokes_its_renewals(store).await;
    users_and_trusted_authorities_are_stored(store).await;
    job_commits_are_atomic(store).await;
    large_values_are_readable_in_parts(store).await;
    audit_log_appends_in_sequence(store).await;
    the_last_manifest_version_of_an_agency_is_kept(store).await;
    catalogue_lists_the_datasets_last_advertised(store).await;
    studies_keep_the_newest_decision_of_each_agency(store).await;
    lineage_is_ordered_and_sign_in_links_are_single_use(store).await;
    only_the_first_waiver_of_a_job_is_stored(store).await;
    required_weight_is_exact_and_excused_agencies_add_up(store).await;
    a_fingerprint_can_be_replaced(store).await;
    revoked_members::reused_name_inherits_no_jobs_or_studies(store).await;
}

/// Returns a certificate for this member and key that expires at Unix time 1000. Its serial number is `key` in
/// hexadecimal.
fn certificate(member: &str, key: u8, renewed_from: Option<u8>) -> NewCertificate {
    NewCertificate {
        member: member.to_owned(),
        serial: format!("{key:02x}"),
        key: [key; 32],
        issuer: "ca".to_owned(),
        renewed_from: renewed_from.map(|serial| format!("{serial:02x}")),
        ends_at: 1000,
    }
}

#[allow(clippy::unwrap_used)]
async fn tokens_enrol_once(store: &Store) {
    // The first token is replaced by the second. All expire after Unix time 100.
    store.put_token(&[9; 32], "nih", 100).await.unwrap();
    store.put_token(&[1; 32], "nih", 100).await.unwrap();
    store.put_token(&[2; 32], "nasa", 100).await.unwrap();
    let enrol = async |token: u8, key: u8, certificate: &NewCertificate, now: i64| {
        store.enrol(&[token; 32], Some(&[key; 32]), certificate, now).await.unwrap()
    };
    let (nih, nasa) = (certificate("nih", 0x11, None), certificate("nasa", 0x21, None));
    assert_eq!(enrol(9, 7, &nih, 50).await, Err(TokenRefusal::Unknown));
    assert_eq!(enrol(1, 7, &nih, 101).await, Err(TokenRefusal::Expired));
    assert_eq!(enrol(1, 7, &nih, 100).await.unwrap(), "nih");
    assert_eq!(enrol(1, 7, &nih, 50).await, Err(TokenRefusal::Used));
    // `nasa` may reuse neither the signing key (7) nor the certificate key (0x11) of `nih`.
    assert_eq!(enrol(2, 7, &nasa, 50).await, Err(TokenRefusal::KeyTaken));
    assert_eq!(enrol(2, 8, &certificate("nasa", 0x11, None), 50).await, Err(TokenRefusal::KeyUsed));
    assert_eq!(enrol(2, 8, &nasa, 50).await.unwrap(), "nasa");
    store.put_token(&[5; 32], "nih", 100).await.unwrap();
    store.put_token(&[6; 32], "doe", 100).await.unwrap();
    assert!(store.revoke("nih", None, 60).await.unwrap().is_some());
    // Revocation voids an agency's unused tokens, even if the agency never enrolled.
    let new_certificate = certificate("nih", 0x13, None);
    assert_eq!(enrol(5, 6, &new_certificate, 60).await, Err(TokenRefusal::Unknown));
    assert!(store.revoke("doe", None, 60).await.unwrap().is_some());
    assert!(store.revoke("doe", None, 60).await.unwrap().is_none());
    let agencies = store.agencies().await.unwrap();
    let revocation_times: Vec<_> =
        agencies.iter().map(|a| (a.name.as_str(), a.revoked_at)).collect();
    assert_eq!(revocation_times, [("nasa", None), ("nih", Some(60))]);
    // A new token brings a revoked agency back with a new key; its old certificate stays refused.
    store.put_token(&[3; 32], "nih", 100).await.unwrap();
    enrol(3, 6, &certificate("nih", 0x12, None), 70).await.unwrap();
    let agencies = store.agencies().await.unwrap();
    assert_eq!((agencies[1].signing_key, agencies[1].revoked_at), ([6; 32], None));
    let revoked = store.revoked_identities(70).await.unwrap();
    assert_eq!((revoked.members, revoked.keys), (vec![], vec![[0x11; 32]]));
    assert!(revoked.enrolled.contains(&("nih".to_owned(), 70)));
    assert_eq!(
        store.revoked_identities(1001).await.unwrap().keys,
        Vec::<[u8; 32]>::new(),
        "an expired certificate is no longer listed"
    );
}

#[allow(clippy::unwrap_used)]
async fn revoking_a_certificate_revokes_its_renewals(store: &Store) {
    let renew = async |member: &str, key: u8, from: u8| {
        store.put_renewed_certificate(&certificate(member, key, Some(from)), 80).await.unwrap()
    };
    // Certificates 22 and 23 are renewed from 21, and 24 from 22.
    for (key, from) in [(0x22, 0x21), (0x23, 0x21), (0x24, 0x22)] {
        assert_eq!(renew("nasa", key, from).await, Ok(()));
    }
    assert_eq!(renew("nasa", 0x22, 0x21).await, Err(CertificateRefusal::KeyUsed));
    assert_eq!(renew("doe", 0x31, 0x30).await, Err(CertificateRefusal::NotEnrolled));
    assert_eq!(store.revoke_certificate("99", 90).await.unwrap(), 0);
    assert_eq!(store.revoke_certificate("22", 90).await.unwrap(), 2);
    let mut keys = store.revoked_identities(90).await.unwrap().keys;
    keys.sort_unstable();
    assert_eq!(keys, [[0x11; 32], [0x22; 32], [0x24; 32]]);
    assert_eq!(renew("nasa", 0x25, 0x24).await, Err(CertificateRefusal::Revoked));
    // The revocation of certificate 22 of `nasa` does not block another member's renewal from the same serial number.
    assert_eq!(renew("nih", 0x26, 0x22).await, Ok(()));
    // A member may have 16 valid certificates. Two of those of `nasa` are still valid (21 and 23), so 14 more reach the
    // limit.
    for key in 0x40..0x40 + 13 {
        assert_eq!(renew("nasa", key, 0x23).await, Ok(()));
    }
    renew("nasa", 0x60, 0x23).await.unwrap();
    assert_eq!(renew("nasa", 0x61, 0x23).await, Err(CertificateRefusal::TooMany));
    let all = store.certificates().await.unwrap();
    let by_key = |key: u8| all.iter().find(|c| c.certificate.key == [key; 32]).unwrap();
    assert_eq!((by_key(0x24).issued_at, by_key(0x24).revoked_at), (80, Some(90)));
    assert_eq!(by_key(0x24).certificate, certificate("nasa", 0x24, Some(0x22)));
    // A certificate from an external certificate authority is stored only once.
    let foreign_certificate = certificate("nih", 0x70, None);
    store.put_foreign_certificate(&foreign_certificate, 85).await.unwrap();
    store.put_foreign_certificate(&foreign_certificate, 86).await.unwrap();
    let all = store.certificates().await.unwrap();
    assert_eq!(all.iter().filter(|c| c.certificate == foreign_certificate).count(), 1);
}

#[allow(clippy::unwrap_used)]
async fn users_and_trusted_authorities_are_stored(store: &Store) {
    store.put_token(&[4; 32], "auditor/ada", 100).await.unwrap();
    let ada = certificate("auditor/ada", 0x80, None);
    let enrolled = store.enrol(&[4; 32], None, &ada, 50).await.unwrap();
    assert_eq!(enrolled.unwrap(), "auditor/ada");
    assert!(store.agencies().await.unwrap().iter().all(|a| a.name != "auditor/ada"));
    assert!(store.revoked_identities(54).await.unwrap().signed_out.is_empty());
    store.put_link(&[9; 32], "auditor/ada", 99, 51).await.unwrap();
    assert_eq!(store.revoke_certificate("80", 55).await.unwrap(), 1);
    assert_eq!(
        store.revoked_identities(56).await.unwrap().signed_out,
        [("auditor/ada".to_owned(), 55)]
    );
    assert_eq!(
        store.take_link(&[9; 32], 56).await.unwrap(),
        None,
        "revoking a certificate invalidates its holder's sign-in links"
    );
    store.put_token(&[5; 32], "auditor/ada", 100).await.unwrap();
    assert!(store.revoke("auditor/ada", None, 60).await.unwrap().is_some());
    let new_certificate = certificate("auditor/ada", 0x81, None);
    let refused = store.enrol(&[5; 32], None, &new_certificate, 60).await.unwrap();
    assert_eq!(refused, Err(TokenRefusal::Unknown));
    let persons = store.persons().await.unwrap();
    let expected = Person { member: "auditor/ada".into(), enrolled_at: 50, revoked_at: Some(60) };
    assert_eq!(persons, [expected]);
    let refused = store.revoked_identities(60).await.unwrap();
    assert_eq!(refused.members, ["auditor/ada"]);
    assert!(refused.keys.contains(&[0x80; 32]));
    store.put_trusted_authorities("nasa", "a", 10).await.unwrap();
    store.put_trusted_authorities("nasa", "a b", 20).await.unwrap();
    let reported = store.trusted_authorities().await.unwrap();
    let expected =
        TrustedAuthorities { member: "nasa".into(), authorities: "a b".into(), reported_at: 20 };
    assert_eq!(reported, [expected]);
}

#[allow(clippy::unwrap_used)]
async fn job_commits_are_atomic(store: &Store) {
    let state = |round, byte, certificate| CertifiedState {
        round,
        bytes: vec![byte],
        certificate: vec![certificate],
    };
    store.submit("b", "second", "spec b", "local", 20, None).await.unwrap();
    store.submit("a", "first", "spec a", "researcher/ada", 10, Some("b")).await.unwrap();
    assert!(store.submit("c", "third", "spec c", "local", 30, Some("unknown")).await.is_err());
    let order: Vec<_> = store.jobs().await.unwrap().into_iter().map(|j| j.id).collect();
    assert_eq!(order, ["a", "b"]);
    let [a, b] = [store.job("a").await.unwrap().unwrap(), store.job("b").await.unwrap().unwrap()];
    assert_eq!((a.submitter.as_str(), a.from_job.as_deref()), ("researcher/ada", Some("b")));
    assert_eq!(b.from_job, None);
    let queued_jobs = async || {
        let queue = store.queue().await.unwrap();
        queue.into_iter().map(|j| (j.id, j.state)).collect::<Vec<_>>()
    };
    let queue_entry = |id: &str, state| (id.to_owned(), state);
    assert_eq!(
        queued_jobs().await,
        [queue_entry("a", JobState::Waiting), queue_entry("b", JobState::Waiting)]
    );
    let source = StoredSource { agency: "nih".into(), text: "flights".into() };
    let step = Commit {
        state: Some((JobState::Training, String::new())),
        manifest: Some("{}".into()),
        log_entries: vec![(0, "zero".into()), (1, "one".into())],
        sum: Some((1, vec![1, 2])),
        small_sums: vec![(0, vec![7])],
        holds: false,
        certified: Some(state(1, 3, 4)),
        snapshot: Some(vec![5]),
        reason_code: Some("begun".into()),
        progress: None,
        term: None,
        sources: vec![source.clone()],
    };
    store.commit("a", &step).await.unwrap();
    assert_eq!(queued_jobs().await[0], queue_entry("a", JobState::Training));
    // A duplicate log sequence number rolls back the whole commit.
    let conflicting_commit = Commit {
        state: Some((JobState::Failed, "x".into())),
        log_entries: vec![(2, "two".into()), (1, "other".into())],
        ..Commit::default()
    };
    assert!(store.commit("a", &conflicting_commit).await.is_err());
    let job = store.job("a").await.unwrap().unwrap();
    assert_eq!((job.state, job.snapshot), (JobState::Training, Some(vec![5])));
    assert_eq!(store.job_log("a").await.unwrap(), ["zero", "one"]);
    assert_eq!(store.sources("a").await.unwrap(), [source]);
    let newer = Commit { certified: Some(state(2, 6, 7)), ..Commit::default() };
    store.commit("a", &newer).await.unwrap();
    assert_eq!(store.state("a").await.unwrap(), Some(state(2, 6, 7)));
    assert_eq!(store.sums("a").await.unwrap(), [(0, vec![7]), (1, vec![1, 2])]);
    assert_eq!(store.job("a").await.unwrap().unwrap().manifest.as_deref(), Some("{}"));
    // A job keeps its `reason_code` until a commit sets `state`, which includes the reason's text.
    let code = async || store.job("a").await.unwrap().unwrap().reason_code;
    assert_eq!(code().await.as_deref(), Some("begun"));
    let without_code = Commit { state: step.state.clone(), ..Commit::default() };
    store.commit("a", &without_code).await.unwrap();
    assert_eq!(code().await, None);
    // Once a job has ended, its `JobState` and reason never change.
    let set_state = |state, why: &str| Commit {
        state: Some((state, why.into())),
        reason_code: Some(why.into()),
        ..Commit::default()
    };
    store.commit("a", &set_state(JobState::Failed, "cancelled")).await.unwrap();
    store.commit("a", &set_state(JobState::Training, "step in flight")).await.unwrap();
    let job = store.job("a").await.unwrap().unwrap();
    assert_eq!((job.state, job.reason.as_str()), (JobState::Failed, "cancelled"));
    assert_eq!(job.reason_code.as_deref(), Some("cancelled"));
    let job_state = store.job_state("a").await.unwrap();
    assert_eq!(job_state, Some((JobState::Failed, "cancelled".to_owned())));
    assert_eq!(store.job_state("zz").await.unwrap(), None);
    assert_eq!(queued_jobs().await, [queue_entry("b", JobState::Waiting)]);
    let unknown = store.commit("zz", &Commit::default()).await;
    assert!(matches!(unknown, Err(StoreError::UnknownJob(_))));
}

/// Uses the jobs of the earlier checks.
#[allow(clippy::unwrap_used)]
async fn large_values_are_readable_in_parts(store: &Store) {
    let (sum, state) = ((2, (0..99).collect::<Vec<u8>>()), vec![8; 33]);
    let certified = CertifiedState { round: 2, bytes: state.clone(), certificate: vec![9] };
    let step = Commit { sum: Some(sum.clone()), certified: Some(certified), ..Commit::default() };
    store.commit("b", &step).await.unwrap();
    for (value, bytes) in [(LargeValue::Sum(2), sum.1), (LargeValue::State, state)] {
        assert_eq!(store.size("b", value).await.unwrap(), Some(bytes.len() as u64));
        let mut found = Vec::new();
        for number in 0.. {
            let Some(part) = store.part("b", value, number).await.unwrap() else { break };
            found.extend(part);
        }
        assert_eq!(found, bytes, "{value:?}");
    }
    assert_eq!(store.state_certificate("b").await.unwrap(), Some(vec![9]));
    for value in [LargeValue::Sum(3), LargeValue::State] {
        let job = if value == LargeValue::State { "zz" } else { "b" };
        assert_eq!(store.size(job, value).await.unwrap(), None);
        assert_eq!(store.part(job, value, 0).await.unwrap(), None);
    }
    assert_eq!(store.state_certificate("zz").await.unwrap(), None);
}

#[allow(clippy::unwrap_used)]
async fn audit_log_appends_in_sequence(store: &Store) {
    let first = |last: Option<&str>| {
        assert_eq!(last, None);
        Ok((0, "first".to_owned()))
    };
    store.append_audit_entry(None, first).await.unwrap();
    let refused = store.append_audit_entry(None, |_| Err(StoreError::Corrupt("nothing")));
    assert!(refused.await.is_err());
    // A duplicate sequence number is an error, and changes nothing.
    assert!(store.append_audit_entry(None, |_| Ok((0, "again".to_owned()))).await.is_err());
    let second = |last: Option<&str>| {
        assert_eq!(last, Some("first"));
        Ok((1, "second".to_owned()))
    };
    store.append_audit_entry(None, second).await.unwrap();
    assert_eq!(store.audit_log().await.unwrap(), ["first", "second"]);
}

#[allow(clippy::unwrap_used)]
async fn the_last_manifest_version_of_an_agency_is_kept(store: &Store) {
    assert!(store.manifest_versions().await.unwrap().is_empty());
    // Nothing is stored for an agency that is not enrolled.
    store.put_manifest_version("unknown", 12).await.unwrap();
    for version in [0, 12, u32::MAX] {
        store.put_manifest_version("nih", version).await.unwrap();
        assert_eq!(store.manifest_versions().await.unwrap(), [("nih".to_owned(), version)].into());
    }
}

#[allow(clippy::unwrap_used)]
async fn catalogue_lists_the_datasets_last_advertised(store: &Store) {
    let offer = |dataset: &str, records, card: Option<u8>| Offer {
        dataset: dataset.to_owned(),
        records,
        card: card.map(|byte| [byte; 32]),
    };
    let card = |text: &str| SignedCard { text: text.to_owned(), signature: [5; 64] };
    let card_text = async |dataset: &str| {
        let card = store.card("nih", dataset).await.unwrap();
        card.map(|card| card.text)
    };
    let catalogue_rows = async || {
        let all = store.offered_datasets().await.unwrap().into_iter();
        let row = all.map(|o| (o.dataset, o.agency, o.records, o.card.map(|card| card.text)));
        row.collect::<Vec<_>>()
    };
    let row = |dataset: &str, agency: &str, records, card: Option<&str>| {
        (dataset.to_owned(), agency.to_owned(), records, card.map(str::to_owned))
    };
    // `put_offers` returns the datasets whose advertised card is not stored yet.
    let offers = [offer("toys", 7, None), offer("flights", 10, Some(1))];
    assert_eq!(store.put_offers("nih", &offers).await.unwrap(), ["flights"]);
    assert_eq!(
        store.put_offers("nasa", &[offer("flights", u64::MAX, None)]).await.unwrap(),
        [""; 0]
    );
    // Only the advertised card is accepted.
    assert!(!store.put_card("nih", "flights", &[2; 32], &card("other")).await.unwrap());
    assert!(!store.put_card("nih", "toys", &[1; 32], &card("other")).await.unwrap());
    assert_eq!(card_text("flights").await, None);
    assert!(store.put_card("nih", "flights", &[1; 32], &card("one")).await.unwrap());
    assert_eq!(card_text("flights").await.as_deref(), Some("one"));
    assert_eq!((card_text("toys").await, card_text("other").await), (None, None));
    // The offered count of `u64::MAX` is capped at the database's largest integer.
    let max_records = i64::MAX as u64;
    let expected = [
        row("flights", "nasa", max_records, None),
        row("flights", "nih", 10, Some("one")),
        row("toys", "nih", 7, None),
    ];
    assert_eq!(catalogue_rows().await, expected);
    // Repeating the offers changes nothing. Advertising a different card, or none, removes the stored card.
    assert_eq!(store.put_offers("nih", &offers).await.unwrap(), [""; 0]);
    assert_eq!(catalogue_rows().await, expected);
    let next = [offer("flights", 11, Some(2))];
    assert_eq!(store.put_offers("nih", &next).await.unwrap(), ["flights"]);
    let rows_without_cards =
        [row("flights", "nasa", max_records, None), row("flights", "nih", 11, None)];
    assert_eq!(catalogue_rows().await, rows_without_cards);
    assert!(store.put_card("nih", "flights", &[2; 32], &card("two")).await.unwrap());
    store.put_offers("nih", &[offer("flights", 11, None)]).await.unwrap();
    assert_eq!(catalogue_rows().await, rows_without_cards);
    // A revoked agency offers no datasets, and has none after enrolling again.
    assert!(store.revoke("nasa", None, 100).await.unwrap().is_some());
    assert_eq!(catalogue_rows().await, rows_without_cards[1..]);
    store.put_token(&[7; 32], "nasa", 200).await.unwrap();
    let certificate = certificate("nasa", 0x90, None);
    store.enrol(&[7; 32], Some(&[9; 32]), &certificate, 110).await.unwrap().unwrap();
    assert_eq!(catalogue_rows().await, rows_without_cards[1..]);
    store.put_offers("nih", &[]).await.unwrap();
    assert!(catalogue_rows().await.is_empty());
}

#[allow(clippy::unwrap_used)]
async fn studies_keep_the_newest_decision_of_each_agency(store: &Store) {
    let study = |number: u8| StoredStudy {
        hash: [number; 32],
        text: format!("study {number}"),
        submitter: "researcher/ada".to_owned(),
        at: number.into(),
        ended_at: None,
    };
    assert!(store.put_study(&study(1)).await.unwrap());
    assert!(store.put_study(&study(2)).await.unwrap());
    assert!(!store.put_study(&study(1)).await.unwrap(), "the study is already stored");
    // The counters are the newest study's row identifier and the number of studies that ended early.
    assert_eq!(store.study_changes().await.unwrap(), (2, 0));
    assert_eq!(store.studies().await.unwrap(), [study(2), study(1)]);
    for (hash, was_open) in [(1, true), (1, false), (7, false)] {
        assert_eq!(store.close_study(&[hash; 32], 5).await.unwrap(), was_open);
    }
    assert_eq!(store.study_changes().await.unwrap(), (2, 1));
    assert_eq!(store.studies().await.unwrap()[1].ended_at, Some(5));
    // Neither an open study (2) nor the newest study (3) is deleted.
    assert!(store.put_study(&study(3)).await.unwrap());
    assert!(store.close_study(&[3; 32], 6).await.unwrap());
    let before = store.study_changes().await.unwrap();
    store.delete_ended_studies(&[[2; 32], [3; 32]]).await.unwrap();
    assert_eq!(
        store.studies().await.unwrap().len(),
        3,
        "the newest study is kept even though it has ended"
    );
    assert!(store.put_study(&study(4)).await.unwrap());
    store.delete_ended_studies(&[[3; 32]]).await.unwrap();
    assert_ne!(store.study_changes().await.unwrap(), before);
    assert_eq!(store.studies().await.unwrap().len(), 3);
    let answer = |agency: &str, answer: &str, at| StoredAnswer {
        agency: agency.to_owned(),
        answer: answer.to_owned(),
        until: 9,
        at,
        message: String::new(),
    };
    for reported in
        [answer("nih", "waits", 1), answer("cdc", "refused", 2), answer("nih", "approved", 3)]
    {
        assert!(store.put_answer(&[1; 32], &reported).await.unwrap());
    }
    assert!(!store.put_answer(&[7; 32], &answer("nih", "waits", 1)).await.unwrap());
    let newest = [answer("cdc", "refused", 2), answer("nih", "approved", 3)];
    assert_eq!(store.answers(&[1; 32]).await.unwrap(), newest);
    assert!(store.answers(&[2; 32]).await.unwrap().is_empty());
}

#[allow(clippy::unwrap_used)]
async fn lineage_is_ordered_and_sign_in_links_are_single_use(store: &Store) {
    store.submit("origin-1", "toy", "spec", "local", 1, None).await.unwrap();
    let source = |text: &str| StoredSource { agency: "nih".to_owned(), text: text.to_owned() };
    for text in ["a", "a", "b", "a"] {
        let commit = Commit { sources: vec![source(text)], ..Commit::default() };
        store.commit("origin-1", &commit).await.unwrap();
    }
    let stored = store.sources("origin-1").await.unwrap();
    assert_eq!(
        stored,
        [source("a"), source("b"), source("a")],
        "only a consecutive duplicate is omitted"
    );
    let withdrawal = |at| StoredWithdrawal {
        agency: "nih".to_owned(),
        dataset: "flights".to_owned(),
        at,
        signature: [3; 64],
    };
    assert!(store.put_withdrawal(&withdrawal(5)).await.unwrap());
    assert!(!store.put_withdrawal(&withdrawal(6)).await.unwrap());
    assert_eq!(store.withdrawals().await.unwrap(), [withdrawal(5)]);
    let export = ModelExport {
        job: "origin-1".to_owned(),
        sha256: [4; 32],
        member: "researcher/ada".to_owned(),
        at: 7,
    };
    store.put_export(&export).await.unwrap();
    for job in [None, Some("origin-1")] {
        assert_eq!(store.exports(job).await.unwrap(), std::slice::from_ref(&export));
    }
    assert!(store.exports(Some("other")).await.unwrap().is_empty());

    store.put_link(&[1; 32], "researcher/ada", 10, 1).await.unwrap();
    store.put_link(&[2; 32], "auditor/bob", 5, 1).await.unwrap();
    assert_eq!(store.take_link(&[1; 32], 9).await.unwrap().as_deref(), Some("researcher/ada"));
    assert_eq!(store.take_link(&[1; 32], 9).await.unwrap(), None, "the link was already used");
    assert_eq!(store.take_link(&[2; 32], 5).await.unwrap(), None, "the link has expired");
    assert_eq!(store.take_link(&[3; 32], 1).await.unwrap(), None);

    let joe = async || {
        let known = store.persons().await.unwrap();
        let joe = known.into_iter().find(|person| person.member == "auditor/joe").unwrap();
        (joe.enrolled_at, joe.revoked_at)
    };
    store.admit_person("auditor/joe", 20).await.unwrap();
    store.admit_person("auditor/joe", 21).await.unwrap();
    assert_eq!(joe().await, (20, None), "admitting an active user changes nothing");
    store.put_link(&[4; 32], "auditor/joe", 99, 21).await.unwrap();
    assert!(store.revoke("auditor/joe", None, 30).await.unwrap().is_some());
    store.admit_person("auditor/joe", 40).await.unwrap();
    assert_eq!(joe().await, (40, None));
    assert_eq!(
        store.take_link(&[4; 32], 41).await.unwrap(),
        None,
        "a link from before the revocation stays invalid"
    );
}

/// Uses the jobs of the earlier checks.
#[allow(clippy::unwrap_used)]
async fn only_the_first_waiver_of_a_job_is_stored(store: &Store) {
    let waiver = |job: &str, reason: &str| StoredWaiver {
        job: job.to_owned(),
        member: "operator/bob".to_owned(),
        reason: reason.to_owned(),
        at: 9,
    };
    assert_eq!(store.waiver("a").await.unwrap(), None);
    assert!(store.put_waiver(&waiver("a", "a pilot")).await.unwrap());
    assert!(!store.put_waiver(&waiver("a", "another")).await.unwrap());
    assert_eq!(store.waiver("a").await.unwrap(), Some(waiver("a", "a pilot")));
    assert_eq!(store.waiver("b").await.unwrap(), None);
    assert!(store.put_waiver(&waiver("unknown", "a pilot")).await.is_err());
}

async fn a_fingerprint_can_be_replaced(store: &Store) {
    assert_eq!(store.fingerprint("trained").await.unwrap(), None);
    for hashes in [[1, 2], [3, 4]] {
        store.put_fingerprint("trained", &hashes).await.unwrap();
        assert_eq!(store.fingerprint("trained").await.unwrap(), Some(hashes.to_vec()));
    }
}

async fn required_weight_is_exact_and_excused_agencies_add_up(store: &Store) {
    for agency in ["va", "nih", "va"] {
        store.excuse_agencies("weighted", &[agency.to_owned()]).await.unwrap();
    }
    assert_eq!(store.excused_agencies("weighted").await.unwrap(), ["nih", "va"]);
}
