//! Tests of the offers that an agency receives before joining a project and after leaving it. An agency joins by
//! approving the project's *charter*, which is offered like a study.

use tributary_job::JobSpec;
use tributary_wire::control::ProjectChange;
use tributary_wire::session::{StudyAnswer, StudyReply};

use super::*;
use crate::fixtures::projects::actor;

const PROJECT: &str = "name = \"cardio\"\ntitle = \"charter\"\npurpose = \"Find out.\"\nmembers = []\n\
                       datasets = [\"d\"]\nepsilon = 9\nuntil = \"2999-01-01\"";

/// Index of the agency `e`, which joins the project last.
const LAST_AGENCY: usize = AGENCIES.len() - 1;

impl HubFixture {
    /// Returns the titles of the studies that an agency has received since the last call, and "job" for each job.
    fn offers(&mut self, agency: usize) -> Vec<String> {
        let frames = std::iter::from_fn(|| self.received[agency].try_recv().ok());
        let title = |frame| match frame {
            ToNode::StudyOffer(offer) => {
                Some(Study::from_canonical(&String::from_utf8(offer.study).unwrap()).unwrap().title)
            }
            ToNode::JobOffer(_) => Some("job".to_owned()),
            _ => None,
        };
        frames.filter_map(title).collect()
    }

    async fn answer_study(&mut self, agency: usize, study: [u8; 32], answer: StudyAnswer) {
        let until = if answer == StudyAnswer::Approved { 4_000_000_000 } else { 0 };
        let frame =
            FromNode::StudyReply(StudyReply { study, answer, until, message: Default::default() });
        let (id, agency) = (agency as u64 + 1, AGENCIES[agency].to_owned());
        self.hub.on_session(FromSession::Frame { id, agency, frame }).await.unwrap();
        self.tick().await;
    }

    async fn request_study(&mut self, title: &str) -> [u8; 32] {
        let project = Some("cardio".to_owned());
        let study = Study { title: title.into(), dataset: "d".into(), project, ..study() };
        let text = study.to_canonical().unwrap();
        let (hash, submitter) = (study_digest(text.as_bytes()).0, "researcher/ada".to_owned());
        let stored = StoredStudy { hash, text, submitter, at: 3, ended_at: None };
        self.hub.store.put_study(&stored).await.unwrap();
        self.tick().await;
        hash
    }
}

#[tokio::test]
async fn project_studies_and_jobs_are_offered_only_to_member_agencies() {
    let (mut fixture, ..) = HubFixture::with_training_and_query().await;
    // Cancel the fixture's training job and query.
    for job in ["long", "short"] {
        fixture.cancel(job).await;
    }
    let (store, create) = (fixture.hub.store.clone(), ProjectChange::Create(PROJECT.to_owned()));
    tributary_control_plane::projects::change(&store, create, "local", &actor()).await.unwrap();
    let charter = store.studies().await.unwrap()[0].hash;
    let first = fixture.request_study("first").await;
    let job = format!("project = \"cardio\"\nstudy = \"{}\"\n{}", hex::encode(first), query());
    store.submit("next", "query-toy", &job, "local", 3, None).await.unwrap();
    for agency in 0..LAST_AGENCY {
        fixture.answer_study(agency, charter, StudyAnswer::Approved).await;
    }
    assert_eq!(fixture.offers(0), ["charter", "first"]);
    assert_eq!(fixture.offers(LAST_AGENCY), ["charter"]);
    for answer in [StudyAnswer::Waits, StudyAnswer::Refused] {
        fixture.answer_study(LAST_AGENCY, charter, answer).await;
        assert!(fixture.offers(LAST_AGENCY).is_empty());
        assert!(fixture.state("next").await.1.starts_with("waiting for e to join project cardio"));
    }
    let spec = JobSpec::from_toml(&job).unwrap();
    // Ahead of a job offer, a project member (`a`) is offered the charter and the study, and a non-member (`e`) only
    // the charter.
    let offers_before_job = |agency| fixture.hub.studies.offers_for(&spec, agency).len();
    assert_eq!((offers_before_job("a"), offers_before_job("e")), (2, 1));
    fixture.answer_study(LAST_AGENCY, first, StudyAnswer::Approved).await;
    assert!(
        store.answers(&first).await.unwrap().is_empty(),
        "an answer to a study that was never offered must be ignored"
    );

    fixture.answer_study(LAST_AGENCY, charter, StudyAnswer::Approved).await;
    // Once the agency has joined the project, it is offered the study `first`. The charter and the study are then sent
    // again, as before every job offer.
    assert_eq!(fixture.offers(LAST_AGENCY), ["first", "charter", "first", "job"]);
    fixture.answer_study(LAST_AGENCY, first, StudyAnswer::Approved).await;
    fixture.cancel("next").await;

    // The agency leaves the project while it is disconnected from the aggregator.
    fixture.hub = hub(store.clone(), &fixture.identity);
    fixture.request_study("second").await;
    fixture.connect(&[]).await;
    for study in [charter, first] {
        fixture.answer_study(LAST_AGENCY, study, StudyAnswer::Refused).await;
    }
    let mut offers = fixture.offers(LAST_AGENCY);
    offers.sort();
    assert_eq!(offers, ["charter", "first"]);
    assert_eq!(store.answers(&first).await.unwrap()[0].answer, "refused");

    store.submit("late", "query-toy", &job, "local", 4, None).await.unwrap();
    store.close_project("cardio", 5).await.unwrap();
    fixture.tick().await;
    assert_eq!(
        fixture.state("late").await,
        (JobState::Failed, "project cardio has ended".to_owned())
    );
}
