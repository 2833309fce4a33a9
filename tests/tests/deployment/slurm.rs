//! Runs a sweep and an agency's node on a local Slurm controller and node, from Debian's `slurm-wlm`.
//!
//! The tests are skipped without Slurm or the permission to run a Slurm node.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tributary_job::AttemptKind;
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{call, call_within};
use tributary_tests::lossy::LossyRelay;
use tributary_tests::{Federation, JOB_TIMEOUT, Job, Process, SHORT_TIMEOUT, eventually, root};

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
    /// Prints "skipped" if it is not.
    fn is_available() -> bool {
        // Search the `PATH` instead of running the programs: without a configuration, even `sbatch -V` looks for a cluster
        // on the network.
        let path = std::env::var_os("PATH").unwrap_or_default();
        let has_slurm = ["sbatch", "slurmctld", "slurmd"]
            .iter()
            .all(|name| std::env::split_paths(&path).any(|folder| folder.join(name).is_file()));
        let is_available = has_slurm && fs::metadata("/proc/self").unwrap().uid() == 0;
        if !is_available {
            println!("skipped: needs Slurm (Debian: slurm-wlm), and root for its node");
        }
        is_available
    }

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

    /// Waits until a job is requeued.
    fn wait_for_requeue(&self, job: &str) {
        eventually("the Slurm job is requeued", JOB_TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(500));
            let queue = self.queue();
            if queue.contains(&format!("{job} PENDING")) { Ok(()) } else { Err(queue) }
        });
    }

    /// Starts a requeued job without Slurm's delay of two minutes.
    fn start_now(&self, job: &str) {
        call(&mut self.command("scontrol", &["update", &format!("jobid={job}"), "starttime=now"]))
            .ok();
        eventually("the Slurm job has started", SHORT_TIMEOUT, || {
            let queue = self.queue();
            if queue.contains(&format!("{job} PENDING")) { Err(queue) } else { Ok(()) }
        });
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
            std::thread::sleep(Duration::from_millis(100));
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
    if !Slurm::is_available() {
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
    let task = format!("{array_job_id}_1");
    slurm.wait_for_requeue(&task);
    slurm.start_now(&task);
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

/// A slow link makes each round take seconds, so the job outlasts three time limits on any machine. A fourth allocation is
/// pre-empted in the middle of an upload.
#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn slurm_requeues_a_node_until_its_job_is_done_within_the_planned_epsilon() {
    const ROUNDS: u32 = 60;
    if !Slurm::is_available() {
        return;
    }
    // The queue takes longer than the aggregator waits, so the job is held between allocations.
    let mut federation = Federation::configured(&["lab", "north", "south"], |_, text| {
        Some(text.replace("rejoin_seconds = 3600", "rejoin_seconds = 1"))
    });
    let (link, url) =
        (LossyRelay::to(federation.aggregator.address()), federation.aggregator.url());
    federation.node("lab").edit("node.toml", |text| text.replace(&url, &link.url()));
    federation.nodes[1..].iter_mut().for_each(|node| node.serve());
    let (aggregator, lab) = (&federation.aggregator, &federation.nodes[0]);
    let slurm = Slurm::start(federation.root());
    let mut sbatch =
        slurm.command("sbatch", &["--parsable", "--time=1", "--signal=B:USR1@20", "--output"]);
    sbatch
        .arg(federation.root().join("allocations.log"))
        .arg("--cpus-per-task=1")
        .arg(root().join("deploy/slurm/agency-node.sbatch"));
    let path = format!("{}:{}", binaries::folder().display(), std::env::var("PATH").unwrap());
    let allocation = call(sbatch.arg(lab.dir()).env("PATH", path)).last_line();
    aggregator.wait_for_catalogue(&federation.agencies());

    // An upload of about 90 kB takes three seconds, so a minute has at most 20 rounds.
    link.limit(30_000);
    let job = aggregator.submit(&Job { hidden: "[4000]".into(), ..federation.job(ROUNDS) });
    let wait_in_queue = || {
        slurm.wait_for_requeue(&allocation);
        let is_held = |status: &Value| status["held_since"].is_string();
        aggregator.wait_until(&job, "held", JOB_TIMEOUT, is_held)["round"].as_u64().unwrap()
    };
    let mut round = wait_in_queue();
    let reserved = lab.budget("toy")["committed"].as_f64().unwrap();
    for _ in 0..2 {
        slurm.start_now(&allocation);
        let earlier = std::mem::replace(&mut round, wait_in_queue());
        println!("an allocation has advanced the job from round {earlier} to {round}");
        assert!(0 < earlier && earlier < round);
    }

    // Now an upload takes longer than the node's `drain_seconds`.
    link.limit(3_000);
    let paid_attempts = || -> Vec<Value> {
        let charged =
            lab.ledger_entries().into_iter().filter(|entry| entry.kind == "budget-charged");
        let charges = charged.map(|entry| entry.body["charge"].clone());
        charges.filter(|charge| charge["kind"] == "training" && charge["empty"] != true).collect()
    };
    let earlier = paid_attempts().len();
    slurm.start_now(&allocation);
    let interrupted = eventually("the node has paid for an attempt", JOB_TIMEOUT, || {
        std::thread::sleep(Duration::from_millis(500));
        paid_attempts().get(earlier).cloned().ok_or_else(|| slurm.queue())
    });
    call(&mut slurm.command("scontrol", &["requeue", &allocation])).ok();
    wait_in_queue();
    link.limit(0);
    slurm.start_now(&allocation);
    aggregator.wait_until_done(&job);

    let (evidence, paid) = (federation.evidence(&job), paid_attempts());
    assert!(paid.contains(&interrupted), "the interrupted attempt stays charged");
    let closed = &evidence.rounds[interrupted["round"].as_u64().unwrap() as usize];
    assert_eq!(closed.attempt_kind, AttemptKind::Empty, "its round is not repeated");
    let planned = evidence.job.plan().epsilon().unwrap().unwrap().epsilon;
    let spent = lab.settled_budget("toy")["spent"].as_f64().unwrap();
    println!(
        "{} rounds paid for; epsilon: {planned} planned, {reserved} reserved, {spent} spent",
        paid.len()
    );
    assert!(paid.len() <= ROUNDS as usize && planned <= 1.0 && spent <= reserved);
    let mut verify = Command::new(binaries::path(Program::Simulate));
    call(verify.arg("verify").arg("--run").arg(federation.export(&job))).ok();

    call(&mut slurm.command("scancel", &[&allocation])).ok();
    eventually("a cancelled allocation is not requeued", SHORT_TIMEOUT, || {
        let queue = slurm.queue();
        if queue.is_empty() { Ok(()) } else { Err(queue) }
    });
}
