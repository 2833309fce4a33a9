//! `tributary model verify` for a run: reports the checks made and a query's answer, or stops at the first failed
//! check.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use tributary_evidence::replay::Replay;
use tributary_evidence::roster::{self, RosterFingerprint};
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::RunDir;
use tributary_job::query::Answer;
use tributary_model_assessment::parameters::have_same_bits;
use tributary_model_files::card::{Fairness, Stages, Tasks};
use tributary_model_files::description::{
    KEY_FEW_LABELS, KEY_FROM_JOB, KEY_MISSING_TARGETS, KEY_SIMULATION,
};
use tributary_model_files::export::{ModelFile, read_with_metadata};
use tributary_model_files::reading::ReadingRules;
use tributary_sql::show;

use crate::{card, finish, statement};

/// Marks a result that the commands of researchers withhold. An auditor must be able to see it.
const DOUBTED: &str = "UNRELIABLE: the sums are valid, but the result may be wrong, so queries and analyses withhold it.";

/// The result of a successful verification.
#[derive(Debug)]
pub struct Verdict {
    replay: Replay,
    /// Whether the job's keys are on a confirmed roster, as a sentence. `None` for a simulation.
    roster: Option<String>,
    /// The path of the verified privacy statement, with its epsilon if it claims differential privacy.
    statement: Option<(PathBuf, Option<f64>)>,
    /// The path of the verified model file, if there is one.
    model: Option<PathBuf>,
    /// The path of the verified model card, if there is one.
    card: Option<PathBuf>,
    /// Number of source statements, in each of which an agency declares the dataset that it used.
    sources: usize,
    /// Agencies that lack a source statement. Empty if no agency has one.
    without_source: Vec<String>,
    /// Agencies that have withdrawn the dataset since the run.
    withdrawn: Vec<String>,
    /// The answer, if the job is a query.
    answer: Option<Answer>,
    /// The recomputed fairness results, if the job compares groups.
    fairness: Option<Fairness>,
    /// The verified card's figures on each of several tasks, and its warnings about rows and labels.
    tasks: Option<(Tasks, Vec<String>)>,
    /// The model's stages, if the job lists earlier ones.
    stages: Option<Stages>,
    /// A caveat that describes the model card's fairness claims that the evidence cannot confirm.
    not_checked: Option<String>,
}

/// Verifies the run in `dir` (or in `dir/run`), its privacy statement, and the model file and model card in `dir`.
///
/// If `statement` is `None`, the privacy statement in `dir` is checked, if that file exists.
///
/// # Errors
/// [`SimulationError::Evidence`] for the first check that fails.
pub fn verify(dir: &Path, statement: Option<&Path>) -> Result<Verdict, SimulationError> {
    verify_with_roster(dir, statement, None)
}

/// Like [`verify`], and checks that the job's keys are on the roster with the fingerprint `confirmed`.
///
/// # Errors
/// As [`verify`].
pub fn verify_with_roster(
    dir: &Path,
    statement: Option<&Path>,
    confirmed: Option<RosterFingerprint>,
) -> Result<Verdict, SimulationError> {
    let run = RunDir::find(dir)?;
    let replay = Replay::verify(&run)?;
    if let Some(strategy) = &replay.job.spec().training.strategy {
        return Err(SimulationError::Settings(format!(
            "this run cannot be verified, because its results depend on the Python strategy {:?}, whose code is not part \
             of the evidence",
            strategy.name
        )));
    }
    let has_real_keys = confirmed.is_some() || !replay.job.manifest().is_simulated();
    let roster = has_real_keys.then(|| roster::check(&run, &replay.job, confirmed)).transpose()?;
    let sources = tributary_evidence::sources(&run, &replay)?;
    let agencies_without_source = tributary_evidence::agencies_without_statement(&replay, &sources);
    let sources = sources.len();
    let withdrawn = tributary_evidence::withdrawals(&run, &replay.job)?.into_iter();
    let withdrawn = withdrawn.map(|withdrawal| withdrawal.agency).collect();
    let answer = replay.answer(&run)?;
    let default_statement = dir.join(statement::FILE);
    let path = statement
        .map(Path::to_owned)
        .or_else(|| default_statement.is_file().then_some(default_statement));
    let statement = match path {
        Some(path) => {
            let checked = statement::check(&path, &replay)?;
            Some((path, checked.claims.map(|c| c.epsilon)))
        }
        None => None,
    };
    let model = dir.join(finish::MODEL);
    let model = model.is_file().then_some(model);
    if let Some(path) = &model {
        check_model(path, &run, &replay)?;
    }
    let card = dir.join(card::FILE);
    let card = card.is_file().then_some(card);
    let fairness = Fairness::from_state(&replay.job, &replay.state);
    let (mut not_checked, mut tasks) = (None, None);
    if let Some(path) = &card {
        let stated = card::check(path, &run, &replay)?;
        not_checked = stated.fairness.as_ref().and_then(Fairness::verification_caveat);
        tasks = stated.tasks.map(|tasks| (tasks, stated.row_warnings));
    }
    let stages =
        Stages::from_job(&replay.job).map_err(|e| SimulationError::evidence("stages", e))?;
    Ok(Verdict {
        stages,
        tasks,
        replay,
        roster,
        statement,
        model,
        card,
        sources,
        without_source: agencies_without_source,
        withdrawn,
        answer,
        fairness,
        not_checked,
    })
}

/// Verifies that a model file holds the model that the run's evidence yields.
///
/// # Errors
/// [`SimulationError::Evidence`] with the mismatch.
pub(crate) fn check_model(
    path: &Path,
    run: &RunDir,
    replay: &Replay,
) -> Result<(), SimulationError> {
    let refuse = |problem: &str| SimulationError::evidence(path.display().to_string(), problem);
    let (description, ModelFile { parameters, metadata }) =
        read_with_metadata(path).map_err(|e| refuse(&e.to_string()))?;
    if description.job != Some(replay.job.hash().to_string()) {
        return Err(refuse("is the model of another job"));
    }
    if !have_same_bits(&parameters, replay.state.released_parameters()) {
        return Err(refuse("the model's parameters differ from those recomputed from the sums"));
    }
    let spec = replay.job.spec();
    let same = description.data == spec.data.without_groups()
        && description.model == spec.model
        && description.normalisation == replay.state.normalisation
        && description.personal == replay.job.plan().personal_names();
    if !same {
        return Err(refuse("describes its inputs differently from the job"));
    }
    // The evidence of a simulation has no cards, and files of earlier releases have no rules.
    let stated = ReadingRules::from_metadata(&metadata).map_err(|e| refuse(&e.to_string()))?;
    if let Some(stated) = stated.filter(|_| !replay.job.manifest().is_simulated()) {
        let sources = tributary_evidence::sources(run, replay)?;
        let signed = ReadingRules::from_sources(&replay.job, replay.state.completed, &sources);
        let lacks_cards = signed.is_none() && sources.iter().any(|source| source.card.is_none());
        if !lacks_cards && stated != signed.unwrap_or_default() {
            return Err(refuse("its reading rules are not those of the agencies' signed cards"));
        }
    }
    match mismatched_metadata_key(&metadata, replay)? {
        None => Ok(()),
        Some(key) => Err(refuse(&format!("the metadata field {key} does not match the evidence"))),
    }
}

/// Returns the name of the first provenance field in a model's metadata that contradicts the evidence. Simulated models
/// omit the provenance keys, so a missing key is accepted, except that `KEY_FROM_JOB` is required if the job continues
/// another job.
fn mismatched_metadata_key(
    metadata: &BTreeMap<String, String>,
    replay: &Replay,
) -> Result<Option<&'static str>, SimulationError> {
    let training = card::build(replay)?.training;
    let certificate = replay.job_log.last_certificate().map(str::to_owned);
    let provenance = [
        (KEY_FROM_JOB, training.from_job),
        ("tributary.rounds", Some(training.secure_rounds.to_string())),
        ("tributary.training_rounds", Some(training.rounds.to_string())),
        ("tributary.choice", Some(training.choice)),
        ("tributary.certificate", certificate),
        (KEY_MISSING_TARGETS, card::missing_targets_warning(replay)),
        (
            KEY_FEW_LABELS,
            replay.job.plan().unlabelled_targets_warning(replay.job.spec(), &replay.state),
        ),
    ];
    for (key, expected) in provenance {
        let stated = metadata.get(key);
        if stated != expected.as_ref() && (stated.is_some() || key == KEY_FROM_JOB) {
            return Ok(Some(key));
        }
    }
    // Models of earlier manifest versions lack the metadata that marks them as simulated.
    if replay.job.version().marks_simulated_models()
        && replay.job.manifest().is_simulated() != metadata.contains_key(KEY_SIMULATION)
    {
        return Ok(Some(KEY_SIMULATION));
    }
    let key = "tributary.held_out";
    let metrics_match =
        metadata.get(key).is_none_or(|stated| card::quality_matches(stated, replay));
    Ok((!metrics_match).then_some(key))
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Replay { job, job_log, state, .. } = &self.replay;
        let plan = job.plan();
        writeln!(f, "job         {}", job.hash())?;
        if job.manifest().is_simulated() {
            writeln!(
                f,
                "            A SIMULATION: its noise is derived from a seed and protects nobody"
            )?;
        }
        if let Some(roster) = &self.roster {
            writeln!(f, "roster      {roster}")?;
        }
        let start = job.manifest().start.as_ref();
        if let Some(start) = start {
            let kind = if job.simulates_later_stage() { "released" } else { "certified" };
            writeln!(f, "start       the {kind} model of job {}", start.job)?;
        }
        if plan.first_round > 0 {
            writeln!(
                f,
                "            this job goes on with that job's plan after {} of {} rounds",
                plan.first_round, plan.rounds
            )?;
        }
        for line in self.stages.iter().flat_map(Stages::summary_lines) {
            writeln!(f, "stages      {line}")?;
        }
        writeln!(
            f,
            "job log     {} entries: hash chain and aggregator's signatures are valid; head {}",
            job_log.head.length, job_log.head.hash
        )?;
        let (rounds, quorum) = (job_log.certified_rounds(), plan.thresholds.quorum);
        if job_log.unmasked {
            writeln!(
                f,
                "rounds      {rounds} of {}; NOT CERTIFIED: vectors were added without masking, and no agency signed",
                plan.rounds
            )
        } else {
            writeln!(
                f,
                "rounds      {rounds} of {} certified; each by a quorum of at least {quorum} agencies",
                plan.rounds - plan.first_round
            )
        }?;
        if let Some(remark) = job_log.remark_on_empty_rounds(plan) {
            writeln!(f, "            {remark}")?;
        }
        if let Some(remark) = job_log.remark_on_lost_rounds() {
            writeln!(f, "restored    {remark}")?;
            if self.sources == 0 {
                writeln!(
                    f,
                    "            the source statements, which name the terms of use, are lost too"
                )?;
            }
        }
        if plan.stops_early(state) {
            writeln!(
                f,
                "            the evaluation metrics stopped improving, which ended the job early"
            )?;
        }
        if plan.is_ended_by_fairness_verdict(state) {
            writeln!(
                f,
                "            the fairness verdict left no gap to explain, so the remaining rounds were skipped"
            )?;
        }
        if job_log.unmasked {
            writeln!(f, "sums        each sum reproduces the state in the job log")?
        } else {
            writeln!(f, "sums        each sum matches its round certificate")?
        }
        if self.sources > 0 {
            writeln!(
                f,
                "sources     {} source statements, each signed by its agency for this job",
                self.sources
            )?;
        }
        if !self.without_source.is_empty() {
            writeln!(
                f,
                "            MISSING: {}. Their software predates source statements, or their source statement was \
                 omitted; in the second case the statement is in the agency's audit log",
                self.without_source.join(", ")
            )?;
        }
        if !self.withdrawn.is_empty() {
            writeln!(
                f,
                "withdrawn   {} withdrew the dataset: no job can use it there again, but trained models are unchanged",
                self.withdrawn.join(", ")
            )?;
        }
        if !job_log.accusations.is_empty() {
            writeln!(
                f,
                "blame       {} agencies evicted with evidence; the evidence proves each accusation",
                job_log.accusations.len()
            )?;
        }
        writeln!(
            f,
            "states      recomputed from the sums{}; the last is {}",
            if job_log.recoveries.is_empty() { "" } else { ", except in the lost rounds" },
            state.hash(&job.hash())
        )?;
        let trained = plan.model_selection(state).trained;
        match &self.model {
            Some(path) if state.released_parameters() == state.parameters => {
                writeln!(f, "model       {}: matches the last state", path.display())?;
            }
            Some(path) => writeln!(
                f,
                "model       {}: matches the state of the best evaluation, after {trained} training rounds",
                path.display()
            )?,
            None if job.spec().query.is_some() => {}
            None => writeln!(f, "model       no model file; not checked")?,
        }
        if let Some(path) = &self.card {
            writeln!(f, "card        {}: every figure recomputed", path.display())?;
        }
        if let Some((tasks, warnings)) = &self.tasks {
            tasks.lines().iter().try_for_each(|line| writeln!(f, "task        {line}"))?;
            warnings.iter().try_for_each(|warning| writeln!(f, "warning     {warning}"))?;
        }
        match &self.statement {
            Some((path, Some(epsilon))) => write!(
                f,
                "statement   {}: recomputed, epsilon {epsilon:.4} for all attempts for which budget was reserved",
                path.display()
            ),
            Some((path, None)) => write!(
                f,
                "statement   {}: is valid, and states no differential privacy guarantee",
                path.display()
            ),
            None => write!(f, "statement   none given; not checked"),
        }?;
        if let (Some(start), Some((_, Some(_)))) = (start, &self.statement) {
            write!(
                f,
                "\n            This epsilon covers only this job: for data that was also in job {}, that job's \
                 privacy loss counts as well.",
                start.job
            )?;
        }
        if let Some(answer) = &self.answer {
            let query_lines = job.spec().describe_query();
            write!(f, "\n\n{}\n\n{}", query_lines.join("\n"), show::table(answer).trim_end())?;
            write_account(f, answer.row_account.as_ref())?;
            if job.spec().query.as_ref().is_some_and(|query| !answer.doubts(query, None).is_empty())
            {
                write!(f, "\n{DOUBTED}")?;
            }
        }
        if let Some(outcome) = tributary_analysis_client::Outcome::from_job(job, state) {
            let judge = |report: tributary_analysis_client::Report| match &job.spec().query {
                Some(query) => report.judged(query, &outcome, &Default::default()),
                None => report,
            };
            let result = match outcome.report().map(judge) {
                Ok(report) if report.doubts.is_empty() => {
                    tributary_render::format_sections(&report.sections)
                }
                Ok(report) => {
                    format!("{}\n{DOUBTED}", tributary_render::format_sections(&report.sections))
                }
                Err(error) => format!(
                    "The sums are valid, but no result can be computed from them: {error:#}"
                ),
            };
            write!(f, "\n\n{}\n\n{}", job.spec().describe_query().join("\n"), result.trim_end())?;
            write_account(f, outcome.row_account.as_ref())?;
        }
        if let Some(found) = &self.fairness {
            let title = "Fairness metrics by group, recomputed from the sums:";
            write!(f, "\n\n{title}\n{}", found.to_string().trim_end())?;
        }
        if let Some(caveat) = &self.not_checked {
            write!(f, "\n\n{caveat}")?;
        }
        if job_log.end.is_none() {
            write!(
                f,
                "\n\n\
                 The job log has no end entry: the job is still running, or lines were cut off. Compare the head \
                 with the aggregator's."
            )?;
        }
        Ok(())
    }
}

/// Writes a result's row account with its warnings, if it has one.
fn write_account(
    f: &mut fmt::Formatter<'_>,
    account: Option<&tributary_job::account::RowAccount>,
) -> fmt::Result {
    let Some(account) = account else { return Ok(()) };
    write!(f, "\n\n{}", account.summary())?;
    account.warnings().iter().try_for_each(|warning| write!(f, "\nwarning: {warning}"))
}
