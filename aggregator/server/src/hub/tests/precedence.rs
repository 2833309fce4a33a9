//! Tests of job ranks in offers. The rank tells a node which job may reserve
//! privacy budget and a training slot first: the job with the lower rank.

use super::*;

/// Offers two training jobs that deadlock. The first agency accepts the older job, the second agency accepts the
/// younger job, and each refuses the other job with the code `Busy`. Returns the fixture and the hashes of the older
/// job (`long`) and the younger job (`second`).
async fn deadlocked_jobs() -> (HubFixture, [u8; 32], [u8; 32]) {
    let (mut fixture, older, _) = HubFixture::with_training_and_query().await;
    // `short` is the fixture's query, which these tests do not need.
    fixture.cancel("short").await;
    fixture.refuse(4, older, RefusalCode::NotApproved).await;
    fixture.take_frames();
    fixture.hub.store.submit("second", "toy", JOB, "local", 3, None).await.unwrap();
    fixture.tick().await;
    let [ReceivedFrame::Offer(younger)] = fixture.take_frames()[..] else {
        panic!("one offer expected")
    };
    for (agency, (accepted, refused)) in
        [(older, younger), (younger, older)].into_iter().enumerate()
    {
        fixture.answer(agency, accepted, JobDecision::Accepted).await;
        fixture.refuse(agency, refused, RefusalCode::Busy).await;
    }
    (fixture, older, younger)
}

/// Returns the job hashes and ranks of the offers that an agency has received since the last call.
fn offers(fixture: &mut HubFixture, agency: usize) -> Vec<([u8; 32], Option<u64>)> {
    let frames = std::iter::from_fn(|| fixture.received[agency].try_recv().ok());
    let offer = |frame| match frame {
        ToNode::JobOffer(offer) => Some((JobHash::from_canonical(&offer.manifest).0, offer.rank)),
        _ => None,
    };
    frames.filter_map(offer).collect()
}

#[tokio::test]
async fn no_job_ends_if_a_node_releases_its_reservation() {
    let (mut fixture, older, younger) = deadlocked_jobs().await;
    fixture.tick().await;
    fixture.refuse(0, younger, RefusalCode::Busy).await;
    // The second agency withdraws its acceptance of the younger job, and accepts the older job instead.
    fixture.refuse(1, younger, RefusalCode::Busy).await;
    fixture.answer(1, older, JobDecision::Accepted).await;
    fixture.tick().await;
    for job in ["long", "second"] {
        assert_eq!(fixture.state(job).await.0, JobState::Training);
    }
}

#[tokio::test]
async fn job_that_awaits_a_late_steward_is_held_and_gives_way_to_later_jobs() {
    let (mut fixture, held, _) = HubFixture::with_training_and_query().await;
    fixture.hub.limits = Limits::new(std::num::NonZeroUsize::new(1), None);
    fixture.cancel("short").await;
    for agency in 0..AGENCIES.len() - 1 {
        fixture.answer(agency, held, JobDecision::Accepted).await;
    }
    fixture.refuse(4, held, RefusalCode::NotApproved).await;
    fixture.hub.store.submit("second", "toy", JOB, "local", 3, None).await.unwrap();
    fixture.tick().await;
    assert_eq!(fixture.state("second").await.0, JobState::Waiting);
    fixture.take_frames();
    fixture.hub.jobs[0].send(Command::AdvanceClock(Duration::from_secs(61)));
    fixture.tick().await;
    fixture.tick().await;
    for job in ["long", "second"] {
        assert_eq!(fixture.state(job).await.0, JobState::Training);
    }
    let [(first, Some(held_rank)), (_, Some(later_rank))] = offers(&mut fixture, 0)[..] else {
        panic!("two offers expected")
    };
    assert!(first == held && held_rank > later_rank);
}

#[tokio::test]
async fn users_hold_survives_a_restart() {
    let (mut fixture, job, _) = HubFixture::with_training_and_query().await;
    fixture.cancel("short").await;
    assert!(fixture.hub.store.hold("long", true).await.unwrap());
    fixture.hub = hub(fixture.hub.store.clone(), &fixture.identity);
    fixture.tick().await;
    fixture.connect(&[]).await;
    fixture.take_frames();
    fixture.all_accept(job).await;
    fixture.tick().await;
    assert_eq!(fixture.take_frames(), []);
    assert!(fixture.hub.store.hold("long", false).await.unwrap());
    fixture.tick().await;
    assert_eq!(fixture.take_frames().last(), Some(&ReceivedFrame::KeyAgreement(job)));
}
