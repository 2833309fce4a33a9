//! One agency adapts a privately tuned, tiny language model to its own texts with `tributary model adapt`.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

mod classifier;
mod versions;

use std::fs;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;
use tributary_federation::trainers::trainer_is_built;

use crate::tuning::write_base_model;

/// A folder with the results `shared` of a private job, and one agency's table `own.csv`, whose answers differ from those
/// of the job.
struct Agency(TempDir);

impl Agency {
    fn new() -> Self {
        let agency = Self(tempfile::tempdir().unwrap());
        write_base_model(&agency.0.path().join("small"));
        agency.write_table("all.csv", 0..90, "note is always one");
        agency.write_table("own.csv", 100..200, "the same text");
        agency.tune("small", "shared");
        agency
    }

    fn write_table(&self, name: &str, numbers: impl Iterator<Item = u32>, answer: &str) {
        let rows: String = numbers.map(|number| format!("{number},{answer}\n")).collect();
        fs::write(self.0.path().join(name), format!("question,answer\n{rows}")).unwrap();
    }

    fn tune(&self, base: &str, out: &str) -> String {
        self.succeed(&format!(
            "new all.csv --base {base} --context 24 --epsilon 3 --out {out}-job"
        ));
        self.succeed(&format!(
            "run {out}-job/scenario.toml --out {out} --rounds 2 --no-comparisons"
        ))
    }

    fn call(&self, line: &str) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
        command.args(line.split(' ')).current_dir(self.0.path()).output().unwrap()
    }

    fn succeed(&self, line: &str) -> String {
        let output = self.call(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn assert_refused(&self, line: &str, reason: &str) {
        let output = self.call(line);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(reason), "{line}: {errors}");
    }

    fn adapt(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.succeed(&format!("model adapt {arguments} --json"))).unwrap()
    }

    fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.0.path().join(file)).unwrap()).into_owned()
    }

    fn read_json(&self, file: &str) -> Value {
        serde_json::from_str(&self.read(file)).unwrap()
    }
}

fn perplexity(card: &Value, model: &str) -> f64 {
    card["scores"][model]["perplexity"].as_f64().unwrap()
}

#[test]
fn adapted_model_learns_the_agencys_texts_and_claims_no_privacy() {
    if !trainer_is_built() {
        return;
    }
    let agency = Agency::new();
    let printed =
        agency.succeed("model adapt shared own.csv --strength 1 --learning-rate 0.02 --passes 6");
    for words in
        ["\nbase ", "\nalone ", "\nshared ", "\nadapted ", "80 for training", "as sensitive"]
    {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    let card = agency.read_json("adapted/model-card.json");
    assert!(perplexity(&card, "adapted") < 0.5 * perplexity(&card, "shared"), "{card}");
    assert!(perplexity(&card, "alone") < 0.5 * perplexity(&card, "base"), "{card}");
    assert_ne!(perplexity(&card, "shared"), perplexity(&card, "base"));
    let start = |model: &str| &card["scores"][model]["training"]["initial_validation_perplexity"];
    assert_ne!(start("adapted"), start("alone"));

    // The written parameters are those that were scored. At this rate no step helps, so they also stay the best.
    let again =
        agency.adapt("adapted own.csv --strength 1 --learning-rate 1e6 --no-alone --out again");
    assert_eq!(perplexity(&again, "shared"), perplexity(&card, "adapted"));
    assert_eq!(perplexity(&again, "adapted"), perplexity(&card, "adapted"));
    assert!(again["scores"]["adapted"]["training"]["passes"].as_f64().unwrap() < 5.0, "{again}");
    assert!(again["warnings"].to_string().contains("did not improve"), "{again}");
    assert!(again["scores"].get("alone").is_none());

    let generate =
        |model: &str| agency.succeed(&format!("model generate {model} --question 7 --no-base"));
    assert_ne!(generate("adapted"), generate("shared"));
    agency.succeed("model export adapted --merged --out merged");
    for folder in ["adapted", "merged"] {
        let text = agency.read(&format!("{folder}/model-card.md"));
        assert!(
            text.contains("without differential privacy") && !text.contains("epsilon"),
            "{text}"
        );
    }
    let shared_job = agency.read_json("shared/model-card.json")["job_hash"].clone();
    assert!(card["from_job"] == shared_job && card["job_hash"] != shared_job);
    for file in ["adapted/model", "adapted/adapter_model", "merged/model"] {
        assert!(
            agency.read(&format!("{file}.safetensors")).contains("tributary.adapted"),
            "{file}"
        );
    }
    agency.assert_refused("model verify adapted", "no evidence, signature or privacy guarantee");

    agency.succeed("new all.csv --base adapted --out next-job");
    assert!(agency.read("next-job/job.toml").contains("is that of the base"));

    // No later job states a total, even if the shared model's card lies beside the adapted weights.
    agency.assert_refused("new all.csv --base merged --out merged-job", "is the merged model");
    fs::write(
        agency.0.path().join("adapted/model-card.json"),
        agency.read("shared/model-card.json"),
    )
    .unwrap();
    agency.tune("adapted", "later");
    let model = agency.read("later/model.safetensors");
    assert!(model.contains("{question}") && model.contains(r#"\"column\":\"answer\""#));
    for file in ["later/model.safetensors", "later/adapter_model.safetensors"] {
        assert!(agency.read(file).contains("as sensitive as they are"), "{file}");
        let permissions = fs::metadata(agency.0.path().join(file)).unwrap().permissions();
        assert_eq!(std::os::unix::fs::PermissionsExt::mode(&permissions) & 0o077, 0, "{file}");
    }
    let folder = fs::metadata(agency.0.path().join("later")).unwrap().permissions();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&folder) & 0o077, 0);
    agency.succeed("model verify later");
    let stages = &agency.read_json("later/model-card.json")["stages"];
    assert_eq!(stages["datasets"][0]["composed"], "unprotected", "{stages}");
    agency
        .assert_refused("model pin later-job/job.toml --out pinned.toml", "adapted at one agency");
}

#[test]
fn tables_are_accounted_for_and_unusable_ones_are_refused() {
    if !trainer_is_built() {
        return;
    }
    let agency = Agency::new();
    agency.write_table("validation.csv", 200..207, "the same text");
    agency.write_table("test.csv", 197..209, "the same text");
    let own = agency.read("own.csv") + &format!("1,\n2,{}\n", "zq".repeat(40));
    fs::write(agency.0.path().join("own.csv"), own).unwrap();
    let card =
        agency.adapt("shared own.csv --validation validation.csv --test test.csv --passes 0.5");
    let counts =
        ["training", "validation", "test"].map(|side| card["texts"][side].as_u64().unwrap());
    assert_eq!(counts, [101, 7, 12]);
    let rows = card["row_account"]["summary"].as_str().unwrap();
    assert!(
        rows.contains("121 read, 120 used; left out: 1") && rows.contains("changed: 1"),
        "{rows}"
    );
    assert!(card["warnings"].to_string().contains("10 of the test texts in test.csv"), "{card}");
    assert!(card["scores"]["alone"]["training"]["passes"].as_f64().unwrap() < 0.7, "{card}");

    let release = agency.read("shared/model.safetensors");
    agency.assert_refused("model adapt shared own.csv --out shared", "already contains files");
    assert!(agency.read("shared/model.safetensors") == release);
    agency.write_table("copies.csv", (0..190).map(|row| row % 19), "note");
    agency.assert_refused(
        "model adapt shared copies.csv",
        "at least 20 distinct texts, but found 19",
    );
    fs::write(agency.0.path().join("other.csv"), "remark\nnote\n").unwrap();
    agency.assert_refused(
        "model adapt shared other.csv",
        "\"question\" for the prompt, \"answer\" for",
    );
    agency.assert_refused("model adapt shared own.csv --passes 0", "must be a positive number");
}

#[test]
fn adaptation_takes_the_rate_of_alone_if_that_is_better() {
    if !trainer_is_built() {
        return;
    }
    // One pass is too short at either rate, so the higher one gets further.
    let card = Agency::new().adapt("shared own.csv --strength 1 --passes 1");
    let rate = |model: &str| card["scores"][model]["training"]["learning_rate"].as_f64().unwrap();
    assert_eq!(rate("adapted"), rate("alone"), "{card}");
}

#[test]
fn adapted_model_carries_the_strength_that_suits_the_agency() {
    if !trainer_is_built() {
        return;
    }
    let agency = Agency::new();
    agency.adapt("shared own.csv --learning-rate 0.02 --passes 6 --no-alone --out narrow");
    // No model can predict evenly used letters, so confident adapters do harm. One fixed answer could suit them by chance.
    let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ#%&";
    let row = |number: usize| {
        let letter = |at| char::from(letters[(7 * number + at * (number % 5 + 1)) % letters.len()]);
        format!("{number},{}\n", String::from_iter((0..10).map(letter)))
    };
    let table = format!("question,answer\n{}", String::from_iter((0..40).map(row)));
    fs::write(agency.0.path().join("other.csv"), table).unwrap();
    // At this rate a step has no effect, so only the strength changes the model.
    let scale = |more: &str| agency.adapt(&format!("{more} --learning-rate 1e-30 --passes 0.1"));
    let score = |card: &Value, at: usize| {
        card["strength"]["candidates"][at]["validation_perplexity"].as_f64().unwrap()
    };
    let chosen = scale("narrow other.csv --out chosen");
    assert!(chosen["strength"]["value"].as_f64().unwrap() < 1.0, "{chosen}");
    let best = (0..6).map(|at| score(&chosen, at)).fold(f64::INFINITY, f64::min);
    assert_eq!(chosen["scores"]["adapted"]["training"]["initial_validation_perplexity"], best);

    // Half of the written half is a quarter.
    scale("narrow other.csv --strength 0.5 --out half");
    assert_eq!(score(&scale("half other.csv --strength 0.5 --out quarter"), 0), score(&chosen, 3));
    agency.succeed("model export half --merged --out merged");
    assert!(agency.read("merged/model-card.md").contains("Strength of the shared adapters: 0.5"));
    let zero = scale("narrow other.csv --strength 0 --out zero");
    assert_eq!(perplexity(&zero, "adapted"), perplexity(&zero, "base"));
    agency.assert_refused("model adapt narrow other.csv --strength 2", "between 0 and 1");
}

#[test]
fn prompt_files_are_read_up_to_the_context_of_the_base() {
    if !trainer_is_built() {
        return;
    }
    let agency = Agency::new();
    let write = |name: &str, bytes: &[u8]| fs::write(agency.0.path().join(name), bytes).unwrap();
    let line = |prompt: &str| format!("model generate shared --tokens 3 {prompt}");
    // A digit is one token. The job read 24 tokens, and the base reads 32.
    let digits = "123456789".repeat(3);
    write("fits.txt", format!("\u{feff}{digits}").as_bytes());
    let output = agency.call(&line("--prompt-file fits.txt"));
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.starts_with("note: computing on ") && notes.lines().count() == 1, "{notes}");
    assert_eq!(output.stdout, agency.succeed(&line(&format!("--question {digits}"))).as_bytes());
    write("long.txt", digits.repeat(100).as_bytes());
    let output = agency.call(&line("--prompt-file long.txt"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && errors.contains("32 tokens; the prompt has 270"),
        "{errors}"
    );

    write("report.pdf", b"%PDF-1.7");
    agency.assert_refused(&line("--prompt-file report.pdf"), "tributary convert");
    write("latin.txt", b"caf\xe9");
    agency.assert_refused(&line("--prompt-file latin.txt"), "is not UTF-8");
    agency.assert_refused(&line("--prompt-file fits.txt --ask question=1"), "exactly the others");
    agency.succeed("model export shared --merged --out merged");
    assert!(agency.read_json("merged/generation_config.json").get("max_length").is_none());
}
