//! Tests that the notation of a table reaches the model of its run, and the model of a later stage.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;
use std::process::Command;

fn run(folder: &Path, arguments: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.current_dir(folder).args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Returns a table whose first `ambiguous` rows have whole amounts, and dates that are valid in both orders.
fn table(rows: usize, ambiguous: usize) -> String {
    let line = |row: usize| {
        let (cents, day) =
            if row < ambiguous { ("", 1 + row % 12) } else { (",50", 13 + row % 15) };
        let (amount, back) = (format!("{}.{:03}{cents}", 1 + row % 8, row), row % 7 % 2);
        format!("{amount}\t{day}/{}/2024\t{back}\n", 1 + row % 11)
    };
    "amount\tseen\tback\n".to_owned() + &(0..rows).map(line).collect::<String>()
}

#[test]
fn ambiguous_rows_are_read_alone_as_in_their_training_table() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::write(folder.join("all.csv"), table(900, 300)).unwrap();
    fs::write(folder.join("part.csv"), table(300, 300)).unwrap();
    let settings = "--epsilon none --set training.rounds=2";
    run(
        folder,
        &format!(
            "new all.csv --target back --keep amount --keep seen {settings} --family mlp --out one"
        ),
    );
    run(folder, "run one/scenario.toml --out first --no-comparisons");
    run(folder, &format!("new part.csv --base first {settings} --out two"));
    run(folder, "run two/scenario.toml --out second --no-comparisons");
    for model in ["first", "second"] {
        let [all, part] = ["all", "part"].map(|name| {
            run(folder, &format!("predict {name}.csv --model {model} --inputs --out out.csv"));
            fs::read_to_string(folder.join("out.csv")).unwrap()
        });
        assert!(all.starts_with(&part) && part.lines().count() == 301, "{model}");
    }
}
