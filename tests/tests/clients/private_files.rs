//! Tests that the files which local commands make from a table reveal no more than the table does.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;

/// Runs `tributary` in a folder, under a umask that would let everyone read new files.
fn run(folder: &Path, arguments: &str) {
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("umask 022; \"$0\" {arguments}"));
    call(command.arg(binaries::path(Program::Tributary)).current_dir(folder)).ok();
}

fn files_in(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    entries.flat_map(|entry| files_in(&entry.unwrap().path())).collect()
}

fn mentions(file: &Path, text: &str) -> bool {
    String::from_utf8_lossy(&fs::read(file).unwrap()).contains(text)
}

#[test]
fn results_and_predictions_are_private_and_lack_the_unused_columns() {
    let root = tempfile::tempdir().unwrap();
    let row = |i: u32| format!("Secret-{i},{},{}\n", 20 + i % 70, u8::from(i % 70 + i % 11 > 40));
    let table = format!("name,age,back\n{}", String::from_iter((0..1500).map(row)));
    fs::write(root.path().join("visits.csv"), table).unwrap();
    run(root.path(), "new visits.csv --target back --epsilon 2 --person none --out draft");
    run(root.path(), "run draft/scenario.toml --out results --rounds 3 --no-comparisons");
    run(root.path(), "predict --model results visits.csv --out risks.csv");

    let results = files_in(&root.path().join("results"));
    assert!(results.iter().any(|file| file.ends_with("data/test.csv") && mentions(file, "age")));
    for file in results {
        assert!(!mentions(&file, "Secret-"), "{}", file.display());
    }
    for name in ["draft", "results", "results/data/test.csv", "risks.csv"] {
        assert_eq!(
            root.path().join(name).metadata().unwrap().permissions().mode() & 0o077,
            0,
            "{name}"
        );
    }
}

#[test]
fn a_synthetic_table_lacks_the_rare_values_that_no_card_lists() {
    let root = tempfile::tempdir().unwrap();
    for agency in ["a", "b", "c", "d", "e"] {
        let employer = |i: u32| {
            if i < 8 { format!("Household {agency}{i}") } else { format!("Firm {}", i % 4) }
        };
        let code =
            |i: u32| if i == 9 && agency == "a" { 77731 } else { [110, 250, 401][i as usize % 3] };
        let rows = String::from_iter(
            (0..2000).map(|i| format!("{},{},{}\n", 20 + i % 60, employer(i), code(i))),
        );
        let folder = root.path().join("tables").join(agency);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("staff.csv"), format!("age,employer,drg_code\n{rows}")).unwrap();
    }
    for (out, options) in [
        ("noisy", "--epsilon 1 --seed 1"),
        ("exact", "--epsilon none"),
        ("uniform", "--from-cards"),
    ] {
        run(root.path(), &format!("synthesize staff --data tables {options} --out {out}"));
        assert!(mentions(&root.path().join(out).join("a/staff.csv"), "Firm 3"), "{out}");
        for file in files_in(&root.path().join(out)) {
            assert!(!mentions(&file, "Household"), "{}", file.display());
            assert!(
                !mentions(&file, ",77731") && !mentions(&file, "\"77731"),
                "{}",
                file.display()
            );
        }
    }
}
