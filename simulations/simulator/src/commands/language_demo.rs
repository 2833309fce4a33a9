//! `tributary demo language`, which prepares a folder and hands over to the Python module `tributary.demo`. That demo needs
//! the Python package in any case, for its trainer.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use tributary_arguments::DeviceOption;

use crate::cli::DemoArgs;

/// The file by which an earlier demo's folder is recognised.
const MARKER: &str = ".tributary-language-demo";

/// The folders that the demo needs to be new.
const MODELS: [&str; 2] = ["model", "adapted"];

/// Runs the demo. It returns only if Python cannot be started.
pub(super) fn run(args: &DemoArgs) -> Result<()> {
    ensure!(
        !(args.open || args.no_comparisons),
        "--open and --no-comparisons apply only to the flights demo: leave them out"
    );
    let out = args.out.clone().unwrap_or_else(|| "tributary-demo-language".into());
    let program = std::env::current_exe().context("cannot determine this program's path")?;
    // pip installs this program beside the interpreter of its virtual environment.
    let sibling = Some(program.with_file_name("python3")).filter(|python| python.is_file());
    let python = std::env::var_os("TRIBUTARY_PYTHON").map(PathBuf::from).or(sibling);
    let python = python.unwrap_or_else(|| "python3".into());
    let interpreter = || {
        let mut command = Command::new(&python);
        // Python would otherwise import modules from the current folder.
        command.env("PYTHONSAFEPATH", "1");
        command
    };
    let has_package = interpreter().args(["-c", "import tributary.demo"]).output();
    if !has_package.is_ok_and(|output| output.status.success()) {
        bail!(
            "this demo needs the Python package, which {} lacks: run `pip install \".[demo]\"` in a clone, or set \
             TRIBUTARY_PYTHON to an interpreter that has it",
            python.display()
        );
    }
    prepare_folder(&out)?;
    println!("Ten airlines tune one language model with differential privacy, in a simulation.");
    println!("This takes up to ten minutes on two cores, and downloads a model of 30 MB once.");
    let mut demo = interpreter();
    demo.args(["-m", "tributary.demo"]).args(args.rounds.map(|n| format!("--rounds={n}")));
    demo.envs(args.device.chosen::<String>().map(|name| (DeviceOption::VARIABLE, name)));
    let error = demo.arg("--").arg(&out).exec();
    Err(error).with_context(|| format!("cannot start {}", python.display()))
}

/// Creates the folder, or removes the models of an earlier demo from it. Refuses a folder with other contents.
fn prepare_folder(out: &Path) -> Result<()> {
    let failed = || format!("cannot prepare {}", out.display());
    fs::create_dir_all(out).with_context(failed)?;
    ensure!(
        out.join(MARKER).is_file() || fs::read_dir(out).with_context(failed)?.next().is_none(),
        "{} is not empty and is not from an earlier language demo: name another --out",
        out.display()
    );
    for folder in MODELS.map(|name| out.join(name)).iter().filter(|folder| folder.is_dir()) {
        fs::remove_dir_all(folder).with_context(failed)?;
    }
    fs::write(out.join(MARKER), "").with_context(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_models_of_an_earlier_demo_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (own, demo) = (dir.path().join("own"), dir.path().join("demo"));
        prepare_folder(&demo).unwrap();
        for folder in [&own, &demo] {
            fs::create_dir_all(folder.join("model")).unwrap();
            fs::write(folder.join("notes"), "").unwrap();
        }
        assert!(prepare_folder(&own).unwrap_err().to_string().contains("--out"));
        prepare_folder(&demo).unwrap();
        assert!(own.join("model").exists() && demo.join("notes").exists());
        assert!(!demo.join("model").exists());
    }
}
