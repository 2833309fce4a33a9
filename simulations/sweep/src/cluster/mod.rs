//! Prepares a sweep for a cluster scheduler.
//!
//! Every task runs `tributary sweep` on a subset of the cells (the points of the sweep's settings grid), and all tasks
//! write to one results folder. This module therefore copies no files, waits for no tasks and reads no results.

pub mod kubernetes;
pub mod slurm;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use tributary_arguments::SharedOption as _;
use tributary_federation::error::SimulationError;

use crate::experiment::{self, count_cells};

/// Default maximum number of tasks. It fits Slurm's usual array size limit of 1001.
const DEFAULT_MAX_TASKS: usize = 1000;

/// Maximum length of a cluster job's name. Kubernetes appends a suffix and allows 63 characters.
const MAX_NAME_LENGTH: usize = 40;

/// The options for running a sweep on a cluster.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "On a cluster")]
pub struct ClusterOptions {
    /// Submit the sweep to Slurm: an array of tasks that each train some of the cells (the sweep's runs), followed by a
    /// job that writes the result tables.
    #[arg(long, group = "cluster", conflicts_with = "task")]
    pub slurm: bool,
    /// Write a manifest for Kubernetes: an indexed job whose tasks each train some of the cells.
    #[arg(
        long,
        value_name = "FILE.yaml",
        group = "cluster",
        conflicts_with = "task",
        requires = "image",
        requires = "claim",
        requires = "mount"
    )]
    pub kubernetes: Option<PathBuf>,
    /// Number of tasks [default: the number of cells or 1000, whichever is smaller].
    #[arg(long, value_name = "N", requires = "cluster")]
    pub tasks: Option<NonZeroUsize>,
    /// Maximum number of concurrent tasks [default: no limit].
    #[arg(long, value_name = "N", requires = "cluster")]
    pub at_once: Option<NonZeroUsize>,
    /// Number of processor cores to request for each task.
    #[arg(long, value_name = "N", requires = "cluster")]
    pub cpus_per_task: Option<NonZeroUsize>,
    /// Memory to request for each task, such as 8G or 500M.
    #[arg(long, value_name = "SIZE", requires = "cluster")]
    pub memory: Option<String>,
    /// Slurm: time limit of a task, such as 2:00:00.
    #[arg(long, value_name = "TIME", requires = "slurm", conflicts_with = "kubernetes")]
    pub time: Option<String>,
    /// Slurm: the partition in which the tasks run.
    #[arg(long, value_name = "NAME", requires = "slurm", conflicts_with = "kubernetes")]
    pub partition: Option<String>,
    /// Slurm: any other option of sbatch, such as --sbatch=--gres=gpu:1; may be repeated.
    #[arg(
        long,
        value_name = "OPTION",
        requires = "slurm",
        conflicts_with = "kubernetes",
        allow_hyphen_values = true
    )]
    pub sbatch: Vec<String>,
    /// Slurm: write the batch script and print the commands that would submit it, without running them.
    #[arg(plan_option(), requires = "slurm", conflicts_with = "kubernetes")]
    pub plan: bool,
    /// Kubernetes: a container image with Tributary's Python package, whose program `simulate` the tasks run.
    #[arg(long, value_name = "IMAGE", requires = "kubernetes")]
    pub image: Option<String>,
    /// Kubernetes: the persistent volume claim that contains the sweep file, its data and the results folder.
    #[arg(long, value_name = "NAME", requires = "kubernetes")]
    pub claim: Option<String>,
    /// Kubernetes: the volume's mount path on this machine. The tasks mount the volume at the same path.
    #[arg(long, value_name = "PATH", requires = "kubernetes")]
    pub mount: Option<PathBuf>,
}

/// A validated sweep that is ready for submission to a cluster scheduler.
#[derive(Debug)]
pub struct Submission<'a> {
    /// The arguments of every task, without `--task`.
    arguments: Vec<String>,
    /// The name of the Slurm or Kubernetes job, made of letters, digits and hyphens.
    name: String,
    tasks: usize,
    /// Absolute paths of the sweep file and the results folder.
    paths: [PathBuf; 2],
    options: &'a ClusterOptions,
}

impl<'a> Submission<'a> {
    /// Validates the sweep, so that errors appear before the scheduler queues any task. `extra_arguments` are passed to
    /// every task.
    ///
    /// # Errors
    /// If the file is invalid, or a path cannot be written into a script.
    pub fn new(
        sweep: &experiment::Options,
        extra_arguments: Vec<String>,
        options: &'a ClusterOptions,
    ) -> Result<Self, SimulationError> {
        let cells = count_cells(sweep)?;
        let tasks = options.tasks.map_or(DEFAULT_MAX_TASKS, NonZeroUsize::get).min(cells);
        let absolute = |path: &Path| std::path::absolute(path).map_err(SimulationError::io(path));
        let paths = [absolute(&sweep.file)?, absolute(&sweep.out)?];
        let mut arguments =
            vec!["sweep".to_owned(), path_text(&paths[0])?, "--out".into(), path_text(&paths[1])?];
        arguments.extend(["--jobs".to_owned(), sweep.jobs.to_string()]);
        arguments.extend(sweep.seeds.iter().flat_map(|n| ["--seeds".to_owned(), n.to_string()]));
        arguments.extend(sweep.quick.then(|| "--quick".to_owned()));
        arguments.extend(sweep.show_withheld.then(|| "--show-withheld".to_owned()));
        arguments.extend(extra_arguments);
        Ok(Self { arguments, name: name(&sweep.file), tasks, paths, options })
    }

    /// Number of tasks.
    pub fn tasks(&self) -> usize {
        self.tasks
    }
}

/// Converts a path to a string that is safe to write into scripts and manifests.
fn path_text(path: &Path) -> Result<String, SimulationError> {
    let text = path.to_str().filter(|text| !text.contains(is_unprintable));
    text.map(str::to_owned).ok_or_else(|| {
        let problem = "cluster paths must be UTF-8 without line breaks; rename the file or folder";
        SimulationError::Settings(format!("{path:?}: {problem}"))
    })
}

/// Whether a character is a control character, a line or paragraph separator, or a byte order mark.
fn is_unprintable(c: char) -> bool {
    c.is_control() || ['\u{2028}', '\u{2029}', '\u{feff}'].contains(&c)
}

/// Derives the cluster job name from the sweep's file name.
fn name(file: &Path) -> String {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
    let words = stem.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("-");
    name.truncate(MAX_NAME_LENGTH);
    // A leading letter is valid for every scheduler.
    if name.starts_with(|c: char| c.is_ascii_lowercase()) {
        name.trim_end_matches('-').to_owned()
    } else {
        format!("sweep-{name}").trim_end_matches('-').to_owned()
    }
}

/// Validates a memory size: an integer with the suffix K, M, G or T.
fn check_memory_size(size: &str) -> Result<&str, SimulationError> {
    let number = size.strip_suffix(['K', 'M', 'G', 'T']);
    let is_valid = number.is_some_and(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()));
    let problem = || format!("--memory {size}: a number with K, M, G or T is needed, such as 8G");
    if is_valid { Ok(size) } else { Err(SimulationError::Settings(problem())) }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a submission of the toy sweep, with a results folder whose name contains shell metacharacters.
    pub fn submission(options: &ClusterOptions) -> Submission<'_> {
        let out = PathBuf::from("/data/it's \"$HOME\" `x` $(JOB_COMPLETION_INDEX)");
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("toy.toml");
        let jobs = NonZeroUsize::new(2).unwrap();
        let sweep = experiment::Options {
            file,
            out,
            seeds: Some(2),
            jobs,
            task: None,
            quick: true,
            show_withheld: false,
        };
        Submission::new(&sweep, vec!["--trainer".into(), "reference".into()], options).unwrap()
    }

    #[test]
    fn there_is_a_task_for_each_cell_and_no_more() {
        let cells = submission(&ClusterOptions::default()).tasks;
        // Two baselines, one federation without noise, and two privacy modes at four epsilons.
        assert_eq!(cells, 2 + 1 + 8);
        let with_tasks =
            |tasks| ClusterOptions { tasks: NonZeroUsize::new(tasks), ..Default::default() };
        assert_eq!(
            (submission(&with_tasks(4)).tasks, submission(&with_tasks(99)).tasks),
            (4, cells)
        );
    }

    #[test]
    fn job_names_are_valid_for_every_scheduler() {
        for (file, expected) in [
            ("a/Digits, alpha_2.toml", "digits-alpha-2"),
            ("2 epsilons.toml", "sweep-2-epsilons"),
            ("\u{e4}\u{f6}.toml", "sweep"),
        ] {
            assert_eq!(name(Path::new(file)), expected);
        }
        assert!(name(Path::new(&"x-".repeat(200))).len() <= MAX_NAME_LENGTH);
    }

    #[test]
    fn unprintable_paths_and_invalid_memory_sizes_are_rejected() {
        assert!(path_text(Path::new("/a\nb")).unwrap_err().to_string().contains("line breaks"));
        assert_eq!(path_text(Path::new("/a b/\u{e4}'")).unwrap(), "/a b/\u{e4}'");
        for (size, is_valid) in
            [("8G", true), ("500M", true), ("8", false), ("G", false), ("8 G", false)]
        {
            assert_eq!(check_memory_size(size).is_ok(), is_valid, "{size}");
        }
    }
}
