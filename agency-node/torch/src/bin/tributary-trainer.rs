//! `tributary-trainer`, the only program that links libtorch. `agency-node` and `simulate` start it when a model needs
//! libtorch, and communicate with it over a socket that is its standard input.

use std::io;
use std::io::Read;
use std::num::NonZeroUsize;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use tributary_data::Assets;
use tributary_torch::{configure, runtime, sandbox, trainer, version, warm_up, with_threads};
use tributary_training::compute::Device;
use tributary_training::remote::{Backend, Confinement, Network, Runtime, serve};
use tributary_training::{Compute, Trainer, TrainerError};

#[derive(Default)]
struct Torch {
    assets: Assets,
}

impl Backend for Torch {
    fn start(
        &mut self,
        compute: &Compute,
        assets: &Assets,
        confinement: &Confinement,
    ) -> Result<(String, String), String> {
        version::check()?;
        // Restrict file access before opening the device, because opening a GPU starts threads that must inherit the
        // restriction.
        // Only a cluster's worker receives `auto`. Its library for GPUs is loaded only if it has a GPU.
        let uses_gpu = compute.device != Device::Cpu && tch::utils::has_cudart();
        let gpu = uses_gpu.then(|| {
            let Confinement { readable, devices, .. } = Confinement::new(true);
            let mut own = Confinement { readable, devices, ..confinement.clone() };
            own.readable.extend_from_slice(&confinement.readable);
            own
        });
        let gpu_file_restriction =
            gpu.map(|gpu| sandbox::lock_files(assets.folder(), Some(&gpu))).transpose()?;
        let device = configure(compute).map_err(|e| e.to_string())?;
        self.assets = assets.clone();
        // On the CPU, libtorch reads its system information during `warm_up` and needs no system files afterwards.
        warm_up().map_err(|e| e.to_string())?;
        let file_restriction =
            gpu_file_restriction.map_or_else(|| sandbox::lock_files(assets.folder(), None), Ok)?;
        let sandbox = sandbox::filter_calls(&file_restriction)?;
        exit_with_parent().map_err(|e| e.to_string())?;
        Ok((device, sandbox))
    }

    fn make_trainer(&mut self, network: &Network) -> Result<Box<dyn Trainer>, TrainerError> {
        trainer(&network.model, network.inputs, network.outputs, &self.assets)
    }

    fn with_threads(&self, threads: NonZeroUsize, work: &mut dyn FnMut()) {
        with_threads(threads, work);
    }
}

fn main() -> ExitCode {
    if let Some(argument) = std::env::args().nth(1) {
        return handle_argument(&argument);
    }
    if std::env::var_os(Runtime::VARIABLE).is_some() {
        return handle_argument("runtime");
    }
    // Make this process the OOM killer's first choice.
    let _ = std::fs::write("/proc/self/oom_score_adj", "500");
    match unix_stream_from_fd(io::stdin()).and_then(|stream| serve(stream, &mut Torch::default())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!(
                "tributary-trainer: {error}. agency-node and simulate start this program; it is not meant to be \
                 run by hand"
            );
            ExitCode::FAILURE
        }
    }
}

fn handle_argument(argument: &str) -> ExitCode {
    match argument {
        "runtime" => println!("{}", runtime().to_json()),
        "--version" | "-V" => {
            let commit = tributary_commit::commit!();
            println!("tributary-trainer {} (commit {commit})", env!("CARGO_PKG_VERSION"));
        }
        "--help" | "-h" => println!(
            "Trains models that need libtorch. agency-node and simulate start this program automatically.\n\n\
             Commands:\n  runtime        Print libtorch's version, libraries and GPUs as JSON\n\n\
             Options:\n  -h, --help     Print help\n  -V, --version  Print version"
        ),
        _ => {
            eprintln!("tributary-trainer: unknown argument {argument:?}; see --help");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}

fn unix_stream_from_fd(descriptor: impl AsFd) -> io::Result<UnixStream> {
    let stream = UnixStream::from(descriptor.as_fd().try_clone_to_owned()?);
    // This call fails for anything but a socket.
    stream.peer_addr()?;
    Ok(stream)
}

/// Exits this process as soon as its parent exits, even while it is computing the reply to a request.
fn exit_with_parent() -> io::Result<()> {
    let mut parent = unix_stream_from_fd(io::stdout())?;
    std::thread::spawn(move || {
        // Standard output is also a socket to the parent. The read blocks until the parent's end closes.
        let _ = parent.read(&mut [0]);
        std::process::exit(0);
    });
    Ok(())
}
