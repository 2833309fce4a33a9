//! What a job means for this agency's texts: a record as the model sees it, and the time and memory at this node.
//!
//! These are exact facts about the records, for the steward's terminal and desk only. They are not part of a job's brief,
//! which goes to approval hooks, and must never be stored, logged or sent, or decide a reply.

use std::io::IsTerminal as _;

use tributary_data::language::preview::{Preview, preview};
use tributary_data::records::SelectedRecords;
use tributary_data::{Assets, DataError};
use tributary_job::plan::{Needs, TableSize, describe_mib, describe_seconds};
use tributary_job::spec::{DataSpec, TokenizerSpec};
use tributary_job::{Job, Operation};
use tributary_messages::note;
use tributary_render::Section;

use crate::approval::briefs::describe_speed;
use crate::commands::model::base::assets_folder;
use crate::commands::support::context::CommandContext;
use crate::policy::{Policy, resources};
use crate::trial::speed::read_seconds_per_row;

/// The title of the section with the record.
pub(crate) const RECORD_TITLE: &str = "What the model sees";

// The options of `study show` for a job or study that reads texts.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Options {
    /// For a job that reads texts, the command shows one of your records as the model sees it, but by default only on a
    /// terminal. With this option, it also does so if the output is redirected. Keep that output out of logs and mail.
    #[arg(long, conflicts_with_all = ["no_texts", "json"])]
    record: bool,
    /// Do not tokenize the dataset's texts, which takes minutes for a large one. The job's estimated running time is
    /// then an upper bound.
    #[arg(long)]
    pub(super) no_texts: bool,
    /// With --json, estimate a job's time and memory (the field `work.needs`) from the dataset's texts instead of its
    /// declared record count. Keep that output at the agency.
    #[arg(long, conflicts_with = "no_texts")]
    pub(super) read_texts: bool,
}

impl Options {
    /// Whether a record's text may be printed.
    pub(super) fn shows_record(self) -> bool {
        self.record || std::io::stdout().is_terminal()
    }
}

/// Reads a dataset as a job would. It owns its settings, so that the desk can run it in the background.
#[derive(Clone)]
pub(crate) struct TextReader {
    spec: DataSpec,
    assets: Assets,
    declared: u64,
    /// The beginning of the job's hash.
    job: String,
}

/// The result of reading a dataset. It does not implement `Debug`, which keeps it out of logs.
pub(crate) struct TextFacts {
    preview: Option<Preview>,
    size: TableSize,
}

impl TextReader {
    /// Returns `None` if the job reads no text, or if the policy refuses it. The settings of such a job could exhaust this
    /// machine's memory.
    pub(crate) fn new(context: &CommandContext, job: &Job) -> Option<Self> {
        let spec = job.spec();
        if spec.query.is_some()
            || spec.data.text.is_none()
            || context.policy.check(job, &context.config.agency).is_err()
        {
            return None;
        }
        let own =
            job.manifest().roster.iter().find(|entry| entry.agency == context.config.agency)?;
        Some(Self {
            spec: job.data_spec().at_agency(&context.config.agency),
            assets: Assets::new(assets_folder(context)),
            declared: own.declared_records,
            job: job.hash().to_string().chars().take(12).collect(),
        })
    }

    /// Tokenizes the whole dataset, which takes as long as at the start of the job.
    pub(crate) fn read(&self, records: &SelectedRecords) -> Result<TextFacts, String> {
        let Self { spec, assets, declared, job } = self;
        let read = || -> Result<TextFacts, DataError> {
            let records = records.snapshot()?;
            let preview = preview(&mut records.open_for_job(spec)?, spec, assets)?;
            let (dataset, _) = records.load(spec, assets)?;
            Ok(TextFacts { preview, size: dataset.table_size(spec, *declared) })
        };
        let tokenizer = spec.text.as_ref().map(|text| &text.tokenizer);
        if let Some(TokenizerSpec::File { sha256, .. }) = tokenizer
            && assets.find("tokenizer", sha256).is_err()
        {
            return Err(format!(
                "To see a record and an estimate for your texts, have the job's pretrained model installed first \
                 (`tributary node model fetch {job}`). That approves nothing."
            ));
        }
        read().map_err(|error| format!("The texts cannot be read for this job: {error}"))
    }

    /// Renders the time and memory for the agency's texts, or the public bound if they were not read.
    pub(crate) fn cost_section(
        &self,
        context: &CommandContext,
        job: &Job,
        facts: Option<&TextFacts>,
    ) -> Section {
        let bound = TableSize::upper_bound(self.declared);
        let (size, basis) = match facts {
            Some(facts) => (&facts.size, "your texts; these figures stay at this node"),
            None => (&bound, "your declared records, if each is as long as the job allows"),
        };
        let trial = read_seconds_per_row(context.storage.dir(), job);
        let mut lines = describe_work(job, size, &context.policy, trial).unwrap_or_default();
        lines.push(("estimated from", basis.to_owned()));
        Section::new("Work at this node").facts(lines)
    }
}

impl TextFacts {
    /// Renders the share that is cut, and a record's text if `shows_record` is set.
    pub(crate) fn record_section(&self, shows_record: bool) -> Section {
        let section = Section::new(RECORD_TITLE);
        let Some(preview) = &self.preview else { return section };
        let section = if shows_record {
            section.paragraphs(preview.record_lines())
        } else {
            section.paragraph(
                "The output is not a terminal, so no record is shown; --record shows one.",
            )
        };
        section.paragraphs(preview.summary())
    }
}

/// Prints both sections for `study show`.
pub(super) fn print(context: &CommandContext, job: &Job, options: Options) {
    let Some(reader) = TextReader::new(context, job) else { return };
    let is_terminal = std::io::stdout().is_terminal();
    let read = (!options.no_texts).then(|| {
        if is_terminal {
            note!("reading_texts", "reading the texts, which --no-texts skips").emit();
        }
        reader.read(&context.records_of(job)?)
    });
    let (facts, problem) = match read.transpose() {
        Ok(facts) => (facts, None),
        Err(problem) => (None, Some(problem)),
    };
    if let Some(facts) = &facts {
        print!("\n{}", facts.record_section(options.shows_record()));
    }
    print!("\n{}", reader.cost_section(context, job, facts.as_ref()).warn(problem));
}

/// Reads the texts, and estimates what the job needs for them. Returns `None` in the same cases as [`TextReader::new`].
pub(super) fn measure_needs(context: &CommandContext, job: &Job) -> Result<Option<Needs>, String> {
    let Some(reader) = TextReader::new(context, job) else { return Ok(None) };
    let facts = reader.read(&context.records_of(job)?)?;
    let trial = read_seconds_per_row(context.storage.dir(), job);
    Ok(resources::needs(job, &facts.size, &context.policy, trial))
}

/// Describes the time of the job and of its parts, its memory and its disk space.
fn describe_work(
    job: &Job,
    size: &TableSize,
    policy: &Policy,
    trial: Option<f64>,
) -> Option<Vec<(&'static str, String)>> {
    let needs = resources::needs(job, size, policy, trial)?;
    let describe_round = |is_wanted| {
        resources::round_seconds(job, is_wanted, size, policy, trial)
            .map(describe_seconds)
            .unwrap_or_default()
    };
    Some(vec![
        (
            "whole job",
            format!("{} {}", describe_seconds(needs.seconds), describe_speed(trial.is_some())),
        ),
        ("preparation", describe_seconds(needs.preparation_seconds)),
        ("a training round", describe_round(Operation::is_training)),
        ("an evaluation", describe_round(Operation::is_evaluation)),
        ("memory", describe_mib(needs.memory_mib)),
        ("disk", describe_mib(needs.disk_mib)),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::requests::tests::context;
    use crate::fixtures::steward::node_with_pending_text_job;
    use crate::trial::speed::store_seconds_per_row;

    #[tokio::test]
    async fn a_record_is_shown_only_on_request_and_is_not_in_the_brief() {
        let (_root, dir, hash) = node_with_pending_text_job().await;
        let mut context = context(&dir).await;
        let job = context.parse_job(&context.request(&hash).await.unwrap()).unwrap();
        let facts = TextReader::new(&context, &job)
            .unwrap()
            .read(&context.records_of(&job).unwrap())
            .unwrap();
        let [shown, hidden] = [true, false].map(|shows| facts.record_section(shows).to_string());
        assert!(shown.contains("⟦A <b>gull") && shown.contains("tokens fit"), "{shown}");
        assert!(!hidden.contains("gull") && hidden.contains("tokens fit"), "{hidden}");
        assert!(!serde_json::to_string(&context.brief(&job)).unwrap().contains("gull"));
        context.policy.max_memory_mib = 1;
        assert!(TextReader::new(&context, &job).is_none());

        assert_eq!(context.brief(&job).work.measured_seconds_a_round, None);
        store_seconds_per_row(dir.path(), &job, 0.25).unwrap();
        assert!(context.brief(&job).work.measured_seconds_a_round.unwrap() >= 0.25);
    }

    #[tokio::test]
    async fn the_time_follows_the_texts_and_the_measured_speed() {
        let (_root, dir, hash) = node_with_pending_text_job().await;
        let context = context(&dir).await;
        let job = context.parse_job(&context.request(&hash).await.unwrap()).unwrap();
        let measured = || measure_needs(&context, &job).unwrap().unwrap().seconds;
        let usual = measured();
        assert!(usual < context.brief(&job).work.needs.unwrap().seconds);
        store_seconds_per_row(dir.path(), &job, 100.0).unwrap();
        assert!(measured() > 10.0 * usual);
    }
}
