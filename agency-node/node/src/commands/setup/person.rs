//! The step of `tributary node setup` that asks whether a person can have several rows, which decides the privacy unit.

use anyhow::{Context, bail, ensure};
use tributary_catalogue::Codebook;
use tributary_data::source::column_key;
use tributary_messages::{note, say};

use super::Steps;
use super::table::ChosenTable;
use crate::budget_ledger::ProtectedUnit;
use crate::commands::dataset::add::statements;
use crate::commands::dataset::fit::Agreement;
use crate::commands::dataset::{format_detection, unit};
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;

/// The privacy unit of a dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UnitChoice {
    pub(super) unit: ProtectedUnit,
    /// The column that identifies a person, by the name that jobs use.
    pub(super) person: Option<String>,
    /// Whether this run of the set-up has made the choice.
    pub(super) is_new: bool,
}

impl Steps {
    /// Chooses the privacy unit. `described` is the person column that the codebook or the card names, and `columns` are
    /// the columns that it describes. If the operator names another column for the person, the `agreement` gains the
    /// rule that renames that column.
    pub(super) async fn choose_unit(
        &self,
        dir: &DataDir,
        table: &ChosenTable,
        described: Option<&str>,
        columns: &Codebook,
        agreement: &mut Agreement,
    ) -> anyhow::Result<UnitChoice> {
        let (name, answers) = (&table.name, &self.answers);
        let current = UnitChoice {
            unit: format_detection::protected_unit(dir, name).await?,
            person: unit::person_column(dir, name).await?,
            is_new: false,
        };
        let lacks_column = current.unit == ProtectedUnit::Person && current.person.is_none();
        let is_unfinished = current.unit == ProtectedUnit::Record
            && self.terminal.is_some()
            && dir.policy(&dir.config()?).is_err();
        let is_open = table.registered.is_none() || lacks_column || is_unfinished;
        let default =
            described.filter(|person| !agreement.absent.iter().any(|name| name == person));
        let proposed = default.or(table.records(&agreement.edits)?.person_of_pattern());
        let check =
            |column: &str| unit::check_person_column(&table.records(&agreement.edits)?, column);
        let answer = match (&answers.person, self.terminal) {
            (Some(column), _) => {
                check(column).context("--person").map(|()| Some(column.clone()))?
            }
            _ if answers.no_person => None,
            _ if !is_open => return Ok(current),
            (None, Some(terminal)) => ask(terminal, proposed.unwrap_or_default(), check)?,
            (None, None) => match (proposed, described) {
                (Some(column), _) => {
                    check(column).context("give --person COLUMN or --no-person")?;
                    Some(column.to_owned())
                }
                (None, Some(column)) if table.folder_purpose().is_some() => bail!(
                    "the column {column} identifies persons, but the folder's pattern names none. Give a --pattern such as \
                     '{{person}}/**/*' if each person has a subfolder, or --no-person if no person has several files"
                ),
                (None, Some(column)) => bail!(
                    "the column {column} identifies persons, but the table has no such column. Give --accept-mapping \
                     if the mapping above names it, --person COLUMN with your name for it, or --no-person if no person \
                     has several rows"
                ),
                (None, None) if lacks_column => return Ok(current),
                (None, None) => {
                    statements::require_person(&table.records(&agreement.edits)?, columns)?;
                    None
                }
            },
        };
        let Some(column) = answer else {
            let unit = if current.unit == ProtectedUnit::Person {
                ProtectedUnit::Record
            } else {
                current.unit
            };
            // Stating the unit again answers the question that `doctor` asks about a dataset of an earlier release.
            let is_asked = dir.storage_unchecked().await?.unasked_units().await?.contains(name);
            return Ok(UnitChoice { unit, person: None, is_new: unit != current.unit || is_asked });
        };
        // All agencies must call the column by the same name.
        let records = table.records(&agreement.edits)?;
        let is_read_from_column = |person: &str| {
            let mut names = records.source_columns(person).into_iter().chain([person.to_owned()]);
            names.any(|name| column_key(&name) == column_key(&column))
        };
        // Without a header, only the records could show that the table has the described column.
        let may_lack_column = default.is_none() || records.columns()?.is_none();
        let person = match described {
            Some(person) if is_read_from_column(person) => person.to_owned(),
            Some(person) if may_lack_column || agreement.edits.sources.contains_key(person) => {
                let sources = records.source_columns(&column);
                let [source] = &sources[..] else {
                    bail!(
                        "the mapping derives {column:?} from several columns: name that rule {person}"
                    );
                };
                agreement.edits.sources.insert(person.to_owned(), source.clone());
                agreement.absent.retain(|name| name != person);
                person.to_owned()
            }
            _ => column,
        };
        if described.is_none() {
            note!(
                "person_column",
                "a query uses only the agencies that call the person column {person:?} too"
            )
            .emit();
        }
        Ok(UnitChoice { unit: ProtectedUnit::Person, person: Some(person), is_new: true })
    }
}

/// Asks for the person column, and returns `None` if nobody has several rows.
fn ask(
    terminal: Terminal,
    default: &str,
    check: impl Fn(&str) -> anyhow::Result<()>,
) -> anyhow::Result<Option<String>> {
    say!(
        "\nThe privacy budget protects either each row or all rows of a person. Jobs that protect rows can reveal a person who has many."
    );
    let question =
        "Can a person have several rows? Type the column that identifies a person, or no";
    // Quotation marks distinguish a column called `no` from the answer.
    let is_keyword = Terminal::parse_yes_or_no(default).is_some();
    let default = if is_keyword { format!("\"{default}\"") } else { default.to_owned() };
    terminal.ask(question, &default, |answer| {
        let keyword = Terminal::parse_yes_or_no(answer);
        if keyword == Some(false) {
            return Ok(None);
        }
        ensure!(keyword.is_none() && !answer.is_empty(), "type the name of the column, or no");
        let column = answer.trim_matches('"');
        check(column).map(|()| Some(column.to_owned()))
    })
}
