//! Tests on generated untidy tables that all local commands read a column alike, with and without the proposed card.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// The usual cells of a column, from a random number.
const KINDS: [fn(u64) -> String; 8] = [
    |n| (1 + n % 5).to_string(),
    |n| (20 + n % 70).to_string(),
    |n| format!("{}.{}", n % 40, n / 40 % 10),
    |n| format!("{:03}", n % 6),
    |n| (10_000 + 131 * (n % 14).pow(2)).to_string(),
    |n| format!("2021-{:02}-{:02}", 1 + n % 12, 1 + n / 12 % 28),
    |n| format!("2021-03-{:02} {:02}:30:00", 1 + n % 28, n / 28 % 24),
    |n| ["Mild", "Severe", "Moderate"][n as usize % 3].to_owned(),
];

/// The cells that are mixed in.
const ODD_CELLS: [&str; 6] = ["NA", "None", "Not Available", "90+", "999", "0000-00-00"];

/// Commands that use the column `x`, with `|` between their arguments.
const COMMANDS: [&str; 8] = [
    "query|--epsilon=none|SELECT COUNT(x) FROM t",
    "query|--epsilon=none|SELECT AVG(x), MEDIAN(x) FROM t",
    "query|--epsilon=none|SELECT x, COUNT(*) FROM t GROUP BY x",
    "query|--seed=1|SELECT SUM(x) FROM t WHERE x > 2",
    "table1|--epsilon=none|--columns=x|t",
    "regress|--epsilon=none|years ~ x|t",
    "survival|--epsilon=none|--where=x IS NOT NULL|Surv(years, died) ~ 1|t",
    "rates|--epsilon=none|--time-in=years|Surv(years, died) ~ x|t",
];

/// Calls `check` with a description and a folder for each mixture of usual and odd cells, which are rare or frequent.
/// Without `TRIBUTARY_ALL` it takes ten mixtures, which contain every kind of column and every odd cell.
fn for_each_table(agencies: &[&str], check: impl Fn(&str, &Path)) {
    let is_full_run = std::env::var_os("TRIBUTARY_ALL").is_some();
    for (at, kind) in KINDS.iter().enumerate() {
        for (odd_at, odd) in ODD_CELLS.into_iter().enumerate() {
            if !is_full_run && !(at + odd_at).is_multiple_of(5) {
                continue;
            }
            let folder = tempfile::tempdir().unwrap();
            let period = [4, 120][(at + odd_at) % 2];
            for agency in agencies {
                let mut text = "x,years,died\n".to_owned();
                for row in 1..=120 {
                    let hasher = BuildHasherDefault::<DefaultHasher>::default();
                    let [x, years, died] =
                        [0, 1, 2].map(|cell| hasher.hash_one((agency, row, cell)));
                    let x = if row % period == 2 { odd.to_owned() } else { kind(x) };
                    text += &format!("{x},{},{}\n", 1 + years % 30, died % 2);
                }
                std::fs::create_dir(folder.path().join(agency)).unwrap();
                std::fs::write(folder.path().join(agency).join("t.csv"), text).unwrap();
            }
            check(&format!("{odd} among {}", kind(1)), folder.path());
        }
    }
}

/// Returns the command's standard output, or `None` if it refuses.
fn run(folder: &Path, arguments: &str) -> Option<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    let output = command.current_dir(folder).args(arguments.split('|')).output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{arguments}: {output:?}");
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

fn write_card(folder: &Path) {
    run(folder, "catalogue|tables|t|--data=.|--write-card").unwrap();
}

#[test]
fn writing_the_proposed_card_changes_no_answer_and_counts_agree() {
    for_each_table(&["a", "b", "c"], |case, folder| {
        let answer = |command| run(folder, &format!("{command}|--data=.|--format=csv"));
        let before = COMMANDS.map(answer);
        let count: f64 = before[0].as_ref().unwrap().lines().nth(1).unwrap().parse().unwrap();
        if let Some(fit) = run(folder, "regress|--epsilon=none|years ~ x|t|--data=.|--json") {
            let fit: Value = serde_json::from_str(&fit).unwrap();
            assert_eq!(fit["records"].as_f64(), Some(count), "{case}");
        }
        assert!(before.iter().flatten().count() >= 3, "{case}: {before:?}");
        write_card(folder);
        for (command, before) in COMMANDS.into_iter().zip(before) {
            assert_eq!(answer(command), before, "{case}: {command}");
        }
    });
}

#[test]
fn writing_the_proposed_card_changes_no_drafted_job() {
    for_each_table(&["a"], |case, folder| {
        let draft = || {
            let out = tempfile::tempdir().unwrap();
            let command = "new|a/t.csv|--target=died|--keep=x|--epsilon=none|--out";
            run(folder, &format!("{command}|{}", out.path().display()))?;
            std::fs::read_to_string(out.path().join("job.toml"))
                .unwrap()
                .parse::<toml::Table>()
                .ok()
        };
        let before = draft().expect(case);
        write_card(folder);
        assert_eq!(draft(), Some(before), "{case}");
    });
}
