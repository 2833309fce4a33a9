//! Fits a drafted job to a time (`--hours`), by choosing explicit settings for its file. Epsilon never changes.

#[cfg(test)]
mod tests;

use tributary_decisions::{Decision, Topic};
use tributary_job::plan::{JobTime, TableSize, describe_seconds};
use tributary_job::spec::PrivacyMode;
use tributary_job::{JobSpec, Plan, WrittenJob};
use tributary_settings::edit::{self, Setting};

const ROUNDS: &str = "training.rounds";
const RATE: &str = "privacy.sampling_rate";
const HOLDOUT: &str = "evaluation.holdout";

/// The fewest rounds, and the fewest records of all agencies in a round and in an evaluation, to which a job is shortened.
const MIN_ROUNDS: u32 = 20;
const MIN_BATCH: f64 = 32.0;
const MIN_HELD_OUT: f64 = 1000.0;

/// The share of the time after preparation beyond which evaluations get fewer records.
const MAX_EVALUATION_SHARE: f64 = 0.2;

/// The share of the training time beyond which the overhead of rounds is cut before their samples.
const MAX_OVERHEAD_SHARE: f64 = 0.5;

/// The ratio of successive sampling rates that are considered.
const RATE_STEP: f64 = 0.95;

/// A job that must fit into a time.
#[derive(Debug, Clone, Copy)]
pub struct TimedDraft<'a> {
    /// The job file, with its base pinned.
    pub job: &'a str,
    /// The user's own settings, which are kept.
    pub stated: &'a [Setting],
    /// Each agency's declared records.
    pub declared: &'a [u64],
    /// The agencies' tables, or nothing if they are unknown.
    pub tables: &'a [TableSize],
}

/// The way in which a job fits into a time.
#[derive(Debug, Clone)]
pub struct Fit {
    /// The settings to write into the job file; empty if it fits as it is.
    pub settings: Vec<Setting>,
    /// What has changed, and what that costs.
    pub decision: Decision,
}

/// The job with some settings changed, and its times at the largest agency.
struct Variant {
    settings: Vec<Setting>,
    spec: JobSpec,
    plan: Plan,
    seconds: f64,
    preparation: f64,
    evaluations: f64,
    /// The seconds of a training round without its sample.
    overhead: f64,
}

/// Parses the value of `--hours`.
///
/// # Errors
/// Unless the text is a positive number.
pub fn parse_hours(text: &str) -> Result<f64, &'static str> {
    let hours = text.parse().ok().filter(|hours: &f64| hours.is_finite() && *hours > 0.0);
    hours.ok_or("must be a positive number of hours, such as 8 or 0.5")
}

impl TimedDraft<'_> {
    /// Shortens the job until it takes at most `hours` on one processor core of the largest agency.
    ///
    /// # Errors
    /// If the job is invalid, or even its shortest form takes longer.
    pub fn fit(&self, hours: f64) -> Result<Fit, String> {
        let (limit, usual) = (3600.0 * hours, self.vary(Vec::new())?);
        if usual.seconds <= limit {
            let text = format!(
                "The job fits into {hours} h as it is, with no further noise: it takes {} on one processor core of the largest agency.",
                describe_seconds(usual.seconds)
            );
            return Ok(Fit {
                settings: Vec::new(),
                decision: Decision::about_job(Topic::Time, &text),
            });
        }
        let start = self.vary(self.smaller_holdout(&usual, limit).into_iter().collect())?;
        let with_schedule = |&(rounds, rate): &(u32, f64)| {
            // Both are written, because the default of each may follow the other.
            let schedule = [setting(ROUNDS, rounds), setting(RATE, rate)];
            self.vary([&start.settings[..], &schedule].concat())
        };
        let schedules = self.list_schedules(&start, limit);
        // Other settings can rule out the shortest schedules.
        let schedules = &schedules[schedules.partition_point(|one| with_schedule(one).is_err())..];
        let fitting = schedules
            .partition_point(|one| with_schedule(one).is_ok_and(|job| job.seconds <= limit));
        let Some(schedule) = schedules.get(fitting.saturating_sub(1)) else {
            return Err(self.describe_refusal(&start, hours));
        };
        let chosen = with_schedule(schedule)?;
        if chosen.seconds > limit {
            return Err(self.describe_refusal(&chosen, hours));
        }
        let decision = Decision::about_job(Topic::Time, &chosen.describe_change(&usual, hours));
        Ok(Fit { settings: chosen.settings, decision })
    }

    fn vary(&self, settings: Vec<Setting>) -> Result<Variant, String> {
        let text = edit::apply(self.job, &settings, &[]).map_err(|error| error.to_string())?;
        let spec =
            WrittenJob::from_toml(&text).map_err(|error| error.to_string())?.resolve(self.declared);
        let plan =
            Plan::expected(&spec, self.declared, false).map_err(|error| error.to_string())?;
        let time = JobTime::new(&spec, &plan).ok_or("--hours applies only to training jobs")?;
        let table = time.largest_table(self.declared, self.tables);
        Ok(Variant {
            seconds: time.job_seconds(&table),
            preparation: time.preparation_seconds(&table),
            evaluations: time.evaluation_seconds(&table),
            overhead: JobTime::overhead_seconds(plan.main(), &table),
            settings,
            spec,
            plan,
        })
    }

    /// Whether the user has given a number for a setting, alone or with its section.
    fn is_stated(&self, key: &str) -> bool {
        self.stated.iter().any(|stated| match key.split_once('.') {
            Some((section, name)) if stated.key == section => stated.value.get(name).is_some(),
            _ => stated.key == key && !stated.value.is_str(),
        })
    }

    /// Returns a smaller held-out share, if the evaluations would leave too little time for training.
    fn smaller_holdout(&self, job: &Variant, limit: f64) -> Option<Setting> {
        // A later stage keeps its model's split, and a fairness gate needs all of its records.
        let is_fixed =
            self.is_stated(HOLDOUT) || job.spec.from_job.is_some() || job.plan.gate.is_some();
        let usual = job.spec.evaluation.as_ref().filter(|_| !is_fixed)?.holdout;
        let affordable = usual * MAX_EVALUATION_SHARE * (limit - job.preparation) / job.evaluations;
        let records: f64 = self.declared.iter().map(|count| *count as f64).sum();
        let holdout = round_to_two_digits(affordable.max(MIN_HELD_OUT / records));
        (holdout < usual).then(|| setting(HOLDOUT, holdout))
    }

    /// Lists pairs of rounds and sampling rate, from the shortest job to the usual one. Smaller samples are preferred to fewer
    /// rounds, because they amplify privacy more and keep the number of steps.
    fn list_schedules(&self, job: &Variant, limit: f64) -> Vec<(u32, f64)> {
        let (spec, has_passes) = (&job.spec, self.is_stated("passes"));
        let (rounds, rate) = (spec.training.rounds, spec.privacy.sampling_rate);
        let samples = !job.plan.grows_trees()
            && spec.training.local.is_none()
            && spec.privacy.mode != PrivacyMode::Silo;
        let fewest =
            if has_passes || self.is_stated(ROUNDS) { rounds } else { rounds.min(MIN_ROUNDS) };
        let mut rates = vec![rate];
        if samples && !has_passes && !self.is_stated(RATE) {
            let shares = (1..).map(|step| RATE_STEP.powi(step));
            let shares = shares.take_while(|share| share * job.plan.batch >= MIN_BATCH);
            rates.extend(shares.map(|share| round_to_two_digits(share * rate)));
        }
        let lowest = rates.last().copied().unwrap_or(rate);

        let once = job.preparation + job.evaluations;
        let overhead_share =
            (f64::from(rounds) * job.overhead / (job.seconds - once)).max(MAX_OVERHEAD_SHARE);
        let affordable =
            ((overhead_share * (limit - once) / job.overhead) as u32).clamp(fewest, rounds);
        let mut schedules: Vec<_> = (fewest..affordable).map(|rounds| (rounds, lowest)).collect();
        schedules.extend(rates.into_iter().rev().map(|rate| (affordable, rate)));
        schedules.extend((affordable..=rounds).map(|rounds| (rounds, rate)));
        schedules
    }

    fn describe_refusal(&self, shortest: &Variant, hours: f64) -> String {
        // The margin keeps rounding from suggesting too little.
        let mut remedies =
            vec![format!("Allow {} hours", round_to_two_digits(1.1 * shortest.seconds / 3600.0))];
        let stated =
            [ROUNDS, RATE, HOLDOUT, "passes"].into_iter().filter(|key| self.is_stated(key));
        remedies.extend(stated.map(|key| format!("leave {key} unset")));
        remedies.extend(
            shortest
                .spec
                .data
                .text
                .as_ref()
                .map(|_| "read less of each text (--context)".to_owned()),
        );
        format!(
            "the job does not fit into {hours} h: even with {}, it takes {} on one processor core of the largest agency, \
             including {} of preparation. {}, or use a smaller model",
            shortest.describe_schedule(),
            describe_seconds(shortest.seconds),
            describe_seconds(shortest.preparation),
            remedies.join(", ")
        )
    }
}

impl Variant {
    fn describe_schedule(&self) -> String {
        let rounds = self.spec.training.rounds;
        if self.plan.grows_trees() || self.spec.training.local.is_some() {
            return format!("{rounds} rounds");
        }
        let passes = round_to_two_digits(f64::from(rounds) * self.spec.privacy.sampling_rate);
        format!("{passes} passes in {rounds} rounds")
    }

    /// Returns the noise that remains in the mean of all rounds' updates, up to a constant factor.
    fn noise(&self) -> Option<f64> {
        let multiplier = self.plan.main().release()?.parameters.noise_multiplier;
        Some(multiplier / self.plan.batch / f64::from(self.plan.schedule.training).sqrt())
    }

    fn describe_change(&self, usual: &Self, hours: f64) -> String {
        let mut text = format!(
            "To fit into {hours} h, the job makes {} instead of {}. It takes {} instead of {} on one processor core of the largest agency.",
            self.describe_schedule(),
            usual.describe_schedule(),
            describe_seconds(self.seconds),
            describe_seconds(usual.seconds)
        );
        if let Some(holdout) = self.settings.iter().find(|setting| setting.key == HOLDOUT) {
            text += &format!(" It holds out a share of only {}.", holdout.value);
        }
        text += &match self.noise().zip(usual.noise()) {
            Some((noise, usual)) => {
                format!(" The noise in its mean update is {:.2} times as large.", noise / usual)
            }
            None => " It has no privacy noise.".to_owned(),
        };
        if self.spec.training.rounds < usual.spec.training.rounds {
            text += " Fewer rounds can also leave the model less trained.";
        }
        text
    }
}

fn setting(key: &str, value: impl Into<toml::Value>) -> Setting {
    Setting { key: key.to_owned(), value: value.into() }
}

fn round_to_two_digits(value: f64) -> f64 {
    format!("{value:.1e}").parse().unwrap_or(value)
}
