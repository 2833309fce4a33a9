//! Compares versions of a model with the first of them, on the same records, on which none of them has trained.
//!
//! The versions may read different columns, and be of different families. Nothing is trained, spent or sent.

mod measures;
mod records;
mod report;
mod targets;

use std::path::Path;

use tributary_job::spec::DataSpec;
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::ModelFile;
use tributary_training::scoring::classes::ClassScores;
use tributary_training::scoring::parts::{parts, units};

pub use self::records::Test;
pub use self::report::Report;
use self::report::VersionReport;
use super::models::{read_whole_model, score_model};
use super::{Request, rows};
use crate::classifier::{Adapted, label_warnings};
use crate::error::InferenceError;
use crate::host::Host;

/// Versions that predict the same thing.
pub struct Versions<'a> {
    all: Vec<Version<'a>>,
    request: Request,
}

/// One version, as its file describes it.
struct Version<'a> {
    name: &'a str,
    path: &'a Path,
    model: ModelDescription,
    file: ModelFile,
    adapted: Option<Adapted>,
}

impl<'a> Versions<'a> {
    /// Reads the models, each of which is given by its name and its file.
    ///
    /// # Errors
    /// If there are fewer than two, a file is not a whole model, or the versions predict different things.
    pub fn open(files: &[(&'a str, &'a Path)], request: Request) -> Result<Self, InferenceError> {
        let open = |&(name, path): &(&'a str, &'a Path)| {
            let (model, file, adapted) = read_whole_model(path)?;
            Ok(Version { name, path, model, file, adapted })
        };
        let all: Vec<Version<'a>> =
            files.iter().map(open).collect::<Result<_, InferenceError>>()?;
        let [first, _, ..] = &all[..] else {
            return Err(InferenceError::Settings("name at least two versions".to_owned()));
        };
        targets::check(&all)?;
        let checked = request.check(first.data());
        checked.map_err(|problem| InferenceError::Settings(format!("{} {problem}", first.name)))?;
        Ok(Self { all, request })
    }

    /// Counts the records on which the versions would be compared. `hosts` has one entry for each version.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub fn count_records(
        &self,
        hosts: &[&dyn Host],
        test: &Test<'_>,
    ) -> Result<usize, InferenceError> {
        let readings = records::read(&self.all, hosts, test, &mut Vec::new())?;
        Ok(readings.first().map_or(0, |first| rows::count_records(first.source())))
    }

    /// Scores the versions. `hosts` has one entry for each of them.
    ///
    /// # Errors
    /// If the table lacks a version's columns or has no record that all can score, or a trainer is unavailable.
    pub fn compare(
        &self,
        hosts: &[&dyn Host],
        test: &Test<'_>,
        on_status: &dyn Fn(&str),
    ) -> Result<Report, InferenceError> {
        on_status("reading the records");
        let mut warnings = Vec::new();
        let readings = records::read(&self.all, hosts, test, &mut warnings)?;
        // All versions share the parts of the one that knows most about the records' persons.
        let pairs = || self.all.iter().zip(&readings);
        let lead = pairs().max_by_key(|(_, reading)| reading.table.dataset.persons().is_some());
        let Some((lead, reading)) = lead.filter(|(_, reading)| !reading.rows.is_empty()) else {
            let problem = format!(
                "has no records {} that all versions can score: use --test to name records on which no job has trained",
                test.origin
            );
            return Err(InferenceError::file(test.table, problem));
        };
        let (parts, units) = (parts(lead.data(), reading.source()), units(reading.source()));
        let blanks = readings.iter().map(|one| rows::count_blanks(one.source())).max();
        let (mut scores, mut versions) = (Vec::new(), Vec::new());
        for ((version, reading), host) in pairs().zip(hosts) {
            let Version { name, model, file, adapted, .. } = version;
            on_status(&format!("scoring {name}"));
            let about_labels = label_warnings(model, file, adapted.as_ref());
            warnings.extend(about_labels.iter().map(|warning| format!("{name}: {warning}")));
            let mut trainer = host.create_trainer(model, &reading.assets)?;
            let (own, probabilities) = score_model(
                (version.shared(*host, &reading.assets), adapted.as_ref()),
                trainer.as_mut(),
                (&reading.table, &reading.rows),
                &parts,
            )?;
            let (data, tested) = (version.data(), (reading.source(), &units[..]));
            let review = probabilities
                .map(|all| self.request.derive(data, &all, tested, blanks.unwrap_or_default()));
            versions.push(VersionReport {
                name: (*name).to_owned(),
                review: review.unwrap_or_default(),
                riskiest_tenth: ClassScores::new(&data.label, &own.decisions)
                    .and_then(|scores| scores.riskiest_tenth),
            });
            scores.push(own);
        }
        Ok(Report {
            versions,
            measures: measures::list(&self.all, &scores, &mut warnings),
            records: rows::count_records(reading.source()),
            persons: reading.count_persons(&units),
            origin: test.origin.to_owned(),
            warnings,
        })
    }
}

impl Version<'_> {
    /// Returns the inputs and the label of the model, which an adaptation may have changed.
    fn data(&self) -> &DataSpec {
        self.adapted.as_ref().map_or(&self.model.data, |adapted| &adapted.data)
    }
}
