//! Runs the tutorial's commands: a federation of five agencies, from set-up to the withdrawal of a dataset.
//!
//! All plain `sh` fences form one script. Fences with an additional tag are skipped: they prepare a folder or an
//! identity that the script already has.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::python;

use super::shared_options;

/// The ports on which the tutorial's aggregator accepts nodes and serves the web portal. The test replaces them with
/// free ports.
const PORTS: [&str; 2] = [":7443", ":8443"];

/// Prefix of a chapter's title in the script's output.
const CHAPTER: &str = "CHAPTER ";

/// The heading of the tutorial's last chapter, which stops the daemons.
const LAST_CHAPTER: &str = "## Continue, or stop";

/// The guides that continue with the tutorial's federation. The text before a guide's first heading is a chapter whose
/// title is the guide's path.
const CONTINUATIONS: [&str; 4] =
    ["analyse/connect.md", "train/agencies.md", "train/fairness.md", "train/releases.md"];

/// Each chapter's title, with texts that its output must contain.
const EXPECTED_OUTPUT: [(&str, &[&str]); 12] = [
    ("Set up", &["enrolled as nih"]),
    (
        "1. Train a model",
        &[
            "`tributary study request` asks for access under these terms",
            "all rounds are certified",
            "All checks passed.",
            "the budget ledger is valid",
        ],
    ),
    // The query runs on local tables first, and then at the agencies.
    (
        "2. Run an SQL query",
        &["5 agencies, 90,000 rows. Cost to each agency", "5 agencies. Cost to each agency"],
    ),
    (
        "Request access",
        &["no commercial use", "approved by 5 of 5", "5 agencies. Cost to each agency"],
    ),
    ("train/agencies.md", &["all rounds are certified"]),
    (
        "train/fairness.md",
        &[
            "NUMBERS ABOUT THIS AGENCY ALONE",
            "at least 0.8: FAIL",
            "did not pass its fairness gate",
        ],
    ),
    ("Find the cause at an agency", &["Private report"]),
    (
        "Repair the model or waive the gate",
        &[
            "at least 0.8: PASS",
            "its model card states who granted the waiver",
            "**The model was released under a waiver**",
        ],
    ),
    ("train/releases.md", &["signed by the aggregator", "All checks passed."]),
    (
        "Verify without trusting the aggregator",
        &["model, card and lineage recomputed", "All checks passed."],
    ),
    ("Look up a model's lineage", &["release/model.safetensors is as it was given out"]),
    (
        "When an agency withdraws its data",
        &[
            "visits is withdrawn",
            "nih/visits is in 4 models and 2 answers",
            "they contributed to this model",
        ],
    ),
];

#[test]
fn tutorial_runs_from_start_to_finish() {
    let dir = tempfile::tempdir().unwrap();
    // With 6,000 rows per agency, sampling and noise make the repaired model miss its gate in about 1 of 200 runs.
    let files = page("../examples/guides/tutorial-files.sh").replace("rows < 6000", "rows < 18000");
    fs::write(dir.path().join("files.sh"), files).unwrap();
    let tutorial = page("start/first-federation.md")
        .replace("../examples/guides/tutorial-files.sh", "./files.sh");
    let (chapters, stop) = tutorial.split_once(LAST_CHAPTER).unwrap();
    let guides = CONTINUATIONS.map(|name| format!("## {name}\n{}", page(name))).concat();
    let stdout = run_page(&[chapters, &guides, LAST_CHAPTER, stop].concat(), dir.path());
    for (title, expected) in EXPECTED_OUTPUT {
        let stdout = chapter(&stdout, title);
        for expected in expected {
            assert!(stdout.contains(expected), "{title}: {expected}: {stdout}");
        }
    }
    let model = fs::read(dir.path().join("model.safetensors")).unwrap();
    let text = String::from_utf8_lossy(&model);
    assert!(text.contains("tributary.held_out") && text.contains("accuracy_within"));

    let answers = chapter(&stdout, "2. Run an SQL query");
    let intervals = answers.matches("95 % interval").count();
    assert!(intervals >= 4, "expected two answers with two intervals each: {answers}");
    assert!(dir.path().join("predictions.csv").is_file());

    // The fairness attribution ranks first the two agencies whose tables omit most readmitted women.
    let fairness_chapter = chapter(&stdout, "train/fairness.md");
    let (_, agencies) = fairness_chapter.split_once("\n  without  ").unwrap();
    let first = agencies.lines().skip(1).take(2).filter_map(|line| line.split_whitespace().next());
    let mut first: Vec<&str> = first.collect();
    first.sort_unstable();
    assert_eq!(first, ["doe", "usda"], "{fairness_chapter}");
}

#[test]
fn the_commands_of_the_first_model_print_what_the_guide_shows() {
    let (dir, guide) = (tempfile::tempdir().unwrap(), page("start/first-model.md"));
    let (_, commands) = guide.split_once("## On the command line").unwrap();
    let tables = page("train/tables.md");
    let (draft, _) = tables.split_once("\n## ").unwrap();
    let scripts = format!("python3 -m tributary.example\n{}\n{}", script(commands), script(draft));
    let output = run_script(&scripts, dir.path());
    for shown in [page("start/install.md").as_str(), commands, &tables] {
        assert_shown_output(shown, &output);
    }
    assert!(!output.contains(" records)\n"), "a routine run lists no single agencies: {output}");
}

#[test]
fn the_set_up_of_the_tutorial_fits_on_a_screen_of_24_lines() {
    let tutorial = page("start/first-federation.md");
    let (set_up, _) = tutorial.split_once("## 1. ").unwrap();
    assert!(script(set_up).lines().count() <= 24);
}

/// Waits until a member's node reports the project as closed, and lists the requests of an agency outside the project.
const AFTER_CLOSING: &str = r#"
```sh
until tributary node study list --data-dir nih --all | grep "returns is closed"; do sleep 0.5; done
```
## Non-member
```sh
tributary node study list --data-dir usda --all --json
```
"#;

#[test]
#[ignore = "slow: follows two guides at five agencies"]
fn a_project_is_made_joined_used_and_closed() {
    let (dir, tutorial) = (tempfile::tempdir().unwrap(), page("start/first-federation.md"));
    let (set_up, _) = tutorial.split_once("## 1. ").unwrap();
    let end = "## End\n```sh\nkill $(jobs -p)\nwait\n```\n";
    let parts =
        [set_up, &page("central/projects.md"), AFTER_CLOSING, shared_options::COMMANDS, end];
    let stdout = run_page(&parts.concat(), dir.path());
    // These checks reuse the federation, because starting another one takes longer than they do.
    shared_options::check(&stdout, dir.path());
    for (title, expected) in [
        ("Create a project", &["project returns was created"][..]),
        ("Join as an agency", &["approved the project returns", "joined until "]),
        ("Work in a project", &["4 of 5 agencies", "researcher/ada  project returns"]),
        ("Project isolation", &["\n[]\n"]),
        ("Change or close a project", &["researcher/ada  project returns", "returns is closed"]),
        // An agency that is not in the project has received no request.
        ("Non-member", &["[]\n"]),
    ] {
        let stdout = chapter(&stdout, title);
        assert!(expected.iter().all(|words| stdout.contains(words)), "{title}: {stdout}");
    }
}

/// Shell code that converts each agency's tutorial table to a different file format, and registers it instead of the
/// CSV file.
const OTHER_FORMATS: &str = r#"
  options=$(python3 - $agency <<'PYTHON'
import sys, pandas
agency = sys.argv[1]
table = pandas.read_csv(f"tables/{agency}/visits.csv")
name = {"nih": "nih.csv.gz", "va": "va.zip", "doe": "doe.xlsx", "hhs": "hhs.txt", "usda": "usda.dta"}[agency]
if agency == "doe":
    table.to_excel(name, startrow=2, index=False)
elif agency == "hhs":
    open("hhs.csv", "w").write("name,width\nsex,6\nward,5\nage,2\ndays,2\nreturned,3\n")
    open(name, "w").writelines("{:6}{:5}{:2}{:2}{}\n".format(*row) for row in table.itertuples(index=False))
elif agency == "usda":
    table.astype({"ward": "category", "returned": "category"}).to_stata(name, write_index=False)
else:
    table.to_csv(name, index=False)
print({"hhs": "hhs.txt --layout hhs.csv", "usda": "usda.parquet"}.get(agency, name))
PYTHON
  )
  if [ $agency = usda ]; then tributary node dataset convert usda.dta; fi
  tributary node setup invitations"#;

/// A chapter in which a researcher drafts a job from each sample file of the guide to file types.
const DRAFTS_FROM_OTHER_FORMATS: &str = r#"## Drafts
```sh
for table in stays.csv.gz "stays.xlsx --sheet Stays" "stays.txt --layout layout.csv" stays.parquet; do
  tributary new $table --target returned --out "from-${table%% *}" > draft.txt
  grep -q "predicts returned" draft.txt
  echo "drafted from $table"
done
```
"#;

#[test]
#[ignore = "slow: repeats the tutorial in other file formats"]
fn five_agencies_with_five_file_formats_train_and_answer_queries() {
    let Some(python) = python::interpreter() else { return };
    let folder = python.parent().filter(|folder| folder.is_dir());
    let path = folder.map(|folder| format!("```sh\nPATH='{}':$PATH\n```\n", folder.display()));
    let (dir, tutorial) = (tempfile::tempdir().unwrap(), page("start/first-federation.md"));
    let (chapters, _) = tutorial.split_once(LAST_CHAPTER).unwrap();
    let (setup, table) = ("tributary node setup invitations", "--path tables/$agency/visits.csv");
    assert!(chapters.contains(setup) && chapters.contains(table));
    let count = "## Count\n```sh\ntributary query --identity ada --format csv 'SELECT COUNT(*) FROM visits WHERE age >= 20'\n```\n";
    let end = "## End\n```sh\nkill $(jobs -p)\nwait\n```\n";
    let parts = [
        &path.unwrap_or_default(),
        &chapters.replace(setup, OTHER_FORMATS).replace(table, "--dataset visits --path $options"),
        count,
        &page("reference/data/file-types.md"),
        DRAFTS_FROM_OTHER_FORMATS,
        end,
    ];
    let stdout = run_page(&parts.concat(), dir.path());
    assert!(chapter(&stdout, "1. Train a model").contains("All checks passed."), "{stdout}");
    let count = chapter(&stdout, "Count")
        .lines()
        .find_map(|line| line.split(',').next()?.parse::<f64>().ok());
    // Each agency has 6,000 rows, and the noise has a standard deviation of about 25.
    assert!((count.unwrap() - 30_000.0).abs() < 500.0, "{stdout}");
    let totals = chapter(&stdout, "Totals, notes and further headers");
    assert!(totals.contains("2 rows are skipped as totals, notes or headers"), "{totals}");
    for (title, name) in [
        ("gzip and zip", "packed"),
        ("Excel", "workbook"),
        ("Fixed-width text", "fixed"),
        ("SAS, Stata and SPSS", "converted"),
    ] {
        let stdout = chapter(&stdout, title);
        // The declared count of 8000 is the table's 6,000 rows plus room for growth.
        assert!(stdout.contains(&format!("{name}: 8000 records declared")), "{title}: {stdout}");
    }
    let drafts = chapter(&stdout, "Drafts");
    assert_eq!(drafts.lines().filter(|line| line.starts_with("drafted")).count(), 4, "{drafts}");
}

pub(super) fn page(name: &str) -> String {
    fs::read_to_string(tributary_tests::root().join("docs").join(name)).unwrap()
}

/// Returns the output of one chapter.
pub(super) fn chapter<'a>(stdout: &'a str, title: &str) -> &'a str {
    let (_, rest) = stdout.split_once(&format!("{CHAPTER}{title}\n")).unwrap();
    rest.split(CHAPTER).next().unwrap()
}

/// Returns the contents of a page's code blocks in one language.
pub(super) fn blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    let fences = page.split("```").skip(1).step_by(2);
    fences.filter_map(move |fence| fence.strip_prefix(language)?.strip_prefix('\n'))
}

/// Asserts that a page's commands printed every line of its first `text` block. Digits and spacing are not compared,
/// because they depend on the noise.
pub(super) fn assert_shown_output(page: &str, output: &str) {
    let wording = |line: &str| line.replace(|c: char| c.is_ascii_digit() || " ,.-".contains(c), "");
    for line in blocks(page, "text").next().unwrap().lines() {
        let is_printed = output.lines().any(|printed| wording(printed) == wording(line));
        assert!(is_printed, "the guide shows `{line}`, but its commands printed: {output}");
    }
}

/// Runs a page's commands in a folder and returns their output.
pub(super) fn run_page(page: &str, dir: &Path) -> String {
    // The tutorial assumes that it runs in a subfolder of the repository, so make the path of its script absolute.
    let root = format!("source '{}'/", tributary_tests::root().display());
    let script = script(page).replace("source ../", &root);
    assert!(script.contains("aggregator init") && !script.contains("cargo build"));
    let script = PORTS.iter().fold(script, |script, port| {
        script.replace(port, &format!(":{}", tributary_launcher::free_address().unwrap().port()))
    });
    run_script(&script, dir)
}

/// Runs a bash script in a folder with this test run's programs; returns what it printed.
pub(super) fn run_script(script: &str, dir: &Path) -> String {
    let folder = binaries::path(Program::Tributary).parent().unwrap().to_owned();
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let search_path =
        std::env::join_paths([folder].into_iter().chain(std::env::split_paths(&search_path)));
    // Background processes are also stopped when a command fails.
    let guarded_script =
        format!("set -eu\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n{script}");
    let output = Command::new("timeout")
        .args(["300", "bash", "-c", &guarded_script])
        .current_dir(dir)
        .env("PATH", search_path.unwrap())
        .env("PYTHONPATH", tributary_tests::root().join("python/src"))
        .env_remove("TRIBUTARY_IDENTITY")
        .env_remove("TRIBUTARY_NODE_DIR")
        .env_remove("TRIBUTARY_AGGREGATOR_DIR")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let logs = || {
        let log = |name: &str| fs::read_to_string(dir.join(name)).unwrap_or_default();
        ["aggregator.log", "nih.log"].map(log).join("\n---\n")
    };
    assert!(output.status.success(), "{stdout}\n{stderr}\n{}", logs());
    stdout
}

/// Joins all plain `sh` fences into a script that prints each chapter's title before its commands.
pub(super) fn script(guide: &str) -> String {
    let mut out = String::new();
    let mut in_fence = false;
    for line in guide.lines() {
        match line {
            "```sh" => in_fence = true,
            "```" => in_fence = false,
            _ if in_fence => {
                out += line;
                out.push('\n');
            }
            _ if line.starts_with("## ") => {
                let title = line.trim_start_matches("## ").replace('\'', r"'\''");
                out += &format!("echo '{CHAPTER}{title}'\n");
            }
            _ => {}
        }
    }
    out
}

#[test]
fn script_includes_only_plain_sh_fences() {
    let guide = "a\n## One\n```sh build\nb\n```\n```sh\nc\nd\n```\ne\n```toml\nf\n```\n";
    assert_eq!(script(guide), "echo 'CHAPTER One'\nc\nd\n");
}
