//! The `tributary job submit` command, which pins a job file's base model, checks the job and queues it, or shows its
//! plan.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::json;
use tributary_arguments::{Output, SharedOption as _, TextOrJson, Wait};
use tributary_control_plane::catalogue::job_cards::apply_cards;
use tributary_control_plane::catalogue::periods::apply_default;
use tributary_control_plane::catalogue::wide_columns::picture_refusals;
use tributary_control_plane::jobs::omitted_settings;
use tributary_control_plane::models::releases;
use tributary_control_plane::planning::drafting::unpinned_base;
use tributary_control_plane::planning::forecast;
use tributary_control_plane::submission::{
    describe_plan, largest_needs, learning_warning, needs_note, provisional_plan, refuse_revoked,
};
use tributary_job::WrittenJob;
use tributary_job::period::Period;
use tributary_job::spec::{DataSpec, LabelSpec};
use tributary_messages::{Diagnostic, note, say, warning};
use tributary_model_files::tensor_file;
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;

use super::waiting;
use crate::client::Client;
use crate::output;
use crate::target::TargetArgs;

/// Returns the text of a job file with its base model pinned. The program passes it in, because pinning reads tokenizers
/// with the code that reads records, which the aggregator's crates must not contain.
pub type PinFile = fn(&Path) -> anyhow::Result<String>;

// The options of `job submit`.
#[derive(Debug, clap::Args)]
pub struct Submit {
    /// The job file, in TOML.
    #[arg(value_name = "JOB.toml")]
    job: PathBuf,
    /// Override the file's number of training rounds.
    #[arg(long)]
    rounds: Option<u32>,
    /// Use only these of the job file's agencies, separated by commas. A number takes that many from the start of its list.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    agencies: Vec<String>,
    /// For a dataset that is divided into periods, each with its own privacy budget: use only the records and budgets
    /// of these periods, separated by commas, as in 2026,2027-Q1 or ..2025 [default: the file's `periods`, or else all
    /// periods that the agencies have opened for use].
    #[arg(long, value_name = "PERIODS", value_delimiter = ',')]
    periods: Vec<Period>,
    /// Start from the model of the earlier job JOB (its identifier, or a prefix of its hash), which must have
    /// ended. Both jobs must have the same model architecture, features and label; agencies, dataset, rounds,
    /// learning rates, noise and the texts of a tuned language model may differ.
    #[arg(long, value_name = "JOB")]
    from_job: Option<String>,
    /// Send a custom network's initial weights and frozen tensors to the aggregator and the agencies, and state where
    /// they come from: `untrained`, `public`, or the job that trained them. Without this option they stay on this
    /// machine: training starts from a new random initialisation, and a network with frozen tensors is refused.
    #[arg(long, conflicts_with = "from_job")]
    origin: Option<String>,
    /// Run under this study (its hash, or a prefix of it), which agencies have approved: see `tributary
    /// study`.
    #[arg(long)]
    study: Option<String>,
    /// The job's project; `--project none` selects no project. The default is the project of the job file, else
    /// that of the study, else that of --from-job. Failing that, if exactly one of your open projects has the job's
    /// dataset and agencies, that project is used.
    #[arg(long)]
    project: Option<String>,
    /// Show the privacy cost and the refusals that the agencies' published limits predict, without submitting the job.
    #[arg(plan_option(), conflicts_with_all = ["wait", "timeout"])]
    plan: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    wait: Wait,
}

impl Submit {
    /// Submits a job file that was just drafted.
    pub(super) async fn run_draft(
        draft: &str,
        project: Option<String>,
        wait: Wait,
        (target, pin): (&TargetArgs, Option<PinFile>),
    ) -> anyhow::Result<()> {
        let text = pin_draft(draft, pin)?;
        let spec = parse_job_file(&text, None, &[]).context("the drafted job")?;
        let options = Self {
            job: PathBuf::new(),
            rounds: None,
            agencies: Vec::new(),
            periods: Vec::new(),
            from_job: None,
            origin: None,
            study: None,
            project,
            plan: false,
            output: Output(TextOrJson::Text),
            wait,
        };
        options.submit(spec, target).await
    }

    pub(super) async fn run(self, target: &TargetArgs, pin: Option<PinFile>) -> anyhow::Result<()> {
        let mut spec = parse_job_file(&read_pinned(&self.job, pin)?, self.rounds, &self.agencies)
            .with_context(|| format!("job file {}", self.job.display()))?;
        tensor_file::locate(&mut spec.model, &self.job);
        self.submit(spec, target).await
    }

    async fn submit(self, mut spec: WrittenJob, target: &TargetArgs) -> anyhow::Result<()> {
        let Self { mut from_job, origin, study, project, plan, output, wait, periods, .. } = self;
        if !periods.is_empty() {
            spec = spec.in_periods(&periods)?;
        }
        let mut client = target.open().await?;
        if let Some(origin) = origin {
            client.state_origin(&mut spec, &origin).await?;
        }
        let mut project_name = project.or(spec.project.take());
        if let Some(study) = study.or(spec.study.take()) {
            let study = client.study(&study).await?;
            spec.study = Some(study.hash);
            project_name = project_name.or(study.study.project);
        }
        let is_named_in_file = from_job.is_none();
        from_job = from_job.or_else(|| spec.from_job.clone());
        if let Some(parent_job) = &mut from_job {
            // Resolve a hash prefix, because the submit call accepts only a job identifier.
            let mut parent_status = client.status(parent_job).await;
            if is_named_in_file {
                parent_status = parent_status.context(
                    "the job builds on a release, which must come from a job of this aggregator and not from a simulation",
                );
            }
            let parent_status = parent_status?;
            *parent_job = parent_status.id;
            project_name = project_name.or(parent_status.project);
        }
        let project = client.choose_project(project_name.as_deref(), &spec.dataset, &spec.agencies);
        if let Some(project) = project.await? {
            spec = spec.in_project(project.name())?;
        }
        if plan {
            return print_plan(&mut client, spec, from_job.as_deref(), output).await;
        }
        submit(&mut client, &spec, from_job.as_deref(), output, wait).await
    }
}

/// Submits a job, and prints its identifier and the aggregator's notes.
pub(super) async fn submit(
    client: &mut Client,
    spec: &WrittenJob,
    from_job: Option<&str>,
    output: Output,
    wait: Wait,
) -> anyhow::Result<()> {
    let (id, notes) = client.submit(spec, from_job).await?;
    notes.iter().for_each(Diagnostic::emit);
    // The identifier is printed before the wait, so that it survives an interruption.
    if output.is_json() {
        say!("submitted {id}");
    } else {
        println!("{id}");
    }
    let waited = waiting::for_job(client, &id, wait).await;
    if output.is_json() {
        output::print_item(output, &client.status(&id).await?, &[])?;
    }
    waited
}

/// Prints the job's cost and its predicted refusals, and fails if a refusal is certain.
pub(super) async fn print_plan(
    client: &mut Client,
    mut spec: WrittenJob,
    from_job: Option<&str>,
    output: Output,
) -> anyhow::Result<()> {
    let entries =
        client.find_datasets(CatalogueSearch::Words(Text::clipped(&spec.dataset))).await?;
    let mut other_outputs = None;
    if let Some(id) = from_job {
        let status = client.status(id).await?;
        if status.outputs_hash.is_some() && status.outputs_hash != spec.data.label.outputs_hash() {
            other_outputs = Some(LabelSpec::describe_other_outputs(id));
        }
        let earlier = status
            .split
            .map(|split| DataSpec { key_column: split.key_column, ..DataSpec::default() });
        spec.inherit_split_from(earlier.as_ref());
    }
    apply_default(&mut spec, &entries).iter().for_each(Diagnostic::emit);
    apply_cards(&mut spec, &entries).iter().for_each(Diagnostic::emit);
    let declared = entries.iter().map(|entry| {
        (entry.agency().to_owned(), entry.report.dataset.to_string(), entry.report.declared_records)
    });
    let (spec, chosen) = omitted_settings::choose_defaults(&spec, declared);
    chosen.iter().for_each(Diagnostic::emit);
    let plan = provisional_plan(&spec, from_job.is_some())?;
    learning_warning(&spec, &entries).iter().for_each(Diagnostic::emit);
    let needs = largest_needs(&spec, &entries);
    needs.map(needs_note).iter().for_each(Diagnostic::emit);
    let mut listed = client.releases("").await?.unwrap_or_default();
    let name = releases::qualify_name(spec.project.as_deref(), &spec.name);
    for release in listed.iter_mut().filter(|one| one.name == name && one.is_current()) {
        *release = client.with_column_names(release).await?;
    }
    releases::forecast(&spec, &listed).iter().for_each(Diagnostic::emit);
    let findings = forecast::findings(&spec, &plan, &entries, &[]);
    let mut refusals = forecast::format_findings(findings.iter().filter(|one| one.is_certain));
    let mut other_refusals = picture_refusals(&spec, &entries);
    let revoked = client.agencies().await?.into_iter().filter(|agency| agency.revoked);
    other_refusals.extend(refuse_revoked(&spec, revoked.map(|report| report.agency.to_string())));
    other_refusals.extend(other_outputs);
    let code = forecast::refusal_code(&findings, &other_refusals);
    refusals.extend(other_refusals);
    let warnings = forecast::format_findings(findings.iter().filter(|one| !one.is_certain));
    if output.is_json() {
        let cost = plan.epsilon()?;
        let document = json!({
            "agencies": spec.agencies, "rounds": plan.rounds.saturating_sub(plan.first_round),
            "epsilon": cost.as_ref().map(|cost| cost.epsilon), "delta": cost.as_ref().map(|cost| cost.delta),
            "periods": spec.periods, "refusals": refusals, "possible_refusals": warnings,
            "largest_agency": needs,
        });
        println!("{document:#}");
    } else {
        let summary = describe_plan(&spec, &plan)?;
        println!("{}", summary.as_deref().unwrap_or("plan: no differential privacy"));
        println!("agencies: {}", spec.agencies.join(", "));
        warnings.iter().for_each(|warning| {
            warning!("possible_refusal", "the job may be refused {warning}").emit()
        });
    }
    if let Some(earlier) = from_job.filter(|_| spec.continuation.is_none()) {
        note!(
            "costs_add_up",
            "the plan covers only this job, whose cost adds to that of {earlier} for records that are in both; \
             whether the two models have the same inputs and layers is checked when the job is submitted"
        ).emit();
    }
    if spec.study.is_some() || spec.project.is_some() {
        note!(
            "limits_unchecked",
            "the limits of the job's study or project are checked only when it is submitted"
        )
        .emit();
    }
    ensure!(
        refusals.is_empty(),
        code.error(format!("the job would be refused\n  {}", refusals.join("\n  ")))
    );
    Ok(())
}

/// Returns the text of a job file that was just drafted, with its base model pinned.
pub(super) fn pin_draft(draft: &str, pin: Option<PinFile>) -> anyhow::Result<String> {
    // A base's folder is relative to the job file, and becomes the model's name, which agencies see.
    let is_relative = unpinned_base(draft)
        .is_some_and(|base| Path::new(&base).is_relative() && Path::new(&base).is_dir());
    let folder = if is_relative { PathBuf::from(".") } else { std::env::temp_dir() };
    let file = tempfile::Builder::new().prefix(".draft-").suffix(".toml").tempfile_in(&folder);
    let file = file.with_context(|| format!("cannot write into {}", folder.display()))?;
    std::fs::write(file.path(), draft).context("cannot write the draft")?;
    let name = file.path().file_name().filter(|_| is_relative);
    read_pinned(name.map_or(file.path(), Path::new), pin)
}

/// Reads a job file, and pins its base model unless that has been done.
fn read_pinned(job: &Path, pin: Option<PinFile>) -> anyhow::Result<String> {
    let text =
        std::fs::read_to_string(job).with_context(|| format!("reading {}", job.display()))?;
    let Some(base) = unpinned_base(&text) else { return Ok(text) };
    let pin = pin.with_context(|| {
        format!("this program cannot pin the base model {base}: submit the job with `tributary job submit`")
    })?;
    pin(job)
}

/// Parses a job file and applies the command line's overrides.
fn parse_job_file(
    text: &str,
    rounds: Option<u32>,
    agencies: &[String],
) -> anyhow::Result<WrittenJob> {
    let mut spec = WrittenJob::from_toml(text)?;
    if let Some(rounds) = rounds {
        spec.choose_rounds(rounds);
    }
    choose_agencies(&mut spec.agencies, agencies)?;
    spec.validate()?;
    Ok(spec)
}

/// Keeps the `chosen` names in a job's list, or as many as a single number says.
fn choose_agencies(listed: &mut Vec<String>, chosen: &[String]) -> anyhow::Result<()> {
    if let [only] = chosen
        && let Ok(count) = only.parse()
    {
        listed.truncate(count);
        return Ok(());
    }
    for name in chosen {
        ensure!(
            listed.contains(name),
            "--agencies: it lists {}, but not {name}",
            listed.join(", ")
        );
    }
    listed.retain(|name| chosen.is_empty() || chosen.contains(name));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agencies_are_chosen_by_name_or_by_their_number() {
        let choose = |chosen: &[&str]| {
            let mut listed = ["nih", "va", "doe"].map(str::to_owned).to_vec();
            let chosen: Vec<String> = chosen.iter().map(|name| (*name).to_owned()).collect();
            choose_agencies(&mut listed, &chosen).ok().map(|()| listed.join(","))
        };
        assert_eq!(choose(&[]).unwrap(), "nih,va,doe");
        assert_eq!(choose(&["2"]).unwrap(), "nih,va");
        assert_eq!(choose(&["doe", "nih"]).unwrap(), "nih,doe");
        assert_eq!(choose(&["nih", "hhs"]), None);
    }
}
