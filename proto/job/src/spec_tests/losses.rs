//! Tests of the plans of networks with their own loss.

use crate::spec::*;

const JOB: &str = include_str!("../../../job-spec/src/family/graph/samples/own-loss.toml");

#[test]
fn an_omitted_clip_norm_is_searched_for_at_any_size_of_batch() {
    let job = |privacy: &str, records: u64| {
        let text = JOB.replace("mode = \"none\"", privacy).replace("rounds = 2\n", "");
        WrittenJob::from_toml(&text).unwrap().resolve(&[records; 5])
    };
    let multiple = |job: &JobSpec| job.privacy.adaptive_clip?.fixed_multiple;
    for (epsilon, records, expected) in [(4.0, 1000, 4.0), (0.1, 20, 0.5), (50.0, 10, 0.5)] {
        let job = job(&format!("mode = \"record\"\nepsilon = {epsilon:?}\ndelta = 1e-6"), records);
        assert_eq!(multiple(&job), Some(expected), "{epsilon}");
        job.validate().unwrap();
        let plan = crate::Plan::expected(&job, &[records; 5], false).unwrap();
        assert!(plan.epsilon().unwrap().unwrap().epsilon <= epsilon);
    }
    for privacy in
        ["mode = \"none\"", "mode = \"record\"\nepsilon = 4.0\ndelta = 1e-6\nclip_norm = 1.0"]
    {
        assert_eq!(multiple(&job(privacy, 1000)), None, "{privacy}");
    }
}
