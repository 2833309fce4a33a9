//! Tests of the offers that an agency receives before joining a project and after leaving it.

use tributary_job::JobSpec;
use tributary_wire::control::ProjectChange;
use tributary_wire::session::{StudyAnswer, StudyReply};

use super::*;
use crate::fixtures::projects::actor;

const PROJECT: &str = "name = \"cardio\"\ntitle = \"charter\"\npurpose = \"Find out.\"\nmembers = []\n\
                       datasets = [\"d\"]\nepsilon = 9\nuntil = \"2999-01-01\"";

/// The agency that is slow to join.
const LAST: usize = AGENCIES.len() - 1;

impl HubFixture {
    /// Titles of the studies that an agency has got since the last look, and "job" for each job.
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

    async fn say(&mut self, agency: usize, study: [u8; 32], answer: StudyAnswer) {
        let until = if answer == StudyAnswer::Approved { 4_000_000_000 } else { 0 };
        let frame =
            FromNode::StudyReply(StudyReply { study, answer, until, message: Default::default() });
        let (id, agency) = (agency as u64 + 1, AGENCIES[agency].to_owned());
        self.hub.on_session(FromSession::Frame { id, agency, frame }).await.unwrap();
        self.tick().await;
    }

    async fn request(&mut self, title: &str) -> [u8; 32] {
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
async fn an_agency_gets_studies_and_jobs_of_a_project_only_while_it_is_in() {
    let (mut scene, ..) = HubFixture::with_training_and_query().await;
    for job in ["long", "short"] {
        scene.cancel(job).await;
    }
    let (store, create) = (scene.hub.store.clone(), ProjectChange::Create(PROJECT.to_owned()));
    tributary_control_plane::projects::change(&store, create, "local", &actor()).await.unwrap();
    let charter = store.studies().await.unwrap()[0].hash;
    let first = scene.request("first").await;
    let job = format!("project = \"cardio\"\nstudy = \"{}\"{QUESTION}", hex::encode(first));
    store.submit("next", "query-toy", &job, "local", 3, None).await.unwrap();
    for agency in 0..LAST {
        scene.say(agency, charter, StudyAnswer::Approved).await;
    }
    assert_eq!(scene.offers(0), ["charter", "first"]);
    assert_eq!(scene.offers(LAST), ["charter"]);
    for answer in [StudyAnswer::Waits, StudyAnswer::Refused] {
        scene.say(LAST, charter, answer).await;
        assert!(scene.offers(LAST).is_empty());
        assert!(scene.state("next").await.1.starts_with("waiting for e to join project cardio"));
    }
    let spec = JobSpec::from_toml(&job).unwrap();
    let before_job = |agency| scene.hub.studies.offers_for(&spec, agency).len();
    assert_eq!((before_job("a"), before_job("e")), (2, 1));
    scene.say(LAST, first, StudyAnswer::Approved).await;
    assert!(store.answers(&first).await.unwrap().is_empty(), "it was not asked");

    scene.say(LAST, charter, StudyAnswer::Approved).await;
    assert_eq!(scene.offers(LAST), ["first", "charter", "first", "job"]);
    scene.say(LAST, first, StudyAnswer::Approved).await;
    scene.cancel("next").await;

    // The agency leaves the project while it is disconnected from the aggregator.
    scene.hub = hub(store.clone(), &scene.identity);
    scene.request("second").await;
    scene.connect(&[]).await;
    for study in [charter, first] {
        scene.say(LAST, study, StudyAnswer::Refused).await;
    }
    let mut offers = scene.offers(LAST);
    offers.sort();
    assert_eq!(offers, ["charter", "first"]);
    assert_eq!(store.answers(&first).await.unwrap()[0].answer, "refused");

    store.submit("late", "query-toy", &job, "local", 4, None).await.unwrap();
    store.close_project("cardio", 5).await.unwrap();
    scene.tick().await;
    assert_eq!(scene.state("late").await, (JobState::Failed, "project cardio is over".to_owned()));
}
