//! Conformance checks for the jobs and studies of revoked members.

use super::certificate;
use crate::access::revoked_members::{OrphanedWork, member_of};
use crate::{JobState, Store, StoreError, StoredStudy};

#[allow(clippy::unwrap_used)]
pub(super) async fn reused_name_inherits_no_jobs_or_studies(store: &Store) {
    let study = |number: u8| StoredStudy {
        hash: [number; 32],
        text: String::new(),
        submitter: "researcher/eve".to_owned(),
        at: 1,
        ended_at: None,
    };
    let enrol = async |token: u8, key: u8, now| {
        store.put_token(&[token; 32], "researcher/eve", 900).await.unwrap();
        let certificate = certificate("researcher/eve", key, None);
        store.enrol(&[token; 32], None, &certificate, now).await.unwrap().unwrap();
    };
    enrol(0x51, 0xa0, 100).await;
    for id in ["eve-1", "eve-2", "eve-3"] {
        store.submit(id, "toy", "spec", "researcher/eve", 100, None).await.unwrap();
    }
    let done = crate::Commit { state: Some((JobState::Done, "all".into())), ..Default::default() };
    store.commit("eve-1", &done).await.unwrap();
    assert!(store.put_study(&study(0x61)).await.unwrap());
    let changes_before = store.study_changes().await.unwrap();

    // The name is revoked and reassigned within the same second.
    let orphaned =
        store.revoke("researcher/eve", Some(("eve is gone", "gone")), 200).await.unwrap();
    let waiting_job = |id: &str| (id.to_owned(), JobState::Waiting);
    let expected = OrphanedWork {
        jobs: vec![waiting_job("eve-2"), waiting_job("eve-3")],
        studies: vec![[0x61; 32]],
    };
    assert_eq!(orphaned, Some(expected));
    // The first counter tracks new studies, and the second counts the studies that ended early.
    assert_eq!(store.study_changes().await.unwrap(), (changes_before.0, changes_before.1 + 1));
    let refused = store.submit("eve-4", "toy", "spec", "researcher/eve", 200, None).await;
    assert!(
        matches!(refused, Err(StoreError::MemberRevoked(member)) if member == "researcher/eve")
    );
    assert!(!store.put_study(&study(0x62)).await.unwrap());
    enrol(0x52, 0xa1, 200).await;
    store.submit("eve-5", "toy", "spec", "researcher/eve", 200, None).await.unwrap();
    for (id, state, reason) in [
        ("eve-1", JobState::Done, "all"),
        ("eve-2", JobState::Failed, "eve is gone"),
        ("eve-5", JobState::Waiting, ""),
    ] {
        let job = store.job(id).await.unwrap().unwrap();
        assert_eq!((job.state, job.reason.as_str()), (state, reason), "{id}");
        assert_eq!(job.reason_code.as_deref(), (id == "eve-2").then_some("gone"), "{id}");
        let is_owned = job.submitter == "researcher/eve";
        assert_eq!(
            (is_owned, member_of(&job.submitter)),
            (id == "eve-5", "researcher/eve"),
            "{id}"
        );
    }
    let stored = store.studies().await.unwrap();
    let stored = stored.iter().find(|study| study.hash == [0x61; 32]).unwrap();
    let revoked_name = "researcher/eve (revoked 1970-01-01)";
    assert_eq!((stored.submitter.as_str(), stored.ended_at), (revoked_name, Some(200)));

    // Revoke the second user with this name, one day later. Passing `None` instead of a failure reason lets this user's
    // job continue.
    let orphaned = store.revoke("researcher/eve", None, 90_000).await.unwrap().unwrap();
    assert_eq!((orphaned.jobs, orphaned.studies), (vec![waiting_job("eve-5")], vec![]));
    let job = store.job("eve-5").await.unwrap().unwrap();
    assert_eq!(job.submitter, "researcher/eve (revoked 1970-01-02)");
    assert_eq!(job.state, JobState::Waiting);
}
