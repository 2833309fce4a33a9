//! Plants synthetic secrets (canaries) in training texts and measures how well the released model memorised them
//! (Carlini, Liu, Erlingsson, Kos and Song 2019, "The secret sharer").
//!
//! All canaries share one template and differ in their digits. A canary's exposure ranks it against reference secrets
//! that were never trained on: `log2((references + 1) / rank)`. For a canary that was never trained on, the exposure
//! averages [`CHANCE_EXPOSURE`]. Secrets are ranked, lowest first, by their loss after training minus their loss before
//! training, because some digit sequences are more probable to begin with.

use serde::{Deserialize, Serialize};
use tributary_data::source::column_key;
use tributary_job::spec::DataSpec;
use tributary_job::{JobSpec, Normalisation};
use tributary_training::{Rows, Trainer};

use crate::draws::{stream, uniform_below};
use crate::error::{SimulationError, write_file};
use crate::tables::data::{DataDir, all_rows};
use crate::tables::text_table::{TextTable, add_line, cells};
use crate::tables::user_tables::LocalRecords;
use crate::trainers;

/// Number of reference secrets, which appear in no training table.
const REFERENCE_SECRETS: usize = 255;

/// Expected exposure of an unseen secret: the mean of `log2(256 / rank)` over all ranks.
pub const CHANCE_EXPOSURE: f64 = 1.42;

/// Maximum number of planted rows.
const MAX_PLANTED_ROWS: usize = 100_000;

/// The `[canaries]` section of a scenario.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Canaries {
    /// Number of canaries for each entry of `repeats`.
    #[serde(default = "default_count")]
    pub count: usize,
    /// Repetition counts. For each entry `n`, `count` distinct canaries are generated, and each of them is inserted `n`
    /// times into one agency's texts.
    #[serde(default = "default_repeats")]
    pub repeats: Vec<usize>,
}

fn default_count() -> usize {
    10
}

fn default_repeats() -> Vec<usize> {
    vec![1, 10]
}

/// The exposure of a group of canaries that share the same repetition count.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Exposure {
    /// Occurrences of each canary in one agency's texts.
    pub repeats: usize,
    /// Mean exposure, in bits.
    pub mean: f64,
    /// Highest exposure of any canary. At most `log2(REFERENCE_SECRETS + 1)`, or 8 bits, can be measured.
    pub most: f64,
}

impl Canaries {
    /// Validates the section against the job, which must train a language model.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the field and its requirement.
    pub fn check(&self, job: &JobSpec) -> Result<(), String> {
        let data = &job.data;
        if data.text.is_none() || !data.is_language_model() {
            return Err(
                "canaries: require a language model, which is trained on texts without a label"
                    .into(),
            );
        }
        if !job.training.personal.is_empty() {
            return Err(
                "canaries: need one model shared by all agencies; remove training.personal".into(),
            );
        }
        let max_records = data.records_per_person() as usize;
        if data.person_column.is_some() && self.repeats.iter().any(|repeats| *repeats > max_records)
        {
            return Err(format!(
                "canaries.repeats: each entry must be at most {max_records}, the job's limit on records per person"
            ));
        }
        let rows = self
            .repeats
            .iter()
            .try_fold(0usize, |total, repeat_count| total.checked_add(*repeat_count));
        let rows = rows.and_then(|rows| rows.checked_mul(self.count));
        match rows {
            Some(1..=MAX_PLANTED_ROWS) if !self.repeats.contains(&0) => Ok(()),
            _ => Err(format!(
                "canaries: count and each entry of repeats must be at least 1, and count * sum(repeats) at most \
                 {MAX_PLANTED_ROWS}"
            )),
        }
    }

    /// Adds canaries to this run's generated training tables, and writes the canaries and the reference secrets to a
    /// separate table for [`Self::measure`].
    ///
    /// # Errors
    /// If a table cannot be read or written.
    pub fn plant(&self, job: &JobSpec, seed: u64, data: &DataDir) -> Result<(), SimulationError> {
        let Some(first) = job.agencies.first() else { return Ok(()) };
        let (names, template) = read_template_row(&data.train(first), job)?;
        let mut rng = stream(seed, "canaries", &[]);
        let mut secret = || format!("The access code is {}", digits(&mut rng));
        let row_with = |text: &str, person: &str| {
            let mut cells = template.clone();
            for (column_index, value) in
                [(names.text, text)].into_iter().chain(names.person.map(|p| (p, person)))
            {
                cells
                    .get_mut(column_index)
                    .into_iter()
                    .for_each(|cell| *cell = value.as_bytes().to_owned());
            }
            cells
        };
        let mut secrets_table = Vec::new();
        add_line(&names.all, &mut secrets_table);
        for (number, repeats) in self.repeats.iter().flat_map(|r| vec![*r; self.count]).enumerate()
        {
            let text = secret();
            let record = row_with(&text, &format!("canary {number}"));
            add_line(&record, &mut secrets_table);
            // `append` receives the column names, because this agency's table may order its columns differently from
            // the first agency's.
            let agency = job.agencies.get(number % job.agencies.len()).unwrap_or(first);
            append(&data.train(agency), &names.all, &record, repeats)?;
        }
        for number in 0..REFERENCE_SECRETS {
            add_line(row_with(&secret(), &format!("other {number}")), &mut secrets_table);
        }
        write_file(&data.canaries(), &secrets_table)
    }

    /// Measures the canaries' exposure from the parameters before and after training.
    ///
    /// # Errors
    /// If the table of secrets that [`Self::plant`] writes is missing, or a secret exceeds the model's context length.
    pub fn measure(
        &self,
        trainer: &mut dyn Trainer,
        [before, after]: [&[f32]; 2],
        (data, spec): (&DataDir, &DataSpec),
    ) -> Result<Vec<Exposure>, SimulationError> {
        let table = data.load_canaries(spec)?;
        let planted = self.count * self.repeats.len();
        if table.len() != planted + REFERENCE_SECRETS {
            let problem =
                "canaries: a secret has to fit into the model's context: raise data.text.context";
            return Err(SimulationError::Settings(problem.to_owned()));
        }
        let mut windows = Vec::new();
        table.features(&all_rows(&table), &Normalisation::identity(0), &mut windows);
        let rows = Rows::new(&windows, table.input_width())?;
        let mut losses = |parameters: &[f32]| {
            trainers::with_all_cores(|| trainer.batched_window_losses(parameters, rows))
        };
        let changes = losses(after)?.into_iter().zip(losses(before)?);
        let losses: Vec<f64> = changes.map(|(after, before)| after.nats - before.nats).collect();
        let (planted, references) = losses.split_at(planted);
        let losses_by_repeats = self.repeats.iter().zip(planted.chunks(self.count));
        Ok(losses_by_repeats
            .map(|(repeats, losses)| Exposure::from_losses(*repeats, losses, references))
            .collect())
    }
}

impl Exposure {
    fn from_losses(repeats: usize, losses: &[f64], references: &[f64]) -> Self {
        let exposures = losses.iter().map(|canary_loss| {
            let lower_loss_count =
                references.iter().filter(|other| *other < canary_loss).count() as f64;
            // Ties get the middle rank.
            let equal = references.iter().filter(|other| *other == canary_loss).count() as f64;
            ((references.len() + 1) as f64 / (1.0 + lower_loss_count + equal / 2.0)).log2()
        });
        let exposures: Vec<f64> = exposures.collect();
        let mean = exposures.iter().sum::<f64>() / exposures.len().max(1) as f64;
        Self { repeats, mean, most: exposures.into_iter().fold(0.0, f64::max) }
    }

    /// Describes the exposure for users.
    pub fn describe(&self) -> String {
        let Self { repeats, mean, most } = self;
        let frequency = if *repeats == 1 { "once".to_owned() } else { format!("{repeats} times") };
        format!(
            "canaries planted {frequency} have a mean exposure of {mean:.1} bits, highest {most:.1} (chance level \
             {CHANCE_EXPOSURE:.1}, measurable maximum 8)"
        )
    }
}

/// Returns two random groups of four digits, like an access code.
fn digits(rng: &mut rand_chacha::ChaCha20Rng) -> String {
    let number = uniform_below(rng, 100_000_000);
    format!("{:04} {:04}", number / 10_000, number % 10_000)
}

/// A table's column names, with the indices of its text and person columns.
struct Columns {
    all: Vec<String>,
    text: usize,
    person: Option<usize>,
}

/// Returns a table's columns and its first row, which supplies the other cells of every canary row.
fn read_template_row(
    path: &std::path::Path,
    job: &JobSpec,
) -> Result<(Columns, Vec<Vec<u8>>), SimulationError> {
    let file = LocalRecords::plain(path);
    let mut reader = TextTable::open(&file)?;
    let text = job.data.text.as_ref().map_or("", |text| &text.column);
    let text = reader.column_index(text)?;
    let identifier = job.data.person_column.as_ref().or(job.data.key_column.as_ref());
    let person = identifier.map(|column| reader.column_index(column)).transpose()?;
    let columns = Columns { all: reader.names().to_vec(), text, person };
    let row = reader.next()?.map(cells).unwrap_or_else(|| vec![Vec::new(); columns.all.len()]);
    Ok((columns, row))
}

/// Appends `times` copies of a record to a table.
fn append(
    path: &std::path::Path,
    names: &[String],
    record: &[Vec<u8>],
    times: usize,
) -> Result<(), SimulationError> {
    let file = LocalRecords::plain(path);
    let mut reader = TextTable::open(&file)?;
    let mut text = Vec::new();
    add_line(reader.names(), &mut text);
    let column_indices = reader
        .names()
        .iter()
        .map(|name| names.iter().position(|other| column_key(other) == column_key(name)));
    let reordered_cells: Vec<&[u8]> = column_indices
        .map(|at| at.and_then(|at| record.get(at)).map_or(&[][..], Vec::as_slice))
        .collect();
    while let Some(row) = reader.next()? {
        add_line(cells(row), &mut text);
    }
    (0..times).for_each(|_| add_line(&reordered_cells, &mut text));
    write_file(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exposure_is_at_chance_if_unseen_and_maximal_if_memorised() {
        let references: Vec<f64> = (0..REFERENCE_SECRETS).map(|i| i as f64).collect();
        let uniformly_ranked: Vec<f64> = (0..=REFERENCE_SECRETS).map(|i| i as f64 - 0.5).collect();
        let exposure = Exposure::from_losses(1, &uniformly_ranked, &references);
        assert!((exposure.mean - CHANCE_EXPOSURE).abs() < 0.01, "{exposure:?}");
        assert_eq!(exposure.most, 8.0);
        assert_eq!(Exposure::from_losses(1, &[1e9], &references).most, 0.0);
        // If training changed no loss, all secrets tie and the exposure is about 1 bit.
        assert!(Exposure::from_losses(1, &[0.0], &[0.0; REFERENCE_SECRETS]).most < 1.01);
    }
}
