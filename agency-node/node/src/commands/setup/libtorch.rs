//! `tributary get-libtorch`: gives the libtorch trainer its own libtorch, and leaves the user's PyTorch as it is.
//!
//! It is a top-level command of every `tributary`, including an agency's, and needs no data directory.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use tributary_installer::libtorch::{self, TORCH, Workspace};
use tributary_installer::{files, pip};
use tributary_messages::error;
use tributary_process::format_error_chain;
use tributary_training::Compute;
use tributary_training::compute::Device;
use tributary_training::remote::{self, Library, Program};

/// The command that installs libtorch.
#[derive(Debug, Clone, Copy, clap::Subcommand)]
pub enum LibtorchCommand {
    /// Install the libtorch that custom networks and some text models need, without changing an installed PyTorch.
    ///
    /// The libtorch trainer works with one version of PyTorch's libraries. This command downloads them through pip (540
    /// MB) into PREFIX/lib/tributary, where PREFIX/bin is the folder of the program `tributary-trainer`. It changes no
    /// Python package.
    GetLibtorch {
        /// Install the build for NVIDIA's GPUs with its CUDA libraries, which takes several gigabytes.
        #[arg(long)]
        gpu: bool,
    },
}

impl LibtorchCommand {
    /// Runs the command.
    pub fn run(self) -> ExitCode {
        let Self::GetLibtorch { gpu } = self;
        tributary_process::exit_on_failed_output();
        let Err(problem) = install(gpu) else { return ExitCode::SUCCESS };
        error!("failed", "{}", format_error_chain(problem.as_ref())).emit();
        ExitCode::FAILURE
    }
}

/// Installs libtorch beside the trainer. An earlier copy is deleted only once the trainer has loaded the new one.
fn install(for_gpu: bool) -> Result<()> {
    ensure!(
        cfg!(all(target_os = "linux", target_arch = "x86_64")),
        "libtorch can be installed on x86-64 Linux only: set LIBTORCH to an unpacked libtorch {}",
        TORCH.version
    );
    let trainer = remote::installed_program().map_err(Error::msg)?;
    let home = remote::own_libtorch_folder(&trainer)
        .with_context(|| format!("{} must lie in a folder such as `bin`", trainer.display()))?;
    let work = Workspace::create(&home.with_extension("partial"))
        .context("run this command as the owner of the installation, for example with sudo")?;
    let out = work.path().join("libtorch");
    let finished = if for_gpu {
        pip::install(&TORCH, &out, work.path())?;
        out
    } else {
        libtorch::fetch(&work, &out, false, || Ok(()))?;
        let libraries = out.join("lib");
        // The trainer may name libtorch.so, but takes no symbol from it.
        std::os::unix::fs::symlink("libtorch_cpu.so", libraries.join("libtorch.so"))?;
        files::rename(&out.join("licenses"), &libraries.join("licenses"))?;
        libraries
    };

    let program = Program {
        library: Library::Libtorch,
        path: Some(trainer),
        compute: Compute { device: Device::Auto, ..Compute::default() },
        assets: None,
        secrets: Vec::new(),
        timeout: Duration::MAX,
    };
    let installed = format!("libtorch {} is installed in {}", TORCH.version, home.display());
    let is_overridden = std::env::var_os("LIBTORCH").is_some_and(|value| !value.is_empty());
    let remedy = if is_overridden { "; unset LIBTORCH, which takes precedence" } else { "" };
    let runtime = work.finish_checked(&finished, &home, || {
        program.runtime().map_err(Error::msg).with_context(|| {
            format!("the trainer does not start, so the new libtorch is not installed{remedy}")
        })
    })?;
    println!(
        "{installed}{remedy}. GPUs that the trainer finds here: {}. Restart a running node.",
        runtime.gpus
    );
    Ok(())
}
