//! Tests that the jobs of one plan together make only its releases, and cost what the plan would have cost.

use tributary_dp::Part;

use super::*;

const NOISE: f64 = 10.0;

struct Fixture {
    identity: Identity,
    ledger: BudgetLedger,
    entries: Vec<Entry>,
}

/// Returns the cost of the rounds from `round` on, of ten training rounds and nine evaluations on the other records.
fn rest(job: Option<&str>, round: u32) -> JobCost {
    let mut cost =
        plan(&[(Operation::Training, NOISE, 10 - round), (Operation::Evaluation, NOISE, 9)]);
    for (kind, planned) in &mut cost.releases {
        planned.part = if kind.is_training() { Part::Trained } else { Part::HeldOut };
    }
    JobCost { continues: job.map(|job| ContinuedJob { job: job.into(), round }), ..cost }
}

impl Fixture {
    /// Returns a ledger with little more room than the plan needs, whose open job `a` has charged the rounds 0 to 5.
    fn new() -> Self {
        let identity = identity();
        let (ledger, entries) = new_ledger(&identity, 1.5);
        let mut fixture = Self { identity, ledger, entries };
        fixture.open("a", "first", &rest(None, 0)).unwrap();
        (0..6).for_each(|round| fixture.charge("a", round).unwrap());
        fixture
    }

    fn open(&mut self, job: &str, study: &str, cost: &JobCost) -> Result<(), BudgetError> {
        self.entries.extend(self.ledger.reserve_for(
            "d",
            (job, Some(study), None),
            cost,
            AT,
            &self.identity,
        )?);
        Ok(())
    }

    fn charge(&mut self, job: &str, round: u32) -> Result<(), BudgetError> {
        let kind = if round < 10 { Operation::Training } else { Operation::Evaluation };
        let entry = ChargeEntry { kind, ..charge(job, round) };
        self.entries.push(self.ledger.charge(
            "d",
            entry,
            Some(&gaussian(NOISE)),
            AT,
            &self.identity,
        )?);
        Ok(())
    }

    fn close_and_restart(&mut self, job: &str) {
        self.entries.extend(self.ledger.close(job, AT, &self.identity).unwrap());
        self.ledger = BudgetLedger::replay(&self.entries).unwrap();
    }
}

#[test]
fn continuations_cost_what_their_plan_would_have_cost() {
    let mut node = Fixture::new();
    let planned = node.ledger.status("d").unwrap().committed;
    node.close_and_restart("a");
    assert!(matches!(node.open("new", "first", &rest(None, 5)), Err(BudgetError::Exhausted(_))));
    let with_job = node.ledger.study_epsilon_with_job("d", "first", "b", &rest(Some("a"), 5));
    assert!((with_job.unwrap() - planned).abs() < 1e-9);
    node.open("b", "first", &rest(Some("a"), 5)).unwrap();
    assert!(node.ledger.is_round_charged("b", 5) && !node.ledger.is_round_charged("b", 6));
    (6..8).for_each(|round| node.charge("b", round).unwrap());
    node.close_and_restart("b");
    node.open("c", "second", &rest(Some("b"), 8)).unwrap();
    (8..19).for_each(|round| node.charge("c", round).unwrap());
    node.close_and_restart("c");
    assert!((node.ledger.status("d").unwrap().spent - planned).abs() < 1e-9);
    // The second study did not pay for the credit, so its nine evaluations count in full.
    assert!(node.ledger.committed_by_study("d", "second").unwrap() > 0.9 * planned);
}

#[test]
fn continuations_make_no_release_beyond_their_plan() {
    let (mut node, from_a) = (Fixture::new(), rest(Some("a"), 5));
    assert!(matches!(node.open("b", "s", &from_a), Err(BudgetError::PlanInUse(_))));
    node.close_and_restart("a");
    assert!(matches!(node.open("b", "s", &rest(Some("x"), 5)), Err(BudgetError::UnknownPlan(_))));
    assert!(matches!(node.open("b", "s", &rest(Some("a"), 4)), Err(BudgetError::PlanAdvanced(_))));
    node.open("unused", "s", &from_a).unwrap();
    assert!(matches!(node.open("b", "s", &from_a), Err(BudgetError::PlanInUse(_))));
    node.close_and_restart("unused");
    node.open("b", "s", &from_a).unwrap();
    (5..9).for_each(|round| node.charge("b", round).unwrap());
    assert!(matches!(node.charge("b", 9), Err(BudgetError::NotReserved(_))));
    node.close_and_restart("b");
    assert!(matches!(node.open("c", "s", &from_a), Err(BudgetError::PlanAdvanced(_))));
    node.open("c", "s", &rest(Some("b"), 9)).unwrap();
    node.ledger.forfeit_open_jobs(AT, &node.identity).unwrap();
    assert!(matches!(node.open("e", "s", &rest(Some("b"), 9)), Err(BudgetError::UnknownPlan(_))));
}

#[test]
fn a_plan_is_unknown_if_another_ledger_was_absorbed_during_its_job() {
    let mut node = Fixture::new();
    node.ledger.account_mut("d").unwrap().absorb(Spent::default(), &DeltaCost::default(), &[], AT);
    node.ledger.close("a", AT, &node.identity).unwrap();
    assert!(matches!(node.open("b", "s", &rest(Some("a"), 5)), Err(BudgetError::UnknownPlan(_))));
}
