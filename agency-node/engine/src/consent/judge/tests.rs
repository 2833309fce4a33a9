//! Tests of valid approvals, and of each way in which an approval can be invalid.

use std::collections::BTreeMap;

use tributary_job::card::CardSpec;
use tributary_job::catalogue::ColumnCard;
use tributary_job::spec::PrivacyMode;
use tributary_secagg::Identity;

use super::*;
use crate::consent::statement::parse_time;
use crate::consent::{Approval, Decision, SignedApproval};
use crate::fixtures::JOB;
use crate::fixtures::questions::card_for;
use crate::policy::{Approval as Rules, Automatic};

const NOW: &str = "2026-03-01T12:00:00Z";
const JANE: &str = "jane";

struct Scene {
    rules: Rules,
    consent: Consent,
    spec: JobSpec,
    /// Networks that the policy lists.
    graphs: Option<Vec<String>>,
    releases: Vec<Operation>,
    jane: Identity,
    now: Option<OffsetDateTime>,
    yearly_epsilon: Option<f64>,
    version: Result<String, String>,
    /// `None` stands for a card that shows every column that the job reads.
    card: Option<CardLookup>,
}

fn scene() -> Scene {
    let jane = Identity::generate().unwrap();
    let sets = |name: &str| (name.to_owned(), vec!["d".to_owned()]);
    let rules = Rules { stewards: [sets(JANE), sets("joe")].into(), ..Rules::default() };
    let stewards = BTreeMap::from([(JANE.to_owned(), jane.verifying_key())]);
    Scene {
        rules,
        consent: Consent { stewards, ..Consent::default() },
        spec: JobSpec::from_toml(JOB).unwrap(),
        graphs: None,
        releases: vec![Operation::Statistics, Operation::Training],
        jane,
        now: parse_time(NOW),
        yearly_epsilon: Some(2.0),
        version: Ok("v1".to_owned()),
        card: None,
    }
}

/// Returns the test steward's approval of job `j` on dataset version `v1`.
fn approval() -> Approval {
    let times = ("2026-03-01T11:00:00Z", "2026-03-08T11:00:00Z");
    Approval::new(("a", "j"), ("d", "v1"), JANE, times)
}

impl Scene {
    fn approve(&mut self, signed: SignedApproval) {
        self.consent.decide("j", Decision::Approved { approval: signed });
    }

    fn verdict_for(&self, job: &str, epsilon: f64) -> Verdict {
        let (version, year) =
            (|| self.version.clone().map_err(VersionError::Unreadable), || self.yearly_epsilon);
        let case = JobCase {
            agency: "a",
            job,
            spec: &self.spec,
            releases: &self.releases,
            epsilon: Some(epsilon),
            rounds: 4,
            yearly_epsilon: &year,
            now: self.now,
            dataset_version: &version,
            card: &|| self.card.clone().unwrap_or_else(|| Ok(Some(card_for(&self.spec)))),
            study_epsilon: &|_| None,
        };
        let (approval, graphs) = (self.rules.clone(), self.graphs.clone());
        let policy = Policy { approval, graphs, ..crate::fixtures::policy() };
        judge_job(&policy, &self.consent, &case)
    }

    fn verdict(&self) -> Verdict {
        self.verdict_for("j", 1.0)
    }

    /// Returns the reason why the job is waiting.
    fn pending_reason(&self) -> String {
        match self.verdict() {
            Verdict::Pending(why) => why,
            other => panic!("{other:?}"),
        }
    }
}

fn granted() -> Scene {
    let mut scene = scene();
    let signed = approval().sign(&scene.jane).unwrap();
    scene.approve(signed);
    assert!(matches!(scene.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
    scene
}

#[test]
fn job_without_approval_is_pending_unless_none_is_required() {
    let mut scene = scene();
    assert!(scene.pending_reason().contains("study show"), "{}", scene.pending_reason());
    scene.consent.stewards.clear();
    assert!(scene.pending_reason().contains("steward add"), "{}", scene.pending_reason());
    scene.rules.stewards.clear();
    assert!(scene.pending_reason().contains("approval.stewards"), "{}", scene.pending_reason());
    scene.rules = Rules::not_required();
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Policy));
}

#[test]
fn approval_does_not_apply_to_another_job_hash() {
    let scene = granted();
    // Changing one number in the approved job changes its hash, so the approval does not apply.
    assert!(matches!(scene.verdict_for("k", 1.0), Verdict::Pending(_)));
}

#[test]
fn an_approval_of_another_job_agency_dataset_or_version_is_refused() {
    type Change = fn(&mut Approval);
    let change: [(Change, &str); 4] = [
        (|a| a.job = "k".into(), "for job k, not for j"),
        (|a| a.agency = "b".into(), "for agency b, not for a"),
        (|a| a.dataset = "e".into(), "for dataset e, not for d"),
        (|a| a.dataset_version = "v0".into(), "it was version v0, and is now version v1"),
    ];
    for (change, expected_message) in change {
        let (mut scene, mut other) = (scene(), approval());
        change(&mut other);
        let signed = other.sign(&scene.jane).unwrap();
        scene.approve(signed);
        assert!(scene.pending_reason().contains(expected_message), "{}", scene.pending_reason());
    }
}

#[test]
fn a_tampered_statement_or_a_foreign_signature_is_refused() {
    let mut scene = scene();
    let signed = approval().sign(&scene.jane).unwrap();
    let later = signed.statement.replace("2026-03-08", "2026-05-08");
    assert_ne!(later, signed.statement);
    let forged = approval().sign(&Identity::generate().unwrap()).unwrap();
    for (statement, signature) in [
        (later, signed.signature.clone()),
        (signed.statement.clone(), forged.signature),
        (signed.statement.clone(), String::new()),
        (signed.statement.clone(), "zz".repeat(64)),
    ] {
        scene.approve(SignedApproval { statement, signature, passkey: None });
        assert!(scene.pending_reason().contains("not signed by the registered key of jane"));
    }
    let spaced = signed.statement.replace(":", ": ");
    for statement in [spaced, "{}".into(), "x".repeat(9000), String::new()] {
        scene.approve(SignedApproval {
            statement,
            signature: signed.signature.clone(),
            passkey: None,
        });
        assert!(scene.pending_reason().contains("cannot be read"), "{}", scene.pending_reason());
    }
}

#[test]
fn a_steward_who_is_unknown_removed_or_not_named_for_the_dataset_approves_nothing() {
    let mut scene = scene();
    // The policy lets Joe approve, but he has no registered key, so no signature is valid for him.
    let mut joe = approval();
    joe.steward = "joe".into();
    let signed = joe.sign(&scene.jane).unwrap();
    scene.approve(signed);
    assert!(
        scene.pending_reason().contains("joe, who is not registered"),
        "{}",
        scene.pending_reason()
    );
    // Once Joe has his own key, Jane's signature is still invalid for him.
    let key = Identity::generate().unwrap();
    scene.consent.stewards.insert("joe".into(), key.verifying_key());
    assert!(scene.pending_reason().contains("registered key of joe"), "{}", scene.pending_reason());
    let mut scene = granted();
    scene.rules.stewards.insert(JANE.into(), vec!["other".into()]);
    assert!(
        scene.pending_reason().contains("may not approve jobs on d"),
        "{}",
        scene.pending_reason()
    );
    let mut scene = granted();
    scene.consent.stewards.remove(JANE);
    assert!(scene.pending_reason().contains("not registered"), "{}", scene.pending_reason());
}

#[test]
fn approval_expires_and_its_duration_is_limited() {
    let mut scene = granted();
    scene.now = parse_time("2026-03-08T10:59:59Z");
    assert!(matches!(scene.verdict(), Verdict::Granted(_)));
    scene.now = parse_time("2026-03-08T11:00:00Z");
    assert!(
        scene.pending_reason().contains("expired at 2026-03-08T11:00:00Z"),
        "{}",
        scene.pending_reason()
    );
    // Without a clock, the node accepts no approval that can expire.
    scene.now = None;
    assert!(
        scene.pending_reason().contains("does not know the time"),
        "{}",
        scene.pending_reason()
    );
    scene.now = parse_time("2026-03-01T10:00:00Z");
    assert!(scene.pending_reason().contains("from the future"), "{}", scene.pending_reason());
    let mut scene = granted();
    scene.rules.max_days = 6;
    assert!(
        scene.pending_reason().contains("longer than the 6 days"),
        "{}",
        scene.pending_reason()
    );
}

#[test]
fn approved_job_waits_while_its_dataset_is_unreadable() {
    let mut scene = granted();
    scene.version = Err("/srv/d.csv: no such file".into());
    let Verdict::Unreadable(why) = scene.verdict() else { panic!("{:?}", scene.verdict()) };
    assert!(why.contains("/srv/d.csv: no such file. Restore it"), "{why}");
    scene.now = parse_time("2026-03-08T11:00:00Z");
    assert!(scene.pending_reason().contains("expired"), "{}", scene.pending_reason());
}

#[test]
fn refusal_overrides_approvals_and_automatic_bounds() {
    let (by, at, reason) = ("joe".to_owned(), NOW.to_owned(), "not this year".to_owned());
    let denied =
        Decision::Denied { by: by.clone(), at: at.clone(), reason: reason.clone(), message: None };
    let revoked = Decision::Revoked { by, at, reason, message: None };
    for refusal in [denied, revoked] {
        for required in [true, false] {
            let mut scene = granted();
            scene.rules.required = required;
            scene.rules.auto = Some(automatic());
            scene.consent.decide("j", refusal.clone());
            let Verdict::Refused(why) = scene.verdict() else { panic!("{:?}", scene.verdict()) };
            assert!(why.contains("joe") && why.contains("not this year"), "{why}");
        }
    }
}

fn automatic() -> Automatic {
    Automatic {
        datasets: vec!["d".into()],
        modes: vec![PrivacyMode::Record],
        max_epsilon: 1.0,
        max_rounds: 4,
        operations: None,
        max_epsilon_per_year: None,
    }
}

/// Otherwise repeated automatic jobs could leave no budget for the jobs that a steward approves.
#[test]
fn automatic_approval_stops_at_its_yearly_epsilon_limit() {
    let mut scene = scene();
    for (yearly_limit, year, passes) in
        [(2.0, Some(2.0), true), (1.9, Some(2.0), false), (1.9, None, true)]
    {
        scene.rules.auto =
            Some(Automatic { max_epsilon_per_year: Some(yearly_limit), ..automatic() });
        scene.yearly_epsilon = year;
        assert_eq!(
            scene.verdict() == Verdict::Granted(ApprovalBasis::Automatic),
            passes,
            "{yearly_limit}"
        );
    }
    scene.yearly_epsilon = Some(2.0);
    assert!(
        scene.pending_reason().contains("more than epsilon 1.9 a year"),
        "{}",
        scene.pending_reason()
    );
}

#[test]
fn automatic_approval_requires_every_bound_to_hold() {
    let mut scene = scene();
    scene.rules.auto = Some(automatic());
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
    assert!(matches!(scene.verdict_for("j", 1.001), Verdict::Pending(_)));
    let narrower: [fn(&mut Automatic); 5] = [
        |auto| auto.datasets = vec!["e".into()],
        |auto| auto.modes = vec![PrivacyMode::Person],
        |auto| auto.max_epsilon = 0.5,
        |auto| auto.max_rounds = 3,
        |auto| auto.operations = Some(vec![Operation::Training]),
    ];
    for narrow in narrower {
        let mut auto = automatic();
        narrow(&mut auto);
        scene.rules.auto = Some(auto);
        assert!(matches!(scene.verdict(), Verdict::Pending(_)), "{:?}", scene.rules.auto);
    }
}

/// Policies that predate queries and fairness rounds list no operations in their automatic bounds.
#[test]
fn queries_and_fairness_are_auto_approved_only_if_listed() {
    let mut scene = scene();
    let later = |kind: &Operation| kind.is_query() || kind.compares_groups();
    for kind in Operation::ALL.into_iter().filter(later) {
        scene.releases = vec![kind];
        for (operations, passes) in [
            (None, false),
            (Some(vec![Operation::Training, Operation::Evaluation]), false),
            (Some(vec![kind]), true),
        ] {
            scene.rules.auto = Some(Automatic { operations, ..automatic() });
            assert_eq!(
                scene.verdict() == Verdict::Granted(ApprovalBasis::Automatic),
                passes,
                "{kind:?}"
            );
        }
    }
}

/// The author of the automatic bounds has not seen a network that is supplied later.
#[test]
fn custom_network_is_auto_approved_only_if_listed() {
    let text =
        include_str!("../../../../../proto/job/src/family/graph/samples/table-transformer.toml");
    let mut scene = scene();
    scene.spec = JobSpec { dataset: "d".into(), ..JobSpec::from_toml(text).unwrap() };
    scene.rules.auto = Some(automatic());
    assert!(scene.pending_reason().contains("study show"), "{}", scene.pending_reason());
    let hash = scene.spec.model.family().custom_network().unwrap().hash();
    scene.graphs = Some(vec![hash]);
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
    scene.graphs = Some(vec!["0".repeat(64)]);
    assert!(matches!(scene.verdict(), Verdict::Pending(_)));
}

/// Columns that single out one record make the sum reveal that record, whatever the network.
#[test]
fn training_without_noise_is_never_auto_approved() {
    let text = r#"
        name = "stay"
        description = "How long a stay will be."
        agencies = ["a", "b", "c"]
        dataset = "d"
        [data]
        features = [
            { kind = "category", column = "patient", values = ["b17"] },
            { kind = "block", prefix = "value", count = 6, min = 0, max = 100 },
        ]
        [model]
        family = "graph"
        target = "features"
        inputs = [{ shape = [1, 1] }]
        steps = [{ op = "linear", x = 0, weight = "w" }]
        tensors = [{ name = "w", shape = [6, 1], initial = { fill = 0.0 } }]
        [training]
        rounds = 3
        learning_rate = 1.0
        [privacy]
        mode = "none"
    "#;
    let mut scene = scene();
    scene.spec = JobSpec::from_toml(text).unwrap();
    scene.graphs = Some(vec![scene.spec.model.family().custom_network().unwrap().hash()]);
    let modes = vec![PrivacyMode::None, PrivacyMode::Record];
    scene.rules.auto = Some(Automatic { modes, ..automatic() });
    assert!(scene.pending_reason().contains("study show"), "{}", scene.pending_reason());
    scene.spec.privacy.mode = PrivacyMode::Record;
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
    // The same holds for classification: the sign of a gradient reveals the only record that contributes to it.
    scene.spec = JobSpec::from_toml(JOB).unwrap();
    scene.spec.privacy.mode = PrivacyMode::None;
    assert!(
        scene.pending_reason().contains("the labels of individual records"),
        "{}",
        scene.pending_reason()
    );
}

/// Covers jobs that read a column missing from the card and that pass by automatic bounds, by a study, or because no
/// approval is required.
#[test]
fn unpublished_columns_need_a_stewards_approval_of_the_job() {
    let mut scene = scene();
    let shown = card_for(&scene.spec);
    let card = |column: &str, hidden: bool| {
        let mut card = shown.clone();
        let mut column = card.columns.remove_entry(column).unwrap();
        column.1.hidden = hidden;
        card.columns.extend(hidden.then_some(column));
        Some(Ok(Some(card)))
    };
    for column in ["x", "y"] {
        scene.rules.auto = Some(automatic());
        scene.card = card(column, true);
        let expected_message = format!("it reads {column}, which the card of d hides");
        assert!(scene.pending_reason().contains(&expected_message), "{}", scene.pending_reason());
        scene.card = card(column, false);
        assert!(scene.pending_reason().contains("does not show"), "{}", scene.pending_reason());
        scene.card = Some(Ok(None));
        assert!(scene.pending_reason().contains("has no card"), "{}", scene.pending_reason());
        let damaged = [("d".to_owned(), "no card".to_owned())].into();
        scene.card = Some(studies::read_card(&damaged, "d"));
        assert!(
            scene.pending_reason().contains("the card of d cannot be read"),
            "{}",
            scene.pending_reason()
        );
        // If the policy requires no approval, a hidden column is reported to other parties as missing.
        scene.rules.required = false;
        scene.card = card(column, true);
        assert!(scene.pending_reason().contains(&expected_message), "{}", scene.pending_reason());
        let stewards = std::mem::take(&mut scene.consent.stewards);
        assert!(matches!(scene.verdict(), Verdict::HiddenColumn(why) if why == expected_message));
        scene.consent.stewards = stewards;
        scene.card = card(column, false);
        assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Policy));
        for required in [true, false] {
            let mut reviewed = granted();
            reviewed.rules.required = required;
            reviewed.card = card(column, true);
            assert!(matches!(reviewed.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
            // An approval does not cover columns that were hidden after it was given.
            for (hidden, covers) in [(vec![], false), (vec![column.to_owned()], true)] {
                let known = Approval { hidden: Some(hidden), ..approval() };
                let signed = known.sign(&reviewed.jane).unwrap();
                reviewed.approve(signed);
                if covers {
                    assert!(matches!(reviewed.verdict(), Verdict::Granted(_)))
                } else {
                    assert!(reviewed.pending_reason().contains("since jane approved the job"))
                }
            }
        }
        scene.rules.required = true;
    }
}

/// Otherwise the mapping, which has a different audience from the card, would expose the column.
#[test]
fn column_derived_from_a_hidden_column_is_hidden() {
    let mut scene = scene();
    scene.rules = Rules::not_required();
    let mut card = card_for(&scene.spec);
    let x = card.columns.remove("x").unwrap();
    card.columns.insert("Salary".into(), ColumnCard { hidden: true, ..ColumnCard::default() });
    scene.card = Some(Ok(Some(card.clone())));
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Policy));
    let derived = BTreeMap::from([("x".to_owned(), vec!["bonus".to_owned(), "salary".to_owned()])]);
    scene.consent.derived_columns.insert("d".into(), derived);
    assert!(matches!(scene.verdict(), Verdict::HiddenColumn(why) if why.contains("it reads x")));
    // The dataset card may still make the column available explicitly.
    card.columns.insert("x".into(), x);
    scene.card = Some(Ok(Some(card)));
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Policy));
}

/// The agencies' names would appear in the documents of a model that may be distributed to anyone.
#[test]
fn model_card_that_names_agencies_is_never_auto_approved() {
    let mut scene = scene();
    scene.rules.auto = Some(automatic());
    let card = CardSpec { name_agencies: true, ..CardSpec::default() };
    scene.spec.card = Some(card);
    assert!(scene.pending_reason().contains("name this agency"), "{}", scene.pending_reason());
    // Nor may a job add unreviewed text to the model card.
    scene.spec.card = Some(CardSpec { limits: Some("none known".into()), ..CardSpec::default() });
    assert!(
        scene.pending_reason().contains("unreviewed text that speaks for this agency"),
        "{}",
        scene.pending_reason()
    );
    scene.spec.card = Some(CardSpec::default());
    assert_eq!(scene.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
}

/// Jane has approved the job for a week, and joe for longer or shorter.
fn approved_by_both(people: u32, joe_until: &str) -> Scene {
    let (mut scene, joe) = (granted(), Identity::generate().unwrap());
    scene.rules.people = people;
    scene.consent.stewards.insert("joe".into(), joe.verifying_key());
    let (steward, expires) = ("joe".to_owned(), joe_until.to_owned());
    let signed = Approval { steward, expires, ..approval() }.sign(&joe).unwrap();
    scene.approve(signed);
    scene
}

fn grounds(scene: &Scene) -> String {
    match scene.verdict() {
        Verdict::Granted(grounds) => grounds.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn approval_stays_valid_when_another_stewards_lapses() {
    let ends: [fn(&mut Scene); 4] = [
        |scene| {
            scene.consent.stewards.remove("joe");
        },
        |scene| {
            scene.rules.stewards.remove("joe");
        },
        |scene| scene.now = parse_time("2026-03-03T00:00:00Z"),
        |scene| {
            let (steward, by) = ("joe".to_owned(), "joe".to_owned());
            let (at, reason) = (NOW.to_owned(), "another purpose".to_owned());
            scene.consent.decide("j", Decision::Withdrawn { steward, by, at, reason });
        },
    ];
    for end in ends {
        let mut scene = approved_by_both(1, "2026-03-02T00:00:00Z");
        end(&mut scene);
        assert_eq!(grounds(&scene), "approved by jane until 2026-03-08T11:00:00Z");
        scene.consent.stewards.remove(JANE);
        assert!(matches!(scene.verdict(), Verdict::Pending(_)));
    }
    let scene = approved_by_both(1, "2026-03-20T00:00:00Z");
    assert_eq!(grounds(&scene), "approved by joe until 2026-03-20T00:00:00Z");
}

#[test]
fn two_person_rule_needs_two_distinct_valid_approvals() {
    let mut scene = approved_by_both(2, "2026-03-02T00:00:00Z");
    assert_eq!(grounds(&scene), "approved by jane and joe until 2026-03-02T00:00:00Z");
    scene.now = parse_time("2026-03-02T00:00:00Z");
    let pending_reason = scene.pending_reason();
    assert!(
        pending_reason
            .starts_with("approved by jane, and the policy requires 2 people: waits for joe")
    );
    assert!(pending_reason.contains("the approval by joe expired"), "{pending_reason}");

    let mut alone = granted();
    alone.rules.people = 2;
    assert!(alone.pending_reason().contains("waits for joe"), "{}", alone.pending_reason());
    // Jane's key under another name still counts as one person.
    alone.consent.stewards.insert("joe".into(), alone.jane.verifying_key());
    let signed = Approval { steward: "joe".into(), ..approval() }.sign(&alone.jane).unwrap();
    alone.approve(signed);
    assert!(
        alone.pending_reason().contains("the policy requires 2 people"),
        "{}",
        alone.pending_reason()
    );

    // One steward's refusal decides for the agency.
    let mut scene = approved_by_both(2, "2026-03-02T00:00:00Z");
    let (by, at, reason) = ("joe".to_owned(), NOW.to_owned(), "a person withdrew".to_owned());
    scene.consent.decide("j", Decision::Revoked { by, at, reason, message: None });
    assert!(matches!(scene.verdict(), Verdict::Refused(_)));
}

/// The node may have been stopped between the refusal and the approval, with the job in progress.
#[test]
fn later_approval_does_not_revive_a_refused_job() {
    for required in [true, false] {
        let mut scene = approved_by_both(1, "2026-03-02T00:00:00Z");
        scene.rules.auto = Some(automatic());
        scene.rules.required = required;
        let (by, at, reason) = ("joe".to_owned(), NOW.to_owned(), "not this year".to_owned());
        scene.consent.decide("j", Decision::Revoked { by, at, reason, message: None });
        let again = approval().sign(&scene.jane).unwrap();
        scene.approve(again);
        assert!(matches!(scene.verdict(), Verdict::Refused(why) if why.contains("not this year")));
    }
}

#[test]
fn a_passkey_approves_under_the_same_rules_as_a_key_file() {
    use crate::fixtures::authenticator::{Authenticator, ORIGIN};
    let (mut scene, jane) = (scene(), Authenticator::new(ORIGIN));
    let signed = jane.approve(&approval());
    scene.approve(signed.clone());
    assert!(
        scene.pending_reason().contains("not signed by the registered key"),
        "she has a key file alone"
    );
    let key_file = scene.consent.stewards.remove(JANE).unwrap();
    scene.consent.passkeys.insert(JANE.into(), jane.passkey.clone());
    assert!(matches!(scene.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
    scene.version = Ok("v2".into());
    assert!(scene.pending_reason().contains("has changed"));
    scene.approve(SignedApproval {
        statement: signed.statement.replace("v1", "v2"),
        ..signed.clone()
    });
    assert!(scene.pending_reason().contains("a different request"), "{}", scene.pending_reason());

    // Two names for one passkey are one person, and so are one person's key file and passkey.
    (scene.version, scene.rules.people) = (Ok("v1".into()), 2);
    scene.consent.stewards.insert(JANE.into(), key_file);
    scene.approve(approval().sign(&scene.jane).unwrap());
    scene.approve(signed);
    let by_joe = Approval { steward: "joe".into(), ..approval() };
    scene.consent.passkeys.insert("joe".into(), jane.passkey.clone());
    scene.approve(jane.approve(&by_joe));
    assert!(scene.pending_reason().contains("requires 2 people"));
    let joe = Authenticator::new(ORIGIN);
    scene.consent.passkeys.insert("joe".into(), joe.passkey.clone());
    scene.approve(joe.approve(&by_joe));
    assert!(matches!(scene.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
}
