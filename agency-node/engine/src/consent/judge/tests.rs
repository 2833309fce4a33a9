//! Tests of valid approvals, and of each way in which an approval can be invalid.

use std::collections::BTreeMap;

use tributary_catalogue::ColumnCard;
use tributary_job::card::CardSpec;
use tributary_job::spec::PrivacyMode;
use tributary_secagg::Identity;

use super::*;
use crate::consent::statement::parse_time;
use crate::consent::{Approval, Decision, SignedApproval};
use crate::fixtures::JOB;
use crate::fixtures::queries::card_for;
use crate::policy::{Approval as Rules, Automatic};

const NOW: &str = "2026-03-01T12:00:00Z";
const JANE: &str = "jane";

struct ApprovalFixture {
    rules: Rules,
    consent: Consent,
    spec: JobSpec,
    /// Hashes of the custom neural networks that the policy allows.
    graphs: Option<Vec<String>>,
    releases: Vec<Operation>,
    jane: Identity,
    now: Option<OffsetDateTime>,
    /// The epsilon charged to the dataset's privacy budget by all jobs over the last 365 days, including this job's
    /// cost. `None` means that the job is already in the budget ledger.
    yearly_epsilon: Option<f64>,
    /// The dataset's current version, or the reason why the dataset cannot be read.
    version: Result<String, String>,
    /// The dataset card. `None` selects a default card that shows every column that the job reads.
    card: Option<CardLookup>,
    needs_all_agencies: bool,
    has_periods: bool,
}

fn new_fixture() -> ApprovalFixture {
    let jane = Identity::generate().unwrap();
    let steward_entry = |name: &str| (name.to_owned(), vec!["d".to_owned()]);
    let rules =
        Rules { stewards: [steward_entry(JANE), steward_entry("joe")].into(), ..Rules::default() };
    let stewards = BTreeMap::from([(JANE.to_owned(), jane.verifying_key())]);
    let spec = JobSpec::from_toml(JOB).unwrap();
    let standing_sets = [(spec.dataset.clone(), standing::agencies_of(&spec))].into();
    ApprovalFixture {
        rules,
        consent: Consent { stewards, standing_sets, ..Consent::default() },
        spec,
        graphs: None,
        releases: vec![Operation::Statistics, Operation::Training],
        jane,
        now: parse_time(NOW),
        yearly_epsilon: Some(2.0),
        version: Ok("v1".to_owned()),
        card: None,
        needs_all_agencies: true,
        has_periods: false,
    }
}

/// Returns Jane's seven-day approval of job `j` at agency `a`, for version `v1` of dataset `d`.
fn approval() -> Approval {
    let validity_period = ("2026-03-01T11:00:00Z", "2026-03-08T11:00:00Z");
    Approval::new(("a", "j"), ("d", "v1"), JANE, validity_period)
}

impl ApprovalFixture {
    fn approve(&mut self, signed: SignedApproval) {
        self.consent.decide("j", Decision::Approved { approval: signed });
    }

    fn verdict_for(&self, job: &str, epsilon: f64) -> Verdict {
        let (version, yearly_epsilon) =
            (|| self.version.clone().map_err(VersionError::Unreadable), || self.yearly_epsilon);
        let case = JobCase {
            needs_all_agencies: self.needs_all_agencies,
            has_periods: self.has_periods,
            agency: "a",
            job,
            spec: &self.spec,
            releases: &self.releases,
            epsilon: Some(epsilon),
            rounds: 4,
            colluders: 1,
            study: self.spec.study.as_deref(),
            is_admitted: self.yearly_epsilon.is_none(),
            predecessor: None,
            yearly_epsilon: &yearly_epsilon,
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
            Verdict::Pending(reason) => reason,
            other => panic!("{other:?}"),
        }
    }
}

fn approved_fixture() -> ApprovalFixture {
    let mut fixture = new_fixture();
    let signed = approval().sign(&fixture.jane).unwrap();
    fixture.approve(signed);
    assert!(matches!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
    fixture
}

#[test]
fn job_without_approval_is_pending_unless_none_is_required() {
    let mut fixture = new_fixture();
    assert!(fixture.pending_reason().contains("study show"), "{}", fixture.pending_reason());
    fixture.consent.stewards.clear();
    assert!(fixture.pending_reason().contains("steward add"), "{}", fixture.pending_reason());
    fixture.rules.stewards.clear();
    assert!(fixture.pending_reason().contains("approval.stewards"), "{}", fixture.pending_reason());
    fixture.rules = Rules::not_required();
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Policy));
}

#[test]
fn approval_does_not_apply_to_another_job_hash() {
    let fixture = approved_fixture();
    // The approval is for the job hash `j`. Any change to the job gives it another hash, here `k`.
    assert!(matches!(fixture.verdict_for("k", 1.0), Verdict::Pending(_)));
}

#[test]
fn an_approval_of_another_job_agency_dataset_or_version_is_refused() {
    type Change = fn(&mut Approval);
    let changes: [(Change, &str); 4] = [
        (|a| a.job = "k".into(), "for job k, not for j"),
        (|a| a.agency = "b".into(), "for agency b, not for a"),
        (|a| a.dataset = "e".into(), "for dataset e, not for d"),
        (|a| a.dataset_version = "v0".into(), "it was version v0, and is now version v1"),
    ];
    for (change, expected_message) in changes {
        let (mut fixture, mut other) = (new_fixture(), approval());
        change(&mut other);
        let signed = other.sign(&fixture.jane).unwrap();
        fixture.approve(signed);
        assert!(
            fixture.pending_reason().contains(expected_message),
            "{}",
            fixture.pending_reason()
        );
    }
}

#[test]
fn a_tampered_statement_or_a_foreign_signature_is_refused() {
    let mut fixture = new_fixture();
    let signed = approval().sign(&fixture.jane).unwrap();
    let extended_statement = signed.statement.replace("2026-03-08", "2026-05-08");
    assert_ne!(extended_statement, signed.statement);
    let forged = approval().sign(&Identity::generate().unwrap()).unwrap();
    for (statement, signature) in [
        (extended_statement, signed.signature.clone()),
        (signed.statement.clone(), forged.signature),
        (signed.statement.clone(), String::new()),
        (signed.statement.clone(), "zz".repeat(64)),
    ] {
        fixture.approve(SignedApproval { statement, signature, passkey: None });
        assert!(fixture.pending_reason().contains("not signed by the registered key of jane"));
    }
    let non_canonical = signed.statement.replace(":", ": ");
    for statement in [non_canonical, "{}".into(), "x".repeat(9000), String::new()] {
        fixture.approve(SignedApproval {
            statement,
            signature: signed.signature.clone(),
            passkey: None,
        });
        assert!(
            fixture.pending_reason().contains("cannot be read"),
            "{}",
            fixture.pending_reason()
        );
    }
}

#[test]
fn a_steward_who_is_unknown_removed_or_not_named_for_the_dataset_approves_nothing() {
    let mut fixture = new_fixture();
    // The policy lets Joe approve, but he has no registered key, so no signature is valid for him.
    let mut joe = approval();
    joe.steward = "joe".into();
    let signed = joe.sign(&fixture.jane).unwrap();
    fixture.approve(signed);
    assert!(
        fixture.pending_reason().contains("joe, who is not registered"),
        "{}",
        fixture.pending_reason()
    );
    // Once Joe has his own key, Jane's signature is still invalid for him.
    let key = Identity::generate().unwrap();
    fixture.consent.stewards.insert("joe".into(), key.verifying_key());
    assert!(
        fixture.pending_reason().contains("registered key of joe"),
        "{}",
        fixture.pending_reason()
    );
    let mut fixture = approved_fixture();
    fixture.rules.stewards.insert(JANE.into(), vec!["other".into()]);
    assert!(
        fixture.pending_reason().contains("may not approve jobs on d"),
        "{}",
        fixture.pending_reason()
    );
    let mut fixture = approved_fixture();
    fixture.consent.stewards.remove(JANE);
    assert!(fixture.pending_reason().contains("not registered"), "{}", fixture.pending_reason());
}

#[test]
fn approval_expires_and_its_duration_is_limited() {
    let mut fixture = approved_fixture();
    fixture.now = parse_time("2026-03-08T10:59:59Z");
    assert!(matches!(fixture.verdict(), Verdict::Granted(_)));
    fixture.now = parse_time("2026-03-08T11:00:00Z");
    assert!(
        fixture.pending_reason().contains("expired at 2026-03-08T11:00:00Z"),
        "{}",
        fixture.pending_reason()
    );
    // If the current time is unknown, the node accepts no approval that can expire.
    fixture.now = None;
    assert!(
        fixture.pending_reason().contains("the current time is unavailable"),
        "{}",
        fixture.pending_reason()
    );
    fixture.now = parse_time("2026-03-01T10:00:00Z");
    assert!(
        fixture.pending_reason().contains("dated in the future"),
        "{}",
        fixture.pending_reason()
    );
    let mut fixture = approved_fixture();
    fixture.rules.max_days = 6;
    assert!(
        fixture.pending_reason().contains("longer than the 6 days"),
        "{}",
        fixture.pending_reason()
    );
}

#[test]
fn approved_job_waits_while_its_dataset_is_unreadable() {
    let mut fixture = approved_fixture();
    fixture.version = Err("/srv/d.csv: no such file".into());
    let Verdict::Unreadable(reason) = fixture.verdict() else { panic!("{:?}", fixture.verdict()) };
    assert!(reason.contains("/srv/d.csv: no such file. Restore it"), "{reason}");
    fixture.now = parse_time("2026-03-08T11:00:00Z");
    assert!(fixture.pending_reason().contains("expired"), "{}", fixture.pending_reason());
}

#[test]
fn refusal_overrides_approvals_and_automatic_bounds() {
    let (by, at, reason) = ("joe".to_owned(), NOW.to_owned(), "not this year".to_owned());
    let denied =
        Decision::Denied { by: by.clone(), at: at.clone(), reason: reason.clone(), message: None };
    let revoked = Decision::Revoked { by, at, reason, message: None };
    for refusal in [denied, revoked] {
        for required in [true, false] {
            let mut fixture = approved_fixture();
            fixture.rules.required = required;
            fixture.rules.auto = Some(automatic_bounds());
            fixture.consent.decide("j", refusal.clone());
            let Verdict::Refused(why) = fixture.verdict() else {
                panic!("{:?}", fixture.verdict())
            };
            assert!(why.contains("joe") && why.contains("not this year"), "{why}");
        }
    }
}

fn automatic_bounds() -> Automatic {
    Automatic {
        datasets: vec!["d".into()],
        modes: vec![PrivacyMode::Record],
        max_epsilon: 1.0,
        max_rounds: 4,
        operations: None,
        max_epsilon_per_year: None,
    }
}

#[test]
fn a_job_with_fewer_colluders_than_the_pinned_roster_calls_for_needs_a_steward() {
    for required in [true, false] {
        let mut fixture = new_fixture();
        (fixture.rules.required, fixture.rules.auto) = (required, Some(automatic_bounds()));
        let peers = |count: u8| (0..count).map(|n| (format!("p{n}"), String::new())).collect();
        let is_granted =
            |fixture: &ApprovalFixture| matches!(fixture.verdict(), Verdict::Granted(_));
        // The job tolerates one colluder. A policy that states 0 accepts that among any number of agencies.
        (fixture.rules.roster_corrupt_fraction, fixture.consent.peers) = (0.0, peers(19));
        assert!(is_granted(&fixture));
        (fixture.rules.roster_corrupt_fraction, fixture.consent.peers) = (0.2, peers(4));
        assert!(is_granted(&fixture));
        fixture.consent.peers = peers(5);
        let reason = fixture.pending_reason();
        assert!(reason.contains("with 6 agencies on the pinned roster, a job needs 2"), "{reason}");
        // A job that was admitted before the sixth agency was pinned continues.
        let yearly_epsilon = fixture.yearly_epsilon.take();
        assert!(is_granted(&fixture));
        fixture.yearly_epsilon = yearly_epsilon;
        fixture.approve(approval().sign(&fixture.jane).unwrap());
        assert!(is_granted(&fixture));
    }
}

/// Without this limit, automatically approved jobs could leave no budget for the jobs that a steward approves.
#[test]
fn automatic_approval_stops_at_its_yearly_epsilon_limit() {
    let mut fixture = new_fixture();
    for (yearly_limit, yearly_epsilon, passes) in
        [(2.0, Some(2.0), true), (1.9, Some(2.0), false), (1.9, None, true)]
    {
        fixture.rules.auto =
            Some(Automatic { max_epsilon_per_year: Some(yearly_limit), ..automatic_bounds() });
        fixture.yearly_epsilon = yearly_epsilon;
        assert_eq!(
            fixture.verdict() == Verdict::Granted(ApprovalBasis::Automatic),
            passes,
            "{yearly_limit}"
        );
    }
    fixture.yearly_epsilon = Some(2.0);
    assert!(
        fixture.pending_reason().contains("more than epsilon 1.9 a year"),
        "{}",
        fixture.pending_reason()
    );
}

#[test]
fn automatic_approval_needs_the_whole_standing_set_and_named_periods() {
    let verdict = |change: fn(&mut ApprovalFixture)| {
        let mut fixture = new_fixture();
        fixture.rules.auto = Some(automatic_bounds());
        change(&mut fixture);
        format!("{:?}", fixture.verdict())
    };
    assert_eq!(verdict(|_| ()), "Granted(Automatic)");
    assert!(verdict(|it| _ = it.spec.agencies.pop()).contains("the job leaves out"));
    assert!(verdict(|it| it.spec.agencies.push("z".into())).contains("the job adds z"));
    assert!(verdict(|it| it.consent.standing_sets.clear()).contains("no standing set"));
    assert!(verdict(|it| it.needs_all_agencies = false).contains("may lack an agency"));
    assert!(verdict(|it| it.has_periods = true).contains("names no periods"));
    let named = |it: &mut ApprovalFixture| {
        (it.has_periods, it.spec.periods) = (true, crate::fixtures::periods("2025"));
    };
    assert_eq!(verdict(named), "Granted(Automatic)");
}

#[test]
fn automatic_approval_requires_every_bound_to_hold() {
    let mut fixture = new_fixture();
    fixture.rules.auto = Some(automatic_bounds());
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
    assert!(matches!(fixture.verdict_for("j", 1.001), Verdict::Pending(_)));
    let narrower: [fn(&mut Automatic); 5] = [
        |auto| auto.datasets = vec!["e".into()],
        |auto| auto.modes = vec![PrivacyMode::Person],
        |auto| auto.max_epsilon = 0.5,
        |auto| auto.max_rounds = 3,
        |auto| auto.operations = Some(vec![Operation::Training]),
    ];
    for narrow in narrower {
        let mut auto = automatic_bounds();
        narrow(&mut auto);
        fixture.rules.auto = Some(auto);
        assert!(matches!(fixture.verdict(), Verdict::Pending(_)), "{:?}", fixture.rules.auto);
    }
}

/// Policies that predate queries and fairness rounds list no operations for automatic approval, and must not approve
/// those two kinds of release automatically.
#[test]
fn queries_and_fairness_are_auto_approved_only_if_listed() {
    let mut fixture = new_fixture();
    let is_newer_operation = |kind: &Operation| kind.is_query() || kind.compares_groups();
    for kind in Operation::ALL.into_iter().filter(is_newer_operation) {
        fixture.releases = vec![kind];
        for (operations, passes) in [
            (None, false),
            (Some(vec![Operation::Training, Operation::Evaluation]), false),
            (Some(vec![kind]), true),
        ] {
            fixture.rules.auto = Some(Automatic { operations, ..automatic_bounds() });
            assert_eq!(
                fixture.verdict() == Verdict::Granted(ApprovalBasis::Automatic),
                passes,
                "{kind:?}"
            );
        }
    }
}

/// The policy must list the network's hash, because its author cannot have reviewed a network that a job supplies
/// later.
#[test]
fn custom_network_is_auto_approved_only_if_listed() {
    let text = include_str!(
        "../../../../../proto/job-spec/src/family/graph/samples/table-transformer.toml"
    );
    let mut fixture = new_fixture();
    fixture.spec = JobSpec { dataset: "d".into(), ..JobSpec::from_toml(text).unwrap() };
    fixture.rules.auto = Some(automatic_bounds());
    assert!(fixture.pending_reason().contains("study show"), "{}", fixture.pending_reason());
    let hash = fixture.spec.model.family().custom_network().unwrap().hash();
    fixture.graphs = Some(vec![hash]);
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
    fixture.graphs = Some(vec!["0".repeat(64)]);
    assert!(matches!(fixture.verdict(), Verdict::Pending(_)));
}

/// Without noise, a feature that is non-zero for only one record (here patient `b17`) makes the gradient sum reveal
/// that record, whatever the network.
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
    let mut fixture = new_fixture();
    fixture.spec = JobSpec::from_toml(text).unwrap();
    fixture.consent.standing_sets.insert("d".into(), standing::agencies_of(&fixture.spec));
    fixture.graphs = Some(vec![fixture.spec.model.family().custom_network().unwrap().hash()]);
    let modes = vec![PrivacyMode::None, PrivacyMode::Record];
    fixture.rules.auto = Some(Automatic { modes, ..automatic_bounds() });
    assert!(fixture.pending_reason().contains("study show"), "{}", fixture.pending_reason());
    fixture.spec.privacy.mode = PrivacyMode::Record;
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
    // The same holds for classification: the sign of a gradient reveals the only record that contributes to it.
    fixture.spec = JobSpec::from_toml(JOB).unwrap();
    fixture.spec.privacy.mode = PrivacyMode::None;
    assert!(
        fixture.pending_reason().contains("the labels of individual records"),
        "{}",
        fixture.pending_reason()
    );
}

/// A column that the dataset card hides or omits is not covered by automatic approval. A job that reads a hidden column
/// needs a steward's approval even if the policy otherwise requires none.
#[test]
fn unpublished_columns_need_a_stewards_approval_of_the_job() {
    let mut fixture = new_fixture();
    let full_card = card_for(&fixture.spec);
    // Returns a card that hides the column if `hidden` is set, and otherwise omits it.
    let card = |column: &str, hidden: bool| {
        let mut card = full_card.clone();
        let mut column = card.columns.remove_entry(column).unwrap();
        column.1.hidden = hidden;
        card.columns.extend(hidden.then_some(column));
        Some(Ok(Some(card)))
    };
    for column in ["x", "y"] {
        fixture.rules.auto = Some(automatic_bounds());
        fixture.card = card(column, true);
        let expected_message = format!("the job reads {column}, which the card of d hides");
        assert!(
            fixture.pending_reason().contains(&expected_message),
            "{}",
            fixture.pending_reason()
        );
        fixture.card = card(column, false);
        assert!(fixture.pending_reason().contains("does not show"), "{}", fixture.pending_reason());
        fixture.card = Some(Ok(None));
        assert!(fixture.pending_reason().contains("has no card"), "{}", fixture.pending_reason());
        let damaged = [("d".to_owned(), "malformed card text".to_owned())].into();
        fixture.card = Some(studies::read_card(&damaged, "d"));
        assert!(
            fixture.pending_reason().contains("the card of d cannot be read"),
            "{}",
            fixture.pending_reason()
        );
        // If the policy requires no approval, a job that reads a hidden column still waits for a steward. If no steward
        // is registered, the job is refused.
        fixture.rules.required = false;
        fixture.card = card(column, true);
        assert!(
            fixture.pending_reason().contains(&expected_message),
            "{}",
            fixture.pending_reason()
        );
        let stewards = std::mem::take(&mut fixture.consent.stewards);
        assert!(
            matches!(fixture.verdict(), Verdict::HiddenColumn(reason) if reason == expected_message)
        );
        fixture.consent.stewards = stewards;
        fixture.card = card(column, false);
        assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Policy));
        for required in [true, false] {
            let mut reviewed = approved_fixture();
            reviewed.rules.required = required;
            reviewed.card = card(column, true);
            assert!(matches!(reviewed.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
            // An approval does not cover columns that were hidden after it was given.
            for (hidden, covers) in [(vec![], false), (vec![column.to_owned()], true)] {
                let approval_with_hidden = Approval { hidden: Some(hidden), ..approval() };
                let signed = approval_with_hidden.sign(&reviewed.jane).unwrap();
                reviewed.approve(signed);
                if covers {
                    assert!(matches!(reviewed.verdict(), Verdict::Granted(_)))
                } else {
                    assert!(reviewed.pending_reason().contains("after jane approved the job"))
                }
            }
        }
        fixture.rules.required = true;
    }
}

/// A column that the dataset's mapping derives from a hidden column would expose the hidden values, so the derived
/// column is hidden too.
#[test]
fn column_derived_from_a_hidden_column_is_hidden() {
    let mut fixture = new_fixture();
    fixture.rules = Rules::not_required();
    let mut card = card_for(&fixture.spec);
    let x = card.columns.remove("x").unwrap();
    card.columns.insert("Salary".into(), ColumnCard { hidden: true, ..ColumnCard::default() });
    fixture.card = Some(Ok(Some(card.clone())));
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Policy));
    let derived = BTreeMap::from([("x".to_owned(), vec!["bonus".to_owned(), "salary".to_owned()])]);
    fixture.consent.derived_columns.insert("d".into(), derived);
    assert!(
        matches!(fixture.verdict(), Verdict::HiddenColumn(reason) if reason.contains("the job reads x"))
    );
    // The dataset card may still make the derived column available by listing it.
    card.columns.insert("x".into(), x);
    fixture.card = Some(Ok(Some(card)));
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Policy));
}

#[test]
fn a_target_that_is_not_on_the_card_needs_a_review_only_if_the_job_reads_it_here() {
    use tributary_job::spec::{LabelSpec, TargetSpec};

    let mut fixture = new_fixture();
    fixture.rules.auto = Some(automatic_bounds());
    fixture.card = Some(Ok(Some(card_for(&fixture.spec))));
    fixture.spec.data.label =
        LabelSpec::several(["y", "rash"].map(TargetSpec::of_unknown_kind).into());
    let absent_at = |agency: &str| [(agency.to_owned(), vec!["rash".to_owned()])].into();
    fixture.spec.data.absent_targets = absent_at("b");
    assert!(fixture.pending_reason().contains("the job reads rash"));
    fixture.spec.data.absent_targets = absent_at("a");
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
}

/// The agencies' names would appear in the documents of a model that may be distributed to anyone.
#[test]
fn model_card_that_names_agencies_is_never_auto_approved() {
    let mut fixture = new_fixture();
    fixture.rules.auto = Some(automatic_bounds());
    let card = CardSpec { name_agencies: true, ..CardSpec::default() };
    fixture.spec.card = Some(card);
    assert!(fixture.pending_reason().contains("name this agency"), "{}", fixture.pending_reason());
    // A job that adds free text to the model card is not approved automatically either.
    fixture.spec.card = Some(CardSpec { limits: Some("none known".into()), ..CardSpec::default() });
    assert!(
        fixture
            .pending_reason()
            .contains("unreviewed text that makes claims on this agency's behalf"),
        "{}",
        fixture.pending_reason()
    );
    fixture.spec.card = Some(CardSpec::default());
    assert_eq!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Automatic));
}

/// Returns a fixture in which Jane has approved the job for a week, and Joe has approved it until `joe_until`.
fn approved_by_both(required_approvals: u32, joe_until: &str) -> ApprovalFixture {
    let (mut fixture, joe) = (approved_fixture(), Identity::generate().unwrap());
    fixture.rules.people = required_approvals;
    fixture.consent.stewards.insert("joe".into(), joe.verifying_key());
    let (steward, expires) = ("joe".to_owned(), joe_until.to_owned());
    let signed = Approval { steward, expires, ..approval() }.sign(&joe).unwrap();
    fixture.approve(signed);
    fixture
}

fn describe_basis(fixture: &ApprovalFixture) -> String {
    match fixture.verdict() {
        Verdict::Granted(grounds) => grounds.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn approval_stays_valid_when_a_second_approval_lapses() {
    let lapses: [fn(&mut ApprovalFixture); 4] = [
        |fixture| {
            fixture.consent.stewards.remove("joe");
        },
        |fixture| {
            fixture.rules.stewards.remove("joe");
        },
        |fixture| fixture.now = parse_time("2026-03-03T00:00:00Z"),
        |fixture| {
            let (steward, by) = ("joe".to_owned(), "joe".to_owned());
            let (at, reason) = (NOW.to_owned(), "another purpose".to_owned());
            fixture.consent.decide("j", Decision::Withdrawn { steward, by, at, reason });
        },
    ];
    for lapse in lapses {
        let mut fixture = approved_by_both(1, "2026-03-02T00:00:00Z");
        lapse(&mut fixture);
        assert_eq!(describe_basis(&fixture), "approved by jane until 2026-03-08T11:00:00Z");
        fixture.consent.stewards.remove(JANE);
        assert!(matches!(fixture.verdict(), Verdict::Pending(_)));
    }
    let fixture = approved_by_both(1, "2026-03-20T00:00:00Z");
    assert_eq!(describe_basis(&fixture), "approved by joe until 2026-03-20T00:00:00Z");
}

#[test]
fn two_person_rule_needs_two_distinct_valid_approvals() {
    let mut fixture = approved_by_both(2, "2026-03-02T00:00:00Z");
    assert_eq!(describe_basis(&fixture), "approved by jane and joe until 2026-03-02T00:00:00Z");
    fixture.now = parse_time("2026-03-02T00:00:00Z");
    let pending_reason = fixture.pending_reason();
    assert!(pending_reason.starts_with(
        "approved by jane, but the policy requires 2 approvers: awaiting approval by joe"
    ));
    assert!(pending_reason.contains("the approval by joe expired"), "{pending_reason}");

    let mut single_approver = approved_fixture();
    single_approver.rules.people = 2;
    assert!(
        single_approver.pending_reason().contains("awaiting approval by joe"),
        "{}",
        single_approver.pending_reason()
    );
    // Jane's key under another name still counts as one person.
    single_approver.consent.stewards.insert("joe".into(), single_approver.jane.verifying_key());
    let signed =
        Approval { steward: "joe".into(), ..approval() }.sign(&single_approver.jane).unwrap();
    single_approver.approve(signed);
    assert!(
        single_approver.pending_reason().contains("the policy requires 2 approvers"),
        "{}",
        single_approver.pending_reason()
    );

    // One steward's refusal decides for the agency.
    let mut fixture = approved_by_both(2, "2026-03-02T00:00:00Z");
    let (by, at, reason) = ("joe".to_owned(), NOW.to_owned(), "a person withdrew".to_owned());
    fixture.consent.decide("j", Decision::Revoked { by, at, reason, message: None });
    assert!(matches!(fixture.verdict(), Verdict::Refused(_)));
}

/// A node that was stopped during a job may find both a refusal and a later approval when it restarts.
#[test]
fn later_approval_does_not_revive_a_refused_job() {
    for required in [true, false] {
        let mut fixture = approved_by_both(1, "2026-03-02T00:00:00Z");
        fixture.rules.auto = Some(automatic_bounds());
        fixture.rules.required = required;
        let (by, at, reason) = ("joe".to_owned(), NOW.to_owned(), "not this year".to_owned());
        fixture.consent.decide("j", Decision::Revoked { by, at, reason, message: None });
        let new_approval = approval().sign(&fixture.jane).unwrap();
        fixture.approve(new_approval);
        assert!(
            matches!(fixture.verdict(), Verdict::Refused(why) if why.contains("not this year"))
        );
    }
}

#[test]
fn a_passkey_approves_under_the_same_rules_as_a_key_file() {
    use crate::fixtures::authenticator::{Authenticator, ORIGIN};
    let (mut fixture, jane) = (new_fixture(), Authenticator::new(ORIGIN));
    let signed = jane.approve(&approval());
    fixture.approve(signed.clone());
    assert!(
        fixture.pending_reason().contains("not signed by the registered key"),
        "Jane has registered only a key file"
    );
    let key_file = fixture.consent.stewards.remove(JANE).unwrap();
    fixture.consent.passkeys.insert(JANE.into(), jane.passkey.clone());
    assert!(matches!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
    fixture.version = Ok("v2".into());
    assert!(fixture.pending_reason().contains("has changed"));
    fixture.approve(SignedApproval {
        statement: signed.statement.replace("v1", "v2"),
        ..signed.clone()
    });
    assert!(
        fixture.pending_reason().contains("a different request"),
        "{}",
        fixture.pending_reason()
    );

    // Two steward names that share a passkey count as one person. A steward who approves with both a key file and a
    // passkey also counts once.
    (fixture.version, fixture.rules.people) = (Ok("v1".into()), 2);
    fixture.consent.stewards.insert(JANE.into(), key_file);
    fixture.approve(approval().sign(&fixture.jane).unwrap());
    fixture.approve(signed);
    let by_joe = Approval { steward: "joe".into(), ..approval() };
    fixture.consent.passkeys.insert("joe".into(), jane.passkey.clone());
    fixture.approve(jane.approve(&by_joe));
    assert!(fixture.pending_reason().contains("requires 2 approvers"));
    let joe = Authenticator::new(ORIGIN);
    fixture.consent.passkeys.insert("joe".into(), joe.passkey.clone());
    fixture.approve(joe.approve(&by_joe));
    assert!(matches!(fixture.verdict(), Verdict::Granted(ApprovalBasis::Steward { .. })));
}
