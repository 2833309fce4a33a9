//! Finds where the agencies' cards contradict each other about a column, and words the warnings for researchers.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::analyses::Analysis;
use tributary_job::analyses::subgroups::Subgroups;
use tributary_job::query::QuerySpec;
use tributary_value::terminal::printable;
use tributary_value::time_unit::seconds_in;

use super::Columns;
use super::column_type::{ColumnType, list_numbers, list_values};
use super::merged::{Description, Levels, MergedColumn};

/// Maximum number of agencies, values or variants in one list of a warning.
const MAX_NAMED: usize = 5;

/// Maximum length of the proposed lists that are compared. Agencies share few of their many counties or products.
const MAX_COMPARED_PROPOSED_VALUES: usize = 12;

/// In a longer list, a single differing value is probably a rare level rather than another word for a level.
const MAX_RENAMED_LIST: usize = 6;

/// A point on which the cards of a dataset differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disagreement {
    /// The column concerned.
    pub column: String,
    /// What the cards differ about.
    pub subject: Subject,
    /// The warning, on one line, with the agencies concerned and the remedy.
    pub text: String,
}

/// What cards differ about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// Whether the column holds numbers, dates or text.
    Type,
    /// The listed values.
    Values,
    /// The listed values, where those of one agency are codes or abbreviations of another's.
    Spellings,
    /// The value for which a code stands.
    Codes,
    /// The number for which a text such as `90+` stands.
    CodedNumbers,
    /// The value that is the event.
    Event,
    /// The first level.
    Reference,
    /// The unit of measurement.
    Unit,
    /// Whether dates have a time of day.
    TimeOfDay,
    /// The column that identifies a person.
    Person,
}

impl Columns {
    /// Returns the points on which the cards differ about these columns, and about the person column.
    pub fn disagreements<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Vec<Disagreement> {
        let mut seen = BTreeSet::new();
        let columns = names.into_iter().filter_map(|name| self.find(name));
        let columns = columns.filter(|column| seen.insert(column.name()));
        columns.flat_map(compare_cards).chain(self.compare_persons()).collect()
    }

    /// Returns a warning for each disagreement that can affect the answer to a query or an analysis.
    #[must_use]
    pub fn warnings(&self, query: &QuerySpec) -> Vec<String> {
        let affects_answer = |Disagreement { column, subject, .. }: &Disagreement| match (
            subject,
            &query.analysis,
        ) {
            (
                Subject::Reference,
                Some(Analysis::Regression(model) | Analysis::Subgroups(Subgroups { model, .. })),
            ) => {
                let inputs = model.inputs.iter().filter(|input| !input.levels.is_empty());
                inputs.map(|input| &input.quantity.column).any(|name| name == column)
            }
            (
                Subject::Event,
                Some(
                    Analysis::Regression(_)
                    | Analysis::Subgroups(_)
                    | Analysis::Survival(_)
                    | Analysis::Rates(_),
                ),
            ) => true,
            (Subject::Reference | Subject::Event, _) => false,
            _ => true,
        };
        let disagreements = self.disagreements(query.sources()).into_iter();
        disagreements.filter(affects_answer).map(|disagreement| disagreement.text).collect()
    }

    /// Returns those of [`Self::warnings`] that make the result wrong: units that differ, and other spellings of a column whose
    /// values the result does not show side by side.
    #[must_use]
    pub fn doubts(&self, query: &QuerySpec) -> Vec<String> {
        let is_shown = |name: &str| match &query.analysis {
            _ if query.tests_column(name) => false,
            None => query.groups.iter().any(|key| key.column() == name),
            Some(Analysis::Summary(_) | Analysis::Marginals(_)) => true,
            Some(_) => false,
        };
        let is_doubt = |Disagreement { column, subject, .. }: &Disagreement| {
            *subject == Subject::Unit || (*subject == Subject::Spellings && !is_shown(column))
        };
        let disagreements = self.disagreements(query.sources()).into_iter();
        disagreements.filter(is_doubt).map(|disagreement| disagreement.text).collect()
    }

    fn compare_persons(&self) -> Option<Disagreement> {
        let column = self.persons.values().next().filter(|_| self.person().is_none())?;
        let variants = self.persons.iter().map(|(agency, name)| (agency.as_str(), name.clone()));
        let text = format!(
            "The agencies' cards name different person columns: {}. An agency can rename its column with a column mapping",
            describe_variants(variants)?
        );
        Some(Disagreement {
            column: column.clone(),
            subject: Subject::Person,
            text: printable(&text),
        })
    }
}

fn compare_cards(column: &MergedColumn) -> Vec<Disagreement> {
    if column.descriptions.iter().all(|own| own.card == *column.card()) {
        return Vec::new();
    }
    let levels = Levels::new(column.card());
    let lists = list_levels(column, &levels);
    let values = compare_values(column, &lists);
    let reference = if values.is_none() { compare_references(column, &lists) } else { None };
    let texts = [
        (Subject::Type, compare_types(column)),
        (
            if are_codes_of_each_other(&lists) { Subject::Spellings } else { Subject::Values },
            values,
        ),
        (Subject::Codes, compare_codes(column, &levels)),
        (Subject::CodedNumbers, compare_coded_numbers(column)),
        (Subject::Event, compare_events(column, &levels)),
        (Subject::Reference, reference),
        (Subject::Unit, compare_units(column)),
        (Subject::TimeOfDay, compare_times_of_day(column)),
    ];
    let disagreement = |(subject, text): (Subject, Option<String>)| {
        Some(Disagreement { column: column.name().to_owned(), subject, text: printable(&text?) })
    };
    texts.into_iter().filter_map(disagreement).collect()
}

/// The levels that one agency lists, in its order and in the spelling of the merged column.
struct ListedLevels<'a> {
    agency: &'a str,
    levels: Vec<String>,
}

fn list_levels<'a>(column: &'a MergedColumn, levels: &Levels) -> Vec<ListedLevels<'a>> {
    // Two-valued codes are often described by their bounds alone, as 0 to 1 or as 1 to 2.
    let bounds_as_pair = |own: &Description| {
        let number = own.card.number.as_ref().filter(|number| number.values.is_empty())?;
        let is_pair = matches!((number.min, number.max), (0.0, 1.0) | (1.0, 2.0));
        is_pair.then(|| vec![number.min, number.max])
    };
    let numbers =
        |own: &Description| bounds_as_pair(own).unwrap_or_else(|| list_numbers(&own.card));
    let are_pairs = column.fitting().all(|own| numbers(own).len() == 2);
    let list = |own: &Description| -> Vec<String> {
        match column.majority {
            ColumnType::Numbers if are_pairs => numbers(own).iter().map(f64::to_string).collect(),
            ColumnType::Numbers => list_numbers(&own.card).iter().map(f64::to_string).collect(),
            ColumnType::Days => Vec::new(),
            _ => {
                let values = list_values(&own.card).into_iter();
                values.map(|value| levels.find(&value).unwrap_or(&value).to_owned()).collect()
            }
        }
    };
    let lists = column.fitting().map(|own| ListedLevels { agency: &own.agency, levels: list(own) });
    lists.filter(|list| !list.levels.is_empty()).collect()
}

fn compare_values(column: &MergedColumn, lists: &[ListedLevels<'_>]) -> Option<String> {
    let sets: Vec<BTreeSet<&str>> =
        lists.iter().map(|list| list.levels.iter().map(String::as_str).collect()).collect();
    let are_equal = sets.iter().all(|set| Some(set) == sets.first());
    if are_equal || (column.is_proposed() && !suggest_other_spellings(column, &sets)) {
        return None;
    }
    let mut agencies_by_level: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for ListedLevels { agency, levels } in lists {
        levels
            .iter()
            .for_each(|level| _ = agencies_by_level.entry(level).or_default().insert(agency));
    }
    let mut levels_by_agencies: BTreeMap<BTreeSet<&str>, Vec<String>> = BTreeMap::new();
    for (level, agencies) in agencies_by_level.into_iter().filter(|(_, at)| at.len() < lists.len())
    {
        levels_by_agencies.entry(agencies).or_default().push(format!("{level:?}"));
    }
    let mut groups: Vec<_> = levels_by_agencies.into_iter().collect();
    groups.sort_by_key(|(agencies, _)| agencies.len());
    let clauses = groups.iter().map(|(agencies, levels)| {
        let levels = join_some(levels, ", ");
        if 2 * agencies.len() <= lists.len() {
            return format!("{levels} only at {}", join_some(agencies, ", "));
        }
        let others =
            lists.iter().map(|list| list.agency).filter(|agency| !agencies.contains(agency));
        format!("{levels} not at {}", join_some(others, ", "))
    });
    let source = if column.is_proposed() { "tables" } else { "cards" };
    let remedy = if column.is_proposed() {
        "`codes` on a card beside its table"
    } else {
        "a column mapping"
    };
    Some(format!(
        "{} has different values in the agencies' {source}: {}. If some of them mean the same, a filter, group or \
         model counts them separately. An agency can translate its values with {remedy}",
        column.name(),
        join_some(clauses, "; ")
    ))
}

/// Whether lists that were read from the rows differ as `F, M` does from `female, male`, or `0, 1` from `1, 2`. An
/// agency that merely has no row with some value is no reason for a warning, and neither are values that vary
/// from agency to agency, as regions do.
fn suggest_other_spellings(column: &MergedColumn, sets: &[BTreeSet<&str>]) -> bool {
    if column.majority == ColumnType::Numbers {
        return are_shifted_pairs(sets);
    }
    // Lists that overlap and all differ are samples of many rare values.
    let are_samples = sets.len() > 2 && sets.iter().collect::<BTreeSet<_>>().len() == sets.len();
    let differ = |a: &BTreeSet<&str>, b: &BTreeSet<&str>| {
        let shared = a.intersection(b).count();
        a.len().min(b.len()) - shared > shared.max(1) && !(are_samples && shared > 1)
    };
    // A code or an abbreviation is recognisable. Among three or more agencies, other words count only if two of them
    // agree, or if all lists are equally long.
    let agree =
        |a: &BTreeSet<&str>, b: &BTreeSet<&str>| a.intersection(b).count() > 1 && !differ(a, b);
    let is_common = |a: &BTreeSet<&str>| sets.iter().filter(|&b| agree(a, b)).count() > 1;
    let are_equally_long =
        sets.iter().all(|set| Some(set.len()) == sets.first().map(BTreeSet::len));
    let are_spellings = |a: &BTreeSet<&str>, b: &BTreeSet<&str>| {
        sets.len() == 2
            || are_equally_long
            || abbreviates(a, b)
            || (is_common(a) && a.len().abs_diff(b.len()) <= 1)
    };
    let short = || sets.iter().filter(|set| set.len() <= MAX_COMPARED_PROPOSED_VALUES);
    // One agency has a word of its own in place of one that all the others have, as Caucasian for White.
    let renames_one = |a: &BTreeSet<&str>| {
        let others: Vec<&BTreeSet<&str>> = sets.iter().filter(|&b| b != a).collect();
        let is_renamed = |b: &BTreeSet<&str>| b.len() == a.len() && a.difference(b).count() == 1;
        (2..=MAX_RENAMED_LIST).contains(&a.len())
            && sets.len() > 2
            && others.len() + 1 == sets.len()
            && others
                .first()
                .is_some_and(|first| is_renamed(first) && others.iter().all(|b| b == first))
    };
    // Values that one agency has side by side are not spellings of each other.
    let coexist = |a: &BTreeSet<&str>, b: &BTreeSet<&str>| {
        sets.iter().any(|set| {
            a.difference(b).any(|value| set.contains(value))
                && b.difference(a).any(|value| set.contains(value))
        })
    };
    short().any(|a| {
        renames_one(a) || short().any(|b| differ(a, b) && are_spellings(a, b) && !coexist(a, b))
    })
}

/// Whether some agencies write 0 and 1, and the others 1 and 2.
fn are_shifted_pairs(sets: &[BTreeSet<&str>]) -> bool {
    let has = |pair: [&str; 2]| sets.iter().any(|set| set.iter().copied().eq(pair));
    has(["0", "1"]) && has(["1", "2"]) && sets.iter().all(|set| set.len() <= 2)
}

/// Whether `short` has numbers where `long` has words, or only beginnings of its words.
fn abbreviates(short: &BTreeSet<&str>, long: &BTreeSet<&str>) -> bool {
    let is_numeric = |set: &BTreeSet<&str>| set.iter().all(|value| value.parse::<f64>().is_ok());
    let begins = |start: &str, word: &str| word.to_lowercase().starts_with(&start.to_lowercase());
    (is_numeric(short) && !is_numeric(long))
        || short.iter().all(|start| long.iter().any(|word| begins(start, word)))
}

/// Whether two agencies share no value, and one has codes or abbreviations of the other's few values.
fn are_codes_of_each_other(lists: &[ListedLevels<'_>]) -> bool {
    let sets: Vec<BTreeSet<&str>> =
        lists.iter().map(|list| list.levels.iter().map(String::as_str).collect()).collect();
    let few = || sets.iter().filter(|set| set.len() <= MAX_COMPARED_PROPOSED_VALUES);
    are_shifted_pairs(&sets) || few().any(|a| few().any(|b| a.is_disjoint(b) && abbreviates(a, b)))
}

fn compare_types(column: &MergedColumn) -> Option<String> {
    let typed = column.descriptions.iter().filter(|own| own.column_type != ColumnType::Unknown);
    let variants = typed.map(|own| {
        let read_as =
            if own.column_type.fits(column.majority) { column.majority } else { own.column_type };
        (own.agency.as_str(), read_as.label().to_owned())
    });
    Some(format!(
        "{} has different types: it holds {}. An agency can convert its column with a column mapping",
        column.name(),
        describe_variants(variants)?
    ))
}

fn compare_codes(column: &MergedColumn, levels: &Levels) -> Option<String> {
    let mut meanings: BTreeMap<&str, Vec<(&str, String)>> = BTreeMap::new();
    for own in column.fitting() {
        for (level, code) in levels.find_codes(&own.card) {
            meanings.entry(code).or_default().push((&own.agency, format!("{level:?}")));
        }
    }
    let (code, variants) = meanings
        .into_iter()
        .find_map(|(code, meanings)| Some((code, describe_variants(meanings)?)))?;
    Some(format!(
        "{} has different codes in the agencies' cards: {code} stands for {variants}. Each agency's rows are read with \
         its own codes; ask the contacts on the cards whether these are right",
        column.name()
    ))
}

fn compare_coded_numbers(column: &MergedColumn) -> Option<String> {
    let mut meanings: BTreeMap<&str, Vec<(&str, String)>> = BTreeMap::new();
    for own in column.fitting() {
        for (text, number) in own.card.number.iter().flat_map(|number| &number.coded) {
            meanings.entry(text).or_default().push((&own.agency, number.to_string()));
        }
    }
    let (text, variants) = meanings
        .into_iter()
        .find_map(|(text, meanings)| Some((text, describe_variants(meanings)?)))?;
    Some(format!(
        "{} has different coded numbers in the agencies' cards: {text:?} stands for {variants}. Each agency's rows are \
         read with its own number",
        column.name()
    ))
}

fn compare_events(column: &MergedColumn, levels: &Levels) -> Option<String> {
    let variants = column.fitting().filter_map(|own| {
        Some((own.agency.as_str(), format!("{:?}", levels.find_event(&own.card)?)))
    });
    Some(format!(
        "{} has different events in the agencies' cards: {}. None of these statements is used, and one value is the \
         event at all agencies; ask the contacts on the cards whether the values mean the same everywhere",
        column.name(),
        describe_variants(variants)?
    ))
}

fn compare_references(column: &MergedColumn, lists: &[ListedLevels<'_>]) -> Option<String> {
    let category = column.card().category.as_ref().filter(|_| !column.is_proposed())?;
    // The reference level of a boolean is always `false`.
    let is_boolean = category.values.iter().all(|value| value == "true" || value == "false");
    let reference = category.values.first().filter(|_| !is_boolean)?;
    let variants =
        lists.iter().filter_map(|list| Some((list.agency, format!("{:?}", list.levels.first()?))));
    Some(format!(
        "{} has different reference levels in the agencies' cards: {}. The default is {reference:?}, and may change if \
         other agencies take part",
        column.name(),
        describe_variants(variants)?
    ))
}

fn compare_units(column: &MergedColumn) -> Option<String> {
    let fitting = Vec::from_iter(column.fitting());
    let units = fitting.iter().filter_map(|own| {
        let unit = own.card.number.as_ref()?.unit.trim();
        (!unit.is_empty()).then(|| (own.agency.as_str(), unit.to_owned()))
    });
    let meaning = |(_, unit): (&str, String)| seconds_in(&unit).ok_or_else(|| unit.to_lowercase());
    if units.clone().map(meaning).collect::<BTreeSet<_>>().len() < 2 {
        return None;
    }
    Some(format!(
        "{} has inconsistent units: according to the agencies' cards it is {}. The answer uses the numbers \
         unconverted. An agency can convert to the others' unit with a column mapping; each agency's dataset card \
         says whom to contact",
        column.name(),
        describe_variants(units)?
    ))
}

fn compare_times_of_day(column: &MergedColumn) -> Option<String> {
    let variants = column.fitting().filter_map(|own| {
        let kind = if own.card.date.as_ref()?.time { "timestamps" } else { "dates" };
        Some((own.agency.as_str(), kind.to_owned()))
    });
    Some(format!(
        "According to the agencies' cards, {} holds {}. Its time of day is therefore ignored at all agencies, and \
         durations are whole days. It is kept if every card in the result has `time = true`",
        column.name(),
        describe_variants(variants)?
    ))
}

/// Lists what the agencies state, the rarest statement first, as in `s at hp; min at aa, dl`. Returns `None` if they
/// all state the same.
fn describe_variants<'a>(
    statements: impl IntoIterator<Item = (&'a str, String)>,
) -> Option<String> {
    let mut agencies_by_variant: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (agency, variant) in statements {
        agencies_by_variant.entry(variant).or_default().push(agency);
    }
    let mut variants: Vec<(String, Vec<&str>)> = agencies_by_variant.into_iter().collect();
    variants.sort_by_key(|(_, agencies)| agencies.len());
    let describe = |(variant, agencies): &(String, Vec<&str>)| {
        format!("{variant} at {}", join_some(agencies, ", "))
    };
    (variants.len() > 1).then(|| join_some(variants.iter().map(describe), "; "))
}

/// Joins the first `MAX_NAMED` items, and counts the others.
fn join_some<T: AsRef<str>>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    let mut items = items.into_iter();
    let named: Vec<String> =
        items.by_ref().take(MAX_NAMED).map(|item| item.as_ref().to_owned()).collect();
    match items.count() {
        0 => named.join(separator),
        others => format!("{} and {others} more", named.join(separator)),
    }
}
