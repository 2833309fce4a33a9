//! Runs every script in `benchmarks/` at a tiny size, with the systems that it compares with. No duration is asserted.
//!
//! The benchmarks of hard designs and public tables are in `oracles`, because they check their results.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tributary_launcher::python::{Venv, run_quietly};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{root, tool};

/// Allows for the installation of the compared systems.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The start of a command that reaches only the loopback interface. Flower's Ray would listen on all interfaces.
const WITHOUT_NETWORK: [&str; 6] =
    ["--map-root-user", "--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"];

/// An interpreter, and a temporary folder in which it runs scripts.
struct Scripts {
    python: PathBuf,
    folder: TempDir,
    /// A folder of programs that the scripts find after those on the `PATH`.
    tools: Option<PathBuf>,
}

impl Scripts {
    fn new(python: PathBuf) -> Self {
        Self { python, folder: tempfile::tempdir().unwrap(), tools: None }
    }

    /// Installs a file of requirements in `benchmarks/` into its own environment.
    fn with_requirements(requirements: &str, environment: &str) -> Self {
        let requirements = &root().join("benchmarks").join(requirements);
        let venv =
            Venv { name: environment, requirements, pip_options: &[], probe: "import numpy" };
        let folder = root().join("target/bench").join(environment);
        Self::new(venv.ensure(&folder, |_, command| run_quietly(command)).unwrap())
    }

    fn for_statistics() -> Self {
        Self::with_requirements("requirements.txt", "venv-statistics")
    }

    fn with_pytorch() -> Option<Self> {
        let python = std::env::var_os("TRIBUTARY_HF_PYTHON");
        if python.is_none() {
            println!("skipped: `cargo xtask test --part benchmarks` runs this");
        }
        python.map(|python| Self::new(python.into()))
    }

    /// Runs a script with its arguments, and checks that it prints `expected`.
    fn run(&self, line: &str, expected: &str) {
        self.run_in(self.interpreter(), line, expected);
    }

    /// In `line`, PROGRAMS stands for this build's programs, and DATA for the folder of public data sets.
    fn run_in(&self, mut command: Command, line: &str, expected: &str) {
        let [_, _, _, simulate] =
            [Program::Aggregator, Program::AgencyNode, Program::Tributary, Program::Simulate]
                .map(binaries::path);
        let benchmarks = root().join("benchmarks");
        let (script, arguments) = line.split_once(' ').unwrap_or((line, ""));
        let script = benchmarks.join(script);
        let paths = [root().join("python/src"), benchmarks, script.parent().unwrap().to_owned()];
        command.arg(script).args(arguments.split_whitespace().map(|word| match word {
            "PROGRAMS" => simulate.parent().unwrap().to_owned(),
            _ => word.strip_prefix("DATA").map_or(word.into(), |rest| {
                root().join("../shared/data").join(rest.trim_start_matches('/'))
            }),
        }));
        command.current_dir(&self.folder).env("PYTHONPATH", std::env::join_paths(paths).unwrap());
        command.env("TRIBUTARY_SIMULATE", &simulate).env("OMP_NUM_THREADS", "1");
        let output = call_within(&mut command, TIMEOUT).ok();
        assert!(output.contains(expected), "`{line}` did not print {expected:?}:\n{output}");
    }

    /// Runs a module to its last line. Its exit code says whether it met a target, which a tiny run need not.
    fn run_to_target(&self, module: &str, arguments: &str) {
        let mut command = self.interpreter();
        command.args(["-m", module]).args(binaries::path(Program::Tributary).parent());
        let outcome = call_within(command.args(arguments.split(' ')).current_dir(root()), TIMEOUT);
        assert!(outcome.stdout.contains("\nTarget:"), "{}{}", outcome.stdout, outcome.stderr);
    }

    fn interpreter(&self) -> Command {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let folders = std::env::split_paths(&path).chain(self.tools.clone());
        let mut command = Command::new(&self.python);
        command.env("PATH", std::env::join_paths(folders).unwrap());
        command
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

fn has_data(name: &str) -> bool {
    let exists = root().join("../shared/data").join(name).exists();
    if !exists {
        println!("skipped: the public data set {name} is missing");
    }
    exists
}

/// Writes 100 pictures for training and for the test, in the format of MNIST.
fn write_pictures(scripts: &Scripts) {
    // The scripts skip the files' headers, so digits serve as headers, pixels and classes alike.
    for (name, bytes) in [("images-idx3", 16 + 100 * 784), ("labels-idx1", 8 + 100)] {
        for part in ["train", "t10k"] {
            let path = scripts.path(&format!("{part}-{name}-ubyte"));
            fs::write(&path, Vec::from_iter((0..10u8).cycle().take(bytes))).unwrap();
            call_within(Command::new("gzip").arg(path), TIMEOUT).ok();
        }
    }
}

fn count_lines(path: &Path) -> usize {
    fs::read_to_string(path).unwrap().lines().count()
}

#[test]
fn every_benchmark_has_a_tiny_run() {
    // Other scripts, or the program itself, start these.
    let started_elsewhere = [
        "simulations/",
        "rounds/package_calls.py",
        "rounds/flower_links_app.py",
        "data/inventory.py",
        "data/shakespeare.py",
    ];
    let sources = ["benchmarks.rs", "oracles/hard_designs.rs", "oracles/notebook.rs"];
    let tests =
        sources.map(|name| fs::read_to_string(root().join("tests/tests").join(name)).unwrap());
    let tests = tests.concat();
    let mut missing = Vec::new();
    for (path, bytes) in tributary_tests::contents(&root().join("benchmarks")) {
        let path = path.display().to_string();
        let name = path.rsplit_once("benchmarks/").map_or(path.as_str(), |(_, name)| name);
        let is_script =
            name.ends_with(".py") && String::from_utf8_lossy(&bytes).contains("\"__main__\"");
        let stem = name.trim_end_matches(".py").trim_end_matches("/__main__");
        let module = format!("benchmarks.{}\"", stem.replace('/', "."));
        let is_run = tests.contains(&format!("\"{name}")) || tests.contains(&module);
        if is_script && !is_run && !started_elsewhere.iter().any(|start| name.starts_with(start)) {
            missing.push(name.to_owned());
        }
    }
    assert!(missing.is_empty(), "run these in this file, or delete them: {missing:?}");
}

#[test]
fn the_corpora_are_built_from_their_sources_formats() {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    Scripts::new(python).run("data/test_corpora.py", "");
}

#[test]
#[ignore = "a benchmark"]
fn the_discharges_are_built_from_a_file_of_r() {
    Scripts::for_statistics().run("data/test_corpora.py -k discharges", "");
}

#[test]
#[ignore = "a benchmark"]
fn the_bird_strikes_are_the_measured_corpus() {
    Scripts::for_statistics().run("data/build_corpora.py birds", "This is the measured table.");
}

#[test]
#[ignore = "a benchmark"]
fn default_settings_are_compared_with_xgboost() {
    let line = "accuracy/defaults.py --tables breast_cancer --epsilon 1 --seeds 1";
    Scripts::for_statistics().run(line, "Median AUC loss against XGBoost");
}

#[test]
#[ignore = "a benchmark"]
fn both_ways_of_paying_for_dropouts_are_compared() {
    let folder = tempfile::tempdir().unwrap();
    let mut sweep = Command::new(binaries::path(Program::Tributary));
    sweep.arg("sweep").arg(root().join("benchmarks/accuracy/dropouts.toml"));
    sweep.args(["--quick", "--seeds", "1", "--trainer", "reference", "--out"]);
    let output = call_within(sweep.arg(folder.path().join("out")), TIMEOUT).ok();
    assert!(output.contains("when needed") && output.contains("in advance"), "{output}");
}

#[test]
#[ignore = "a benchmark"]
fn survival_curves_are_compared_with_lifelines() {
    let scripts = Scripts::for_statistics();
    scripts.run("descriptive.py PROGRAMS agreement", "flchain");
    scripts.run("descriptive.py PROGRAMS coverage --repeats 1", "%");
}

#[test]
#[ignore = "a benchmark"]
fn regressions_are_compared_with_statsmodels() {
    let scripts = Scripts::for_statistics();
    scripts.run("regression.py PROGRAMS DATA speed --rows 2000", "poisson");
    if has_data("acs_income_states") {
        scripts.run("regression.py PROGRAMS DATA exact --models hours flchain", "flchain");
        let line = "regression.py PROGRAMS DATA coverage --models hours --rows 5000 --repeats 2";
        scripts.run(line, "coverage");
    }
}

#[test]
#[ignore = "a benchmark"]
fn a_study_is_compared_with_r() {
    if let Some(rscript) = tool::find("Rscript") {
        let tools = rscript.parent().map(Path::to_owned);
        let scripts = Scripts { tools, ..Scripts::for_statistics() };
        scripts.run("../examples/notebooks/nafld.py tables", "");
        scripts.run("study/__main__.py tables --repeats 1", "largest relative difference");
        scripts.run_to_target("benchmarks.hard_designs.features.speed", "--rows 20000");
    }
}

#[test]
#[ignore = "a benchmark"]
fn subgroups_are_compared_with_separate_fits() {
    Scripts::for_statistics()
        .run_to_target("benchmarks.hard_designs.features.widths", "--repeats 1 --case logistic");
}

#[test]
#[ignore = "a benchmark"]
fn synthetic_tables_are_scored() {
    if has_data("tables/bank.csv.gz") {
        let line = "synthetic.py PROGRAMS DATA --tables bank --epsilon 1 --seeds 1";
        Scripts::for_statistics().run(line, "--target");
    }
}

#[test]
#[ignore = "a benchmark"]
fn default_passes_are_compared_with_more_passes() {
    let line = "scale_passes.py PROGRAMS --records 5000 --cases binary classes";
    Scripts::new("python3".into()).run(line, "passes lose");
}

#[test]
#[ignore = "a benchmark"]
fn queries_are_timed_at_real_daemons() {
    let scripts = Scripts::for_statistics();
    let line = "questions.py PROGRAMS --rows 5000 --agencies 3 --format parquet --also-duckdb --out q.json";
    scripts.run(line, "until the answer");
    scripts.run("postgres.py PROGRAMS --rows 5000", "indexed");
}

#[test]
#[ignore = "a benchmark"]
fn a_private_round_is_measured_at_each_party() {
    let line = "rounds/sizes.py PROGRAMS --parameters 1e4 1e5 --agencies 3 --rounds 10";
    Scripts::new("python3".into()).run(line, "| 99,853 | 3 |");
}

#[test]
#[ignore = "a benchmark"]
fn a_private_round_is_measured_across_links() {
    let line = "rounds/links.py PROGRAMS --scale 0.05";
    Scripts::new("python3".into()).run(line, "with a reset in each | 0 of 5");
}

#[test]
#[ignore = "a benchmark"]
fn processor_times_are_compared_with_an_earlier_release() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let line = format!(
        "rounds/ratios.py PROGRAMS PROGRAMS --scale 0.01 --repeats 1 --earlier-package {}",
        root().join("python/src").display()
    );
    scripts.run(&line, r#"differs by 0.0000 for "pooled", and at most 0.0000 for "alone""#);
}

#[test]
#[ignore = "a benchmark"]
fn nodes_with_many_records_are_measured() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    scripts.run("scale.py PROGRAMS --scale 0.001 --against PROGRAMS", "0 after a restart");
}

#[test]
#[ignore = "a benchmark"]
fn simulated_rounds_are_compared_with_flower_and_pfl() {
    let peers = root().join("target/bench/simulations/peers");
    let line = format!(
        "simulations.py PROGRAMS --peers {} --rounds 2 --repeats 1 --out out",
        peers.display()
    );
    Scripts::for_statistics().run(&format!("{line} --cells mlp-10"), "accuracy after the last");
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let cells = "--cells cnn-1000 adapters-1000 private-mlp-50 --systems tributary pfl";
    scripts.run(&format!("{line} {cells}"), "| mlp, 50 of 50, private | 0.");
}

#[test]
#[ignore = "a benchmark"]
fn a_server_step_in_python_is_timed() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let line = "simulations.py PROGRAMS --systems server-step --cells mlp-10 --rounds 2 --repeats 1 --out out";
    scripts.run(line, "with a server step in Python");
}

#[test]
#[ignore = "a benchmark"]
fn secure_aggregation_of_flower_is_timed() {
    let scripts = Scripts::with_requirements("secagg/requirements.txt", "venv");
    for line in ["secagg/flower_node.py 1000 2 1", "secagg/flower_round.py 1000 1 1"] {
        let mut command = Command::new("unshare");
        command.args(WITHOUT_NETWORK).arg(&scripts.python).env("FLWR_HOME", scripts.path("flower"));
        command.env("FLWR_TELEMETRY_ENABLED", "0").env("RAY_USAGE_STATS_ENABLED", "0");
        scripts.run_in(command, line, "flower");
    }
}

#[test]
#[ignore = "a benchmark"]
fn rounds_of_flower_are_measured_across_links() {
    let scripts = Scripts::with_requirements("secagg/requirements.txt", "venv");
    let mut command = Command::new("unshare");
    command.args(WITHOUT_NETWORK).arg(&scripts.python);
    let line = "rounds/flower_links.py --parameters 1000 --rounds 2";
    scripts.run_in(command, line, "| SecAgg+, SuperLink |");
}

#[test]
#[ignore = "a benchmark"]
fn tables_of_the_sample_jobs_are_written() {
    if has_data("federal_ai_inventory") {
        let scripts = Scripts::for_statistics();
        scripts.run(
            "data/uses.py DATA/federal_ai_inventory/2024_consolidated_ai_inventory_raw_v2.csv",
            "",
        );
        scripts.run("data/pairs.py", "");
        assert!(count_lines(&scripts.path("pairs.csv")) > count_lines(&scripts.path("uses.csv")));
    }
}

#[test]
#[ignore = "a benchmark"]
fn the_transformers_trainer_is_compared_with_peft_and_opacus() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    scripts.run("data/remarks.py", "");
    scripts.run("training/batches.py remarks.csv remarks --records 4 --turns 1", "Opacus");
    let line = "training/second_trainer.py EleutherAI/pythia-14m --records 2 --tokens 8 --turns 1";
    scripts.run(line, "trainer with checkpointing");
}

#[test]
#[ignore = "a benchmark"]
fn ordinary_modules_are_compared_with_plain_loops() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    scripts.run("training/ordinary_pytorch.py --records 32 --rounds 1", "| lora | ");
}

#[test]
#[ignore = "a benchmark"]
fn custom_networks_are_compared_with_opacus() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    scripts.run("training/networks.py --records 300 --seeds 1 --rounds 1", "| U-Net | Dice | 0.");
}

#[test]
#[ignore = "a benchmark"]
fn a_published_table_is_reproduced() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    write_pictures(&scripts);
    scripts.run("training/published.py . --seeds 1 --rounds 1 --alone", "| added noise |");
    // This mode downloads the ResNet from the model hub.
    scripts.run("training/published.py . --resnet --seeds 1 --rounds 1", "| rate of the body |");
}

#[test]
#[ignore = "a benchmark"]
fn the_defaults_of_few_rounds_are_compared_with_tuned_settings() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    write_pictures(&scripts);
    let rows = "23,1,21,2,1970,2,30,1,False\n51,2,22,1,440,0,45,2,True\n".repeat(50);
    let header = "AGEP,COW,SCHL,MAR,OCCP,RELP,WKHP,SEX,PINCP";
    fs::write(scripts.path("incomes.csv"), format!("{header}\n{rows}")).unwrap();
    scripts.run("training/few_rounds.py . incomes.csv --seeds 1 --rounds 1", "| digits | tuned |");
}

#[test]
#[ignore = "a benchmark"]
fn a_pretrained_encoder_is_compared_with_training_from_scratch() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let mut demo = Command::new(binaries::path(Program::Tributary));
    call_within(demo.args(["demo", "weather"]).current_dir(&scripts.folder), TIMEOUT).ok();
    scripts
        .run("training/weather.py weather --seeds 1 --rounds 1", "| from scratch, epsilon 4 | 0.");
}

#[test]
#[ignore = "a benchmark"]
fn reading_pictures_is_compared_with_pillow() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    scripts.run("data/pictures.py PROGRAMS --files 4", "pillow_seconds");
}

#[test]
#[ignore = "a benchmark"]
fn the_memory_of_a_node_with_arrays_is_measured() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    scripts.run("training/arrays.py PROGRAMS --gigabytes 0.0002 --side 16", "trainer_mb");
}

#[test]
#[ignore = "a benchmark"]
fn a_shared_model_is_compared_with_training_alone() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let mut corpus = "site,prompt,answer,split\n".to_owned();
    for row in 0..150 {
        let split = ["train", "train", "train", "validation", "test"][row % 5];
        writeln!(corpus, "s{},ward {row},bed {},{split}", row % 3, row * 7 % 40).unwrap();
    }
    fs::write(scripts.path("corpus.csv"), corpus).unwrap();
    let line = "training/joining.py corpus.csv --sites natural --context 12 --scored 30 --out out";
    scripts.run(line, "adapted");

    // Without its stored scores, only the shared model is trained again.
    let scores = scripts.path("out/shared.json");
    let exact = fs::read_to_string(&scores).unwrap();
    fs::remove_file(&scores).unwrap();
    scripts.run(&format!("{line} --screen 0.1"), "adapted");
    assert_ne!(fs::read_to_string(&scores).unwrap(), exact);
}

#[test]
#[ignore = "a benchmark"]
fn a_shared_model_of_narratives_is_compared_with_a_curator() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let mut corpus = "site,text,split\n".to_owned();
    for row in 0..100 {
        let split = ["train", "train", "train", "validation", "test"][row % 5];
        writeln!(corpus, "s{},Fell from step {row}.,{split}", row % 3).unwrap();
    }
    fs::write(scripts.path("falls.csv"), corpus).unwrap();
    let line = "training/narratives.py falls.csv --sizes 40 --other-bases --out out";
    scripts.run(line, "more noise against a colluding agency");
    assert!(scripts.path("out/narratives.svg").exists());

    // A repeated command trains nothing.
    let shared = scripts.path("out/falls-pythia-14m-40/shared/adapter_model.safetensors");
    fs::remove_file(&shared).unwrap();
    scripts.run(line, "site of FALLS, 60");
    assert!(!shared.exists());
}

#[test]
#[ignore = "a benchmark"]
fn a_shared_model_of_documents_is_scored_at_every_site() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let mut corpus = "site,text,split\n".to_owned();
    for row in 0..150 {
        let split = ["train", "train", "train", "validation", "test"][row % 5];
        writeln!(corpus, "s{},\"Ward {row} is full.\nAsk your doctor.\",{split}", row % 3).unwrap();
    }
    fs::write(scripts.path("corpus.csv"), corpus).unwrap();
    let line = r#"training/documents.py corpus.csv --tune {"rounds":2} --local --local-passes 1 --out out"#;
    // A page has 11 scored tokens, of which 6 are in its first paragraph.
    scripts.run(line, "24 test pages with 264 tokens, of which 144 are outside templates");

    scripts.run("training/generation.py out/shared --trainer transformers --turns 1", "seconds");

    // A repeated command trains nothing.
    fs::remove_dir_all(scripts.path("out/shared")).unwrap();
    scripts.run(line, "adapted ÷ s1 alone");
    assert!(!scripts.path("out/shared").exists());
}

#[test]
#[ignore = "a benchmark"]
fn the_conversion_of_documents_is_timed() {
    let Some(scripts) = tributary_tests::python::interpreter().map(Scripts::new) else { return };
    scripts.run("conversion.py pages --files 2 --runs 1", "ratios");
    scripts.run("conversion.py unchanged --files 200 --runs 1", "without a change");
}

#[test]
#[ignore = "a benchmark"]
fn a_private_classifier_is_compared_with_a_pooled_one() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    // The layout of WordNet's `data.noun`: an offset, a category, and the definition after a bar.
    let mut nouns = String::new();
    for row in 0..300 {
        writeln!(nouns, "{row} {} | {} number {row}", row % 2, ["a bird", "a tool"][row % 2])
            .unwrap();
    }
    fs::write(scripts.path("data.noun"), nouns).unwrap();
    scripts
        .run("training/classifiers.py texts . --vectors --records 250 --test-records 50", "pooled");
}

#[test]
#[ignore = "a benchmark"]
fn each_site_adapts_a_model_on_words() {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    let scripts = Scripts::new(python);
    let mut jobs = "site,title,office,bureau,appointment,series,split\n".to_owned();
    let mut reports =
        "id,site,year,text,symptoms,hospital,visit,unrecovered,late,critical,disabled\n".to_owned();
    for row in 0..1200 {
        let (site, word) = (row % 3, ["nurse", "pilot", "chemist", "judge", "clerk"][row % 5]);
        let split = ["train", "train", "validation", "test"][row % 4];
        writeln!(
            jobs,
            "s{site},senior {word} {row},office {},b{},a{},0{},{split}",
            row % 7,
            row % 2,
            row % 11,
            row % 5
        )
        .unwrap();
        let (year, outcomes) = (2002 + row % 4, format!(",{}", row % 7 % 2).repeat(6));
        writeln!(reports, "{row},s{site},{year},a {word} on day {},{word}{outcomes}", row % 7)
            .unwrap();
    }
    fs::write(scripts.path("jobs.csv"), jobs).unwrap();
    fs::write(scripts.path("reports.csv"), reports).unwrap();
    fs::write(
        scripts.path("codes.csv"),
        "code,title\n00,nurse\n01,pilot\n02,chemist\n03,judge\n04,clerk\n",
    )
    .unwrap();
    for study in ["occupations jobs.csv --codes codes.csv", "reports reports.csv"] {
        scripts.run(
            &format!("training/many_tasks.py {study} --out out --seeds 1"),
            "adapted against alone",
        );
    }
}

#[test]
#[ignore = "a benchmark"]
fn absent_sites_adapt_a_model_on_lists_of_codes() {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    let scripts = Scripts::new(python);
    let mut stays =
        "site,age,sex,payer,admission,origin,diagnoses,procedures,status,days\n".to_owned();
    for row in 0..1200 {
        let (site, age, days) = (row % 4, 20 + row % 61, 1 + row % 11);
        let (sex, status) = (["f", "m"][row / 4 % 2], ["home", "dead", "long_term"][row % 3]);
        let outcome = ["5849", "0389", "51881", "4280", "261", "2900", "486", "3030"][row / 5 % 8];
        // The script hides V461 and 990x, so that some cells list a single code.
        let diagnoses = format!("{outcome};V46{};{}", row % 7, 4100 + row % 17);
        let procedures = format!("{};{}", 9900 + row % 19, 3600 + row % 23);
        writeln!(stays, "s{site},{age},{sex},p,a,o,{diagnoses},{procedures},{status},{days}")
            .unwrap();
    }
    fs::write(scripts.path("stays.csv"), stays).unwrap();
    scripts.run("training/discharges.py stays.csv --out out --seeds 1", "with respelled codes");
}

#[test]
#[ignore = "a benchmark"]
fn a_shared_text_classifier_is_compared_with_each_site() {
    let Some(scripts) = Scripts::with_pytorch() else { return };
    let mut corpus = "site,text,label,split\n".to_owned();
    for row in 0..180 {
        let (part, split) =
            (["knee", "eye", "back"][row % 3], ["train", "train", "validation", "test"][row % 4]);
        writeln!(corpus, "{},He hurt his {part} on day {row}.,{part},{split}", row % 5).unwrap();
    }
    fs::write(scripts.path("corpus.csv"), corpus).unwrap();
    scripts.run(
        "training/text_coding.py corpus.csv --out out --seeds 1 --epsilon 4",
        "of 5 sites are above",
    );
    scripts.run("training/text_coding.py corpus.csv --out out --count-gains", "all sites: ");
}
