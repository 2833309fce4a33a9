//! Tests which jobs evaluate a list of models, on which records, and at what cost.

use anyhow::Result;
use clap::Parser;
use toml::Table;
use tributary_job::spec::stage::{Content, Stage, totals_by_dataset};
use tributary_job::{JobSpec, Plan, WrittenJob};
use tributary_model_files::card::Stages;

use super::*;

const JOB: &str = r#"
name = "t"
description = "t"
agencies = ["a", "b", "c"]
dataset = "d"
model = { family = "decoder", width = 16, layers = 1, heads = 2, hidden = 32 }
privacy = { mode = "none" }
data.text = { column = "answer", prompt = "{question}", context = 32, end = ".", tokenizer = { kind = "bytes" } }
"#;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: EvaluateArgs,
}

fn public(name: &str) -> Candidate {
    Candidate { name: name.into(), base: name.into(), trained: None }
}

fn earlier(name: &str, job: &str, holdout: Option<f64>) -> Candidate {
    let JobSpec { data, model, .. } = JobSpec::from_toml(job).unwrap();
    let (job_hash, stages, has_read_dataset) = (name.to_owned(), None, None);
    let trained =
        Trained { job_hash, data, model, holdout, stages, has_read_dataset, is_simulated: false };
    Candidate { trained: Some(trained), ..public(name) }
}

fn secret() -> String {
    format!("{JOB}data.secret_split = true\n")
}

/// Returns a model whose card lists the jobs `first` and `second` with these datasets.
fn second_stage(datasets: [&str; 2], holdout_seen: bool) -> Candidate {
    let stage = |(job, dataset): (&str, &str)| Stage {
        job: job.into(),
        job_hash: job.into(),
        continues: job == "second",
        plan_epsilon: None,
        periods: Vec::new(),
        dataset: dataset.into(),
        content: Content::Answers,
        agencies: Vec::new(),
        mode: "none".into(),
        guarantee: None,
        holdout: None,
    };
    let jobs: Vec<Stage> = ["first", "second"].into_iter().zip(datasets).map(stage).collect();
    let mut model = earlier("second", &secret(), Some(0.2));
    let trained = model.trained.as_mut().unwrap();
    trained.stages = Some(Stages { datasets: totals_by_dataset(&jobs), jobs, holdout_seen });
    trained.has_read_dataset = Some(datasets[1] == "d");
    model
}

fn plan(options: &str, candidates: &[Candidate]) -> Result<Evaluation> {
    let cli = Cli::parse_from(format!("evaluate d --model m {options}").split_whitespace());
    let columns = ["question".to_owned(), "answer".to_owned()];
    let dataset = EvaluatedDataset { name: "d", columns: &columns, is_simulated: false };
    Evaluation::plan(&cli.args, candidates, dataset, &mut |_, _| Ok(JobSpec::from_toml(JOB)?))
}

/// Returns the share that all jobs read, and the models with a warning about training records.
fn share_and_warned(options: &str, candidates: &[Candidate]) -> (f64, String) {
    let Evaluation { jobs, warnings, .. } = plan(options, candidates).unwrap();
    let split = |job: &PlannedJob| (job.holdout, job.data.secret_split);
    assert!(jobs.iter().all(|job| split(job) == split(&jobs[0])), "{jobs:?}");
    let warned = warnings.iter().filter_map(|text| text.split_once(" is evaluated on records"));
    (jobs[0].holdout, warned.map(|(name, _)| name).collect::<Vec<_>>().join(" "))
}

#[test]
fn all_models_share_the_records_that_their_jobs_held_out() {
    let longer = |job: &str| job.replace("context = 32", "context = 64");
    let mut elsewhere = earlier("b", &secret(), Some(0.05));
    elsewhere.trained.as_mut().unwrap().has_read_dataset = Some(false);
    for (other, share, warned) in [
        (public("b"), 0.2, ""),
        (earlier("b", &longer(&secret()), Some(0.1)), 0.1, ""),
        (earlier("b", &secret(), None), 0.2, "b"),
        (earlier("b", JOB, Some(0.1)), 0.2, "b"),
        (elsewhere.clone(), 0.2, ""),
    ] {
        let models = [earlier("a", &secret(), Some(0.2)), other];
        assert_eq!(share_and_warned("", &models), (share, warned.into()), "{models:?}");
    }
    assert_eq!(share_and_warned("", &[elsewhere]), (1.0, String::new()));
    // A public split hashes tokens, so only jobs that read alike can share it.
    for (other, share, warned) in [
        (earlier("b", JOB, Some(0.1)), 0.1, ""),
        (earlier("b", &longer(JOB), Some(0.1)), 1.0, "a b"),
        (public("b"), 1.0, "a"),
    ] {
        let models = [earlier("a", JOB, Some(0.2)), other];
        assert_eq!(share_and_warned("", &models), (share, warned.into()), "{models:?}");
    }
}

#[test]
fn all_networks_skip_missing_targets_if_one_does() {
    let network = |name: &str, skips: bool| {
        let mut model = earlier(name, JOB, Some(0.2));
        let trained = model.trained.as_mut().unwrap();
        let graph = "family = 'graph'\ninputs = []\nsteps = []\ntensors = []\ntarget = 'inputs'";
        trained.model = toml::from_str(graph).unwrap();
        (trained.data.text, trained.data.skip_missing_targets) = (None, skips);
        model
    };
    // Skipping changes which records are held out.
    for (skips, warned) in [(false, ""), (true, "a")] {
        let models = [network("a", false), network("b", skips)];
        let jobs = plan("", &models).unwrap().jobs;
        assert!(jobs.iter().all(|job| job.data.skip_missing_targets == skips), "{jobs:?}");
        assert_eq!(share_and_warned("", &models), (0.2, warned.into()));
    }
}

#[test]
fn an_earlier_stage_causes_a_warning_only_if_it_may_have_trained_on_the_records() {
    for (datasets, holdout_seen, share, warned) in [
        (["other", "d"], false, 0.2, ""),
        (["d", "d"], false, 0.2, ""),
        (["d", "d"], true, 0.2, "second"),
        (["d", "other"], false, 1.0, "second"),
        (["other", "other"], true, 1.0, ""),
    ] {
        let found = share_and_warned("", &[second_stage(datasets, holdout_seen)]);
        assert_eq!(found, (share, warned.into()), "{datasets:?} {holdout_seen}");
    }
    // The first stage's own files show which records it held out.
    for (datasets, holdout, expected) in [
        (["d", "d"], Some(0.1), (0.1, "")),
        (["d", "other"], Some(0.1), (0.1, "")),
        (["d", "d"], None, (0.2, "first second")),
    ] {
        let models = [earlier("first", &secret(), holdout), second_stage(datasets, true)];
        assert_eq!(share_and_warned("", &models), (expected.0, expected.1.into()), "{datasets:?}");
    }
}

#[test]
fn an_earlier_job_is_evaluated_on_its_held_out_records_or_with_a_warning() {
    for (options, stated, holdout, warns) in [
        ("", Some(0.1), 0.1, false),
        ("--holdout 0.3", Some(0.1), 0.3, true),
        ("--holdout 1", Some(0.1), 1.0, true),
        ("", None, 1.0, true),
        ("--holdout 0.2", None, 0.2, true),
        // Another privacy unit splits the records differently.
        ("--person who", Some(0.1), 1.0, true),
        ("--person who --holdout 0.1", Some(0.1), 0.1, true),
    ] {
        let evaluation = plan(options, &[earlier("job", JOB, stated)]).unwrap();
        assert_eq!(evaluation.jobs[0].holdout, holdout, "{options} {stated:?}");
        assert_eq!(!evaluation.warnings.is_empty(), warns, "{options} {stated:?}");
    }
}

#[test]
fn the_secret_split_of_real_nodes_is_not_found_in_local_files() {
    let cli = Cli::parse_from(["evaluate", "d", "--model", "m"]);
    let columns = ["question", "answer"].map(str::to_owned);
    for (job, is_simulated, expected) in [
        (secret(), true, (1.0, true)),
        (secret(), false, (0.1, false)),
        (JOB.into(), true, (0.1, false)),
    ] {
        let dataset = EvaluatedDataset { name: "d", columns: &columns, is_simulated };
        let models = [earlier("job", &job, Some(0.1))];
        let evaluation =
            Evaluation::plan(&cli.args, &models, dataset, &mut |_, _| Ok(JobSpec::from_toml(JOB)?))
                .unwrap();
        assert_eq!((evaluation.jobs[0].holdout, !evaluation.warnings.is_empty()), expected);
    }
}

#[test]
fn an_option_replaces_only_its_own_setting_of_the_earlier_job() {
    let job = JOB.replace("{question}", "Q: {question}") + "data.person_column = \"who\"";
    let trained = JobSpec::from_toml(&job).unwrap().data;
    let columns = ["question", "answer", "who"].map(str::to_owned);
    let read = |options: &str| {
        let cli = Cli::parse_from(format!("evaluate d --model m {options}").split(' '));
        let dataset = EvaluatedDataset { name: "d", columns: &columns, is_simulated: false };
        reading::read_texts(&cli.args, &trained, dataset, &mut |args| {
            anyhow::bail!("{:?} {:?} {:?}", args.target, args.context, args.person)
        })
    };
    for options in ["--context 32", "--target answer"] {
        assert_eq!(read(options).unwrap(), trained);
    }
    let longer = read("--context 64").unwrap().text.unwrap();
    assert_eq!((longer.context, longer.prompt.as_deref()), (64, Some("Q: {question}")));
    let drafted = read("--prompt {question}").unwrap_err().to_string();
    assert_eq!(drafted, r#"Some("answer") Some(32) Some("who")"#);

    // A model without a pretrained base cannot read otherwise.
    let from_scratch = [earlier("job", &job, Some(0.1))];
    assert!(plan("--context 64", &from_scratch).is_err());
    let lines = plan("--context 32", &from_scratch).unwrap().describe(1e-6);
    assert!(lines[1].contains("each person in \"who\""), "{lines:?}");
}

#[test]
fn repeated_models_and_different_tasks_are_refused() {
    let error = |candidates: &[Candidate]| format!("{:#}", plan("", candidates).unwrap_err());
    assert!(error(&[public("a"), public("a")]).contains("listed twice"));
    let other = earlier("job", &JOB.replace("{question}", "{title}"), None);
    let message = error(&[public("a"), other]);
    assert!(message.contains("\"title\"") && message.contains("--prompt"), "{message}");
    let by_person = earlier("job", &format!("{JOB}data.person_column = \"who\""), None);
    assert!(error(&[public("a"), by_person]).contains("--person"));
    let longer = earlier("job", &secret().replace("context = 32", "context = 64"), Some(0.1));
    assert!(plan("", &[public("a"), longer]).unwrap().warnings[0].contains("context lengths"));
}

/// Gaussian releases compose by adding their squared inverse noise multipliers.
#[test]
fn the_jobs_together_cost_no_more_than_one_job_with_the_whole_epsilon() {
    let cost = |count: usize| {
        let candidates: Vec<Candidate> = (0..count).map(|at| public(&at.to_string())).collect();
        let files = plan("", &candidates)
            .unwrap()
            .job_files("agencies = [\"a\", \"b\", \"c\"]\ndataset = \"d\"", 1e-6);
        let cost_of = |file: &String| {
            let mut file: Table = toml::from_str(file).unwrap();
            file.insert("model".into(), toml::from_str::<Table>(JOB).unwrap()["model"].clone());
            let spec = WrittenJob::from_toml(&file.to_string()).unwrap().resolve(&[500; 3]);
            let plan = Plan::expected(&spec, &[500; 3], false).unwrap();
            let costs = plan.releases().map(|planned| {
                f64::from(planned.attempts)
                    / planned.release().unwrap().parameters.noise_multiplier.powi(2)
            });
            costs.sum::<f64>()
        };
        files.unwrap().iter().map(cost_of).sum::<f64>()
    };
    // One release with the noise multiplier 4.2247 has epsilon 1 at delta 1e-6.
    let budget = 4.2247_f64.powi(-2);
    for count in [1, 2, 5] {
        assert!(
            (0.85 * budget..=budget).contains(&cost(count)),
            "{count}: {} of {budget}",
            cost(count)
        );
    }
}

#[test]
fn each_model_begins_plain_texts_as_in_its_training_and_a_base_follows() {
    let plain = |omits: bool| {
        let setting = format!("omit_first_separator = {omits}");
        secret().replace(r#"prompt = "{question}""#, &setting).replace(r#"end = ".","#, "")
    };
    let other_tokenizer =
        plain(false).replace(r#""bytes""#, r#""characters", characters = "\nab""#);
    let model = |name, omits| earlier(name, &plain(omits), Some(0.2));
    let cli = Cli::parse_from(["evaluate", "d", "--model", "m"]);
    let columns = ["answer".to_owned()];
    let dataset = EvaluatedDataset { name: "d", columns: &columns, is_simulated: false };
    for (models, expected) in [
        ([public("a"), model("b", true)], [true, true]),
        ([public("a"), model("b", false)], [false, false]),
        ([model("a", false), model("b", true)], [false, true]),
        ([earlier("a", &other_tokenizer, Some(0.2)), public("b")], [false, true]),
    ] {
        let Evaluation { jobs, warnings, .. } =
            Evaluation::plan(&cli.args, &models, dataset, &mut |_, _| {
                Ok(JobSpec::from_toml(&plain(true))?)
            })
            .unwrap();
        let omits: Vec<bool> = jobs.iter().map(|job| job.data.omits_first_separator()).collect();
        assert_eq!(omits, expected);
        let warns = warnings.iter().any(|text| text.starts_with("a is scored on the first token"));
        assert_eq!(warns, expected[0] != expected[1], "{warnings:?}");
    }
}

#[test]
fn clipping_is_stated_for_the_errors_of_numbers_and_counts() {
    let (common, _) = JOB.split_once("model = ").unwrap();
    for (values, is_clipped) in
        [("min = 0, max = 9", true), ("counts = true, max = 9", true), ("positive = 'yes'", false)]
    {
        let job = format!(
            "{common}model.family = 'trees'\nprivacy.mode = 'none'\ndata.label = {{ column = 'answer', {values} }}\n\
             data.features = [{{ kind = 'numeric', column = 'question', min = 0, max = 1 }}]\n"
        );
        let warnings = plan("", &[earlier("a", &job, Some(0.2))]).unwrap().warnings;
        assert_eq!(warnings.iter().any(|text| text.contains("is clipped")), is_clipped, "{values}");
    }
}
