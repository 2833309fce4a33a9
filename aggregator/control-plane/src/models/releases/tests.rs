//! Tests of versions, recalls, restores and entitlement. `tests/tests/training/delivery.rs` runs real nodes.

use std::sync::Arc;

use super::registry::Entry;
use tributary_job::JobSpec;

use super::*;
use crate::fixtures::catalogue::{CARD, parse_card, store_with_agency};
use crate::models::lineage::load_lineage;
use crate::models::lineage::tests::{add_job_with_rounds, store};

async fn states(store: &Store) -> Vec<String> {
    let releases = list(&View::unrestricted(store), None, "").await.unwrap();
    releases.iter().map(|one| format!("{} {} {}", one.job, one.version, one.state())).collect()
}

async fn recall_model(store: &Store, model: &str, reason: &str) -> Result<usize, OperationError> {
    let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "operator/olga");
    Ok(recall(&View::unrestricted(store), model, reason, &actor).await?.len())
}

async fn add(store: &Store, number: i64) {
    let release = Release {
        name: "toy".into(),
        job: format!("job{number}"),
        hash: format!("{number:064x}"),
        listed_at: number,
        finished: true,
        ..Release::default()
    };
    let entry = Entry { release, agencies: [("north".into(), true)].into(), ..Entry::default() };
    Registry::update(store, &|registry| registry.add(entry.clone())).await.unwrap();
}

#[tokio::test]
async fn a_recall_reaches_later_stages_and_heads() {
    let (_dir, store) = store().await;
    let first = add_job_with_rounds(&store, "first", None, &[&["north"]]).await;
    let second = add_job_with_rounds(&store, "second", Some(("first", &first)), &[&["east"]]).await;
    assert_eq!(states(&store).await, ["first 1 superseded", "second 2 current"]);
    for (model, reason) in
        [("first", " "), ("first", "a\nb"), ("toy@current", "bad"), ("toy@3", "bad")]
    {
        recall_model(&store, model, reason).await.unwrap_err();
    }
    check_not_recalled(&store, Some(&second), None).await.unwrap();
    for (id, parent) in [("dependent", Some("second")), ("unrelated", None)] {
        store.submit(id, "toy", "", "local", 9, parent).await.unwrap();
    }
    assert_eq!(recall_model(&store, "first", "wrong labels").await.unwrap(), 2);
    let queue = store.queue().await.unwrap();
    assert_eq!(queue.iter().map(|job| job.id.as_str()).collect::<Vec<_>>(), ["unrelated"]);
    // This job ended during the recall.
    add_job_with_rounds(&store, "third", Some(("second", &second)), &[&["east"]]).await;
    assert_eq!(states(&store).await, ["first 1 recalled", "second 2 recalled", "third 3 recalled"]);
    let head = JobSpec { base_stages: first.stages().unwrap(), ..first.spec().clone() };
    for (spec, parent) in [(&head, None), (first.spec(), Some("second"))] {
        let error = crate::submission::preview(&store, &spec.clone().into(), parent, "local")
            .await
            .unwrap_err();
        assert!(error.to_string().contains("wrong labels"), "{error}");
    }
}

#[tokio::test]
async fn a_returned_list_restores_recalls_and_frees_its_versions() {
    let ((_dir, lost), (_other_dir, restored)) = (store().await, store().await);
    let key = Identity::generate().unwrap();
    for (store, number) in [(&lost, 1), (&lost, 2), (&restored, 1), (&restored, 3)] {
        add(store, number).await;
    }
    recall_model(&lost, "toy@2", "bad").await.unwrap();
    assert_eq!(states(&lost).await, ["job1 1 current", "job2 2 recalled"]);
    let held = follow(&lost, &key, "north", FollowRequest::default()).await.unwrap().list;
    let request = FollowRequest { revision: String::new(), held };
    follow(&restored, &key, "east", request.clone()).await.unwrap_err();
    for _ in 0..2 {
        follow(&restored, &key, "north", request.clone()).await.unwrap();
        assert_eq!(
            states(&restored).await,
            ["job1 1 superseded", "job2 2 recalled", "job3 3 current"]
        );
    }
    assert!(!restored.replace_release_list("stale", "next", "{}").await.unwrap());
}

#[tokio::test]
async fn only_known_and_open_terms_admit_later_members() {
    let (_dir, store) = store().await;
    add_job_with_rounds(&store, "terms", None, &[&["north"]]).await;
    let mut lineage =
        load_lineage(&store, &store.job("terms").await.unwrap().unwrap()).await.unwrap();
    assert!(!listing::admits_later_members(&lineage));
    let mut card = parse_card(CARD, "north", "toy");
    for (modifier, marking, admits) in
        [("NCU", "", true), ("IS:nih", "", false), ("NCU", "CUI", false)]
    {
        (card.terms.modifiers, card.marking) = (vec![modifier.into()], marking.into());
        lineage.datasets.iter_mut().for_each(|used| used.card = Some(card.clone()));
        assert_eq!(listing::admits_later_members(&lineage), admits, "{modifier} {marking}");
    }
    let entry = Entry {
        agencies: [("refused".into(), false)].into(),
        open_after: Some(5),
        ..Entry::default()
    };
    assert!(
        entry.is_for("later", 6) && !entry.is_for("left-out", 5) && !entry.is_for("refused", 6)
    );
}

#[tokio::test]
async fn a_model_with_another_target_supersedes_nothing() {
    let (_dir, store) = store().await;
    for (number, target) in [(1, "back"), (2, "days"), (3, "back")] {
        add(&store, number).await;
        Registry::update_entry(&store, &format!("{number:064x}"), &|entry| {
            entry.target = Some(target.into())
        })
        .await
        .unwrap();
    }
    assert_eq!(states(&store).await, ["job1 1 superseded", "job2 2 current", "job3 3 current"]);
    find(&View::unrestricted(&store), "toy@current").await.unwrap_err();
}

#[tokio::test]
async fn an_agency_that_was_left_out_gains_nothing_by_enrolling_again() {
    // The agency enrols at time 1, and the jobs are submitted at times 0 and 1.
    let (_dir, store) = store_with_agency(&Identity::generate().unwrap()).await;
    let first = add_job_with_rounds(&store, "before", None, &[&["north"]]).await;
    add_job_with_rounds(&store, "after", Some(("before", &first)), &[&["north"]]).await;
    let entries = refresh(&store).await.unwrap().entries.into_iter();
    let entitled = entries.map(|entry| Entry { open_after: Some(1), ..entry }.is_for("nih", 9));
    assert_eq!(entitled.collect::<Vec<_>>(), [true, false]);
}
