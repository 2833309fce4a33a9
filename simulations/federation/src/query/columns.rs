//! Describes the columns that a local command needs: by the cards beside the tables, and otherwise by proposals.
//!
//! The descriptions are then merged as those of real agencies are. This module has no rule about a column's type.

use std::collections::BTreeSet;

use tributary_catalogue::{Codebook, ColumnCard, NumberCard};
use tributary_data::source::column_key;
use tributary_drafting::columns::Columns;
use tributary_job::query::{Column, QuerySpec};
use tributary_profile::conformance::ColumnCounts;
use tributary_profile::wording::quote_texts;
use tributary_profile::{DistinctLimits, Note, NoteTopic, Profile, Proposal, Ranges};

use super::files::{Tables, map_agencies};
use super::survey::ColumnSurvey;
use super::table::{AgencyTable, column_label};
use crate::error::SimulationError;
use crate::tables::site_differences::{self, Cells};
use crate::tables::user_tables::TableFormat;

/// The agencies' values of a column are compared only if no agency has more than this many.
const MAX_COMPARED_VALUES: usize = 50;

/// The columns that a command needs.
pub(super) struct ColumnRequest<'a> {
    pub(super) columns: &'a [String],
    /// The limits on the values that are listed beyond those of a card, or `None` for descriptions that a card can hold.
    pub(super) lists: Option<DistinctLimits>,
    pub(super) settings: &'a TableFormat,
    pub(super) unused_levels: UnusedLevels,
    /// The fewest cells with which a proposal lists a value, if it is written to a synthetic table without any counts.
    pub(super) min_cells: Option<u64>,
}

/// What becomes of the levels that a card lists and no table holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnusedLevels {
    Keep,
    Drop,
}

/// The described columns of all agencies' tables.
#[derive(Debug, Default)]
pub(super) struct Described {
    /// Each agency's row count.
    pub(super) rows: Vec<u64>,
    pub(super) columns: Columns,
    pub(super) ranges: Ranges,
    /// The readings of the proposed columns that the user should check.
    pub(super) proposal_notes: Vec<Note>,
    /// Where a table does not fit its card, or differs from the other agencies' tables.
    pub(super) misfits: Vec<String>,
    /// Remarks on the files and the cards.
    pub(super) remarks: Vec<String>,
}

/// What all agencies' tables hold in one column.
struct Findings {
    /// The counts of each agency whose card describes the column, with that agency's index.
    described: Vec<(usize, ColumnCounts)>,
    /// The indexes of the other agencies, and their merged profile.
    undescribed: Vec<usize>,
    profile: Profile,
    /// The indexes of the agencies whose dates have no time of day.
    without_times: Vec<usize>,
    /// Each agency's sample of cells.
    samples: Vec<Vec<f32>>,
}

impl ColumnRequest<'_> {
    fn limits(&self) -> DistinctLimits {
        self.lists.unwrap_or(DistinctLimits::CARD)
    }
}

impl Described {
    /// Returns the messages that do not question the result.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let notes = self.proposal_notes.iter().filter(|note| !is_warning(note));
        self.remarks.iter().cloned().chain(notes.map(Note::to_string))
    }

    /// Whether a note calls a column a category, although the query converts it to numbers and reports its words.
    pub(super) fn is_superseded(&self, text: &str, spec: &QuerySpec) -> bool {
        let converted = spec.stored_columns().filter(|(name, column)| {
            matches!(column, Column::Number { .. })
                && self.columns.find(name).is_some_and(|found| found.card().category.is_some())
        });
        let converted: Vec<&String> = converted.map(|(name, _)| name).collect();
        self.proposal_notes.iter().any(|note| {
            note.topic == NoteTopic::Type
                && converted.contains(&&note.column)
                && note.to_string() == text
        })
    }

    /// Returns the messages about cells that are altered, left out, or probably not what they seem.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let notes = self.proposal_notes.iter().filter(|note| is_warning(note));
        self.misfits.iter().cloned().chain(notes.map(Note::to_string))
    }
}

impl Tables {
    /// Returns the column that identifies a person according to the cards.
    pub(super) fn person(&self) -> Option<String> {
        self.merge(&self.person_codebooks()).person().map(str::to_owned)
    }

    /// Returns the most rows that one person has: as the cards state it, or else in the column `person` of the tables.
    pub(super) fn find_rows_per_person(&self, person: &str) -> Result<u32, SimulationError> {
        if let Some(stated) = self.merge(&self.person_codebooks()).rows_per_person {
            return Ok(stated);
        }
        let counts = map_agencies(&self.agencies, |table| table.count_persons(person))?;
        Ok(counts.iter().map(|counts| counts.most_rows).fold(1, u32::max))
    }

    /// Returns a test of whether some table's header has a column.
    pub(super) fn column_test(&self) -> impl Fn(&str) -> bool + use<> {
        let names = self.agencies.iter().flat_map(AgencyTable::names);
        let keys: BTreeSet<String> = names.map(|name| column_key(&name)).collect();
        move |name| keys.contains(&column_key(name))
    }

    /// Whether a card describes every column of each table, as the cards of a synthetic folder do.
    pub(super) fn are_fully_described(&self) -> bool {
        self.agencies.iter().all(|table| {
            let names = table.names();
            let is_person = |name: &String| table.codebook().person.as_ref() == Some(name);
            !names.is_empty()
                && names
                    .iter()
                    .all(|name| is_person(name) || table.typed_card(name, &names).is_some())
        })
    }

    /// Scans the tables and describes the requested columns. Later reads of the tables use the detected formats and the
    /// proposed readings.
    ///
    /// # Errors
    /// If a table cannot be read, or its format is ambiguous.
    pub(super) fn describe(
        &mut self,
        request: &ColumnRequest<'_>,
    ) -> Result<Described, SimulationError> {
        request.settings.check_timedeltas(&self.paths(), request.columns)?;
        let headers: Vec<Vec<String>> = self.agencies.iter().map(AgencyTable::names).collect();
        let mut seen = BTreeSet::new();
        let names = request.columns.iter().map(|name| self.spelling(name, &headers));
        let names: Vec<String> = names.filter(|name| seen.insert(name.clone())).collect();
        let (mut described, mut findings) = self.survey(&names, request)?;
        let samples: Vec<_> =
            findings.iter_mut().map(|found| std::mem::take(&mut found.samples)).collect();
        let without_times: Vec<_> =
            findings.iter().map(|found| found.without_times.clone()).collect();
        described.remarks.extend(self.absent_card_columns(&headers));
        let mut codebooks = self.person_codebooks();
        let mut readings: Vec<Codebook> =
            self.agencies.iter().map(|table| table.codebook().clone()).collect();
        let mut proposed = Vec::new();
        let mut written = self.review_written_cards(&names, &headers, request.limits())?;
        for (name, found) in names.iter().zip(findings) {
            let written = written.remove(name);
            let mut cards = self.stated_cards(name, &found, &headers, &mut described.misfits);
            for (card, (_, counts)) in cards.iter().zip(&found.described) {
                described.ranges.add(name, card, counts.range);
            }
            if request.unused_levels == UnusedLevels::Drop
                && found.undescribed.is_empty()
                && written.as_ref().is_none_or(|written| written.is_edited)
            {
                described.remarks.extend(drop_unused_levels(name, &mut cards, &found.described));
            }
            if let Some((written, card)) = written.zip(cards.first()) {
                described.proposal_notes.extend(written.notes);
                described.ranges.add(name, card, written.profile.range(card));
                proposed.push((name, card.clone(), written.profile));
                continue;
            }
            for ((agency, _), card) in found.described.iter().zip(cards) {
                codebooks[*agency].columns.insert(name.clone(), card);
            }
            let Some(proposal) = self.propose(name, &found, &headers, &mut readings) else {
                continue;
            };
            described.proposal_notes.extend(proposal.notes);
            described.ranges.add(name, &proposal.card, found.profile.range(&proposal.card));
            if found.described.is_empty() {
                proposed.push((name, proposal.card, found.profile));
                continue;
            }
            for agency in found.undescribed {
                codebooks[agency].columns.insert(name.clone(), proposal.card.clone());
            }
        }
        described.columns = self.merge(&codebooks);
        for (name, card, profile) in proposed {
            let are_few =
                |lists: &&[Vec<String>]| lists.iter().all(|list| list.len() <= MAX_COMPARED_VALUES);
            let lists = profile.texts_by_table().filter(are_few).unwrap_or_default();
            let agencies = self.agencies.iter().map(|table| table.agency.as_str());
            let card = match (request.min_cells, request.lists) {
                (Some(min_cells), _) => profile.without_rare_values(card, min_cells),
                (None, Some(_)) => profile.add_observations(card),
                (None, None) => card,
            };
            described.columns.add_proposed(name, card, agencies.zip(lists.iter().cloned()));
        }
        for ((name, samples), agencies) in names.iter().zip(samples).zip(without_times) {
            described.misfits.extend(self.absent_times(name, &agencies, &described.columns));
            described.misfits.extend(self.site_difference(name, samples, &described.columns));
        }
        let from_records = names.into_iter().filter(|name| self.is_from_records(name, &headers));
        described.columns.mark_proposed(&from_records.collect::<Vec<_>>());
        let tables = std::mem::take(&mut self.agencies).into_iter().zip(&readings);
        self.agencies = tables.map(|(table, codebook)| table.reading_by(codebook)).collect();
        Ok(described)
    }

    /// Leaves out the agencies that a real federation would not ask, because their cards hide one of `columns` or give it
    /// another type than the others do.
    ///
    /// # Errors
    /// If no agency remains.
    pub(super) fn exclude_misfits(
        &mut self,
        described: &mut Described,
        columns: &[String],
    ) -> Result<(), SimulationError> {
        let is_visible = |name: &&String| {
            described.columns.find(name).is_some_and(|column| !column.card().hidden)
        };
        let (mut kept, mut kept_rows, mut reasons) = (Vec::new(), Vec::new(), Vec::new());
        for (table, rows) in std::mem::take(&mut self.agencies).into_iter().zip(&described.rows) {
            let reason_for =
                |name: &String| described.columns.exclusion_reason(&table.agency, name);
            match columns.iter().filter(is_visible).find_map(reason_for) {
                Some(reason) => reasons.push(format!("{} is left out: {reason}", table.agency)),
                None => {
                    kept.push(table);
                    kept_rows.push(*rows);
                }
            }
        }
        if kept.is_empty() {
            return Err(SimulationError::Data(format!(
                "no agency can answer:\n  {}",
                reasons.join("\n  ")
            )));
        }
        (self.agencies, described.rows) = (kept, kept_rows);
        described.misfits.extend(reasons);
        Ok(())
    }

    /// Merges one codebook for each agency.
    pub(super) fn merge(&self, codebooks: &[Codebook]) -> Columns {
        Columns::merge(self.agencies.iter().map(|table| table.agency.as_str()).zip(codebooks))
    }

    /// Returns each agency's codebook without its columns.
    fn person_codebooks(&self) -> Vec<Codebook> {
        let only_person = |table: &AgencyTable| Codebook {
            person: table.codebook().person.clone(),
            max_records_per_person: table.codebook().max_records_per_person,
            ..Codebook::default()
        };
        self.agencies.iter().map(only_person).collect()
    }

    /// Scans all tables in parallel, and keeps their detected formats.
    fn survey(
        &mut self,
        names: &[String],
        request: &ColumnRequest<'_>,
    ) -> Result<(Described, Vec<Findings>), SimulationError> {
        let surveys = map_agencies(&self.agencies, |table| {
            table.survey(names, request.limits(), request.settings)
        })?;
        let (tables, surveys): (Vec<_>, Vec<_>) = surveys.into_iter().unzip();
        self.agencies = tables;
        let described = Described {
            rows: surveys.iter().map(|survey| survey.rows).collect(),
            remarks: self.agencies.iter().flat_map(|table| table.remarks.clone()).collect(),
            ..Described::default()
        };
        let empty = |_| Findings {
            described: Vec::new(),
            undescribed: Vec::new(),
            profile: Profile::new(request.limits()),
            without_times: Vec::new(),
            samples: Vec::new(),
        };
        let mut findings: Vec<Findings> = names.iter().map(empty).collect();
        for (agency, survey) in surveys.into_iter().enumerate() {
            for (found, sample) in findings.iter_mut().zip(survey.samples) {
                found.samples.push(sample);
            }
            for (found, column) in findings.iter_mut().zip(survey.columns) {
                found.without_times.extend(column.lacks_times().then_some(agency));
                match column {
                    ColumnSurvey::Described(counts) => found.described.push((agency, counts)),
                    ColumnSurvey::Undescribed(profile) => {
                        found.undescribed.push(agency);
                        found.profile.merge(*profile);
                    }
                }
            }
        }
        Ok((described, findings))
    }

    /// Proposes a column's description for the agencies whose cards lack one, if there are any, and adds its rules to the
    /// `readings` of these agencies.
    fn propose(
        &self,
        name: &str,
        found: &Findings,
        headers: &[Vec<String>],
        readings: &mut [Codebook],
    ) -> Option<Proposal> {
        let stated = |agency: usize| self.agencies[agency].stated_card(name, &headers[agency]);
        let first = *found.undescribed.first()?;
        let proposal = found.profile.propose(name);
        for agency in found.undescribed.iter().copied() {
            let listed = stated(agency).map_or(name, |(listed, _)| listed);
            add_reading_rules(
                readings[agency].columns.entry(listed.to_owned()).or_default(),
                &proposal.card,
            );
        }
        Some(proposal.completing(stated(first).map(|(_, card)| card)))
    }

    /// Returns a warning if some agencies lack a column's values or seem to use another unit.
    fn site_difference(
        &self,
        name: &str,
        samples: Vec<Vec<f32>>,
        columns: &Columns,
    ) -> Option<String> {
        let card = columns.find(name)?.card();
        if card.hidden || columns.person() == Some(name) {
            return None;
        }
        // Texts in a numeric column have a warning of their own, and say nothing about its unit.
        let is_numeric = card.number.is_some() && card.category.is_none();
        let cells = self.agencies.iter().zip(samples).map(|(table, mut sample)| {
            sample.retain(|cell| !(is_numeric && cell.is_infinite()));
            Cells::new(&table.agency, sample)
        });
        let difference = site_differences::describe(&cells.collect::<Vec<_>>(), is_numeric)?;
        Some(format!("{}: {difference}", column_label(name)))
    }

    /// Returns a warning if a column of timestamps holds only dates at some `agencies`.
    fn absent_times(&self, name: &str, agencies: &[usize], columns: &Columns) -> Option<String> {
        let has_time = columns.find(name)?.card().date.as_ref()?.time;
        let names: Vec<&str> =
            agencies.iter().map(|at| self.agencies[*at].agency.as_str()).collect();
        (has_time && (1..self.agencies.len()).contains(&names.len())).then(|| {
            format!(
                "{}: no value has a time of day at {}, so all count as midnight there in hours and durations. \
                 Export the times, or use whole days with as.Date()",
                column_label(name),
                names.join(", ")
            )
        })
    }

    /// Returns a remark if cards describe columns that no table has, which may be misspelt.
    fn absent_card_columns(&self, headers: &[Vec<String>]) -> Option<String> {
        let keys: BTreeSet<String> =
            headers.iter().flatten().map(|name| column_key(name)).collect();
        let listed = self.agencies.iter().flat_map(|table| table.codebook().columns.keys());
        let absent: BTreeSet<&str> =
            listed.map(String::as_str).filter(|name| !keys.contains(&column_key(name))).collect();
        // A file without a header may have any column.
        let is_known = !absent.is_empty() && headers.iter().all(|header| !header.is_empty());
        is_known.then(|| {
            format!(
                "the cards describe columns that no table has: {}. Check their spelling",
                quote_texts(absent)
            )
        })
    }

    /// Whether some agency's description of a column was read from its records, now or when its card was written.
    fn is_from_records(&self, name: &str, headers: &[Vec<String>]) -> bool {
        self.agencies.iter().zip(headers).any(|(table, header)| {
            table.typed_card(name, header).is_none()
                || table.file().card().is_some_and(|card| card.is_from_records)
        })
    }

    /// Returns the description of a column on each card that has one, and adds one warning if cells do not fit.
    fn stated_cards(
        &self,
        name: &str,
        found: &Findings,
        headers: &[Vec<String>],
        misfits: &mut Vec<String>,
    ) -> Vec<ColumnCard> {
        let mut cards = Vec::new();
        let mut warning = None;
        let mut others = Vec::new();
        for (agency, counts) in &found.described {
            let table = &self.agencies[*agency];
            let card = table.typed_card(name, &headers[*agency]).cloned().unwrap_or_default();
            let unlisted = quote_texts(counts.spellings.keys().map(String::as_str));
            let unlisted = if unlisted.is_empty() { unlisted } else { format!(" ({unlisted})") };
            let findings = if card.hidden { Vec::new() } else { counts.findings(table.codebook()) };
            let problems =
                Vec::from_iter(findings.into_iter().map(|finding| finding.text)).join("; ");
            if !problems.is_empty() && warning.is_some() {
                others.push(table.agency.as_str());
            } else if !problems.is_empty() {
                let path = table.card_path().display();
                warning = Some(format!(
                    "{}: {problems}{unlisted}. Correct the table or {path}",
                    table.agency
                ));
            }
            cards.push(card);
        }
        if let Some(warning) = warning.as_mut().filter(|_| !others.is_empty()) {
            *warning += &format!(
                ". {name} also has values that do not fit the card at {}",
                others.join(", ")
            );
        }
        misfits.extend(warning);
        cards
    }

    /// Returns a column's name as the first card spells it, or else as the first table does.
    fn spelling(&self, column: &str, headers: &[Vec<String>]) -> String {
        let is_variant = |name: &&str| name.to_lowercase() == column.to_lowercase();
        let header = headers.iter().take(1).flatten().map(String::as_str);
        let in_header =
            header.clone().find(|name| *name == column).or_else(|| header.clone().find(is_variant));
        let in_header = in_header.unwrap_or(column);
        let mut tables = self.agencies.iter().zip(headers);
        let on_card = tables.find_map(|(table, header)| table.stated_card(in_header, header));
        on_card.map(|(name, _)| name).filter(is_variant).unwrap_or(in_header).to_owned()
    }
}

fn is_warning(note: &Note) -> bool {
    matches!(
        note.topic,
        NoteTopic::Limit | NoteTopic::Words | NoteTopic::Sentinel | NoteTopic::Variants
    )
}

/// Adds to a description the parts of a proposal that change how cells are read.
fn add_reading_rules(card: &mut ColumnCard, proposed: &ColumnCard) {
    card.missing.extend(proposed.missing.iter().cloned());
    let coded = proposed.number.as_ref().map(|number| number.coded.clone());
    card.number = coded.map(|coded| NumberCard { coded, ..NumberCard::default() });
}

/// Removes from each agency's card the levels that no table holds, except the event. Returns a remark if there were any.
/// Survey files declare many labels, such as "Refused", that no row has.
fn drop_unused_levels(
    name: &str,
    cards: &mut [ColumnCard],
    counts: &[(usize, ColumnCounts)],
) -> Option<String> {
    let mut used: BTreeSet<String> = BTreeSet::new();
    for (card, (_, counts)) in cards.iter().zip(counts) {
        let values = &card.category.as_ref()?.values;
        used.extend(counts.levels.iter().filter_map(|level| values.get(*level as usize)).cloned());
    }
    if used.is_empty() {
        return None;
    }
    used.extend(cards.iter().filter_map(|card| card.event.clone()));
    let mut unused = BTreeSet::new();
    for category in cards.iter_mut().filter_map(|card| card.category.as_mut()) {
        let mut is_used = category.values.iter().map(|value| used.contains(value));
        category.codes.retain(|_| is_used.next().unwrap_or(false));
        unused.extend(category.values.extract_if(.., |value| !used.contains(value)));
    }
    let levels = quote_texts(unused.iter().map(String::as_str));
    (!unused.is_empty())
        .then(|| format!("no row has these levels of {name}, so they are left out: {levels}"))
}
