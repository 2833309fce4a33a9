//! Tests of versions, recalls, restores and entitlement. `tests/tests/training/delivery/` runs real nodes.

use std::sync::Arc;

use super::registry::Entry;
use tributary_job::JobSpec;
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_model_files::release_list::{Outputs, ReleaseList};
use tributary_secagg::Identity;
use tributary_store::{Store, StoredStudy};
use tributary_wire::v1::FollowRequest;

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

async fn promote_model(store: &Store, model: &str) -> Result<Vec<Release>, OperationError> {
    let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "operator/olga");
    promote(&View::unrestricted(store), model, &actor).await
}

fn request(held: Vec<u8>) -> FollowRequest {
    FollowRequest { revision: String::new(), held, manifest_version: MANIFEST_VERSION }
}

async fn add(store: &Store, number: i64) {
    add_changed(store, number, |_| ()).await;
}

async fn add_changed(store: &Store, number: i64, change: fn(&mut Entry)) {
    let release = Release {
        name: "toy".into(),
        job: format!("job{number}"),
        hash: format!("{number:064x}"),
        listed_at: number,
        finished: true,
        ..Release::default()
    };
    let mut entry =
        Entry { release, agencies: [("north".into(), true)].into(), ..Entry::default() };
    change(&mut entry);
    Registry::update(store, &|registry| registry.add(entry.clone())).await.unwrap();
}

#[tokio::test]
async fn a_recall_reaches_a_job_that_compares_the_model() {
    let (_dir, store) = store().await;
    let first = add_job_with_rounds(&store, "first", None, &[&["north"]]).await;
    assert_eq!(states(&store).await, ["first 1 current"]);
    let (mut next, model) = (first.spec().clone(), &first.spec().model);
    next.compared_with = tributary_job::describe_compared(&first.hash().to_string(), model, model);
    check_not_recalled(&store, None, Some(&next)).await.unwrap();
    recall_model(&store, "first", "bad").await.unwrap();
    check_not_recalled(&store, None, Some(&next)).await.unwrap_err();
}

#[tokio::test]
async fn a_recall_reaches_later_stages_and_heads() {
    let (_dir, store) = store().await;
    let first = add_job_with_rounds(&store, "first", None, &[&["north"]]).await;
    let second = add_job_with_rounds(&store, "second", Some(("first", &first)), &[&["east"]]).await;
    assert_eq!(states(&store).await, ["first 1 current", "second 2 candidate"]);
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
    let held = follow(&lost, &key, "north", request(Vec::new())).await.unwrap().list;
    let request = request(held);
    follow(&restored, &key, "east", request.clone()).await.unwrap_err();
    for _ in 0..2 {
        follow(&restored, &key, "north", request.clone()).await.unwrap();
        assert_eq!(
            states(&restored).await,
            ["job1 1 current", "job2 2 recalled", "job3 3 candidate"]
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
async fn only_a_finished_model_that_is_not_recalled_can_be_promoted() {
    let (_dir, store) = store().await;
    add(&store, 1).await;
    for model in ["", "toy", "toy@2"] {
        promote_model(&store, model).await.unwrap_err();
    }
    promote_model(&store, "toy@current").await.unwrap();
    add(&store, 2).await;
    add(&store, 3).await;
    add_changed(&store, 4, |entry| entry.release.finished = false).await;
    recall_model(&store, "toy@3", "bad").await.unwrap();
    for (model, state) in [("toy@3", "recalled since"), ("toy@4", "is unfinished")] {
        let error = promote_model(&store, model).await.unwrap_err().to_string();
        assert!(error.contains(state), "{error}");
    }
    let expected = ["job1 1 current", "job2 2 candidate", "job3 3 recalled", "job4 4 unfinished"];
    assert_eq!(states(&store).await, expected);
}

#[tokio::test]
async fn a_restore_undoes_neither_a_promotion_nor_a_rollback() {
    let ((_dir, lost), (_other_dir, restored)) = (store().await, store().await);
    let key = Identity::generate().unwrap();
    for (store, number) in [(&lost, 1), (&lost, 2), (&restored, 1), (&restored, 2)] {
        add(store, number).await;
    }
    let mut signed = Vec::new();
    for model in ["toy@1", "toy@2", "toy@1"] {
        promote_model(&lost, model).await.unwrap();
        signed.push(follow(&lost, &key, "north", request(Vec::new())).await.unwrap().list);
    }
    add(&lost, 3).await;
    signed.push(follow(&lost, &key, "north", request(Vec::new())).await.unwrap().list);

    let read = |list: &[u8]| ReleaseList::from_signed(list, key.verifying_key(), "north").unwrap();
    // The newest list comes first, and then one of a node that missed the rollback.
    for held in [&signed[3], &signed[1]] {
        let reply = follow(&restored, &key, "north", request(held.clone())).await.unwrap();
        assert!(read(&reply.list).covers(&read(held)));
        assert_eq!(
            states(&restored).await,
            ["job1 1 current", "job2 2 superseded", "job3 3 candidate"]
        );
    }
    // A clock that was set back does not reorder the decisions.
    Registry::update(&restored, &|registry| registry.promote(&format!("{:064x}", 3), 0, ""))
        .await
        .unwrap();
    assert_eq!(states(&restored).await[2], "job3 3 current");
}

#[tokio::test]
async fn an_upgrade_keeps_the_current_version() {
    // Each version has a target, its successor in the stored list, and whether it is recalled.
    for (stored, expected) in [
        (
            [("yes", Some(3), false), ("no", Some(3), false), ("no", None, false)],
            ["job1 1 superseded", "job2 2 superseded", "job3 3 current"],
        ),
        (
            [("yes", None, false), ("no", None, true), ("no", None, true)],
            ["job1 1 current", "job2 2 recalled", "job3 3 recalled"],
        ),
        // These names were ambiguous.
        (
            [("back", Some(3), false), ("died", None, false), ("back", None, false)],
            ["job1 1 superseded", "job2 2 candidate", "job3 3 current"],
        ),
        (
            [("back", None, false), ("died", Some(3), false), ("died", None, false)],
            ["job1 1 current", "job2 2 candidate", "job3 3 candidate"],
        ),
    ] {
        let (_dir, store) = store().await;
        for number in 1..=3 {
            add(&store, number).await;
        }
        let mut old = Registry::load(&store).await.unwrap();
        for (entry, (_, successor, is_recalled)) in old.entries.iter_mut().zip(stored) {
            let text = String::new;
            // Earlier releases had no candidates.
            entry.release.candidate = false;
            entry.release.superseded_by = successor;
            entry.release.recall =
                is_recalled.then(|| Recall { job: text(), date: text(), reason: text() });
        }
        let text = serde_json::to_string(&old).unwrap();
        assert!(store.replace_release_list(&old.revision, "old", &text).await.unwrap());
        for (release, (target, ..)) in old.releases().zip(stored) {
            Registry::update(&store, &|registry| registry.add_target(&release.hash, target))
                .await
                .unwrap();
        }
        assert_eq!(states(&store).await, expected, "{stored:?}");
    }
}

fn outputs(names: &str) -> Outputs {
    Outputs::new(names.chars().map(|name| (name.to_string(), Some(String::new()))).collect())
}

#[tokio::test]
async fn stored_versions_get_their_columns_and_a_recall_still_returns_to_them() {
    let (_dir, store) = store().await;
    add_job_with_rounds(&store, "first", None, &[&["north"]]).await;
    let hash = refresh(&store).await.unwrap().entries[0].release.hash.clone();
    Registry::update_entry(&store, &hash, &|entry| entry.release.outputs = None).await.unwrap();
    let listed = refresh(&store).await.unwrap().entries.remove(0).release;
    let same = Release { hash: format!("{:064x}", 2), job: "job2".into(), ..listed };
    let entry = Entry { release: same, ..Entry::default() };
    Registry::update(&store, &|registry| registry.add(entry.clone())).await.unwrap();
    add_changed(&store, 3, |entry| entry.release.outputs = Some(outputs("x"))).await;
    promote_model(&store, "toy@2").await.unwrap();
    assert_eq!(states(&store).await, ["first 1 superseded", "job2 2 current", "job3 3 candidate"]);
    recall_model(&store, "toy@2", "bad").await.unwrap();
    assert_eq!(states(&store).await[0], "first 1 current");
}

#[tokio::test]
async fn an_upgrade_keeps_the_version_to_which_a_recall_has_returned() {
    let (_dir, store) = store().await;
    add(&store, 1).await;
    add(&store, 2).await;
    promote_model(&store, "toy@2").await.unwrap();
    recall_model(&store, "toy@2", "bad").await.unwrap();
    for (number, names) in [(1, "ab"), (2, "bc")] {
        let (hash, outputs) = (format!("{number:064x}"), outputs(names));
        Registry::update(&store, &|registry| registry.add_outputs(&hash, &outputs)).await.unwrap();
    }
    assert_eq!(states(&store).await, ["job1 1 current", "job2 2 recalled"]);
    assert!(refresh(&store).await.unwrap().entries[0].release.outputs.is_some());
}

#[tokio::test]
async fn a_returned_list_has_no_column_names_but_still_protects_the_columns() {
    let ((_dir, lost), (_other_dir, restored)) = (store().await, store().await);
    let key = Identity::generate().unwrap();
    add_changed(&lost, 1, |entry| entry.release.outputs = Some(outputs("ab"))).await;
    let held = follow(&lost, &key, "north", request(Vec::new())).await.unwrap().list;
    let list = ReleaseList::from_signed(&held, key.verifying_key(), "north").unwrap();
    assert_eq!(list.releases[0], list.releases[0].clone().without_column_names());
    follow(&restored, &key, "north", request(held)).await.unwrap();
    // A recall returns to version 1 only from a version that keeps its columns.
    add_changed(&restored, 2, |entry| entry.release.outputs = Some(outputs("abc"))).await;
    add_changed(&restored, 3, |entry| entry.release.outputs = Some(outputs("ba"))).await;
    for (model, first) in [("toy@2", "job1 1 current"), ("toy@3", "job1 1 superseded")] {
        promote_model(&restored, model).await.unwrap();
        recall_model(&restored, model, "bad").await.unwrap();
        assert_eq!(states(&restored).await[0], first);
    }
}

#[tokio::test]
async fn an_archived_model_cannot_be_promoted() {
    let (_dir, store) = store().await;
    add_job_with_rounds(&store, "first", None, &[&["north"]]).await;
    assert_eq!(states(&store).await, ["first 1 current"]);
    let length = store.job_log_length("first").await.unwrap();
    let summary = r#"{"at":5,"folder":"archive","head":null,"rounds":1,"attendance":{}}"#;
    assert!(store.archive_job("first", length, summary, 5).await.unwrap());
    let error = promote_model(&store, "first").await.unwrap_err().to_string();
    assert!(error.contains("tributary job unarchive first"), "{error}");
    assert!(refresh(&store).await.unwrap().releases().all(|one| one.promotion.is_none()));
}

#[tokio::test]
async fn a_study_widens_delivery_only_if_its_request_said_so() {
    let (_dir, store) = store().await;
    let (text, submitter) = ("{}".to_owned(), "local".to_owned());
    let study = StoredStudy { hash: [1; 32], text, submitter, at: 1, ended_at: None };
    store.put_study(&study).await.unwrap();
    let (new, unknown) = (hex::encode([1u8; 32]), hex::encode([2u8; 32]));
    for (study, expected) in [(None, true), (Some(new), true), (Some(unknown), false)] {
        let were_named = listing::were_recipients_named(&store, study.as_deref()).await.unwrap();
        assert_eq!(were_named, expected, "{study:?}");
    }
}

#[tokio::test]
async fn an_agency_keeps_its_version_unless_it_is_entitled_to_the_next_and_can_read_it() {
    let (_dir, store) = store_with_agency(&Identity::generate().unwrap()).await;
    add_changed(&store, 1, |entry| entry.agencies = [("nih".into(), true)].into()).await;
    add_changed(&store, 2, |entry| {
        (entry.open_after, entry.needs_version) = (Some(0), MANIFEST_VERSION)
    })
    .await;
    add_changed(&store, 3, |entry| entry.agencies.extend([("nih".into(), false)])).await;
    for model in ["toy@2", "toy@3"] {
        promote_model(&store, model).await.unwrap();
    }
    let registry = refresh(&store).await.unwrap();
    for (manifest_version, kept) in [(0, 1), (MANIFEST_VERSION, 2)] {
        let list = select_for(&store, &registry, "nih", manifest_version).await.unwrap();
        let current = list.current("toy").unwrap();
        assert_eq!((current.version, current.withheld), (kept, Some(3)));
    }
    let hashes = registry.releases().map(|release| release.hash.clone()).collect();
    assert_eq!(registry.find_left_out(&hashes), [("nih".into(), false)].into());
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
