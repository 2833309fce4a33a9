//! The order of reservations in offers, and two jobs that wait for each other at nodes which ignore it.

use super::*;

/// Two training jobs are offered. The first agency has accepted the older one, the second the younger one, and each is busy
/// for the other job.
async fn crossed() -> (HubFixture, [u8; 32], [u8; 32]) {
    let (mut scene, older, _) = HubFixture::with_training_and_query().await;
    scene.cancel("short").await;
    scene.refuse(4, older, RefusalCode::NotApproved).await;
    scene.take_frames();
    scene.hub.store.submit("second", "toy", JOB, "local", 3, None).await.unwrap();
    scene.tick().await;
    let [ReceivedFrame::Offer(younger)] = scene.take_frames()[..] else {
        panic!("one offer expected")
    };
    for (agency, (accepted, refused)) in
        [(older, younger), (younger, older)].into_iter().enumerate()
    {
        scene.answer(agency, accepted, JobAnswer::Accepted).await;
        scene.refuse(agency, refused, RefusalCode::Busy).await;
    }
    (scene, older, younger)
}

/// The jobs and ranks of the offers that an agency has got since the last look.
fn offers(scene: &mut HubFixture, agency: usize) -> Vec<([u8; 32], Option<u64>)> {
    let frames = std::iter::from_fn(|| scene.received[agency].try_recv().ok());
    let offer = |frame| match frame {
        ToNode::JobOffer(offer) => Some((JobHash::from_canonical(&offer.manifest).0, offer.rank)),
        _ => None,
    };
    frames.filter_map(offer).collect()
}

#[tokio::test]
async fn the_younger_job_ends_if_nodes_answer_a_second_offer_as_before() {
    let (mut scene, older, younger) = crossed().await;
    scene.tick().await;
    let [(first, Some(later))] = offers(&mut scene, 0)[..] else { panic!("one offer expected") };
    let [(second, Some(earlier))] = offers(&mut scene, 1)[..] else { panic!("one offer expected") };
    assert!((first, second) == (younger, older) && earlier < later);
    scene.tick().await;
    assert_eq!(scene.state("second").await.0, JobState::Training, "the nodes have yet to answer");
    scene.refuse(0, younger, RefusalCode::Busy).await;
    scene.refuse(1, older, RefusalCode::Busy).await;
    scene.tick().await;
    let (state, reason) = scene.state("second").await;
    assert!(state == JobState::Failed && reason.contains("the node of b cannot"), "{reason}");
    assert_eq!(scene.state("long").await.0, JobState::Training);
    assert_eq!(offers(&mut scene, 1), [(older, Some(earlier))]);
}

#[tokio::test]
async fn no_job_ends_if_the_node_gives_way() {
    let (mut scene, older, younger) = crossed().await;
    scene.tick().await;
    scene.refuse(0, younger, RefusalCode::Busy).await;
    scene.refuse(1, younger, RefusalCode::Busy).await;
    scene.answer(1, older, JobAnswer::Accepted).await;
    scene.tick().await;
    for job in ["long", "second"] {
        assert_eq!(scene.state(job).await.0, JobState::Training);
    }
}
