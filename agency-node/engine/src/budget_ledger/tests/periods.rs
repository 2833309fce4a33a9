//! Tests of which periods are charged, and of what a period inherits.

use super::*;
use crate::fixtures::{date_rule, periods};

/// One release with this noise takes 63 % of a budget of epsilon 4.
const NOISE: f64 = 1.5;

/// A node that rebuilds its ledger for every step.
#[derive(Clone)]
struct Node {
    entries: Vec<Entry>,
    now: &'static str,
}

fn cost_in(named: &str) -> JobCost {
    JobCost { periods: periods(named), ..cost(NOISE, 1) }
}

impl Node {
    fn new() -> Self {
        Self { entries: new_ledger(&identity(), 4.0).1, now: "2026-06-01T00:00:00Z" }
    }

    fn divided(open: &str) -> Self {
        let mut node = Self::new();
        node.open(open).unwrap();
        node
    }

    fn ledger(&self) -> BudgetLedger {
        BudgetLedger::replay(&self.entries).unwrap()
    }

    fn write<T: Into<Option<Entry>>>(
        &mut self,
        step: impl FnOnce(&mut BudgetLedger, &str, &Identity) -> Result<T, BudgetError>,
    ) -> Result<(), BudgetError> {
        let mut ledger = self.ledger();
        let written =
            step(&mut ledger, self.now, &identity()).map(|entry| self.entries.extend(entry.into()));
        assert_eq!(format!("{:?}", ledger.accounts()), format!("{:?}", self.ledger().accounts()));
        written
    }

    fn declare(&mut self, column: &str) -> Result<(), BudgetError> {
        self.write(|ledger, at, key| ledger.declare_date("d", date_rule(column), "ada", at, key))
    }

    fn open(&mut self, open: &str) -> Result<(), BudgetError> {
        self.declare("entered")?;
        periods(open).into_iter().try_for_each(|period| {
            self.write(|ledger, at, key| ledger.open_period("d", period, at, key))
        })
    }

    fn reserve(&mut self, dataset: &str, job: &str, cost: &JobCost) -> Result<(), BudgetError> {
        self.write(|ledger, at, key| {
            ledger.reserve_for(dataset, (job, Some("study"), None), cost, at, key)
        })
    }

    fn run(&mut self, dataset: &str, job: &str, named: &str) -> Result<(), BudgetError> {
        self.reserve(dataset, job, &cost_in(named))?;
        self.write(|ledger, at, key| {
            ledger.charge(dataset, charge(job, 0), Some(&gaussian(NOISE)), at, key)
        })?;
        assert_eq!(self.ledger().round_charge_count(job, 0), 1);
        self.write(|ledger, at, key| ledger.mark_sent(job, (0, 0), at, key))?;
        self.write(|ledger, at, key| ledger.close(job, at, key))
    }

    fn absorb(&mut self, other: &Self) -> Result<(), BudgetError> {
        let absorbed =
            self.ledger().absorb(&self.entries, &other.entries, self.now, &identity())?;
        self.entries.extend(absorbed);
        Ok(())
    }

    /// Returns the tenths of each period's budget that are spent or reserved.
    fn tenths(&self) -> Vec<u32> {
        self.ledger()
            .period_accounts("d")
            .iter()
            .map(|(_, account)| (account.status().share * 10.0).round() as u32)
            .collect()
    }
}

#[test]
fn a_job_is_charged_to_all_its_periods_or_to_none() {
    let mut node = Node::divided("..2023 2024 2025");
    node.run("d", "a", "2024..2025").unwrap();
    assert!(matches!(node.run("d", "b", ""), Err(BudgetError::Exhausted(_))));
    assert!(matches!(node.run("d", "a", "..2023"), Err(BudgetError::Ended(_))));
    for named in ["2023", "2026", "..2026"] {
        assert!(matches!(
            node.run("d", "b", named),
            Err(BudgetError::Period(PeriodError::NotOpen(_)))
        ));
    }
    assert_eq!(node.tenths(), [0, 6, 6]);
    assert_eq!(Node::new().run("d", "a", "2025"), Err(PeriodError::Undivided.into()));
    assert_eq!(Node::divided("").run("d", "a", ""), Err(PeriodError::NotOpen(Vec::new()).into()));
}

#[test]
fn a_change_to_persons_charges_every_period_as_much_as_the_most_used() {
    let mut node = Node::divided("2024 2025");
    node.run("d", "a", "2025").unwrap();
    assert_eq!(node.tenths(), [0, 6]);
    node.write(|ledger, at, key| ledger.change_unit("d", ProtectedUnit::Person, at, key)).unwrap();
    assert_eq!(node.tenths(), [6, 6]);
    // A person who was first seen in an earlier period may have had rows in 2025. One of a later year has not.
    node.now = "2027-06-01T00:00:00Z";
    node.open("..2023 2027").unwrap();
    assert_eq!(node.tenths(), [6, 6, 6, 0]);
    let ledger = node.ledger();
    let is_marked =
        ledger.period_accounts("d").into_iter().map(|(_, it)| it.status().spent_per_record);
    assert_eq!(Vec::from_iter(is_marked), [true, true, true, false]);
}

#[test]
fn a_period_inherits_the_charges_made_since_it_began() {
    // The second time is in 2027 in New Zealand.
    for (charged, expected) in [
        ("2026-12-31T09:00:00Z", [6, 6, 0]),
        ("2026-12-31T12:00:00Z", [6, 6, 6]),
        ("unknown", [6, 6, 6]),
    ] {
        let mut node = Node { now: charged, ..Node::new() };
        node.run("d", "a", "").unwrap();
        node.now = "2027-06-01T00:00:00Z";
        node.open("..2025 2026 2027").unwrap();
        assert_eq!(node.tenths(), expected, "{charged}");
    }
}

#[test]
fn allowances_hold_for_each_period() {
    let mut node = Node::new();
    node.run("d", "a", "").unwrap();
    node.now = "2027-02-01T00:00:00Z";
    node.open("..2026 2027").unwrap();
    let ledger = node.ledger();
    for (named, is_new) in [("2027", true), ("..2026", false), ("", false)] {
        let cost = cost_in(named);
        let epsilons = [
            ledger.study_epsilon_with_job("d", "study", "b", &cost),
            ledger.unattended_epsilon_with_job("d", "b", &cost, None),
            ledger.yearly_spending("d", "b", Some(&cost), None).map(|year| year.committed_with_job),
            ledger.epsilon_after_job("d", "b", &cost),
        ];
        assert_eq!(epsilons.map(|epsilon| epsilon.unwrap() < 4.0), [is_new; 4], "{named}");
    }
}

#[test]
fn no_declaration_or_opening_gives_a_record_a_second_budget() {
    let mut node = Node::new();
    node.reserve("d", "a", &cost_in("")).unwrap();
    assert_eq!(node.open("2025"), Err(PeriodError::JobOpen("a".into()).into()));
    node.write(|ledger, at, key| ledger.close("a", at, key)).unwrap();
    node.declare("mistyped").unwrap();
    node.open("..2025").unwrap();
    node.run("d", "b", "").unwrap();
    assert_eq!(node.declare("last_updated"), Err(PeriodError::DateFixed.into()));
    assert!(matches!(node.open("2025-12"), Err(BudgetError::Period(PeriodError::Overlap(..)))));
    assert!(matches!(node.open("2026-07"), Err(BudgetError::Period(PeriodError::NotBegun(_)))));
    node.write(|ledger, at, key| ledger.share("e", "d/..2025", at, key)).unwrap_err();
    node.write(|ledger, at, key| ledger.change_unit("d", ProtectedUnit::Window, at, key))
        .unwrap_err();
    node.write(|ledger, at, key| ledger.tighten("d", 2.0, at, key)).unwrap();
    assert_eq!(node.tenths(), [10]);
}

#[test]
fn a_date_declared_for_records_is_not_used_for_persons() {
    let mut node = Node::divided("2025");
    node.write(|ledger, at, key| ledger.change_unit("d", ProtectedUnit::Person, at, key)).unwrap();
    let cost = JobCost { unit: ProtectedUnit::Person, ..cost_in("") };
    assert_eq!(node.reserve("d", "a", &cost), Err(PeriodError::OtherUnit.into()));
}

#[test]
fn a_preempted_job_keeps_its_periods() {
    let mut node = Node::divided("2025");
    node.reserve("d", "a", &cost_in("")).unwrap();
    node.write(|ledger, at, key| ledger.free_reservation("a", at, key)).unwrap();
    node.open("2026").unwrap();
    node.run("d", "a", "").unwrap();
    assert_eq!(node.tenths(), [6, 0]);
}

#[test]
fn a_continuation_keeps_the_periods_of_its_plan() {
    let mut node = Node::divided("2025");
    node.reserve("d", "a", &cost_in("")).unwrap();
    node.open("2026").unwrap();
    node.write(|ledger, at, key| ledger.close("a", at, key)).unwrap();
    let rest = |named| JobCost {
        continues: Some(ContinuedJob { job: "a".into(), round: 0 }),
        ..cost_in(named)
    };
    assert_eq!(
        node.reserve("d", "b", &rest("2026")),
        Err(PeriodError::OtherThanPlanned(periods("2025")).into())
    );
    node.reserve("d", "b", &rest("")).unwrap();
    assert_eq!(node.tenths(), [6, 0]);
}

#[test]
fn an_undated_dataset_is_charged_to_every_period_of_a_shared_budget() {
    let (mut shared, mut merged) = (Node::divided("2025"), Node::divided("2025"));
    shared.write(|ledger, at, key| ledger.share("e", "d", at, key)).unwrap();
    shared.run("e", "a", "").unwrap();
    merged
        .write(|ledger, at, key| {
            ledger.register("e", BudgetLimit::new(4.0, 1e-6).unwrap(), at, key)
        })
        .unwrap();
    merged.run("e", "a", "").unwrap();
    merged.write(|ledger, at, key| ledger.merge_accounts("d", "e", at, key)).unwrap_err();
    merged.write(|ledger, at, key| ledger.merge_accounts("e", "d", at, key)).unwrap();
    for mut node in [shared, merged] {
        node.now = "2027-06-01T00:00:00Z";
        node.open("2026 2027").unwrap();
        assert_eq!(node.tenths(), [6, 6, 0]);
    }
}

#[test]
fn a_write_off_spares_only_periods_that_begin_later() {
    let mut node = Node::divided("2025");
    let lost = node.ledger().head().clone();
    node.write(|ledger, at, key| ledger.write_off(&lost, at, key)).unwrap();
    node.now = "2027-06-01T00:00:00Z";
    node.open("2026 2027").unwrap();
    assert_eq!(node.tenths(), [10, 10, 0]);
}

#[test]
fn absorbed_charges_reach_every_period_that_may_hold_their_records() {
    let mut node = Node::divided("2024");
    let (mut copy, mut halved) = (node.clone(), node.clone());
    copy.open("2025").unwrap();
    copy.run("d", "a", "2025").unwrap();
    assert!(matches!(
        node.absorb(&copy),
        Err(BudgetError::Period(PeriodError::OnlyInOtherLedger(..)))
    ));
    node.open("2025").unwrap();
    node.absorb(&copy).unwrap();
    assert_eq!(node.tenths(), [0, 6]);
    assert_eq!(node.declare("other"), Err(PeriodError::DateFixed.into()));

    halved.open("2025-01..2025-06").unwrap();
    halved.absorb(&copy).unwrap();
    halved.open("2025-07..2025-12").unwrap();
    assert_eq!(halved.tenths(), [6, 6, 6]);

    let (mut undivided, mut later) =
        (Node::new(), Node { now: "2027-06-01T00:00:00Z", ..Node::new() });
    undivided.run("d", "a", "").unwrap();
    later.open("..2026 2027").unwrap();
    later.absorb(&undivided).unwrap();
    assert_eq!(later.tenths(), [6, 0]);
}
