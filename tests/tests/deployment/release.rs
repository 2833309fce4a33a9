//! Builds what users install, with the release profile: the packages for glibc 2.28, and an installation from a git URL.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tributary_launcher::{Federation, Job, State};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::table::table;
use tributary_tests::{JOB_TIMEOUT, eventually, python, root};

use super::packages::{assert_programs_are_installed, built_packages, has_tool, run, run_demo};

/// Timeout for an optimised build of everything, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(150 * 60);

/// The variables that could lead an installed program to the files of a checkout.
const DEVELOPER_VARIABLES: [&str; 6] = [
    "LIBTORCH",
    "LD_LIBRARY_PATH",
    "PYTHONPATH",
    "TRIBUTARY_PYTHON",
    "TRIBUTARY_SIMULATE",
    "TRIBUTARY_TRANSFORMERS_TRAINER",
];

#[test]
#[ignore = "slow: builds optimised programs"]
fn released_packages_run_on_glibc_2_28() {
    if !(has_tool("micromamba", &["--version"]) && has_tool("dpkg-deb", &["--version"])) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut package = Command::new(binaries::path(Program::Xtask));
    package.current_dir(root()).args(["package", "--libc", "portable", "--out"]).arg(folder);
    call_within(&mut package, TIMEOUT).ok();

    let [wheel] = &built_packages(folder, "whl")[..] else { panic!("expected exactly one wheel") };
    assert!(wheel.to_string_lossy().ends_with("manylinux_2_28_x86_64.whl"), "{}", wheel.display());
    let mut install = python::environment(&folder.join("venv")).unwrap();
    call_within(install.args(["--no-index", "--no-deps"]).arg(wheel), TIMEOUT).ok();
    assert_programs_are_installed(&folder.join("venv/bin"));
    assert!(folder.join("venv/bin/tributary-trainer").is_file());
    run_demo(&with_oldest_glibc(&folder.join("venv/bin"), &["tributary"]), folder);
    assert_extras_train_shared_models(folder);

    let unpacked = folder.join("unpacked");
    for deb in built_packages(folder, "deb") {
        let depends = run("dpkg-deb", &["-f".as_ref(), deb.as_ref(), "Depends".as_ref()]).ok();
        assert!(depends.starts_with("libc6 (>= 2.28)"), "{depends}");
        run("dpkg-deb", &["-x".as_ref(), deb.as_ref(), unpacked.as_ref()]).ok();
    }
    let programs =
        with_oldest_glibc(&unpacked.join("usr/bin"), &["aggregator", "agency-node", "simulate"]);
    assert_federation_runs(&programs, &folder.join("federation"));

    // The same loader refuses a program that was linked with this machine's newer glibc.
    fs::copy(binaries::path(Program::Xtask), unpacked.join("xtask")).unwrap();
    let refusal =
        call(Command::new(with_oldest_glibc(&unpacked, &["xtask"]).join("xtask")).arg("--version"));
    assert!(refusal.stderr.contains("GLIBC_2."), "{}", refusal.stderr);
}

#[test]
#[ignore = "slow: builds optimised programs"]
fn installation_from_a_git_url_runs_both_demos() {
    let clone = root().canonicalize().unwrap();
    if !(has_tool("python3", &["-m", "pip", "--version"])
        && has_tool("git", &["-C", clone.to_str().unwrap(), "rev-parse"]))
    {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut install = python::environment(&folder.path().join("venv")).unwrap();
    // Cargo gives tests the path of libtorch, which a user's shell does not have.
    install.env_remove("LIBTORCH").arg(format!("git+file://{}", clone.display()));
    // A later run reuses the compiled dependencies. Each clone's own crates are compiled anew.
    install.env("CARGO_BUILD_BUILD_DIR", clone.join("target/installation"));
    call_within(&mut install, TIMEOUT).ok();
    let bin = folder.path().join("venv/bin");
    assert_programs_are_installed(&bin);
    run_demo(&bin, folder.path());

    assert_extras_train_shared_models(folder.path());
}

/// Adds the extras to the installation in `folder/venv`, and runs the guide's own network and the language demo there.
fn assert_extras_train_shared_models(folder: &Path) {
    let run = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(folder.join("venv/bin").join(program));
        command.args(arguments).current_dir(folder);
        for variable in DEVELOPER_VARIABLES {
            command.env_remove(variable);
        }
        call_within(command.env("OMP_WAIT_POLICY", "PASSIVE"), TIMEOUT)
    };
    // An extra adds only other packages, so pip does not build this one again.
    let install = |extra: &str| {
        let mut pip = python::environment(&folder.join("venv")).unwrap();
        call_within(pip.arg(format!("tributary-federated[{extra}]")), TIMEOUT).ok();
    };
    assert!(run("python3", &["-c", "import torch"]).stderr.contains("No module named 'torch'"));
    install("torch");
    run("tributary", &["demo", "weather"]).ok();
    // The simulation has a default seed, but the initial weights come from PyTorch.
    let script =
        format!("import torch; torch.manual_seed(1)\n{}", crate::training::network::guide_script());
    let output = run("python3", &["-c", &script]).ok();
    let mut lines = output.lines().skip_while(|line| !line.starts_with("mean probability of rain"));
    let (wet, dry) = lines.nth(1).unwrap().split_once(' ').unwrap();
    assert!(wet.parse::<f64>().unwrap() > 2.0 * dry.parse::<f64>().unwrap(), "{output}");

    install("demo");
    let output = run("tributary", &["demo", "language", "--rounds", "2"]).ok();
    let card = folder.join("tributary-demo-language/adapted/ups-airlines/model-card.json");
    assert!(card.is_file(), "{output}");
}

/// Returns a folder of scripts that start the programs in `bin` with only the loader and libraries of glibc 2.28.
fn with_oldest_glibc(bin: &Path, names: &[&str]) -> PathBuf {
    let tools = root().join("target/tools/portable");
    let glibc = tools.join("compiler/x86_64-conda-linux-gnu/sysroot/lib64");
    let scripts = bin.join("oldest");
    fs::create_dir(&scripts).unwrap();
    for name in names {
        // Without GLIBC_TUNABLES, the simulator would restart itself to set that variable.
        let text = format!(
            "#!/bin/sh\nGLIBC_TUNABLES= exec '{0}/ld-2.28.so' --inhibit-cache --library-path '{0}:{1}' '{2}' \"$@\"\n",
            glibc.display(),
            tools.join("runtime/lib").display(),
            bin.join(name).display()
        );
        fs::write(scripts.join(name), text).unwrap();
        fs::set_permissions(scripts.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    scripts
}

/// Runs a short job with these programs and the minimum number of agencies.
fn assert_federation_runs(programs: &Path, work_dir: &Path) {
    let agencies = ["north", "east", "south"];
    let logs = work_dir.join("logs");
    let mut federation = Federation::launch(programs, work_dir, &logs, "auto", &[]).unwrap();
    federation
        .enrol_all(&agencies, |node| {
            let file = node.dir().join("toy.csv");
            fs::write(&file, table(1, 300))?;
            node.write_permissive_policy(&["toy"], agencies.len())?;
            node.add_dataset("toy", &file, &[])
        })
        .unwrap();
    federation.serve_nodes().unwrap();

    let (file, evidence) = (work_dir.join("job.toml"), work_dir.join("evidence"));
    fs::write(&file, Job::new(agencies, 2).to_toml()).unwrap();
    let job = federation.aggregator.submit(&file).unwrap();
    eventually("the job is done", JOB_TIMEOUT, || {
        let status = federation.status(&job).unwrap();
        if status.state == State::Done { Ok(()) } else { Err(format!("{status:?}")) }
    });
    federation.aggregator.export(&job, &evidence).unwrap();
    let mut verify = Command::new(programs.join("simulate"));
    call_within(verify.args(["verify", "--run"]).arg(&evidence), TIMEOUT).ok();
    federation.stop().unwrap();
}
