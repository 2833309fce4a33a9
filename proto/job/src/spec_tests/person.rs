//! Tests that stored jobs with a person column load.

use crate::Job;
use crate::plan::tests::{JOB, manifest};

/// Older jobs that read the person column under another spelling must remain readable, both in evidence and when
/// agencies upgrade during the job.
#[test]
fn older_job_that_reads_the_person_column_still_loads() {
    let text = JOB.replace("mode = \"record\"", "mode = \"person\"");
    // The sample job has a feature `x`, which is the same column as `X`.
    let text = text.replace("[data]\n", "[data]\nperson_column = \"X\"\n");
    let older = manifest(&text);
    assert!(older.spec.check_person_column(str::to_lowercase).is_err());
    let job = Job::new(older).unwrap();
    assert_eq!(Job::from_canonical(job.text()).unwrap().hash(), job.hash());
}
