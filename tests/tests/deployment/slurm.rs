//! Runs a sweep on a local Slurm controller and node, from Debian's `slurm-wlm`.
//!
//! One task is killed and must run again. The test is skipped without Slurm or the permission to run a Slurm node.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::{JOB_TIMEOUT, Process, SHORT_TIMEOUT, eventually, root};

/// The template of `slurm.conf`, in which `HERE` is replaced with the test's folder and `PORT1` and `PORT2` with free
/// ports. Both daemons listen on loopback. `auth/none` trusts all local users while the test runs.
const CONFIGURATION: &str = "\
ClusterName=test
SlurmctldHost=localhost(127.0.0.1)
SlurmctldPort=PORT1
SlurmdPort=PORT2
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
AuthType=auth/none
CredType=cred/none
SlurmUser=root
StateSaveLocation=HERE/state
SlurmdSpoolDir=HERE/spool
SlurmctldPidFile=HERE/slurmctld.pid
SlurmdPidFile=HERE/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
MpiDefault=none
MailProg=/bin/true
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
NodeName=localhost NodeAddr=127.0.0.1 CPUs=2 State=UNKNOWN
PartitionName=main Nodes=ALL Default=YES State=UP
";

/// A single-machine cluster. Dropping it stops its jobs and daemons.
struct Slurm {
    folder: PathBuf,
    _daemons: [Process; 2],
}

impl Slurm {
    fn start(folder: &Path) -> Self {
        let mut text = CONFIGURATION.replace("HERE", folder.to_str().unwrap());
        let free = ["PORT1", "PORT2"].map(|name| (name, TcpListener::bind("127.0.0.1:0").unwrap()));
        for (name, listener) in free {
            text = text.replace(name, &listener.local_addr().unwrap().port().to_string());
        }
        for name in ["state", "spool"] {
            fs::create_dir_all(folder.join(name)).unwrap();
        }
        fs::write(folder.join("slurm.conf"), text).unwrap();
        let daemon = |name: &str, arguments: &[&str]| {
            let mut command = Command::new(name);
            command.args(arguments).env("SLURM_CONF", folder.join("slurm.conf"));
            Process::spawn(name, &mut command, &folder.join(format!("{name}.log")))
        };
        let daemons =
            [daemon("slurmctld", &["-D", "-c"]), daemon("slurmd", &["-D", "-N", "localhost"])];
        let slurm = Self { folder: folder.to_owned(), _daemons: daemons };
        eventually("the Slurm node is idle", SHORT_TIMEOUT, || {
            let state = call(&mut slurm.command("sinfo", &["-h", "-o", "%T"])).stdout;
            if state.trim() == "idle" { Ok(()) } else { Err(state) }
        });
        slurm
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).env("SLURM_CONF", self.folder.join("slurm.conf"));
        command
    }

    /// Lists the unfinished Slurm jobs with their states.
    fn queue(&self) -> String {
        call(&mut self.command("squeue", &["-h", "-r", "-o", "%i %T"])).ok()
    }
}

impl Drop for Slurm {
    fn drop(&mut self) {
        // Cancel the Slurm node's jobs before stopping it.
        let _ = self.command("scancel", &["--user=root"]).status();
        for _ in 0..100 {
            let queued_jobs = self.command("squeue", &["-h"]).output();
            if queued_jobs.is_ok_and(|queued_jobs| queued_jobs.stdout.is_empty()) {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
    }
}

/// Returns the PID of a process whose command line mentions `folder` and ends with `ending`.
fn find_pid(folder: &Path, ending: &str) -> Option<String> {
    fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        let is_match = line.contains(folder.to_str()?) && line.trim_end().ends_with(ending);
        is_match.then(|| entry.file_name().to_string_lossy().into_owned())
    })
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn slurm_runs_a_sweep_and_requeues_a_killed_task() {
    // Search the `PATH` instead of running the programs: without a configuration, even `sbatch -V` looks for a cluster
    // on the network.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has_slurm = ["sbatch", "slurmctld", "slurmd"]
        .iter()
        .all(|name| std::env::split_paths(&path).any(|folder| folder.join(name).is_file()));
    if !has_slurm || fs::metadata("/proc/self").unwrap().uid() != 0 {
        println!("skipped: needs Slurm (Debian: slurm-wlm), and root for its node");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    // File names that need shell quoting.
    let (file, out) =
        (folder.path().join("it's $a sweep.toml"), folder.path().join("the \"results\""));
    let scenario = root().join("simulations/scenarios/toy.toml");
    let text =
        format!("scenario = {scenario:?}\nseeds = 4\n[[vary]]\nmode = \"none\"\nrounds = 60\n");
    fs::write(&file, text).unwrap();
    let slurm = Slurm::start(folder.path());
    let mut sweep = slurm.command(binaries::path(Program::Simulate), &["sweep", "--slurm"]);
    sweep.args(["--tasks", "2", "--trainer", "reference", "--cpus-per-task", "1", "--out"]);
    let stdout = call(sweep.arg(&out).arg(&file)).ok();
    let array_job_id =
        stdout.split_whitespace().skip_while(|word| *word != "job").nth(1).unwrap().to_owned();
    assert!(stdout.contains("in 2 tasks"), "{stdout}");

    let task_pid = eventually("the second task has started", SHORT_TIMEOUT, || {
        find_pid(folder.path(), "--task 1/2").ok_or_else(|| slurm.queue())
    });
    call(Command::new("kill").args(["-KILL", &task_pid])).ok();
    // Slurm delays a requeued job by two minutes, so reset the task's start time below.
    let task = format!("{array_job_id}_1");
    eventually("the killed task is requeued", SHORT_TIMEOUT, || {
        let queue = slurm.queue();
        if queue.contains(&format!("{task} PENDING")) { Ok(()) } else { Err(queue) }
    });
    let start_now = ["update", &format!("jobid={task}"), "starttime=now"];
    call(&mut slurm.command("scontrol", &start_now)).ok();
    eventually("the sweep has finished", JOB_TIMEOUT, || {
        let queue = slurm.queue();
        if queue.is_empty() { Ok(()) } else { Err(queue) }
    });

    let read = |name: &str| fs::read_to_string(out.join(name)).unwrap();
    assert!(read("slurm/task-1.txt").contains("REQUEUE"), "{}", read("slurm/task-1.txt"));
    // The file has a header and one row per seed.
    assert_eq!(read("results.csv").lines().count(), 1 + 4, "{}", read("slurm/tables.txt"));
    assert!(read("slurm/tables.txt").contains(read("results.md").trim_end()));
    // The results of all the sweep's simulations are cached, so running the sweep again locally prints the same results
    // table.
    let mut rerun = Command::new(binaries::path(Program::Simulate));
    rerun.args(["sweep", "--trainer", "reference", "--out"]).arg(&out).arg(&file);
    assert!(call_within(&mut rerun, JOB_TIMEOUT).ok().contains(read("results.md").trim_end()));
}
