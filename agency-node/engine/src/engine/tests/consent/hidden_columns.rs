//! Tests of jobs that read a column which the dataset card hides.

use super::*;

#[test]
fn a_job_reads_a_hidden_column_only_if_a_steward_has_approved_it() {
    let groups = "[data]\ngroups = [{ column = \"x\", edges = [5.0] }]\n";
    let gate = "gate = [{ metric = \"accuracy\", by = \"x\", difference = 0.1 }]\n";
    let job = JOB.replace("[data]\n", groups);
    let job = format!("{job}\n[evaluation]\n\n[fairness]\n{gate}");
    let answer = |columns: &str| {
        let mut federation = Federation::new(&job);
        federation.engines[0].set_cards(card(columns));
        federation.answer(0)
    };
    // This node's policy does not require approvals, so the node refuses, rather than defers, a job that reads a hidden
    // column. The job reads `x` and `y`, but not `z`. Column names are case-insensitive, so hiding `X` also hides `x`.
    let hidden_x = "X = { hidden = true }";
    assert_eq!(refusal_code_of(&answer(hidden_x)), RefusalCode::SchemaMismatch);
    assert_eq!(refusal_code_of(&answer("y = { hidden = true }")), RefusalCode::SchemaMismatch);
    assert_eq!(answer("z = { hidden = true }"), JobDecision::Accepted);
    let mut fixture = ConsentFixture::new();
    fixture.federation.change(|manifest| manifest.spec = JobSpec::from_toml(&job).unwrap());
    fixture.federation.engines[0].set_cards(card(hidden_x));
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(fixture.answer(), JobDecision::Accepted);
}

/// The approval predates the decision to hide the column, so the job pauses until a new approval names that column.
#[test]
fn approved_job_pauses_when_one_of_its_columns_becomes_hidden() {
    let mut fixture = ConsentFixture::new();
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    let approve = |fixture: &mut ConsentFixture, hidden: &[&str]| {
        let (job, validity_period) =
            (fixture.job_hash(), ("2026-01-01T00:00:00Z", "2026-01-31T00:00:00Z"));
        let approval = Approval::new(("a", &job), ("d", "v1"), "jane", validity_period);
        let hidden = Some(hidden.iter().map(|name| (*name).to_owned()).collect());
        let approval = Approval { hidden, ..approval }.sign(&fixture.jane).unwrap();
        fixture.consent.decide(&job, Decision::Approved { approval });
        fixture.sync_consent();
    };
    approve(&mut fixture, &[]);
    fixture.assert_all_accept();
    fixture.federation.engines[0].set_cards(card("X = { hidden = true }"));
    let sent = fixture.federation.reconsider(0);
    assert_eq!(refusal_code_of(&only_answer(&sent)), RefusalCode::NotApproved);
    approve(&mut fixture, &["x"]);
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
}

/// The job is already accepted, so it pauses for a steward's review instead of being refused as if the hidden column
/// were missing.
#[test]
fn job_that_needed_no_approval_pauses_when_one_of_its_columns_becomes_hidden() {
    let mut fixture =
        ConsentFixture::with_policy_change(|policy| policy.approval = Rules::not_required());
    fixture.assert_all_accept();
    fixture.federation.engines[0].set_cards(card("X = { hidden = true }"));
    let sent = fixture.federation.reconsider(0);
    assert_eq!(refusal_code_of(&only_answer(&sent)), RefusalCode::NotApproved);
    fixture.federation.engines[0].set_cards(card(SHOWN_COLUMNS));
    assert_eq!(only_answer(&fixture.federation.reconsider(0)), JobDecision::Accepted);
}
