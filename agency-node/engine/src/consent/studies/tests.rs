//! Tests the verdicts on jobs that name a study (a data access request) and on jobs that do not.

use tributary_catalogue::StudyRequester;
use tributary_job::card::CardSpec;
use tributary_job::spec::PrivacyMode;
use tributary_job::{JobSpec, Operation};
use tributary_secagg::Identity;

use super::*;
use crate::consent::{Approval, Decision, judge_job};
use crate::fixtures::JOB;
use crate::fixtures::queries::{card_for, card_with};
use crate::policy::Approval as Rules;

const STUDY: &str = "77ab77ab77ab77ab";

/// All inputs of the verdict of agency `a` on the job with the hash `j`, which reads the columns `x` and `y` of the
/// dataset `d`.
struct StudyFixture {
    policy: Policy,
    consent: Consent,
    spec: JobSpec,
    terms: CardTerms,
    /// The dataset card's columns as TOML. With `None`, the card shows exactly the columns that the job reads.
    card_columns: Option<&'static str>,
    /// The epsilon that the study's jobs would have spent or reserved in total, including this job; not the study's
    /// limit. `None` means that this job is already in the budget ledger.
    study_epsilon: Option<f64>,
    now: &'static str,
    /// The dataset's current version.
    version: &'static str,
    /// The signing key of the data steward Jane.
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

/// Returns a fixture whose study is undecided, at an agency that requires a steward's approval.
fn new_fixture() -> StudyFixture {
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
    StudyFixture {
        policy: Policy { approval, ..crate::fixtures::policy() },
        consent,
        spec,
        terms: terms("GRU", &["NCU"]),
        card_columns: None,
        study_epsilon: Some(1.0),
        now: "2026-03-01T12:00:00Z",
        version: "v1",
        jane,
    }
}

impl StudyFixture {
    /// Approves the job or study with this hash for one version of a dataset.
    fn approve(&mut self, hash: &str, (dataset, version): (&str, &str)) {
        let validity_period = ("2026-03-01T11:00:00Z", "2026-04-01T00:00:00Z");
        let approval = Approval::new(("a", hash), (dataset, version), "jane", validity_period);
        let approval = approval.sign(&self.jane).unwrap();
        self.consent.decide(hash, Decision::Approved { approval });
    }

    fn approved() -> Self {
        let mut fixture = new_fixture();
        fixture.approve(STUDY, ("d", "v1"));
        assert!(matches!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Study { .. })));
        fixture
    }

    /// Returns a fixture whose policy requires no approval.
    fn without_required_approval() -> Self {
        let mut fixture = new_fixture();
        fixture.policy.approval = Rules::not_required();
        fixture
    }

    fn verdict(&self) -> Verdict {
        let case = JobCase {
            needs_all_agencies: true,
            has_periods: false,
            agency: "a",
            job: "j",
            spec: &self.spec,
            releases: &[Operation::Statistics, Operation::Training],
            epsilon: Some(0.5),
            rounds: 4,
            colluders: 1,
            study: self.spec.study.as_deref(),
            is_admitted: false,
            predecessor: None,
            yearly_epsilon: &|| None,
            now: parse_time(self.now),
            dataset_version: &|| Ok(self.version.to_owned()),
            card: &|| self.card(),
            study_epsilon: &|_| self.study_epsilon,
        };
        judge_job(&self.policy, &self.consent, &case)
    }

    /// Returns a dataset card with the fixture's terms of use and columns.
    fn card(&self) -> CardLookup {
        let terms = self.terms.clone()?;
        let card = self.card_columns.map_or_else(|| card_for(&self.spec), card_with);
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

    /// Returns a short label for the verdict, and its reason.
    fn verdict_summary(&self) -> (&'static str, String) {
        match self.verdict() {
            Verdict::Granted(grounds) => ("granted", grounds.to_string()),
            Verdict::Pending(why) => ("waits", why),
            Verdict::Unreadable(why) => ("unreadable", why),
            Verdict::Refused(why) => ("refused", why),
            Verdict::Excluded(why) => ("excluded", why),
            Verdict::NotCovered(why) => ("not covered", why),
            Verdict::OutsideProject(why) => ("outside project", why),
            Verdict::HiddenColumn(why) => ("hidden column", why),
        }
    }

    fn assert_verdict(&self, expected_verdict: &str, reason_part: &str) {
        let (verdict, why) = self.verdict_summary();
        assert!(
            verdict == expected_verdict && why.contains(reason_part),
            "{expected_verdict}, {reason_part:?}: {verdict}: {why}"
        );
    }
}

/// A change to the fixture, the expected verdict, and a substring of its reason.
type VerdictCase = (fn(&mut StudyFixture), &'static str, &'static str);

#[test]
fn an_approved_study_covers_only_jobs_within_its_scope() {
    let cases: [VerdictCase; 11] = [
        (|_| {}, "granted", "its study 77ab77ab77ab is approved by jane"),
        (|s| s.spec.study = Some("88cd".into()), "not covered", "unknown to this node"),
        (|s| s.consent.studies.clear(), "not covered", "unknown to this node"),
        (|s| s.spec.dataset = "e".into(), "not covered", "applies to the dataset d, not e"),
        (|s| study_mut(s).operations.truncate(1), "not covered", "does not cover training"),
        (|s| s.spec.privacy.mode = PrivacyMode::None, "not covered", "without differential"),
        (
            |s| s.study_epsilon = Some(1.001),
            "not covered",
            "may spend epsilon 1 of the budget of d",
        ),
        (|s| s.study_epsilon = None, "granted", "jane"),
        (|s| study_mut(s).until = "2026-02-28".into(), "not covered", "end date was 2026-02-28"),
        (|s| study_mut(s).commercial = true, "excluded", "NCU: no commercial use"),
        (|s| s.version = "v2", "waits", "approve the study again"),
    ];
    for (change, expected_verdict, reason_part) in cases {
        let mut fixture = StudyFixture::approved();
        change(&mut fixture);
        fixture.assert_verdict(expected_verdict, reason_part);
    }
}

/// The steward who approved the study has not seen the custom neural network that a job supplies later.
#[test]
fn custom_network_waits_unless_the_study_approval_covers_it() {
    let text = include_str!(
        "../../../../../proto/job-spec/src/family/graph/samples/table-transformer.toml"
    );
    let (dataset, study) = ("d".to_owned(), Some(STUDY.to_owned()));
    let spec = JobSpec { dataset, study, ..JobSpec::from_toml(text).unwrap() };
    let mut fixture = StudyFixture { spec: spec.clone(), ..StudyFixture::approved() };
    fixture.assert_verdict(
        "waits",
        "awaiting approval by jane: `tributary node study show j`; the job uses",
    );
    fixture.approve("j", ("d", "v1"));
    fixture.assert_verdict("granted", "approved by jane");
    // If the policy requires no approval, the job runs, as it would without a study.
    StudyFixture { spec, ..StudyFixture::without_required_approval() }
        .assert_verdict("granted", "requires no approval");

    fixture.consent.approvals.remove("j");
    let approval = fixture.consent.approvals_of(STUDY).next().unwrap().clone();
    assert!(
        !approval.statement.contains("own_networks"),
        "earlier versions cannot parse the own_networks field"
    );
    // A second steward's approval covers custom networks. It counts although it expires before Jane's.
    let joe = Identity::generate().unwrap();
    fixture.consent.stewards.insert("joe".into(), joe.verifying_key());
    fixture.policy.approval.stewards.insert("joe".into(), vec!["d".to_owned()]);
    let (steward, expires) = ("joe".to_owned(), "2026-03-02T00:00:00Z".to_owned());
    let network_approval =
        Approval { own_networks: true, steward, expires, ..approval.read().unwrap() };
    fixture
        .consent
        .decide(STUDY, Decision::Approved { approval: network_approval.sign(&joe).unwrap() });
    fixture.assert_verdict("granted", "including its jobs' custom networks");
}

fn study_mut(fixture: &mut StudyFixture) -> &mut Study {
    fixture.consent.studies.get_mut(STUDY).unwrap()
}

#[test]
fn an_approval_is_for_one_study_one_dataset_and_one_version_unless_it_says_any() {
    let mut fixture = new_fixture();
    fixture.assert_verdict(
        "waits",
        "awaiting approval by jane: `tributary node study show 77ab77ab77ab`",
    );
    // Another study's approval is invalid, even if it is stored under this study's hash.
    fixture.approve("88cd", ("d", "v1"));
    fixture.assert_verdict("waits", "awaiting approval by jane");
    let other = fixture.consent.decisions.remove("88cd").unwrap();
    fixture.consent.decide(STUDY, other);
    fixture.assert_verdict("waits", "for study 88cd, not for 77ab");
    fixture.approve(STUDY, ("e", "v1"));
    fixture.assert_verdict("waits", "for dataset e, not for d");
    fixture.approve(STUDY, ("d", "v0"));
    fixture.assert_verdict("waits", "it was version v0, and is now version v1");
    fixture.approve(STUDY, ("d", ANY_VERSION));
    for version in ["v1", "v2"] {
        fixture.version = version;
        fixture.assert_verdict("granted", "jane");
    }
    // Unlike a study's approval, a job's approval cannot use `ANY_VERSION`.
    fixture.consent.approvals.clear();
    fixture.approve("j", ("d", ANY_VERSION));
    fixture.assert_verdict("waits", "it was version any, and is now version v2");
}

#[test]
fn refusal_of_job_or_study_overrides_all_approvals() {
    let (by, at, reason) = ("joe".to_owned(), String::new(), "not this year".to_owned());
    let denied =
        Decision::Denied { by: by.clone(), at: at.clone(), reason: reason.clone(), message: None };
    for refusal in [denied, Decision::Revoked { by, at, reason, message: None }] {
        for refused in [STUDY, "j"] {
            for mut fixture in [new_fixture(), StudyFixture::without_required_approval()] {
                fixture.terms = Ok(None);
                fixture.approve(STUDY, ("d", "v1"));
                fixture.approve("j", ("d", "v1"));
                fixture.consent.decide(refused, refusal.clone());
                fixture.assert_verdict("refused", "not this year");
            }
        }
    }
}

/// The policy accepts the job without any approval, but once the study is denied, two stewards (`people: 2`) must
/// approve the study to lift the denial.
#[test]
fn a_refused_study_covers_nothing_until_enough_people_have_approved_it_since() {
    let (by, at, reason) = ("joe".to_owned(), String::new(), "not this year".to_owned());
    let mut fixture = StudyFixture::without_required_approval();
    fixture.policy.approval = Rules { people: 2, ..fixture.policy.approval.clone() };
    let joe = Identity::generate().unwrap();
    fixture.consent.stewards.insert("joe".into(), joe.verifying_key());
    for name in ["jane", "joe"] {
        fixture.policy.approval.stewards.insert(name.into(), vec!["d".to_owned()]);
    }
    fixture.assert_verdict("granted", "requires no approval");
    fixture.consent.decide(STUDY, Decision::Denied { by, at, reason, message: None });
    fixture.approve(STUDY, ("d", "v1"));
    assert!(matches!(fixture.status(), StudyStatus::Pending(why) if why.contains("not this year")));
    fixture.assert_verdict("waits", "not this year");
    let janes_approval = fixture.consent.approvals_of(STUDY).next().unwrap().read().unwrap();
    let joes_approval = Approval { steward: "joe".into(), ..janes_approval }.sign(&joe).unwrap();
    fixture.consent.decide(STUDY, Decision::Approved { approval: joes_approval });
    fixture.assert_verdict("granted", "");
}

/// An individually approved job must still respect its study's epsilon limit and end date.
#[test]
fn individually_approved_job_must_stay_within_its_study() {
    let mut fixture = new_fixture();
    fixture.approve("j", ("d", "v1"));
    fixture.assert_verdict("granted", "approved by jane");
    fixture.study_epsilon = Some(2.0);
    fixture.assert_verdict("not covered", "would come to 2.000");
    fixture.study_epsilon = None;
    fixture.now = "2026-07-01T00:00:00Z";
    fixture.assert_verdict("not covered", "has expired");
}

/// If the policy requires no approval, the terms of use decide whether an approval is needed anyway.
#[test]
fn without_required_approval_the_terms_of_use_decide() {
    type Row<'a> = (&'a str, &'a [&'a str], &'a str, &'a str);
    // Each row has the Data Use Ontology permission and modifiers, the verdict with a study, and the verdict without
    // one. The permissions are `NRES` (no restriction), `GRU` (general research use), `HMB` (health research only) and
    // `POA` (ancestry research only). The modifiers are `NCU` (non-commercial use), `TS` (time limit in months), `IRB`
    // (ethics approval required), `COL` (collaboration required) and `NPU` (not-for-profit organisations only).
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
    for (permission, modifiers, verdict_with_study, verdict_without_study) in rows {
        let mut fixture = StudyFixture::without_required_approval();
        fixture.terms = terms(permission, modifiers);
        assert_eq!(
            fixture.verdict_summary().0,
            verdict_with_study,
            "{permission} {modifiers:?} with a study"
        );
        fixture.spec.study = None;
        assert_eq!(
            fixture.verdict_summary().0,
            verdict_without_study,
            "{permission} {modifiers:?} without one"
        );
        // If the terms are only advisory, they never make an approval necessary.
        fixture.policy.terms = TermsRule::Advise;
        fixture.assert_verdict("granted", "requires no approval");
    }
    let damaged = read_terms(&[("d".to_owned(), "no card".to_owned())].into(), "d");
    for (terms, expected_verdict) in [(Ok(None), "granted"), (damaged, "waits")] {
        for study in [Some(STUDY.to_owned()), None] {
            let mut fixture =
                StudyFixture { terms: terms.clone(), ..StudyFixture::without_required_approval() };
            fixture.spec.study = study;
            assert_eq!(fixture.verdict_summary().0, expected_verdict, "{terms:?}");
        }
    }
}

#[test]
fn a_job_without_a_study_on_restricted_data_needs_its_own_approval() {
    let mut fixture = StudyFixture::without_required_approval();
    fixture.spec.study = None;
    fixture.assert_verdict(
        "waits",
        "can name a study that fits them, or a data steward can approve this job individually",
    );
    fixture.policy.approval.stewards = [("jane".to_owned(), vec!["d".to_owned()])].into();
    // A study's approval does not cover a job that names no study.
    fixture.approve(STUDY, ("d", "v1"));
    fixture.assert_verdict("waits", "no commercial use");
    fixture.approve("j", ("d", "v1"));
    fixture.assert_verdict("granted", "approved by jane");
}

/// If jobs need no approval, neither do studies that fit the terms of use.
#[test]
fn a_study_needs_no_steward_where_its_jobs_need_none() {
    for (modifiers, waits) in [(vec!["NCU"], false), (vec!["COL"], true)] {
        let mut fixture = StudyFixture::without_required_approval();
        fixture.terms = terms("GRU", &modifiers);
        let status = fixture.status();
        assert_eq!(matches!(status, StudyStatus::Pending(_)), waits, "{status:?}");
        let policy = ApprovalBasis::Policy;
        let approved = matches!(status, StudyStatus::Approved { grounds, .. } if grounds == policy);
        assert_eq!(approved, !waits);
    }
}

#[test]
fn an_approval_ends_with_its_study() {
    let mut fixture = StudyFixture::approved();
    let until = |fixture: &StudyFixture| match fixture.status() {
        StudyStatus::Approved { until, .. } => until,
        other => panic!("{other:?}"),
    };
    assert_eq!(Some(until(&fixture)), parse_time("2026-04-01T00:00:00Z"));
    study_mut(&mut fixture).until = "2026-03-01".into();
    assert_eq!(
        Some(until(&fixture)),
        parse_time("2026-03-02T00:00:00Z"),
        "the study includes its last day"
    );
}

/// The dataset card determines the covered columns only if the study lists none. A study's approval never covers
/// columns that the card hides.
#[test]
fn a_study_that_lists_columns_covers_only_those_columns() {
    let set_study_columns = |fixture: &mut StudyFixture, names: &[&str]| {
        study_mut(fixture).columns = names.iter().map(|name| (*name).to_owned()).collect();
    };
    for make in [StudyFixture::approved, StudyFixture::without_required_approval] {
        let mut fixture = make();
        set_study_columns(&mut fixture, &["Y", "x "]);
        assert_eq!(fixture.verdict_summary().0, "granted");
        set_study_columns(&mut fixture, &["y"]);
        fixture.assert_verdict("waits", "the job reads x, which its study does not name");
    }
    let mut fixture = StudyFixture::approved();
    fixture.card_columns = Some("");
    fixture.assert_verdict("waits", "the job reads x, y, which the card of d does not show");
    set_study_columns(&mut fixture, &["y", "x"]);
    fixture.assert_verdict("granted", "approved by jane");
    fixture.card_columns = Some("X = { hidden = true }");
    fixture.assert_verdict("waits", "the job reads x, which the card of d hides");
    fixture.approve("j", ("d", "v1"));
    fixture.assert_verdict("granted", "approved by jane");
}

/// The card in this test is the job's model card, not the dataset card.
#[test]
fn study_approval_does_not_cover_a_card_that_names_agencies() {
    let mut fixture = StudyFixture::approved();
    fixture.spec.card = Some(CardSpec { name_agencies: true, ..CardSpec::default() });
    fixture.assert_verdict("waits", "the model's documents would name this agency, so its study");
    fixture.approve("j", ("d", "v1"));
    fixture.assert_verdict("granted", "approved by jane");
}

#[test]
fn a_study_that_lists_bases_covers_no_job_with_another() {
    let encoder = |base: &str| {
        let text = format!(
            "family = 'encoder'\nbase = '{base}'\nvocabulary = 9\npositions = 9\nwidth = 4\nlayers = 1\nheads = 1\nhidden = 4"
        );
        toml::from_str(&text).unwrap()
    };
    let (listed, other) = ("ab".repeat(32), "cd".repeat(32));
    for mut fixture in [StudyFixture::approved(), StudyFixture::without_required_approval()] {
        fixture.terms = terms("GRU", &[]);
        study_mut(&mut fixture).bases = vec![listed.clone()];
        assert!(matches!(fixture.verdict(), Verdict::Granted(_)), "a job without a base");
        fixture.spec.model = encoder(&listed);
        assert!(matches!(fixture.verdict(), Verdict::Granted(_)));
        fixture.spec.model = encoder(&other);
        fixture.assert_verdict("waits", "which its study does not name");
        study_mut(&mut fixture).bases.clear();
        assert!(matches!(fixture.verdict(), Verdict::Granted(_)));
    }
}
