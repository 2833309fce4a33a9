//! The step of `tributary node setup` for the dataset card, the dataset's public description. The card is published
//! from a file or from answers on the terminal, or is left as a draft.
//!
//! The prompts say which type a column seems to have, but take no bound or value from the records. A draft is never
//! published without the user's confirmation.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use toml::{Table, Value};
use tributary_catalogue::{
    ArrayCard, CategoryCard, Codebook, CodesCard, ColumnCard, DateCard, NumberCard,
};
use tributary_data::DataError;
use tributary_data::source::Row;
use tributary_messages::say;
use tributary_profile::propose_codebook;
use tributary_profile::training::CodeCounts;

use super::Steps;
use super::dataset::AddedDataset;
use super::interview::Interview;
use crate::commands::dataset::card::{self, codebook, descriptions, draft_path};
use crate::commands::dataset::fit::{self, Confirmation};
use crate::commands::support::context::find_dataset;
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::state::storage::DatasetRow;

/// Maximum number of columns to prompt for. Wider tables are described faster in an editor.
const MAX_ASKED_COLUMNS: usize = 40;

/// Number of rows in which lists of codes are sought.
const ROWS_SEARCHED_FOR_LISTS: usize = 50_000;

/// The answer for lists of codes in which the place of a dot distinguishes codes.
const CODES_WITH_DOTS: &str = "codes with dots";

impl Steps {
    /// Returns the ways in which the operator can accept that a table does not fit its card.
    pub(super) fn acceptance(&self) -> card::Acceptance<'_> {
        card::Acceptance { named: &self.answers.accept_misfit, terminal: self.terminal }
    }

    /// Creates a card for a dataset that has none. Publishes `--card` if it is given; otherwise keeps a draft, which is
    /// published only if the user confirms.
    pub(super) async fn publish_or_draft(
        &self,
        dir: &DataDir,
        dataset: &AddedDataset,
    ) -> anyhow::Result<()> {
        let (storage, person) = (dir.storage_unchecked().await?, dataset.person.as_deref());
        let load_row =
            async || anyhow::Ok(find_dataset(&storage.datasets().await?, &dataset.name)?.clone());
        let row = load_row().await?;
        if let Some(file) = &self.answers.card {
            let text = tributary_files::read_text(file)?;
            // A card must name the person column, so that researchers need not know it.
            let added = person
                .filter(|_| Codebook::from_toml(&text).is_ok_and(|card| card.person.is_none()));
            let Some(person) = added else {
                return card::publish(dir, &storage, &row, file, self.acceptance()).await;
            };
            let text = with_person_line(Some(person), text.trim_start_matches('\u{feff}'));
            let published = card::publish_text(dir, &storage, &row, &text, self.acceptance()).await;
            return published.with_context(|| format!("{}: nothing was published", file.display()));
        }
        let draft = draft_path(dir, &row.name);
        if !draft.exists() {
            let mut interview = Interview::open(draft.with_extension("answers"))?;
            let ask = |terminal| prompt_for_card(terminal, &mut interview, &row, person);
            let Some(text) = self.terminal.map(ask).transpose()?.flatten() else {
                let text = with_person_line(person, &card::card_template(&row)?);
                tributary_files::save(&draft, text.as_bytes(), false)?;
                println!("{}: a draft card to fill in; nothing is published yet", draft.display());
                return Ok(());
            };
            tributary_files::save(&draft, text.as_bytes(), false)?;
            interview.finish()?;
        }
        let Some(terminal) = self.terminal else { return Ok(()) };
        let text = tributary_files::read_text(&draft)?;
        if let Ok(described) = Codebook::from_toml(&text) {
            let confirmation = Confirmation::new(self.answers.accept_mapping, self.terminal);
            fit::map_to_card(dir, &row, &described, confirmation).await?;
        }
        say!("\n{text}");
        while terminal.confirm(&format!("Publish {} to all researchers", draft.display()), false)? {
            match card::publish(dir, &storage, &load_row().await?, &draft, self.acceptance()).await
            {
                Ok(()) => break,
                Err(error) => {
                    say!("{error:#}\nCorrect the file in another window, or answer no.")
                }
            }
        }
        Ok(())
    }
}

/// Returns a card's text below a line that names the person column, if there is one.
fn with_person_line(person: Option<&str>, text: &str) -> String {
    let line = person.map(|person| format!("person = {}\n", Value::from(person)));
    line.unwrap_or_default() + text
}

/// Prompts for a card's fields and returns its TOML text, or `None` if the user will write it in an editor.
fn prompt_for_card(
    terminal: Terminal,
    interview: &mut Interview,
    row: &DatasetRow,
    person: Option<&str>,
) -> anyhow::Result<Option<String>> {
    let records = row.records().map_err(anyhow::Error::msg)?;
    let Some(columns) = records.columns()?.filter(|columns| columns.len() <= MAX_ASKED_COLUMNS)
    else {
        return Ok(None);
    };
    say!(
        "\nThe card tells researchers what {} holds. Queries can use only the columns that the card lists.",
        row.name
    );
    if !terminal.confirm("Describe the dataset now", true)? {
        return Ok(None);
    }
    let mut ask_required = |question: &str| {
        interview.ask(terminal, question, |answer| {
            ensure!(!answer.is_empty(), "this field is required");
            Ok(Value::from(answer))
        })
    };
    let mut card =
        table([("title", ask_required("Title")?), ("description", ask_required("Description")?)]);
    let contact = table([
        ("name", ask_required("Contact's name")?),
        ("email", ask_required("Contact's email")?),
    ]);
    say!(
        "With any use but GRU and NRES, every query outside an approved study waits for a data steward."
    );
    let permission = ask_required(
        "Permitted use (GRU = any research, HMB = health research, NRES = no restriction)",
    )?;
    let stated = descriptions::offer_descriptions(Path::new(&row.path), terminal)?;
    say!(
        "For each column give bounds (0..120), dates (2020-01-01..2024-12-31) or values (female, male) from public\n\
         knowledge, never from the records. `text` and `messages` describe texts and conversations, `hidden` forbids the\n\
         column's use, and an empty answer leaves the column off the card. A type in parentheses is a guess from the cells.\n\
         `codes` describes cells that list any number of codes, and `{CODES_WITH_DOTS}` those in which 1.11 is not 11.1.\n\
         For long texts, add the number of characters that few of them exceed, at about 3000 a page: text 12000\n\
         To let researchers use the time of day, as in durations, add `time` to the dates: 2020-01-01..2024-12-31 time"
    );
    let mut described = codebook::with_person(Codebook::default(), person, &records)?;
    let records = records.with_codebook(&stated).last_versions()?;
    let proposals =
        records.open_mapped().and_then(|mut table| propose_codebook(&mut table, &stated, &columns));
    // The types are only hints, so a column that cannot be read does not stop the prompts.
    let (proposed, arrays) = proposals.map(|all| (all.codebook, all.arrays)).unwrap_or_default();
    let lists = records.open_mapped().and_then(|mut table| find_code_lists(&mut table, &proposed));
    let lists = lists.unwrap_or_default();
    for name in columns {
        if described.column(&name).is_some() {
            continue;
        }
        let stated = stated.column(&name).map(|(_, card)| card.clone()).unwrap_or_default();
        let shape = arrays.get(&name).map(|array| &array.shape);
        let hint = match (stated.describe_range(), proposed.column(&name)) {
            (range, _) if !range.is_empty() => {
                format!(" (`file` takes the file's own description: {range})")
            }
            (_, Some((listed, _))) if lists.contains_key(listed) => {
                let answer = if lists[listed].dots_matter { CODES_WITH_DOTS } else { "codes" };
                format!(" (lists of codes: type `{answer}`)")
            }
            (_, Some((_, ColumnCard { number: Some(_), .. }))) => " (numbers)".to_owned(),
            (_, Some((_, ColumnCard { date: Some(_), .. }))) => " (dates)".to_owned(),
            (_, Some((_, ColumnCard { category: Some(_), .. }))) => " (values)".to_owned(),
            (_, Some((_, ColumnCard { characters: Some(_), .. }))) => " (long texts)".to_owned(),
            _ => shape
                .map(|shape| format!(" (arrays of shape {shape:?}: give bounds)"))
                .unwrap_or_default(),
        };
        let question = format!("Column {}{hint}", name.escape_debug());
        let answer =
            interview.ask(terminal, &question, |answer| parse_column_answer(answer, &stated))?;
        let Some(mut column) = answer else { continue };
        if let Some(shape) = shape
            && let Some(NumberCard { min, max, .. }) = column.number.take()
        {
            column.array = Some(ArrayCard { shape: shape.clone(), min, max });
        }
        described.columns.insert(name, column);
    }
    let terms = table([("permission", permission)]);
    card.extend(table([("contact", contact.into()), ("terms", terms.into())]));
    Ok(Some(codebook::card_text(card, &described)?))
}

/// Returns a description for each of the `proposed` columns that holds lists of codes. It names no code.
fn find_code_lists(
    table: &mut dyn tributary_data::source::Table,
    proposed: &Codebook,
) -> Result<BTreeMap<String, CodesCard>, DataError> {
    let may_be_lists = |card: &ColumnCard| {
        let is_short_text = !card.has_type() && card.characters.is_none();
        card.category.is_some() || card.number.is_some() || is_short_text
    };
    let candidates = proposed.columns.iter().filter(|(_, card)| may_be_lists(card));
    let names = Vec::from_iter(candidates.map(|(name, _)| name.clone()));
    let mut counts = Vec::from_iter(names.iter().map(|name| CodeCounts::new(name, None)));
    table.select(&names)?;
    let mut row = Row::default();
    for _ in 0..ROWS_SEARCHED_FOR_LISTS {
        if !table.next(&mut row)? {
            break;
        }
        for (at, counts) in counts.iter_mut().enumerate().filter(|_| row.defect().is_none()) {
            // Persons matter only to the codes that a job lists.
            counts.add(&row, at, 0);
        }
    }
    let describe =
        |counts: &CodeCounts| Some((counts.column.clone(), counts.describe_input(false)?));
    Ok(counts.iter().filter_map(describe).collect())
}

/// Parses an answer into the column's description. An empty answer gives `None`, which omits the column.
/// `stated` is what the card beside the table says about the column.
fn parse_column_answer(answer: &str, stated: &ColumnCard) -> anyhow::Result<Option<ColumnCard>> {
    let (about, missing) = (stated.about.clone(), stated.missing.clone());
    let mut column = ColumnCard { about, missing, ..ColumnCard::default() };
    if answer.is_empty() {
        return Ok(None);
    } else if answer == "hidden" {
        column = codebook::hidden();
    } else if matches!(answer, "codes" | CODES_WITH_DOTS) {
        let dots_matter = answer == CODES_WITH_DOTS;
        column.codes = Some(CodesCard { dots_matter, ..CodesCard::default() });
    } else if matches!(answer, "text" | "messages") {
        column.messages = answer == "messages";
    } else if let Some((kind @ ("text" | "messages"), length)) = answer.split_once(' ')
        && let Ok(characters) = length.trim().replace(',', "").parse::<u32>()
    {
        (column.messages, column.characters) = (kind == "messages", Some(characters));
    } else if answer == "file" && !stated.describe_range().is_empty() {
        column = stated.clone();
    } else if let Some((min, max)) = answer.split_once("..") {
        let (min, max) = (min.trim(), max.trim());
        if let (Ok(min), Ok(max)) = (min.parse(), max.parse()) {
            column.number = Some(NumberCard::from_bounds(min, max));
        } else {
            let (max, time) =
                max.strip_suffix(" time").map_or((max, false), |day| (day.trim(), true));
            let dates = DateCard { min: min.to_owned(), max: max.to_owned(), time };
            dates.days().context(
                "bounds must be two numbers or dates in ascending order, as in 0..120 or 2020-01-01..2024-12-31",
            )?;
            column.date = Some(dates);
        }
    } else if answer.contains(',') {
        let values = answer.split(',').map(str::trim).filter(|value| !value.is_empty());
        column.category = Some(CategoryCard::from_values(values.map(str::to_owned).collect()));
    } else {
        bail!(
            "give bounds (0..120), dates (2020-01-01..2024-12-31), comma-separated values, `codes`, `text`, `messages`, `hidden`, or nothing"
        );
    }
    Codebook { columns: [("NAME".to_owned(), column.clone())].into(), ..Codebook::default() }
        .check()?;
    Ok(Some(column))
}

fn table<const N: usize>(entries: [(&str, Value); N]) -> Table {
    entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use tributary_data::source::JsonLines;

    use super::*;

    #[test]
    fn lists_of_codes_are_proposed_without_their_codes() {
        let rows = [("I10;E11.9", "1.11;11.1"), ("E11.9;J20", "11.1"), ("I10", "1.11")];
        let line =
            |(dx, items)| format!("{{\"dx\": \"{dx}\", \"items\": \"{items}\", \"sex\": \"f\"}}\n");
        let text = rows.map(line).concat().repeat(20);
        let names = ["dx", "items", "sex"].map(str::to_owned);
        let open = || JsonLines::new(text.as_bytes());
        let proposed = propose_codebook(&mut open(), &Codebook::default(), &names).unwrap();
        let lists = find_code_lists(&mut open(), &proposed.codebook).unwrap();
        let typed = |answer| parse_column_answer(answer, &ColumnCard::default()).unwrap()?.codes;
        assert_eq!(
            names.map(|name| lists.get(&name).cloned()),
            [typed("codes"), typed(CODES_WITH_DOTS), None]
        );
        assert_eq!(lists["dx"], CodesCard::default());
    }

    #[test]
    fn column_answers_parse_and_ambiguous_ones_are_rejected() {
        let stated: ColumnCard =
            toml::from_str("missing = ['9']\ncategory.values = ['a']").unwrap();
        assert_eq!(parse_column_answer("file", &stated).unwrap().as_ref(), Some(&stated));
        assert_eq!(parse_column_answer("0..8", &stated).unwrap().unwrap().missing, ["9"]);
        let parse_column_answer = |answer| parse_column_answer(answer, &ColumnCard::default());
        let section = |text: &str| Some(toml::from_str::<ColumnCard>(text).unwrap());
        assert_eq!(
            parse_column_answer("-1.5 .. 2").unwrap(),
            section("number = { min = -1.5, max = 2.0 }")
        );
        assert_eq!(
            parse_column_answer("a, \"b\"").unwrap(),
            section("category = { values = ['a', '\"b\"'] }")
        );
        assert_eq!(
            parse_column_answer("2020-01-01..2024-12-31").unwrap(),
            section("date = { min = '2020-01-01', max = '2024-12-31' }")
        );
        assert_eq!(
            parse_column_answer("2020-01-01..2024-12-31 time").unwrap(),
            section("date = { min = '2020-01-01', max = '2024-12-31', time = true }")
        );
        assert_eq!(parse_column_answer("hidden").unwrap(), section("hidden = true"));
        assert_eq!(parse_column_answer("text 12,000").unwrap(), section("characters = 12000"));
        assert_eq!(parse_column_answer("").unwrap(), None);
        for ambiguous in
            ["0-120", "9..1", "0..inf", "0,5..1,5", "yes", "a, a", "1/2/2020..3/4/2021"]
        {
            assert!(parse_column_answer(ambiguous).is_err(), "{ambiguous}");
        }
    }
}
