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

#[test]
fn a_job_that_pays_for_its_spare_attempts_has_enough_noise_on_the_count() {
    let many_spares = "[secure_aggregation]\nreserve_spare_attempts = true\nspare_attempts = 200";
    for (rounds, section) in [(1, ""), (2, ""), (3, ""), (8, many_spares)] {
        for epsilon in [0.5, 1.0, 8.0] {
            let privacy = format!("mode = \"record\"\nepsilon = {epsilon:?}\ndelta = 1e-6");
            let text = JOB
                .replace("mode = \"none\"", &privacy)
                .replace("rounds = 2", &format!("rounds = {rounds}"));
            let job =
                WrittenJob::from_toml(&format!("{text}\n{section}")).unwrap().resolve(&[20; 5]);
            assert!(job.privacy.adaptive_clip.is_some());
            let plan = crate::Plan::expected(&job, &[20; 5], false).unwrap();
            assert!(plan.epsilon().unwrap().unwrap().epsilon <= epsilon, "{rounds}, {epsilon}");
        }
    }
}

#[test]
fn a_stored_job_keeps_the_noise_of_its_count() {
    let text = JOB.replace(
        "mode = \"none\"",
        "mode = \"record\"\nepsilon = 8.0\ndelta = 1e-6\nsampling_rate = 1.0",
    );
    let job =
        WrittenJob::from_toml(&text.replace("rounds = 2", "rounds = 1")).unwrap().resolve(&[5; 5]);
    let count_noise = |version| {
        let version = crate::Version::new(version).unwrap();
        let plan = crate::Plan::under(version.into(), &job, &[5; 5], false).unwrap();
        plan.main().release().unwrap().parameters.count_noise.unwrap()
    };
    // The job pays for one round and ten spare attempts.
    assert_eq!([18, 19].map(count_noise), [2.0, 1.0 + 11.0_f64.sqrt()]);
}
