//! Tests that a held-out record is never trained on: a job that relies on the split ends if its table changes.

use tributary_job::JobSpec;
use tributary_wire::session::{FromNode, JobDecision, JobReply, RefusalCode};

use super::consent::{Scene, code};
use super::stopping::{Certified, outcomes};
use crate::fixtures::{Federation, JOB, TABLE};

/// A job with a round of evaluation at its end.
fn evaluated() -> String {
    format!("{JOB}\n[evaluation]\nholdout = 0.5\n")
}

/// Returns a federation that has certified `rounds` rounds: one of statistics, then training.
fn after_rounds(rounds: u32) -> Federation {
    let mut f = Federation::new(&evaluated()).accepted();
    run(&mut f, rounds);
    f
}

fn run(f: &mut Federation, rounds: u32) {
    let facts = f.agree(1);
    Certified::first(f).run_until(f, &facts, |certified| certified.state.completed == rounds);
}

fn change(f: &mut Federation, version: &str, table: &str) {
    f.change_table(0, table);
    *f.versions[0].lock().unwrap() = Ok(version.to_owned());
}

/// Offers the job to agency 0 again, and returns the refusal code, if any.
fn refusal(f: &mut Federation) -> Option<RefusalCode> {
    match f.answer(0) {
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
        // A database has no version of its own, and may give out its rows in any order.
        ("v1", reordered, None),
        ("v1", &*with_extra_row, Some(RefusalCode::DatasetChanged)),
        ("v2", TABLE, Some(RefusalCode::DatasetChanged)),
    ] {
        let mut f = after_rounds(2);
        change(&mut f, version, table);
        f.restart(0);
        assert_eq!(refusal(&mut f), expected, "{version} {table}");
        assert_eq!(f.engines[0].job().is_some(), expected.is_none());
        if expected.is_some() {
            let message = outcomes(&f).remove(0);
            assert!(message.contains("the dataset d has changed since the job began"), "{message}");
            assert_eq!(refusal(&mut f), Some(RefusalCode::Unsupported), "it is over for good");
        }
    }
}

/// Statistics use all records, so they are charged on both sides of the split.
#[test]
fn table_may_change_before_any_release_uses_the_holdout_split() {
    for rounds in [0, 1] {
        let mut f = after_rounds(rounds);
        change(&mut f, "v2", &format!("{TABLE}4,1\n"));
        f.restart(0);
        assert_eq!(refusal(&mut f), None, "{rounds}");
    }
}

#[test]
fn table_may_change_if_the_cost_does_not_rely_on_the_split() {
    for (job, version) in [(JOB.to_owned(), 12), (evaluated(), 11)] {
        let mut f = Federation::of_version(&job, vec![TABLE.to_owned(); 5], version).accepted();
        run(&mut f, 2);
        change(&mut f, "v2", &format!("{TABLE}4,1\n"));
        f.restart(0);
        assert_eq!(refusal(&mut f), None, "{version}");
    }
}

/// A running process has the records in memory. The data steward is warned of the effect of approving different ones.
#[test]
fn an_approval_of_another_table_ends_the_job() {
    let until = "2026-01-31T00:00:00Z";
    let scene = || {
        let mut scene = Scene::new();
        let spec = JobSpec::from_toml(&evaluated()).unwrap();
        scene.federation.change(|manifest| manifest.spec = spec);
        scene.approve(until);
        scene.everybody_accepts();
        run(&mut scene.federation, 2);
        *scene.federation.versions[0].lock().unwrap() = Ok("v2".into());
        let sent = scene.federation.reconsider(0);
        assert!(matches!(&sent[..], [FromNode::JobReply(_)]), "{sent:?}");
        let message = scene.federation.notes.last().unwrap();
        assert!(message.contains("If the changed one is approved, the job ends here"), "{message}");
        scene
    };
    let answer = |scene: &mut Scene| match &scene.federation.reconsider(0)[..] {
        [FromNode::JobReply(JobReply { answer, .. })] => answer.clone(),
        other => panic!("{other:?}"),
    };
    let mut restored = scene();
    *restored.federation.versions[0].lock().unwrap() = Ok("v1".into());
    assert_eq!(answer(&mut restored), JobDecision::Accepted);
    let mut other = scene();
    other.approve_version("v2", until);
    assert_eq!(code(&answer(&mut other)), RefusalCode::DatasetChanged);
    assert!(other.federation.engines[0].job().is_none());
}
