//! Tests which jobs may run with and without a study, for each way in which the two cases differ.

use tributary_job::card::CardSpec;
use tributary_job::catalogue::StudyRequester;
use tributary_job::spec::PrivacyMode;
use tributary_job::{JobSpec, Operation};
use tributary_secagg::Identity;

use super::*;
use crate::consent::{Approval, Decision, judge_job};
use crate::fixtures::JOB;
use crate::fixtures::questions::{card_for, card_with};
use crate::policy::Approval as Rules;

const STUDY: &str = "77ab77ab77ab77ab";

/// All that a verdict depends on.
struct Scene {
    policy: Policy,
    consent: Consent,
    spec: JobSpec,
    terms: CardTerms,
    /// Columns of the card; `None`: those that the job reads.
    shown: Option<&'static str>,
    committed: Option<f64>,
    now: &'static str,
    version: &'static str,
    jane: Identity,
}

fn study() -> Study {
    let text = "title = \"Delays\"\npurpose = \"Find out when they begin.\"\ndataset = \"d\"\n\
                operations = [\"statistics\", \"training\"]\nepsilon = 1.0\nuntil = \"2026-06-30\"\n";
    let requester = StudyRequester { by: "researcher/ada".into(), on: "2026-01-01".into() };
    Study::from_toml(text, requester).unwrap()
}

fn terms(permission: &str, modifiers: &[&str]) -> CardTerms {
    let modifiers = modifiers.iter().map(|code| (*code).to_owned()).collect();
    Ok(Some(Terms { permission: permission.to_owned(), modifiers }))
}

/// Returns a job whose study is undecided, at an agency that requires a steward's approval.
fn scene() -> Scene {
    let jane = Identity::generate().unwrap();
    let stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
    let approval = Rules { stewards, ..Rules::default() };
    let consent = Consent {
        stewards: [("jane".to_owned(), jane.verifying_key())].into(),
        studies: [(STUDY.to_owned(), study())].into(),
        ..Consent::default()
    };
    let mut spec = JobSpec::from_toml(JOB).unwrap();
    spec.study = Some(STUDY.to_owned());
    Scene {
        policy: Policy { approval, ..crate::fixtures::policy() },
        consent,
        spec,
        terms: terms("GRU", &["NCU"]),
        shown: None,
        committed: Some(1.0),
        now: "2026-03-01T12:00:00Z",
        version: "v1",
        jane,
    }
}

impl Scene {
    /// Approves the job or study with this hash for one version of a dataset.
    fn approve(&mut self, hash: &str, (dataset, version): (&str, &str)) {
        let times = ("2026-03-01T11:00:00Z", "2026-04-01T00:00:00Z");
        let approval = Approval::new(("a", hash), (dataset, version), "jane", times);
        let approval = approval.sign(&self.jane).unwrap();
        self.consent.decide(hash, Decision::Approved { approval });
    }

    fn approved() -> Self {
        let mut scene = scene();
        scene.approve(STUDY, ("d", "v1"));
        assert!(matches!(scene.verdict(), Verdict::Granted(ApprovalBasis::Study { .. })));
        scene
    }

    /// Returns a scene whose policy requires no approval.
    fn without_required_approval() -> Self {
        let mut scene = scene();
        scene.policy.approval = Rules::not_required();
        scene
    }

    fn verdict(&self) -> Verdict {
        let case = JobCase {
            agency: "a",
            job: "j",
            spec: &self.spec,
            releases: &[Operation::Statistics, Operation::Training],
            epsilon: Some(0.5),
            rounds: 4,
            yearly_epsilon: &|| None,
            now: parse_time(self.now),
            dataset_version: &|| Ok(self.version.to_owned()),
            card: &|| self.card(),
            study_epsilon: &|_| self.committed,
        };
        judge_job(&self.policy, &self.consent, &case)
    }

    /// The card that has these terms, and shows what the job reads.
    fn card(&self) -> CardLookup {
        let terms = self.terms.clone()?;
        let card = self.shown.map_or_else(|| card_for(&self.spec), card_with);
        Ok(terms.map(|terms| DatasetCard { terms, ..card }))
    }

    /// Returns the status of the study itself.
    fn status(&self) -> StudyStatus {
        let case = StudyCase {
            agency: "a",
            hash: STUDY,
            study: &self.consent.studies[STUDY],
            terms: &self.terms,
            now: parse_time(self.now),
            dataset_version: &|| Ok(self.version.to_owned()),
            with_networks: false,
        };
        study_status(&self.policy.approval, &self.consent, &case)
    }

    /// The verdict in a word, and its reason.
    fn verdict_summary(&self) -> (&'static str, String) {
        match self.verdict() {
            Verdict::Granted(grounds) => ("granted", grounds.to_string()),
            Verdict::Pending(why) => ("waits", why),
            Verdict::Unreadable(why) => ("unreadable", why),
            Verdict::Refused(why) => ("refused", why),
            Verdict::Excluded(why) => ("excluded", why),
            Verdict::NotCovered(why) => ("not covered", why),
            Verdict::OutsideProject(why) => ("outside", why),
            Verdict::HiddenColumn(why) => ("concealed", why),
        }
    }

    fn expect(&self, expected_verdict: &str, reason_part: &str) {
        let (verdict, why) = self.verdict_summary();
        assert!(
            verdict == expected_verdict && why.contains(reason_part),
            "{expected_verdict}, {reason_part:?}: {verdict}: {why}"
        );
    }
}

/// A change to the fixture, the expected verdict, and a substring of its reason.
type Expected = (fn(&mut Scene), &'static str, &'static str);

#[test]
fn an_approved_study_covers_its_own_jobs_alone() {
    let change: [Expected; 11] = [
        (|_| {}, "granted", "its study 77ab77ab77ab is approved by jane"),
        (|s| s.spec.study = Some("88cd".into()), "not covered", "not known here"),
        (|s| s.consent.studies.clear(), "not covered", "not known here"),
        (|s| s.spec.dataset = "e".into(), "not covered", "about the dataset d, not e"),
        (|s| study_of(s).operations.truncate(1), "not covered", "does not cover training"),
        (|s| s.spec.privacy.mode = PrivacyMode::None, "not covered", "without differential"),
        (|s| s.committed = Some(1.001), "not covered", "may spend epsilon 1 of the budget of d"),
        (|s| s.committed = None, "granted", "jane"),
        (|s| study_of(s).until = "2026-02-28".into(), "not covered", "last day was 2026-02-28"),
        (|s| study_of(s).commercial = true, "excluded", "NCU: no commercial use"),
        (|s| s.version = "v2", "waits", "approve the study again"),
    ];
    for (change, expected_verdict, reason_part) in change {
        let mut scene = Scene::approved();
        change(&mut scene);
        scene.expect(expected_verdict, reason_part);
    }
}

/// The steward who approved the study has not seen the network.
#[test]
fn custom_network_waits_unless_the_study_approval_covers_it() {
    let text =
        include_str!("../../../../../proto/job/src/family/graph/samples/table-transformer.toml");
    let (dataset, study) = ("d".to_owned(), Some(STUDY.to_owned()));
    let spec = JobSpec { dataset, study, ..JobSpec::from_toml(text).unwrap() };
    let mut scene = Scene { spec: spec.clone(), ..Scene::approved() };
    scene.expect("waits", "waits for jane: `agency-node study show j`; the job uses");
    scene.approve("j", ("d", "v1"));
    scene.expect("granted", "approved by jane");
    // The same as without a study, if the policy requires no approval.
    Scene { spec, ..Scene::without_required_approval() }.expect("granted", "requires no approval");

    scene.consent.approvals.remove("j");
    let approval = scene.consent.approvals_of(STUDY).next().unwrap().clone();
    assert!(!approval.statement.contains("own_networks"), "earlier software cannot read it");
    // A second steward has also approved, with an earlier expiry.
    let joe = Identity::generate().unwrap();
    scene.consent.stewards.insert("joe".into(), joe.verifying_key());
    scene.policy.approval.stewards.insert("joe".into(), vec!["d".to_owned()]);
    let (steward, expires) = ("joe".to_owned(), "2026-03-02T00:00:00Z".to_owned());
    let covers = Approval { own_networks: true, steward, expires, ..approval.read().unwrap() };
    scene.consent.decide(STUDY, Decision::Approved { approval: covers.sign(&joe).unwrap() });
    scene.expect("granted", "including its jobs' custom networks");
}

fn study_of(scene: &mut Scene) -> &mut Study {
    scene.consent.studies.get_mut(STUDY).unwrap()
}

#[test]
fn an_approval_is_for_one_study_one_dataset_and_one_version_unless_it_says_any() {
    let mut scene = scene();
    scene.expect("waits", "waits for jane: `agency-node study show 77ab77ab77ab`");
    // Another study's approval, put in the place of this one's.
    scene.approve("88cd", ("d", "v1"));
    scene.expect("waits", "waits for jane");
    let other = scene.consent.decisions.remove("88cd").unwrap();
    scene.consent.decide(STUDY, other);
    scene.expect("waits", "for study 88cd, not for 77ab");
    scene.approve(STUDY, ("e", "v1"));
    scene.expect("waits", "for dataset e, not for d");
    scene.approve(STUDY, ("d", "v0"));
    scene.expect("waits", "it was version v0, and is now version v1");
    scene.approve(STUDY, ("d", ANY_VERSION));
    for version in ["v1", "v2"] {
        scene.version = version;
        scene.expect("granted", "jane");
    }
    // A job cannot be approved for all dataset versions.
    scene.consent.approvals.clear();
    scene.approve("j", ("d", ANY_VERSION));
    scene.expect("waits", "it was version any, and is now version v2");
}

#[test]
fn refusal_of_job_or_study_overrides_all_approvals() {
    let (by, at, reason) = ("joe".to_owned(), String::new(), "not this year".to_owned());
    let denied =
        Decision::Denied { by: by.clone(), at: at.clone(), reason: reason.clone(), message: None };
    for refusal in [denied, Decision::Revoked { by, at, reason, message: None }] {
        for refused in [STUDY, "j"] {
            for mut scene in [scene(), Scene::without_required_approval()] {
                scene.terms = Ok(None);
                scene.approve(STUDY, ("d", "v1"));
                scene.approve("j", ("d", "v1"));
                scene.consent.decide(refused, refusal.clone());
                scene.expect("refused", "not this year");
            }
        }
    }
}

/// The policy requires two approvers, but would accept the job automatically.
#[test]
fn a_refused_study_covers_nothing_until_enough_people_have_approved_it_since() {
    let (by, at, reason) = ("joe".to_owned(), String::new(), "not this year".to_owned());
    let mut scene = Scene::without_required_approval();
    scene.policy.approval = Rules { people: 2, ..scene.policy.approval.clone() };
    let joe = Identity::generate().unwrap();
    scene.consent.stewards.insert("joe".into(), joe.verifying_key());
    for name in ["jane", "joe"] {
        scene.policy.approval.stewards.insert(name.into(), vec!["d".to_owned()]);
    }
    scene.expect("granted", "requires no approval");
    scene.consent.decide(STUDY, Decision::Denied { by, at, reason, message: None });
    scene.approve(STUDY, ("d", "v1"));
    assert!(matches!(scene.status(), StudyStatus::Pending(why) if why.contains("not this year")));
    scene.expect("waits", "not this year");
    let janes = scene.consent.approvals_of(STUDY).next().unwrap().read().unwrap();
    let joes = Approval { steward: "joe".into(), ..janes }.sign(&joe).unwrap();
    scene.consent.decide(STUDY, Decision::Approved { approval: joes });
    scene.expect("granted", "");
}

/// An individually approved job must still respect its study's bounds.
#[test]
fn individually_approved_job_must_stay_within_its_study() {
    let mut scene = scene();
    scene.approve("j", ("d", "v1"));
    scene.expect("granted", "approved by jane");
    scene.committed = Some(2.0);
    scene.expect("not covered", "would come to 2.000");
    scene.committed = None;
    scene.now = "2026-07-01T00:00:00Z";
    scene.expect("not covered", "is over");
}

/// If the policy requires no approval, the terms of use decide whether one is needed.
#[test]
fn without_required_approval_the_terms_of_use_decide() {
    type Row<'a> = (&'a str, &'a [&'a str], &'a str, &'a str);
    // Permission, modifiers, the verdict with a study and the one without.
    let rows: [Row<'_>; 10] = [
        ("NRES", &[], "granted", "granted"),
        ("GRU", &[], "granted", "granted"),
        ("GRU", &["NCU"], "granted", "waits"),
        ("GRU", &["TS:12"], "granted", "waits"),
        ("GRU", &["TS:3"], "excluded", "waits"),
        ("GRU", &["IRB"], "excluded", "waits"),
        ("GRU", &["COL"], "waits", "waits"),
        ("GRU", &["NPU"], "waits", "waits"),
        ("HMB", &[], "excluded", "waits"),
        ("POA", &[], "excluded", "waits"),
    ];
    for (permission, modifiers, with, without) in rows {
        let mut scene = Scene::without_required_approval();
        scene.terms = terms(permission, modifiers);
        assert_eq!(scene.verdict_summary().0, with, "{permission} {modifiers:?} with a study");
        scene.spec.study = None;
        assert_eq!(scene.verdict_summary().0, without, "{permission} {modifiers:?} without one");
        scene.policy.terms = TermsRule::Advise;
        scene.expect("granted", "requires no approval");
    }
    let damaged = read_terms(&[("d".to_owned(), "no card".to_owned())].into(), "d");
    for (terms, expected_verdict) in [(Ok(None), "granted"), (damaged, "waits")] {
        for study in [Some(STUDY.to_owned()), None] {
            let mut scene = Scene { terms: terms.clone(), ..Scene::without_required_approval() };
            scene.spec.study = study;
            assert_eq!(scene.verdict_summary().0, expected_verdict, "{terms:?}");
        }
    }
}

#[test]
fn a_job_without_a_study_on_restricted_data_needs_its_own_approval() {
    let mut scene = Scene::without_required_approval();
    scene.spec.study = None;
    scene.expect(
        "waits",
        "can name a study that fits them, or a data steward can approve this job individually",
    );
    scene.policy.approval.stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
    // A study's approval does not count as an approval of the job.
    scene.approve(STUDY, ("d", "v1"));
    scene.expect("waits", "no commercial use");
    scene.approve("j", ("d", "v1"));
    scene.expect("granted", "approved by jane");
}

/// If jobs need no approval, neither do studies that fit the terms of use.
#[test]
fn a_study_needs_no_steward_where_its_jobs_need_none() {
    for (modifiers, waits) in [(vec!["NCU"], false), (vec!["COL"], true)] {
        let mut scene = Scene::without_required_approval();
        scene.terms = terms("GRU", &modifiers);
        let status = scene.status();
        assert_eq!(matches!(status, StudyStatus::Pending(_)), waits, "{status:?}");
        let policy = ApprovalBasis::Policy;
        let approved = matches!(status, StudyStatus::Approved { grounds, .. } if grounds == policy);
        assert_eq!(approved, !waits);
    }
}

#[test]
fn an_approval_ends_with_its_study() {
    let mut scene = Scene::approved();
    let until = |scene: &Scene| match scene.status() {
        StudyStatus::Approved { until, .. } => until,
        other => panic!("{other:?}"),
    };
    assert_eq!(Some(until(&scene)), parse_time("2026-04-01T00:00:00Z"));
    study_of(&mut scene).until = "2026-03-01".into();
    assert_eq!(Some(until(&scene)), parse_time("2026-03-02T00:00:00Z"), "its last day counts");
}

/// The card counts only where the study names no columns; what it hides stays hidden.
#[test]
fn a_study_that_names_its_columns_covers_these_alone() {
    let named = |scene: &mut Scene, names: &[&str]| {
        study_of(scene).columns = names.iter().map(|name| (*name).to_owned()).collect();
    };
    for make in [Scene::approved, Scene::without_required_approval] {
        let mut scene = make();
        named(&mut scene, &["Y", "x "]);
        assert_eq!(scene.verdict_summary().0, "granted");
        named(&mut scene, &["y"]);
        scene.expect("waits", "it reads x, which its study does not name");
    }
    let mut scene = Scene::approved();
    scene.shown = Some("");
    scene.expect("waits", "it reads x, y, which the card of d does not show");
    named(&mut scene, &["y", "x"]);
    scene.expect("granted", "approved by jane");
    scene.shown = Some("X = { hidden = true }");
    scene.expect("waits", "it reads x, which the card of d hides");
    scene.approve("j", ("d", "v1"));
    scene.expect("granted", "approved by jane");
}

#[test]
fn study_approval_does_not_cover_a_card_that_names_agencies() {
    let mut scene = Scene::approved();
    scene.spec.card = Some(CardSpec { name_agencies: true, ..CardSpec::default() });
    scene.expect("waits", "the documents of its model name this agency, so that its study");
    scene.approve("j", ("d", "v1"));
    scene.expect("granted", "approved by jane");
}
