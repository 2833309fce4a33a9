//! Decides whether a column holds lists of codes, and asks how they are written where a wrong guess would ruin the labels.
//!
//! Drafts and `model adapt` both decide here.

use std::collections::{HashMap, HashSet};

use tributary_catalogue::CodesCard;
use tributary_decisions::{Ask, Decision, ListAnswers, ListFormat, Question, Topic};
use tributary_job::spec::{CodeSet, DEFAULT_SEPARATORS, ListedCodes};
use tributary_value::matching::fold;

use super::CodeCounts;
use crate::wording::{count_of_rows, quote_texts};

/// The characters at which a code may consist of other codes.
const OTHER_SEPARATORS: [char; 6] = [' ', '/', '+', '&', ':', '-'];

/// A column that no option names is an input only if its average code occurs this often. The phrases of a text do not.
const MIN_ROWS_PER_CODE: u64 = 3;

/// A column of lists can be a category if a few combinations of codes fill nearly all of its cells. A model can learn one
/// combination from this many cells.
const MIN_CELLS_PER_COMBINATION: usize = 8;

/// The limits on how many combinations count as few, in the smallest and in the largest tables.
const FEW_COMBINATIONS: (usize, usize) = (50, 500);

/// Fewer amounts than this may all have a first group of three digits by chance.
const MIN_GROUPED_CELLS: usize = 20;

/// The share of a column's codes or cells that must have a property for the column to have it.
const NEARLY_ALL: f64 = 0.9;

/// What a command knows about a target before it looks at the cells.
#[derive(Debug, Clone, Copy)]
pub struct TargetFacts<'a> {
    /// Whether an option, the card or the model says that the target holds lists.
    pub is_list: bool,
    /// The codes or classes that a public list, the card or the model names.
    pub listed: &'a CodeSet,
    /// The number of empty cells that may be lists without codes.
    pub empty_cells: u64,
    /// Whether all rows belong to agencies that label the target. Otherwise the empty cells cannot all mean "none".
    pub is_labelled_everywhere: bool,
}

/// How a target is read.
#[derive(Debug, Default)]
pub struct TargetReading {
    /// Whether the cells are lists of codes.
    pub is_list: bool,
    /// A warning about its empty cells.
    pub warning: Option<Decision>,
}

impl CodeCounts {
    /// Decides whether a target holds lists, and adds what the user says about them to `answers`. If that changes the target's
    /// format, the column must be counted again.
    ///
    /// # Errors
    /// If the cells may be flags or combinations of codes, and the user does not answer, or if the answers do not fit the cells.
    pub fn settle_target(
        &self,
        facts: TargetFacts<'_>,
        answers: &mut ListAnswers,
        ask: Ask<'_>,
    ) -> Result<TargetReading, String> {
        let name = &self.column;
        let mut is_list = facts.is_list || self.format.is_some() || self.has_lists(facts.listed);
        let doubt = self.format.is_none().then(|| self.find_doubt(is_list, facts.listed)).flatten();
        if let Some((text, format)) = doubt {
            let text = if is_list {
                text
            } else {
                format!("{text} If they are classes, pass --category {name:?} instead.")
            };
            let question = Question {
                text,
                flag: "--list-format",
                choices: vec![format!("{name}={format}"), format!("{name}=codes")],
            };
            let format = if question.answer(ask)? == 0 { format } else { ListFormat::Codes };
            answers.formats.push((name.clone(), format));
            is_list = true;
        }
        // A model that has learned from flags also reads a table that lists its codes.
        let lists_codes = facts.is_list && self.cells.flags == 0;
        if self.format == Some(ListFormat::Flags) && !self.are_flags() && !lists_codes {
            return Err(format!(
                "the cells of the target {name:?} do not all have the same number of yes-or-no flags: correct them, or remove --list-format"
            ));
        }
        if let Some(text) = self.find_mixed_separators(facts.listed) {
            return Err(format!(
                "the target {name:?} has several kinds of separators, so that {} would be one code: write all of its cells with the \
                 same separator, and name it with --list-format",
                quote_texts([text.as_str()].into_iter())
            ));
        }
        let warning = if is_list { self.settle_empty_cells(facts, answers, ask)? } else { None };
        Ok(TargetReading { is_list, warning })
    }

    /// Returns the description of an input that holds lists of codes, or `None` if it holds something else. `is_named` says that
    /// the user has asked to read it as a text. Words such as `site pain` then stay words.
    #[must_use]
    pub fn describe_input(&self, is_named: bool) -> Option<CodesCard> {
        let codes = self.by_frequency();
        let total: u64 = codes.iter().map(|code| code.rows).sum();
        let share = |has: &dyn Fn(&str) -> bool| {
            codes.iter().filter(|code| has(&code.text)).map(|code| code.rows).sum::<u64>() as f64
                / total.max(1) as f64
        };
        let has_digits = share(&|code| code.split_whitespace().all(has_digit)) >= NEARLY_ALL;
        let is_series = share(&|code| code.parse::<f64>().is_ok()) >= NEARLY_ALL
            && (share(&is_numeric_code) < NEARLY_ALL || self.resembles_series());
        // Codes with digits between semicolons are a list, even if each keeps its position.
        let has_separators = self.judged.iter().any(|(_, list)| list.codes(|_| true).len() > 1);
        let is_list = self.has_lists(&CodeSet::default()) || (has_digits && has_separators);
        let is_input = if is_named {
            has_digits || (is_list && self.cells.bracketed == self.cells.labelled)
        } else {
            let has_phrases =
                !has_digits && self.cells.bracketed == 0 && self.has_lists_with_commas();
            // In a cell of fields, such as the transfer `ICU|Home`, the order matters. A category keeps it.
            let has_fields =
                self.cells.bracketed == 0 && self.has_fixed_length() && self.has_few_combinations();
            let do_codes_repeat = total >= MIN_ROWS_PER_CODE * codes.len() as u64;
            is_list && do_codes_repeat && !(is_series || has_phrases || has_fields)
        };
        let single = codes.iter().flat_map(|code| code.text.split_whitespace());
        let dots_matter = CodesCard::differ_only_in_dots(single);
        (is_input && self.cells.unread < self.cells.labelled)
            .then(|| CodesCard { dots_matter, ..CodesCard::default() })
    }

    /// Whether the cells are numbers between separators that could be codes as well as a series of measurements: each has at least
    /// three digits, but the cells repeat values or have a fixed length.
    #[must_use]
    pub fn may_be_series(&self) -> bool {
        let codes = self.by_frequency();
        let are_numeric_codes = codes
            .iter()
            .all(|code| code.text.parse::<f64>().is_ok() && is_numeric_code(&code.text));
        are_numeric_codes
            && self.cells.bracketed == 0
            && !self.judged.is_empty()
            && self.resembles_series()
    }

    /// Whether the cells repeat so often that a model can learn each combination of codes as a category.
    #[must_use]
    pub fn has_few_combinations(&self) -> bool {
        let cells = self.cells.with_several_codes;
        let few = (cells / MIN_CELLS_PER_COMBINATION).clamp(FEW_COMBINATIONS.0, FEW_COMBINATIONS.1);
        let mut counts = Vec::from_iter(self.combinations.values());
        counts.sort_unstable();
        counts.into_iter().rev().take(few).sum::<usize>() as f64 >= NEARLY_ALL * cells as f64
    }

    /// Returns the number of empty cells.
    #[must_use]
    pub fn empty_cells(&self) -> u64 {
        self.cells.empty
    }

    /// Whether the cells are lists: all are in brackets, or most cells with several parts have one that is `listed`, occurs alone,
    /// or occurs in several positions. Classes such as `Burn; chemical` have none.
    fn has_lists(&self, listed: &CodeSet) -> bool {
        let has_commas = self.has_lists_with_commas();
        let lists = self.judged.iter().map(|(cell, list)| (cell, list.codes(|_| !has_commas)));
        let lists = Vec::from_iter(lists.filter(|(_, codes)| codes.len() > 1));
        let mut positions = HashMap::<String, HashSet<usize>>::new();
        for (at, code) in lists.iter().flat_map(|(_, codes)| codes.iter().enumerate()) {
            positions.entry(fold(code)).or_default().insert(at);
        }
        let is_code = |code: &String| {
            listed.find(code).is_some()
                || self.occurs_alone(code)
                || positions.get(&fold(code)).is_some_and(|all| all.len() > 1)
        };
        let is_list = |(cell, codes): &&(&String, Vec<String>)| {
            listed.find(cell).is_none() && codes.iter().any(is_code)
        };
        // Intervals such as `[0, 5]` and `[5, 10]` are classes.
        let is_interval = |(_, list): &(String, ListedCodes)| {
            let numbers: Option<Vec<f64>> =
                list.codes(|_| false).iter().map(|code| code.parse().ok()).collect();
            list.is_bracketed && matches!(numbers.as_deref(), Some([low, high]) if low < high)
        };
        let are_intervals = !self.judged.is_empty()
            && self.judged.iter().all(is_interval)
            && self.cells.without_codes == 0
            && !self.by_frequency().iter().any(|code| self.occurs_alone(&code.text));
        let are_bracketed = self.cells.labelled > 0 && self.cells.bracketed == self.cells.labelled;
        !are_intervals && (are_bracketed || 2 * lists.iter().filter(is_list).count() > lists.len())
    }

    /// Whether the cells resemble series of measurements, which repeat values or nearly always have the same length.
    fn resembles_series(&self) -> bool {
        let lists = Vec::from_iter(self.judged.iter().map(|(_, list)| list.codes(|_| false)));
        let sets =
            lists.iter().filter(|list| HashSet::<&String>::from_iter(*list).len() == list.len());
        (sets.count() as f64) < NEARLY_ALL * lists.len() as f64 || self.has_fixed_length()
    }

    /// Whether no code occurs alone, and nearly all cells have the same number of codes.
    fn has_fixed_length(&self) -> bool {
        let mut lengths = HashMap::<usize, usize>::new();
        for (_, list) in &self.judged {
            *lengths.entry(list.codes(|_| false).len()).or_default() += 1;
        }
        let most = NEARLY_ALL * self.judged.len() as f64;
        let has_single_codes = self.by_frequency().iter().any(|code| self.occurs_alone(&code.text));
        !has_single_codes && lengths.into_values().any(|count| count as f64 >= most)
    }

    /// Returns a text that is one code for the named separator, but has other codes between the default ones.
    fn find_mixed_separators(&self, listed: &CodeSet) -> Option<String> {
        let Some(ListFormat::Separator(_)) = self.format else { return None };
        let is_code = |part: &str| self.occurs_alone(part) || listed.find(part).is_some();
        self.by_frequency().into_iter().map(|code| code.text).find(|text| {
            text.contains(DEFAULT_SEPARATORS)
                && listed.find(text).is_none()
                && text.split(DEFAULT_SEPARATORS).map(str::trim).all(is_code)
        })
    }

    fn are_flags(&self) -> bool {
        self.cells.flags + self.cells.without_codes == self.cells.labelled
            && self.flag_counts.is_some_and(|(fewest, most)| fewest == most && most > 1)
    }

    /// Returns a question about the cells, with the format that they seem to have.
    fn find_doubt(&self, is_list: bool, listed: &CodeSet) -> Option<(String, ListFormat)> {
        let name = &self.column;
        let codes = self.by_frequency();
        if self.are_flags() {
            let example = self
                .judged
                .first()
                .map(|(cell, _)| cell)
                .or(codes.first().map(|code| &code.text))?;
            let text = format!(
                "The cells of the target {name:?} consist of yes-or-no flags, as in {}. Is each position a label of its own?",
                quote_texts([example.as_str()].into_iter())
            );
            return Some((text, ListFormat::Flags));
        }
        let known: HashSet<String> = codes.iter().map(|code| fold(&code.text)).collect();
        let is_code = |part: &str| known.contains(&fold(part)) || listed.find(part).is_some();
        OTHER_SEPARATORS.into_iter().find_map(|separator| {
            let is_combination = |text: &&str| {
                let mut parts = text.split(separator).map(str::trim).filter(|part| !part.is_empty());
                parts.clone().count() > 1 && parts.all(is_code) && listed.find(text).is_none()
            };
            let combined = Vec::from_iter(codes.iter().map(|code| code.text.as_str()).filter(is_combination));
            // Classes such as "North East" beside "North" and "East" are common, so a target of classes needs more evidence.
            let is_doubtful = if is_list {
                !combined.is_empty() && 4 * combined.len() >= codes.len()
            } else {
                combined.len() > 2 && separator != '-' && combined.iter().all(|text| text.split(separator).all(is_lettered_code))
            };
            let text = format!(
                "The target {name:?} has the codes {}, which consist of its other codes. Does {separator:?} separate codes?",
                quote_texts(combined.iter().copied())
            );
            is_doubtful.then_some((text, ListFormat::Separator(separator)))
        })
    }

    /// Asks whether empty cells mean "none", if no cell says so in another way. Returns a warning if nobody answers.
    fn settle_empty_cells(
        &self,
        facts: TargetFacts<'_>,
        answers: &mut ListAnswers,
        ask: Ask<'_>,
    ) -> Result<Option<Decision>, String> {
        let name = &self.column;
        if answers.is_empty_none(name) && !facts.is_labelled_everywhere {
            return Err(format!(
                "some agencies have no label at all in the target {name:?}, and --empty-means-none would teach the model that no code \
                 ever applies there: remove it, and write \"none\" in the cells where that is meant"
            ));
        }
        if answers.is_empty_none(name)
            || facts.empty_cells == 0
            || self.cells.without_codes > 0
            || self.are_flags()
        {
            return Ok(None);
        }
        let finding = format!(
            "The target {name:?} is empty in {}, and no cell says \"none\".",
            count_of_rows(facts.empty_cells)
        );
        let question = Question {
            text: format!(
                "{finding} Does an empty cell mean that no code applies (none), or is the label unknown?"
            ),
            flag: "--empty-means-none",
            choices: ["none", "unknown"].map(str::to_owned).into(),
        };
        let answer = facts.is_labelled_everywhere.then(|| ask(&question)).flatten();
        answers.empty_means_none.extend((answer == Some(0)).then(|| name.clone()));
        let text = format!(
            "{finding} Empty cells are read as missing labels. If they mean that no code applies, write \"none\" there, or all \
             probabilities will be too high."
        );
        let warning = Decision::new(Topic::Classes, name, text).warn_if(true);
        let warning = if facts.is_labelled_everywhere {
            warning.with_option("--empty-means-none", name)
        } else {
            warning
        };
        Ok(answer.is_none().then_some(warning))
    }
}

/// Whether some cells could be lists of three-digit codes as well as numbers with commas between thousands, as `401,250,428`
/// could. Amounts of several sizes would have shorter first groups too, and those from 100,000 to 999,999 are common.
pub fn may_be_grouped_codes<'a>(cells: impl Iterator<Item = &'a str>) -> bool {
    let count_groups = |cell: &str| {
        let is_group =
            |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
        cell.split(',').all(is_group).then(|| cell.split(',').count())
    };
    let Some(counts) = cells.map(count_groups).collect::<Option<Vec<usize>>>() else {
        return false;
    };
    let sizes = HashSet::<&usize>::from_iter(&counts);
    counts.len() >= MIN_GROUPED_CELLS && (sizes.len() > 1 || sizes.iter().any(|size| **size > 2))
}

fn has_digit(word: &str) -> bool {
    word.contains(|character: char| character.is_ascii_digit())
}

/// Whether a number is written as codes usually are, such as 4280 or 1.11. Small, negative and fractional numbers are measurements.
fn is_numeric_code(text: &str) -> bool {
    text.bytes().filter(u8::is_ascii_digit).count() >= 3
        && !text.starts_with("0.")
        && !text.contains('-')
}

/// Whether a text has a letter and a digit, as `R50` does.
fn is_lettered_code(text: &str) -> bool {
    has_digit(text) && text.contains(char::is_alphabetic)
}

#[cfg(test)]
mod tests {
    use tributary_data::source::Row;

    use super::*;

    fn count(cells: &[&str]) -> CodeCounts {
        count_as(cells, None)
    }

    fn count_as(cells: &[&str], format: Option<ListFormat>) -> CodeCounts {
        let (mut counts, mut row) = (CodeCounts::new("c", format), Row::default());
        for (person, cell) in (0..).zip(cells.iter().cycle().take(6 * cells.len())) {
            row.start(person, 1);
            row.set_text(0, cell.as_bytes());
            counts.add(&row, 0, person);
        }
        counts
    }

    fn settle(
        cells: &[&str],
        is_list: bool,
        answer: Option<usize>,
    ) -> Result<(TargetReading, ListAnswers), String> {
        let (counts, mut answers) = (count(cells), ListAnswers::default());
        let facts = TargetFacts {
            is_list,
            listed: &CodeSet::default(),
            empty_cells: counts.empty_cells(),
            is_labelled_everywhere: true,
        };
        Ok((counts.settle_target(facts, &mut answers, &mut |_| answer)?, answers))
    }

    #[test]
    fn lists_are_told_from_classes() {
        let lists: [&[&str]; 5] = [
            &["A, B", "A", "B"],
            &["A;B", "B;C", "C;A"],
            &["{A}", "{A,B}", "{}"],
            &["('A',)", "('A', 'B')"],
            &["A\nB", "B"],
        ];
        for cells in lists {
            assert!(settle(cells, false, None).unwrap().0.is_list, "{cells:?}");
            assert_eq!(count(cells).all_codes()[..2], ["A", "B"], "{cells:?}");
        }
        let classes: [&[&str]; 5] = [
            &["Burn; chemical", "Burn; heat", "Cut"],
            &["Pain, chest", "Pain, back", "Pain"],
            &["[0, 5]", "[5, 10]"],
            &["North", "East", "West", "South", "North East", "North West", "South East"],
            &["4.1", "4.10", "4.2"],
        ];
        for cells in classes {
            assert!(!settle(cells, false, None).unwrap().0.is_list, "{cells:?}");
        }
    }

    #[test]
    fn flags_and_combined_codes_need_an_answer() {
        let cases: [(&[&str], bool, &str); 3] = [
            (&["[0, 1, 1]", "[1, 0, 0]"], false, "c=flags"),
            (&["A B", "A", "B"], true, "c=spaces"),
            (&["R1/R2", "R2/R3", "R1/R3", "R1", "R2", "R3"], false, "c=/"),
        ];
        for (cells, is_list, option) in cases {
            let error = settle(cells, is_list, None).unwrap_err();
            assert!(error.contains(&format!("--list-format {option:?}")), "{error}");
            let (reading, answers) = settle(cells, is_list, Some(0)).unwrap();
            assert!(
                reading.is_list
                    && answers == ListAnswers::parse(&[option.to_owned()], &[]).unwrap()
            );
        }
    }

    #[test]
    fn empty_cells_stay_missing_unless_the_user_says_otherwise() {
        let cells = ["A;B", "A", ""];
        let (reading, answers) = settle(&cells, false, None).unwrap();
        assert!(
            reading.warning.unwrap().text.contains("is empty in 6 rows")
                && !answers.is_empty_none("c")
        );
        assert!(settle(&cells, false, Some(0)).unwrap().1.is_empty_none("c"));
        assert!(settle(&["A;B", "A", "", "none"], false, None).unwrap().0.warning.is_none());
    }

    #[test]
    fn a_second_separator_is_found_unless_it_belongs_to_a_code() {
        let find = |cells: &[&str]| {
            let counts = count_as(cells, Some(ListFormat::Separator(' ')));
            counts.find_mixed_separators(&CodeSet::default())
        };
        assert_eq!(find(&["A", "B", "A B", "A;B"]).unwrap(), "A;B");
        assert_eq!(find(&["A", "B", "A B", "A;x"]), None);
    }

    #[test]
    fn combinations_are_few_if_they_repeat() {
        let cells = Vec::from_iter((0..81).map(|at| format!("A{};B{}", at / 9, at % 9)));
        let cells = Vec::from_iter(cells.iter().map(String::as_str));
        assert!(!count(&cells).has_few_combinations());
        assert!(count(&cells.repeat(2)).has_few_combinations());
    }

    #[test]
    fn the_order_of_the_rows_does_not_decide_whether_combinations_are_few() {
        let combinations = |range: std::ops::Range<usize>| range.map(|at| format!("A{at};B"));
        let common = Vec::from_iter(combinations(0..20).cycle().take(4000));
        for (rare_combinations, are_few) in [(400, true), (2000, false)] {
            let rare = Vec::from_iter(combinations(20..20 + rare_combinations));
            for parts in [[&common, &rare], [&rare, &common]] {
                let cells = Vec::from_iter(parts.into_iter().flatten().map(String::as_str));
                assert_eq!(count(&cells).has_few_combinations(), are_few, "{rare_combinations}");
            }
        }
    }

    #[test]
    fn inputs_are_codes_unless_they_are_texts_or_series() {
        let dots = |cells: &[&str], is_named| {
            count(cells).describe_input(is_named).map(|card| card.dots_matter)
        };
        assert_eq!(dots(&["I10;E11.9", "E11.9;J20", "E119"], false), Some(false));
        assert_eq!(dots(&["1.11;11.1", "11.1"], false), Some(true));
        assert_eq!(dots(&["I10 E11.9", "J20"], true), Some(false));
        assert_eq!(dots(&["ICU|Home", "Home|ICU", "ICU|Ward"], false), None);
        assert_eq!(dots(&["[4280, 250]", "[250]", "[250, 401, 4280]"], false), Some(false));
        for series in
            [["[120, 130]", "[130, 120]"], ["[1, 2, 3]", "[2]"], ["[0.25, -1.25]", "[0.25]"]]
        {
            assert_eq!(dots(&series, false), None, "{series:?}");
        }
        for is_named in [false, true] {
            assert_eq!(
                dots(&["fever, then a rash", "then a rash, fever", "fever"], is_named),
                None
            );
        }
    }
}
