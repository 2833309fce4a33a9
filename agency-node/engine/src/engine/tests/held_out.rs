//! Tests that a held-out record is never trained on: a job whose privacy cost relies on the split into training and
//! held-out records ends if its table changes.

use tributary_job::JobSpec;
use tributary_wire::session::{FromNode, JobDecision, JobReply, RefusalCode};

use super::consent::{ConsentFixture, refusal_code_of};
use super::stopping::{CertifiedProgress, job_outcomes};
use crate::fixtures::{Federation, JOB, TABLE};

/// A job with a round of evaluation at its end.
fn job_with_evaluation() -> String {
    format!("{JOB}\n[evaluation]\nholdout = 0.5\n")
}

/// Returns a federation that has certified `rounds` rounds: the first is the statistics round, and the rest are
/// training rounds.
fn after_rounds(rounds: u32) -> Federation {
    let mut federation = Federation::new(&job_with_evaluation()).accepted();
    run_rounds(&mut federation, rounds);
    federation
}

fn run_rounds(federation: &mut Federation, rounds: u32) {
    let facts = federation.agree_keys(1);
    CertifiedProgress::initial(federation)
        .run_until(federation, &facts, |certified| certified.state.completed == rounds);
}

/// Replaces the table of agency 0 and sets its dataset version. The original version is `v1`.
fn replace_table(federation: &mut Federation, version: &str, table: &str) {
    federation.change_table(0, table);
    *federation.versions[0].lock().unwrap() = Ok(version.to_owned());
}

/// Offers the job to agency 0 again, and returns the refusal code, if any.
fn refusal_of_new_offer(federation: &mut Federation) -> Option<RefusalCode> {
    match federation.answer(0) {
        JobDecision::Accepted => None,
        JobDecision::Refused { code, .. } => Some(code),
    }
}

#[test]
fn job_ends_if_its_pinned_table_differs_after_a_restart() {
    let with_extra_row = format!("{TABLE}4,1\n");
    let reordered = "x,y\n9,1\n3,0\n2,1\n1,0\n";
    for (version, table, expected) in [
        ("v1", TABLE, None),
        // A database has no file version, and may return its rows in any order.
        ("v1", reordered, None),
        ("v1", &*with_extra_row, Some(RefusalCode::DatasetChanged)),
        ("v2", TABLE, Some(RefusalCode::DatasetChanged)),
    ] {
        let mut federation = after_rounds(2);
        replace_table(&mut federation, version, table);
        federation.restart(0);
        assert_eq!(refusal_of_new_offer(&mut federation), expected, "{version} {table}");
        assert_eq!(federation.engines[0].job().is_some(), expected.is_none());
        if expected.is_some() {
            let message = job_outcomes(&federation).remove(0);
            assert!(
                message.contains("the dataset d has changed since the job started"),
                "{message}"
            );
            assert_eq!(
                refusal_of_new_offer(&mut federation),
                Some(RefusalCode::Unsupported),
                "the job has ended permanently"
            );
        }
    }
}

/// The statistics round uses all records, so its cost does not depend on the holdout split.
#[test]
fn table_may_change_before_any_release_uses_the_holdout_split() {
    for rounds in [0, 1] {
        let mut federation = after_rounds(rounds);
        replace_table(&mut federation, "v2", &format!("{TABLE}4,1\n"));
        federation.restart(0);
        assert_eq!(refusal_of_new_offer(&mut federation), None, "{rounds}");
    }
}

#[test]
fn table_may_change_if_the_cost_does_not_rely_on_the_split() {
    // The first job holds out no records. The second does, but the costs of training and held-out records compose in
    // parallel only from manifest version 12.
    for (job, manifest_version) in [(JOB.to_owned(), 12), (job_with_evaluation(), 11)] {
        let mut federation =
            Federation::with_manifest_version(&job, vec![TABLE.to_owned(); 5], manifest_version)
                .accepted();
        run_rounds(&mut federation, 2);
        replace_table(&mut federation, "v2", &format!("{TABLE}4,1\n"));
        federation.restart(0);
        assert_eq!(refusal_of_new_offer(&mut federation), None, "{manifest_version}");
    }
}

/// A running node keeps the original records in memory. The data steward is warned that approving a changed table ends
/// the job.
#[test]
fn an_approval_of_another_table_ends_the_job() {
    let approval_expiry = "2026-01-31T00:00:00Z";
    let fixture = || {
        let mut fixture = ConsentFixture::new();
        let spec = JobSpec::from_toml(&job_with_evaluation()).unwrap();
        fixture.federation.change(|manifest| manifest.spec = spec);
        fixture.approve(approval_expiry);
        fixture.assert_all_accept();
        run_rounds(&mut fixture.federation, 2);
        *fixture.federation.versions[0].lock().unwrap() = Ok("v2".into());
        let sent = fixture.federation.reconsider(0);
        assert!(matches!(&sent[..], [FromNode::JobReply(_)]), "{sent:?}");
        let message = fixture.federation.notes.last().unwrap();
        assert!(
            message.contains("If the changed dataset is approved, the job ends at this node"),
            "{message}"
        );
        fixture
    };
    let answer = |fixture: &mut ConsentFixture| match &fixture.federation.reconsider(0)[..] {
        [FromNode::JobReply(JobReply { answer, .. })] => answer.clone(),
        other => panic!("{other:?}"),
    };
    let mut restored = fixture();
    *restored.federation.versions[0].lock().unwrap() = Ok("v1".into());
    assert_eq!(answer(&mut restored), JobDecision::Accepted);
    let mut reapproved = fixture();
    reapproved.approve_version("v2", approval_expiry);
    assert_eq!(refusal_code_of(&answer(&mut reapproved)), RefusalCode::DatasetChanged);
    assert!(reapproved.federation.engines[0].job().is_none());
}
