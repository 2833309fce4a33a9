//! The `tributary node model fetch` and `download` commands, with which an operator installs a pretrained model or
//! carries it to a node without a route to the hub.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_hub_client::{Client, Model, download_folder, find_whole, is_model_name, list_files};
use tributary_job::Job;
use tributary_messages::warning;

use crate::bases::{BaseModel, INCOMING, Source, total_bytes};
use crate::commands::DataDirArg;
use crate::commands::support::context::{self, CommandContext, MIN_HASH_PREFIX};
use crate::state::releases::ReleaseStore;

// The options of `model fetch`.
#[derive(Debug, clap::Args)]
pub struct Fetch {
    #[command(flatten)]
    dir: DataDirArg,
    /// A job's hash or the beginning of it, or a model's name on the hub.
    #[arg(value_name = "JOB|NAME", required_unless_present_any = ["from", "job_option"])]
    job: Option<String>,
    #[arg(long = "job", value_name = "JOB", hide = true, conflicts_with = "job")]
    job_option: Option<String>,
    /// A folder with the model's files, for example on removable media.
    #[arg(long, value_name = "FOLDER")]
    from: Option<PathBuf>,
    /// With NAME, the commit to fetch [default: the cached one, or else the newest].
    #[arg(long, value_name = "COMMIT", conflicts_with = "from")]
    revision: Option<String>,
}

// The options of `model download`.
#[derive(Debug, clap::Args)]
pub struct Download {
    /// The model's name on the hub.
    name: String,
    /// The commit to download [default: the cached one, or else the newest].
    #[arg(long, value_name = "COMMIT")]
    revision: Option<String>,
    /// The folder to write, which must be new or empty.
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
}

/// Returns the pretrained model that a job names.
pub(crate) fn base_of(context: &CommandContext, job: &Job) -> Option<BaseModel> {
    BaseModel::from_job(job.spec(), &ReleaseStore::in_dir(context.storage.dir()))
}

/// Returns a note for the steward if a file of the job's pretrained model is not installed at this node.
pub(crate) fn missing_model_note(context: &CommandContext, job: &Job) -> Option<String> {
    let base = base_of(context, job).filter(|base| base.release.is_none())?;
    let mut missing = base.missing(&assets_folder(context));
    missing.retain(|file| !base.can_train_without(file));
    if missing.is_empty() {
        return None;
    }
    let remedy = if context.policy.fetch_bases && base.revision.is_some() {
        "the node downloads it once the job is approved".to_owned()
    } else {
        format!("run `tributary node model fetch {:.12}`", job.hash().to_string())
    };
    Some(format!(
        "the job needs the pretrained model {} ({} MB{}), which is not installed: {remedy}",
        base.name,
        total_bytes(&missing).div_ceil(1_000_000),
        describe_origin(base.licence.as_deref(), base.revision.as_deref()),
    ))
}

impl Fetch {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let context = CommandContext::open(&self.dir).await?;
        let assets = assets_folder(&context);
        let named = self.job.as_deref().or(self.job_option.as_deref());
        let outcome = match (named, self.from.as_deref()) {
            (Some(job), from) if self.job_option.is_some() || looks_like_job(job) => {
                ensure!(self.revision.is_none(), "a job names its commit: remove --revision");
                let job = context.parse_job(&context.request(job).await?)?;
                let base = base_of(&context, &job).with_context(|| {
                    format!(
                        "{} names no pretrained model; files that a job identifies only by hash must be copied into \
                         `assets` by hand",
                        job.spec().name
                    )
                })?;
                let source = from.map_or(Source::Hub(&Client::from_env), Source::Folder);
                format!("{}, for job {}", install(&base, source, &assets)?, job.hash())
            }
            (name, Some(folder)) => {
                let name = name.map_or_else(|| folder.display().to_string(), str::to_owned);
                install(&BaseModel::from_folder(&name, folder)?, Source::Folder(folder), &assets)?
            }
            (Some(name), None) => install_by_name(name, self.revision.as_deref(), &assets)?,
            (None, None) => bail!("name a job or a model, or give --from FOLDER"),
        };
        context::audit_command(&context.storage, "model fetch", &outcome).await
    }
}

impl Download {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let out = self.out.display();
        let is_used = std::fs::read_dir(&self.out).is_ok_and(|mut files| files.next().is_some());
        ensure!(!is_used, "{out} is not empty: name a new folder");
        let model = find_on_hub(&self.name, self.revision.as_deref(), &download_folder())?;
        std::fs::create_dir_all(&self.out).with_context(|| format!("cannot create {out}"))?;
        for file in list_files(&model.folder)? {
            let to = self.out.join(&file);
            if let Some(folder) = to.parent() {
                std::fs::create_dir_all(folder)?;
            }
            std::fs::copy(model.folder.join(&file), &to)
                .with_context(|| format!("cannot write {}", to.display()))?;
        }
        let origin = describe_origin(model.licence.as_deref(), model.revision.as_deref());
        println!("{out} has {}{origin}", self.name);
        println!("install it at the node with `tributary node model fetch --from FOLDER`");
        Ok(())
    }
}

/// Downloads a model for which no job has stated hashes yet. A later job finds the files by their hashes.
fn install_by_name(name: &str, revision: Option<&str>, assets: &Path) -> anyhow::Result<String> {
    let store = assets.join(INCOMING).join(name.replace('/', "--"));
    let model = find_on_hub(name, revision, &store)?;
    let base = BaseModel::from_folder(name, &model.folder)?;
    let outcome = install(&base, Source::Folder(&model.folder), assets)?;
    // The model may have come from the cache, and then there is nothing to remove.
    let _ = std::fs::remove_dir_all(&store);
    let _ = std::fs::remove_dir(assets.join(INCOMING));
    let origin = describe_origin(model.licence.as_deref(), model.revision.as_deref());
    println!("jobs can use {name}{origin}");
    Ok(outcome + &origin)
}

fn find_on_hub(name: &str, revision: Option<&str>, store: &Path) -> anyhow::Result<Model> {
    ensure!(
        is_model_name(name) && !Path::new(name).is_dir(),
        "{name:?} is not a model's name on the hub, such as distilbert/distilgpt2. To install a folder, run \
         `tributary node model fetch --from FOLDER`"
    );
    let find = || find_whole((name, revision), store, &|_| Ok(()), &mut |text| println!("{text}"));
    Ok(tokio::task::block_in_place(find)?)
}

/// Installs a model's missing files, and returns the outcome for the audit log.
fn install(base: &BaseModel, source: Source<'_>, assets: &Path) -> anyhow::Result<String> {
    let mut installed = 0;
    for file in base.missing(assets) {
        let install = || base.install(file, source, assets, &mut |text| println!("{text}"));
        match tokio::task::block_in_place(install) {
            Ok(path) => {
                println!("{}", path.display());
                installed += 1;
            }
            Err(error) if base.can_train_without(file) => warning!(
                "base_file_missing",
                "{} is not installed, so the job can run, but an export will lack that file: {error:#}",
                file.name
            ).emit(),
            Err(error) => return Err(error),
        }
    }
    println!("{} is installed", base.name);
    Ok(format!("{}: {installed} files", base.name))
}

/// Returns the folder of this node's pretrained models.
pub(crate) fn assets_folder(context: &CommandContext) -> PathBuf {
    context.storage.dir().join("assets")
}

fn describe_origin(licence: Option<&str>, commit: Option<&str>) -> String {
    let licence = licence.map(|licence| format!(", licence {licence}"));
    licence.into_iter().chain(commit.map(|commit| format!(", commit {commit}"))).collect()
}

/// Whether an argument has the form of a job's hash, a prefix of it, or a job's identifier, which ends in hex digits.
fn looks_like_job(argument: &str) -> bool {
    let digits = argument.rsplit('-').next().unwrap_or_default();
    !argument.contains('/')
        && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
        && (digits == argument || digits.len() >= MIN_HASH_PREFIX)
}
