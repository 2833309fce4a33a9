//! Installs what the tests of a part need, and tells them about it through environment variables.

use std::process::Command;

use anyhow::Result;
use serde::Deserialize;
use tributary_launcher::python;

use crate::package;
use crate::setup::{apt, pytorch};
use crate::support::command::capture;
use crate::support::repo::Repo;

/// Environment variables of tests.
pub(super) type Variables = Vec<(&'static str, String)>;

/// Python code that downloads a sentence encoder, and prints its folder.
const DOWNLOAD_ENCODER: &str = "from huggingface_hub import snapshot_download\n\
    print(snapshot_download('sentence-transformers/all-MiniLM-L6-v2', \
    allow_patterns=['config.json', 'tokenizer*.json', 'vocab.txt', 'model.safetensors']))";

/// A group of programs that the ordinary build does not produce.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Tool {
    Browser,
    Containers,
    Databases,
    Fips,
    Infrastructure,
    Node,
    Office,
    Pytorch,
    #[serde(rename = "pytorch-range")]
    PytorchRange,
    R,
    Released,
    Services,
}

/// Installs the Python packages and `tools`. The returned variables make a test fail, instead of being skipped, if it
/// does not find what has been installed.
pub(super) fn install(repo: &Repo, tools: &[Tool]) -> Result<Variables> {
    python::interpreter(repo.root())?;
    let mut variables = vec![flag("TRIBUTARY_REQUIRE_PYTHON")];
    for tool in tools {
        match tool {
            Tool::Browser => apt::install_browser(),
            Tool::Containers => apt::install_containers(repo.root()),
            Tool::Databases => {
                variables
                    .extend(apt::install_databases().then(|| flag("TRIBUTARY_REQUIRE_POSTGRES")));
            }
            Tool::Fips => variables.push(build_fips_programs(repo)?),
            Tool::Infrastructure => apt::install_infrastructure(repo.root()),
            Tool::Node => apt::install_node(),
            Tool::Office => apt::install_office(),
            Tool::Pytorch => variables.extend(install_pytorch(repo)?),
            Tool::PytorchRange => {
                let interpreters = std::env::join_paths(pytorch::install_range(repo)?)?;
                variables.push(("TRIBUTARY_RANGE_PYTHONS", interpreters.display().to_string()));
            }
            Tool::R => apt::install_r(repo.root()),
            Tool::Released => variables.push(super::released::install(repo)?),
            Tool::Services => {
                apt::install_syslog();
                apt::install_faketime();
                apt::install_workflow_linter(repo.root());
            }
        }
    }
    Ok(variables)
}

/// Returns a variable that is set to 1.
pub(super) fn flag(name: &'static str) -> (&'static str, String) {
    (name, "1".to_owned())
}

/// Builds the daemons with the FIPS module, and returns the variable that names their folder.
fn build_fips_programs(repo: &Repo) -> Result<(&'static str, String)> {
    apt::install_fips_build_tools();
    Ok(("TRIBUTARY_FIPS_BINARIES", package::build_fips_programs(repo)?.display().to_string()))
}

/// Installs the environment with PyTorch, and downloads a sentence encoder.
fn install_pytorch(repo: &Repo) -> Result<Variables> {
    let pytorch::Environment { python, trainer } = pytorch::install(repo)?;
    let encoder = capture(Command::new(&python).args(["-c", DOWNLOAD_ENCODER]))?;
    Ok(vec![
        flag("TRIBUTARY_REQUIRE_HF"),
        // Several tests run at once, and PyTorch's threads would spin on the cores that the others need.
        ("OMP_WAIT_POLICY", "PASSIVE".to_owned()),
        ("TRIBUTARY_HF_PYTHON", python.display().to_string()),
        ("TRIBUTARY_MINILM", encoder.trim().to_owned()),
        ("TRIBUTARY_TRANSFORMERS_TRAINER", trainer.display().to_string()),
    ])
}
