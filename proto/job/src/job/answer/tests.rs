//! Tests a query from manifest and plan to answer.

use crate::Job;
use crate::manifest::Manifest;
use crate::plan::tests::{JOB, charged, job as training, manifest};
use crate::plan::{Operation, Plan};
use crate::query::samples::spec as query;
use crate::query::{AnswerValue, Figure};
use crate::spec::JobSpec;

fn query_job() -> Job {
    let manifest = manifest(JOB);
    let spec = JobSpec::from_query(query(), "d", &manifest.spec.agencies, 1e-6).unwrap();
    Job::new(Manifest { spec, ..manifest }).unwrap()
}

#[test]
fn query_has_one_round_and_reserves_every_attempt() {
    let job = query_job();
    let (plan, operation) = (job.plan(), job.plan().main());
    assert_eq!((plan.rounds, plan.releases().count()), (1, 1));
    assert_eq!((operation.operation, operation.vector_len), (Operation::Query, 3));
    assert_eq!((charged(plan, "query"), operation.attempts), (3, 3));
    let release = operation.release().unwrap();
    assert!(release.parameters.exact && release.parameters.noise_multiplier == 20.0);
    let epsilon = plan.epsilon().unwrap().unwrap().epsilon;
    assert!((0.2..0.5).contains(&epsilon), "{epsilon}");
    let expected = Plan::expected(job.spec(), &[1000; 5], false).unwrap();
    let hash = |plan: &Plan| plan.params_hash(plan.main()).unwrap();
    assert_eq!(hash(&expected), hash(plan));
}

#[test]
fn query_has_no_parameters_and_its_sum_decodes_to_the_answer() {
    let job = query_job();
    let (first, operation) = (job.initial_state(), job.plan().main());
    assert!(first.parameters.is_empty());
    let scale = operation.scale() as i64;
    // There are 4,000 rows, and 100 of them lack x. The sum of x, centred and scaled to `[-1, 1]`, is 10.
    let sum = [4000 * scale, 100 * scale, 10 * scale];
    // The argument 5 is the number of survivors.
    let last = job.apply(&first, &sum, 5).unwrap();
    assert_eq!(last.completed, 1);
    assert!(job.plan().next(&last).is_none() && job.plan().model_selection(&last).trained == 0);
    assert_eq!(job.plan().read_state(&last.encode()).unwrap(), last);
    let packed = operation.pack(&operation.to_lanes(&sum));
    let answer = job.answer(&packed, 5).unwrap();
    let AnswerValue::Figure(Figure { value, within }) = answer.rows[0][0] else { panic!() };
    let (low, high) = within.unwrap();
    assert_eq!((value, low < 4000.0 && 4000.0 < high), (Some(4000.0), true));
    let error = job.answer(&packed[1..], 5).unwrap_err().to_string();
    assert!(error.contains("cannot be decoded as the query's 3 sums"), "{error}");
    let error = training(JOB).answer(&packed, 5).unwrap_err().to_string();
    assert!(error.contains("is not a query"), "{error}");
}
