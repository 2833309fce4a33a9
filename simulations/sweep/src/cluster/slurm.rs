//! Submits a sweep as a Slurm job array, followed by a job that writes the result tables.
//!
//! Both jobs use one script, which detects from Slurm's environment whether it is an array task.

use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_federation::error::SimulationError;
use tributary_process::shell::quoted;
use tributary_results::results_folder::{Contents, WrittenFiles};

use super::{Submission, check_memory_size, path_text};

/// The script's name.
const SCRIPT: &str = "sweep.sh";

/// Maximum restarts of a killed task.
const MAX_RESTARTS: u32 = 3;

/// The result of a submission.
#[derive(Debug)]
pub struct SlurmSubmission {
    /// The script. The tasks' logs are written beside it.
    pub script: PathBuf,
    /// The shell commands with which a user can submit the job array and the final job by hand.
    pub commands: [String; 2],
    /// The job IDs of the array and of the final job; `None` for a dry run.
    pub jobs: Option<[String; 2]>,
}

/// Writes the script to `OUT/slurm`, and submits it unless this is a dry run.
///
/// # Errors
/// If the script cannot be written, or Slurm rejects it.
pub fn submit(sweep: &Submission<'_>) -> Result<SlurmSubmission, SimulationError> {
    let program = std::env::current_exe().map_err(SimulationError::io(Path::new("simulate")))?;
    // `paths[1]` is the sweep's results folder.
    let folder = sweep.paths[1].join("slurm");
    let script = folder.join(SCRIPT);
    let lines = render_script(sweep, &program)?;
    let file = (format!("slurm/{SCRIPT}"), lines.into_bytes());
    WrittenFiles::open("sweep", &sweep.paths[1])?.put(&Contents::from([file]))?;
    let (array, final_job_arguments) = (
        array_arguments(sweep),
        ["--dependency=afterany:".to_owned(), "--output=tables.txt".into()],
    );
    let (quoted_folder, array_options) = (quoted(path_text(&folder)?), array.join(" "));
    let commands = [
        format!("cd {quoted_folder} && id=$(sbatch --parsable {array_options} {SCRIPT})"),
        format!(
            "sbatch {}\"${{id%;*}}\" {} {SCRIPT}",
            final_job_arguments[0], final_job_arguments[1]
        ),
    ];
    if sweep.options.plan {
        return Ok(SlurmSubmission { script, commands, jobs: None });
    }
    let array_job_id = sbatch(&folder, &array)?;
    let [after, output] = final_job_arguments;
    let final_job_id = sbatch(&folder, &[format!("{after}{array_job_id}"), output])?;
    Ok(SlurmSubmission { script, commands, jobs: Some([array_job_id, final_job_id]) })
}

/// Returns the `sbatch` arguments of the array.
fn array_arguments(sweep: &Submission<'_>) -> [String; 2] {
    let at_once = sweep.options.at_once.map_or(String::new(), |count| format!("%{count}"));
    [format!("--array=0-{}{at_once}", sweep.tasks - 1), "--output=task-%a.txt".to_owned()]
}

/// Submits the script; returns the Slurm job ID.
fn sbatch(folder: &Path, arguments: &[String]) -> Result<String, SimulationError> {
    let mut command = Command::new("sbatch");
    command.env_remove(tributary_messages::events::VARIABLE);
    command.current_dir(folder).arg("--parsable").args(arguments).arg(SCRIPT);
    let output = command.output().map_err(|e| {
        let advice =
            "run this on a Slurm submit host, or use --plan and submit the script from one";
        SimulationError::Settings(format!("`sbatch` cannot be started ({e}): {advice}"))
    })?;
    let decoded = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if !output.status.success() {
        let stderr = decoded(&output.stderr);
        return Err(SimulationError::Settings(format!("Slurm rejected the sweep: {stderr}")));
    }
    // `sbatch --parsable` prints `JOB_ID` or `JOB_ID;CLUSTER`.
    Ok(decoded(&output.stdout).split(';').next().unwrap_or_default().to_owned())
}

/// Returns the text of the script.
fn render_script(sweep: &Submission<'_>, program: &Path) -> Result<String, SimulationError> {
    let options = sweep.options;
    let mut lines = vec![format!("--job-name={}", sweep.name)];
    lines.extend(["--requeue", "--open-mode=append"].map(str::to_owned));
    lines.extend(options.cpus_per_task.map(|count| format!("--cpus-per-task={count}")));
    if let Some(size) = &options.memory {
        lines.push(format!("--mem={}", check_memory_size(size)?));
    }
    lines.extend(options.time.iter().map(|time| format!("--time={time}")));
    lines.extend(options.partition.iter().map(|name| format!("--partition={name}")));
    lines.extend(options.sbatch.iter().cloned());
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-_=:,.+*/@%[]()&|".contains(c);
    if let Some(line) =
        lines.iter().find(|line| !line.starts_with('-') || !line.chars().all(is_safe))
    {
        let problem = "an sbatch option must be one word without quotes; add any other option to the generated script \
            by hand";
        return Err(SimulationError::Settings(format!("{line:?}: {problem}")));
    }
    let options: String = lines.iter().map(|line| format!("#SBATCH {line}\n")).collect();
    let words = [path_text(program)?].into_iter().chain(sweep.arguments.iter().cloned());
    let command = words.map(quoted).collect::<Vec<_>>().join(" ");
    let tasks = sweep.tasks;
    Ok(format!(
        r#"#!/bin/sh
# Written by `tributary sweep --slurm`. Each array task trains its share of the sweep's grid cells. Outside an array the
# script trains the cells that have no result yet, and writes the result tables.
{options}
{command} \
    ${{SLURM_ARRAY_TASK_ID:+--task "$SLURM_ARRAY_TASK_ID/{tasks}"}}
code=$?

# Requeue a killed task (out of memory, for example); finished cells are cached. A task that exits with an error is not requeued, because it would fail again.
if [ "$code" -gt 128 ] && [ "${{SLURM_RESTART_COUNT:-0}}" -lt {MAX_RESTARTS} ]; then
    task="${{SLURM_ARRAY_JOB_ID:-$SLURM_JOB_ID}}${{SLURM_ARRAY_TASK_ID:+_$SLURM_ARRAY_TASK_ID}}"
    # Wait until the requeue terminates this script.
    scontrol requeue "$task" && sleep 600
fi
exit "$code"
"#
    ))
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use super::*;
    use crate::cluster::ClusterOptions;
    use crate::cluster::tests::submission;

    fn script(options: &ClusterOptions) -> Result<String, SimulationError> {
        render_script(&submission(options), Path::new("/opt/sim ulate"))
    }

    #[test]
    fn options_become_sbatch_directives() {
        let options = ClusterOptions {
            tasks: NonZeroUsize::new(4),
            at_once: NonZeroUsize::new(2),
            cpus_per_task: NonZeroUsize::new(2),
            memory: Some("8G".into()),
            time: Some("2:00:00".into()),
            sbatch: vec!["--gres=gpu:1".into()],
            ..ClusterOptions::default()
        };
        let script = script(&options).unwrap();
        let (head, body) = script.split_once("'/opt/sim ulate' sweep ").unwrap();
        for line in
            ["--job-name=toy", "--cpus-per-task=2", "--mem=8G", "--time=2:00:00", "--gres=gpu:1"]
        {
            assert!(head.contains(&format!("\n#SBATCH {line}\n")), "{line}: {head}");
        }
        assert!(body.contains("\"$SLURM_ARRAY_TASK_ID/4\""), "{body}");
        assert_eq!(array_arguments(&submission(&options))[0], "--array=0-3%2");
    }

    /// Runs the script in a shell, as the array task with index 3 and outside an array. The test sweep has 11 tasks,
    /// and the name of its results folder contains shell metacharacters.
    #[test]
    fn script_passes_arguments_through_the_shell_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(SCRIPT);
        let script = script(&ClusterOptions::default()).unwrap();
        std::fs::write(&path, script.replace("'/opt/sim ulate'", "printf '%s\\n'")).unwrap();
        let run = |task: Option<&str>| {
            let mut shell = Command::new("sh");
            shell.arg(&path).env_remove("SLURM_ARRAY_TASK_ID");
            shell.envs(task.map(|task| ("SLURM_ARRAY_TASK_ID", task)));
            let stdout = String::from_utf8(shell.output().unwrap().stdout).unwrap();
            stdout.lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let standalone_arguments = run(None);
        assert_eq!(
            standalone_arguments[2..4],
            ["--out", "/data/it's \"$HOME\" `x` $(JOB_COMPLETION_INDEX)"]
        );
        assert_eq!(
            standalone_arguments[4..],
            ["--jobs", "2", "--seeds", "2", "--quick", "--trainer", "reference"]
        );
        assert_eq!(
            run(Some("3")),
            [&standalone_arguments[..], &["--task".to_owned(), "3/11".to_owned()]].concat()
        );
    }

    #[test]
    fn sbatch_options_with_unsafe_characters_are_rejected() {
        for wrong in ["x\n#SBATCH --uid=0", "a b", "$(id)", "\"", "#"] {
            let options = ClusterOptions { partition: Some(wrong.into()), ..Default::default() };
            assert!(script(&options).unwrap_err().to_string().contains("one word"), "{wrong}");
        }
        let options = ClusterOptions { sbatch: vec!["gres=gpu:1".into()], ..Default::default() };
        assert!(script(&options).is_err());
    }
}
