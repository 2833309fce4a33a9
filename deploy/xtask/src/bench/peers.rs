//! Other systems beside us, each in a virtual environment of its own with pinned versions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::child;
use crate::support::command::capture;
use crate::support::repo::Repo;

/// Holds the requirements that were installed, once all of them are.
const STAMP: &str = "installed-requirements.txt";
/// PyTorch and its libraries are some gigabytes.
const INSTALL_LIMIT: Duration = Duration::from_secs(60 * 60);

/// A system that is measured by scripts in `deploy/bench`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    name: &'static str,
    /// Folder of its environment, among the results.
    venv: &'static str,
    /// File of its requirements, beside the scripts.
    requirements: &'static str,
    /// Python that works if they are installed.
    probe: &'static str,
    env: &'static [(&'static str, &'static str)],
}

/// Flower, with one thread for each client as for each of our nodes.
pub const FLOWER: Peer = Peer {
    name: "Flower",
    venv: "venv",
    requirements: "requirements.txt",
    probe: "import flwr, numpy, psutil, ray",
    env: &[
        ("FLWR_TELEMETRY_ENABLED", "0"),
        ("RAY_USAGE_STATS_ENABLED", "0"),
        ("OMP_NUM_THREADS", "1"),
        ("OPENBLAS_NUM_THREADS", "1"),
    ],
};

/// Opacus and PyTorch.
pub const OPACUS: Peer = Peer {
    name: "Opacus",
    venv: "venv-opacus",
    requirements: "opacus-requirements.txt",
    probe: "import opacus, torch",
    env: &[],
};

impl Peer {
    /// Sets the environment up in `out`, unless it is there and complete; returns its Python.
    pub fn install(&self, repo: &Repo, out: &Path) -> Result<PathBuf> {
        let requirements = scripts(repo).join(self.requirements);
        let wanted = fs::read_to_string(&requirements)
            .with_context(|| format!("cannot read {}", requirements.display()))?;
        let venv = out.join(self.venv);
        let (python, stamp) = (venv.join("bin/python"), venv.join(STAMP));
        if fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted)
            && capture(Command::new(&python).args(["-c", self.probe])).is_ok()
        {
            return Ok(python);
        }
        println!("  installing {} into {} (some minutes, once)", self.name, venv.display());
        let advice = format!(
            "cannot install {}; it needs Python 3.11 or newer with `venv` (Debian: python3-venv) and a \
             package index that pip reaches. Without --peers nothing is installed",
            self.name
        );
        let run = |step: &str, command: &mut Command| {
            let name = format!("{}-{step}", self.venv);
            child::run(command, &out.join("logs"), &name, INSTALL_LIMIT).context(advice.clone())
        };
        run("make", Command::new("python3").args(["-m", "venv", "--clear"]).arg(&venv))?;
        let pip = ["-m", "pip", "install", "--disable-pip-version-check", "--no-input", "-r"];
        run("pip", Command::new(&python).args(pip).arg(&requirements))?;
        fs::write(&stamp, wanted).with_context(|| format!("cannot write {}", stamp.display()))?;
        Ok(python)
    }

    /// The command that runs one of the scripts.
    pub fn command(&self, python: &Path, script: &str, repo: &Repo, out: &Path) -> Command {
        let mut command = Command::new(python);
        command.arg(scripts(repo).join(script)).envs(self.env.iter().copied());
        // Ray's workers import the apps by name.
        command.env("PYTHONPATH", scripts(repo));
        // Flower's own files stay out of the person's home, Python's out of the scripts.
        command.env("FLWR_HOME", out.join("flower")).env("PYTHONDONTWRITEBYTECODE", "1");
        command
    }
}

fn scripts(repo: &Repo) -> PathBuf {
    repo.root().join("deploy/bench")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requirements(peer: &Peer) -> String {
        let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("../bench");
        fs::read_to_string(here.join(peer.requirements)).unwrap()
    }

    #[test]
    fn requirements_are_pinned_and_fit_libtorch() {
        for peer in [FLOWER, OPACUS] {
            let text = requirements(&peer);
            let packages: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
            assert!(
                !packages.is_empty() && packages.iter().all(|line| line.contains("==")),
                "{text}"
            );
        }
        // The same kernels on both sides.
        let text = requirements(&OPACUS);
        let torch = text.lines().find_map(|line| line.strip_prefix("torch==")).unwrap();
        let pinned = include_str!("../setup/packages.rs");
        assert!(pinned.contains(&format!("/// PyTorch {torch}:")), "{torch}");
    }

    #[test]
    fn flower_tells_nobody_that_it_runs() {
        let repo = Repo::at("/r".as_ref(), "/c".as_ref());
        let command = FLOWER.command("python".as_ref(), "a.py", &repo, "/out".as_ref());
        assert_eq!(command.get_args().collect::<Vec<_>>(), ["/r/deploy/bench/a.py"]);
        assert!(
            command
                .get_envs()
                .any(|(name, value)| name == "FLWR_TELEMETRY_ENABLED" && value.unwrap() == "0")
        );
    }

    /// Without a folder for logs an installation fails before it starts anything.
    #[test]
    fn an_unfinished_environment_is_installed_again() {
        let dir = tempfile::tempdir().unwrap();
        let (repo, venv) = (Repo::at(dir.path(), dir.path()), dir.path().join("venv"));
        fs::create_dir_all(scripts(&repo)).unwrap();
        fs::create_dir_all(venv.join("bin")).unwrap();
        fs::write(scripts(&repo).join(FLOWER.requirements), "flwr==1\n").unwrap();
        let install = || FLOWER.install(&repo, dir.path());
        // The stamp alone does not do: its Python must run.
        fs::write(venv.join(STAMP), "flwr==1\n").unwrap();
        assert!(install().unwrap_err().to_string().contains("cannot install Flower"));
        std::os::unix::fs::symlink("/bin/true", venv.join("bin/python")).unwrap();
        assert_eq!(install().unwrap(), venv.join("bin/python"));
        fs::write(venv.join(STAMP), "flwr==0\n").unwrap();
        assert!(install().is_err());
    }
}
