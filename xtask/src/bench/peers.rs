//! The systems that benchmarks compare with, each in its own virtual environment with pinned versions.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use tributary_launcher::python::Venv;

use super::child;
use crate::support::repo::Repo;

/// Timeout for an installation.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// A system that is measured by scripts in `benchmarks`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    name: &'static str,
    /// Folder of the virtual environment, inside the results folder.
    venv: &'static str,
    /// Folder of the scripts that measure this system, below `benchmarks`.
    folder: &'static str,
    /// The system's pip requirements file, beside the scripts.
    requirements: &'static str,
    /// Python code that succeeds if the requirements are installed.
    probe: &'static str,
    env: &'static [(&'static str, &'static str)],
}

/// Flower, limited to one thread per client to match Tributary's nodes.
pub const FLOWER: Peer = Peer {
    name: "Flower",
    venv: "venv",
    folder: "secagg",
    requirements: "requirements.txt",
    probe: "import flwr, numpy, psutil, ray",
    env: &[
        ("FLWR_TELEMETRY_ENABLED", "0"),
        ("RAY_USAGE_STATS_ENABLED", "0"),
        ("OMP_NUM_THREADS", "1"),
        ("OPENBLAS_NUM_THREADS", "1"),
    ],
};

impl Peer {
    /// Creates the virtual environment in `out` unless a complete one exists, and returns its Python interpreter.
    pub fn install(&self, repo: &Repo, out: &Path) -> Result<PathBuf> {
        let requirements = &self.scripts(repo).join(self.requirements);
        let venv = Venv { name: self.name, requirements, pip_options: &[], probe: self.probe };
        venv.ensure(&out.join(self.venv), |step, command| {
            let name = format!("{}-{step}", self.venv);
            let result = child::run(command, &out.join("logs"), &name, INSTALL_TIMEOUT);
            result.map(drop).context("omit --peers to skip this installation")
        })
    }

    /// The command that runs one of the scripts.
    pub fn command(&self, python: &Path, script: &str, repo: &Repo, out: &Path) -> Command {
        let mut command = Command::new(python);
        command.arg(self.scripts(repo).join(script)).envs(self.env.iter().copied());
        // The Ray workers of Flower's simulation import the benchmark's client and server modules by name, so the
        // scripts' folder must be on their path.
        command.env("PYTHONPATH", self.scripts(repo));
        // Keep Flower's files out of the user's home, and bytecode out of the scripts' folder.
        command.env("FLWR_HOME", out.join("flower")).env("PYTHONDONTWRITEBYTECODE", "1");
        command
    }

    fn scripts(&self, repo: &Repo) -> PathBuf {
        repo.root().join("benchmarks").join(self.folder)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tributary_launcher::python::STAMP;

    use super::*;

    fn requirements(peer: &Peer) -> String {
        let benchmarks_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../benchmarks");
        fs::read_to_string(benchmarks_dir.join(peer.folder).join(peer.requirements)).unwrap()
    }

    #[test]
    fn requirements_are_pinned() {
        let text = requirements(&FLOWER);
        let packages: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert!(!packages.is_empty() && packages.iter().all(|line| line.contains("==")), "{text}");
    }

    #[test]
    fn flower_telemetry_is_disabled() {
        let repo = Repo::at("/r".as_ref(), "/c".as_ref());
        let command = FLOWER.command("python".as_ref(), "a.py", &repo, "/out".as_ref());
        assert_eq!(command.get_args().collect::<Vec<_>>(), ["/r/benchmarks/secagg/a.py"]);
        assert!(
            command
                .get_envs()
                .any(|(name, value)| name == "FLWR_TELEMETRY_ENABLED" && value.unwrap() == "0")
        );
    }

    /// The log folder is missing, so an attempted installation fails at once. An error therefore shows that one was
    /// attempted.
    #[test]
    fn an_unfinished_environment_is_installed_again() {
        let dir = tempfile::tempdir().unwrap();
        let (repo, venv) = (Repo::at(dir.path(), dir.path()), dir.path().join("venv"));
        fs::create_dir_all(FLOWER.scripts(&repo)).unwrap();
        fs::create_dir_all(venv.join("bin")).unwrap();
        fs::write(FLOWER.scripts(&repo).join(FLOWER.requirements), "flwr==1\n").unwrap();
        let install = || FLOWER.install(&repo, dir.path());
        // The stamp file, which records the installed requirements, is not sufficient: the environment's Python must
        // also run.
        fs::write(venv.join(STAMP), "flwr==1\n").unwrap();
        assert!(install().unwrap_err().to_string().contains("cannot install Flower"));
        std::os::unix::fs::symlink("/bin/true", venv.join("bin/python")).unwrap();
        assert_eq!(install().unwrap(), venv.join("bin/python"));
        fs::write(venv.join(STAMP), "flwr==0\n").unwrap();
        assert!(install().is_err());
    }
}
