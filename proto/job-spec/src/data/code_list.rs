//! The one parser of cells that list any number of codes, such as `R50.9;R21.0` or `{R50.9,R21.0}`.
//!
//! How a cell is read depends on that cell alone, so that one record cannot change the labels or inputs of another.

use serde_json::Value;
use tributary_value::matching::{ValueIndex, fold, is_missing, parse_bool};

/// The characters that separate the codes of a cell, unless the job or the mapping names another.
pub const DEFAULT_SEPARATORS: [char; 2] = [';', '|'];

/// These always separate codes, because no code contains one.
const LINE_BREAKS: [char; 3] = ['\n', '\r', '\t'];

/// How Python and R write a collection without elements, apart from a pair of brackets.
const EMPTY_COLLECTIONS: [&str; 4] = ["set()", "frozenset()", "character(0)", "integer(0)"];

/// The grammar of a collection, which decides what an element without quotes means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Notation {
    /// `{A,B}`, which quotes an element only where it must.
    PostgreSql,
    /// `c("A", "B")`.
    R,
    /// Square or round brackets, and sets of quoted texts: JSON, Python, NumPy and SQL's `ARRAY`.
    Other,
}

impl Notation {
    fn of(cell: &str) -> Self {
        let mut elements = cell.split(['{', ',']).map(str::trim_start);
        if cell.starts_with("c(") {
            Self::R
        } else if cell.starts_with('{')
            && !elements.any(|element| element.starts_with('\'') || element.starts_with("np."))
        {
            Self::PostgreSql
        } else {
            Self::Other
        }
    }

    /// Whether an element without quotes is missing. Elsewhere `NA` may be sodium or Namibia.
    fn is_null(self, element: &str) -> bool {
        match self {
            Self::PostgreSql => element.eq_ignore_ascii_case("NULL"),
            Self::R => ["NA", "NULL"].contains(&element),
            Self::Other => ["null", "NULL", "None", "nan", "<NA>"].contains(&element),
        }
    }
}

/// The contents of a cell that is not missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedCodes {
    parts: Vec<String>,
    /// Whether a part may consist of several codes between commas.
    may_have_commas: bool,
    /// Whether the cell is in brackets, so that it is a list even if it has one code.
    pub is_bracketed: bool,
    /// What could not be read as a code. A cell with any such text does not show which codes are absent, so it is no label.
    pub unread: Vec<String>,
}

impl ListedCodes {
    /// Parses a cell, or returns `None` if it is missing. The cell may be a list, tuple or set as JSON, PostgreSQL, Python,
    /// NumPy or R write it, or have its codes between separators. The word `none` is a list without codes.
    #[must_use]
    pub fn parse(cell: &[u8], separator: Option<char>) -> Option<Self> {
        let text = String::from_utf8_lossy(cell);
        let text = text.trim();
        if text.eq_ignore_ascii_case("none") {
            return Some(Self::default());
        }
        if text.is_empty() || is_missing(text.as_bytes()) {
            return None;
        }
        let is_separator = |character: char| {
            LINE_BREAKS.contains(&character)
                || separator.map_or(DEFAULT_SEPARATORS.contains(&character), |own| own == character)
        };
        let mut list = match parse_collection(text, &is_separator) {
            Collection::Read(list) => Self { is_bracketed: true, ..list },
            Collection::Damaged => Self { unread: vec![text.to_owned()], ..Self::default() },
            Collection::Absent => {
                let parts = text.split(is_separator).map(str::to_owned).collect();
                Self { parts, may_have_commas: separator.is_none(), ..Self::default() }
            }
        };
        list.parts = tidy(list.parts.iter().map(String::as_str));
        Some(list)
    }

    /// Returns the codes in the cell's order. Outside brackets, commas separate codes too, except in a text for which
    /// `is_one_code` holds, such as the title `Pain, chest`.
    #[must_use]
    pub fn codes(&self, is_one_code: impl Fn(&str) -> bool) -> Vec<String> {
        let split = |part: &String| {
            if self.may_have_commas && part.contains(',') && !is_one_code(part) {
                tidy(part.split(',').map(strip_quotes))
            } else {
                vec![part.clone()]
            }
        };
        self.parts.iter().flat_map(split).collect()
    }

    /// Returns the cell's yes-or-no flags, as in `[0, 1, 1]` or `{f,t,t}`, if it has nothing else.
    #[must_use]
    pub fn flags(&self) -> Option<Vec<bool>> {
        let parts = self.codes(|_| false);
        let flags = parts.iter().flat_map(|part| part.split_whitespace()).map(parse_flag);
        flags.collect::<Option<Vec<bool>>>().filter(|flags| !flags.is_empty())
    }

    /// Writes a cell that [`Self::parse`] reads as these codes and these unread texts.
    #[must_use]
    pub fn format(codes: &[String], unread: &[String]) -> String {
        let unread = (!unread.is_empty()).then(|| Value::from(unread));
        Value::from_iter(codes.iter().map(|code| Value::from(code.as_str())).chain(unread))
            .to_string()
    }
}

/// Finds the codes of a list among listed ones.
#[derive(Debug, Clone, Default)]
pub struct CodeSet {
    codes: Vec<String>,
    index: ValueIndex,
}

impl CodeSet {
    /// Indexes the codes.
    #[must_use]
    pub fn new(codes: &[String]) -> Self {
        let index = ValueIndex::new((0..).zip(codes.iter().map(String::as_str)));
        Self { codes: codes.to_vec(), index }
    }

    /// Returns the position of a code. It matches as a category's value does, so that 810 is the code 0810, except that two
    /// codes with a dot must have the same digits: 4.10 is not 4.1, even if only one of them is listed.
    #[must_use]
    pub fn find(&self, code: &str) -> Option<u32> {
        let at = self.index.find(code.as_bytes())?;
        let listed = self.codes.get(at as usize)?;
        let are_dotted = code.contains('.') && listed.contains('.');
        (!are_dotted || fold(code) == fold(listed)).then_some(at)
    }
}

enum Collection {
    Read(ListedCodes),
    /// The text begins like a collection, but is cut off or is no flat list.
    Damaged,
    /// The text is no collection.
    Absent,
}

fn parse_collection(text: &str, is_separator: &dyn Fn(char) -> bool) -> Collection {
    if EMPTY_COLLECTIONS.contains(&text) {
        return Collection::Read(ListedCodes::default());
    }
    let (notation, text) = (Notation::of(text), strip_constructor(text));
    let (opening, closing) = match text.chars().next() {
        Some('[') => ('[', ']'),
        Some('{') => ('{', '}'),
        Some('(') => ('(', ')'),
        _ => return Collection::Absent,
    };
    if let Some(list) = parse_json(text) {
        return Collection::Read(list);
    }
    let rest = text.get(1..).unwrap_or_default().trim();
    let is_quoted = rest.starts_with(['"', '\'']) || rest.starts_with("np.");
    // A code may begin with brackets of its own, as `[X]Depression` and `(other)` do.
    let closes_early = !is_quoted
        && rest
            .split_once(closing)
            .is_some_and(|(head, tail)| !tail.is_empty() && !head.contains(opening));
    match rest.strip_suffix(closing) {
        _ if closes_early => Collection::Absent,
        Some(inside)
            if opening != '(' || is_quoted || inside.is_empty() || inside.contains(',') =>
        {
            split_elements(inside, notation, is_separator)
                .map_or(Collection::Damaged, Collection::Read)
        }
        None if opening != '(' || is_quoted => Collection::Damaged,
        _ => Collection::Absent,
    }
}

/// Removes what Python, NumPy, R and SQL write around the brackets.
fn strip_constructor(text: &str) -> &str {
    let call = |name: &str| text.strip_prefix(name)?.strip_suffix(')');
    let array = || {
        call("array(").map(|inside| {
            inside.rsplit_once("],").map_or(inside, |(list, _)| &inside[..=list.len()])
        })
    };
    let vector =
        || text.strip_prefix('c').filter(|rest| rest.starts_with('(') && rest.contains(','));
    let sql = || text.strip_prefix("ARRAY").filter(|rest| rest.starts_with('['));
    call("frozenset(").or_else(array).or_else(vector).or_else(sql).unwrap_or(text)
}

/// Reads a JSON list that has a text or a nested value. Numbers are left to [`split_elements`], which keeps 4.10 as it is written.
fn parse_json(text: &str) -> Option<ListedCodes> {
    let elements: Vec<Value> = serde_json::from_str(text).ok()?;
    if elements.iter().any(Value::is_number) || elements.iter().all(Value::is_null) {
        return None;
    }
    let to_text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut list = ListedCodes::default();
    for element in elements {
        match element {
            Value::Null => {}
            Value::Array(nested) => list.unread.extend(nested.into_iter().map(to_text)),
            Value::Object(_) => list.unread.push(to_text(element)),
            _ => list.parts.push(to_text(element)),
        }
    }
    Some(list)
}

/// Splits the inside of a collection. Returns `None` if it is nested or abridged, or has only missing elements.
fn split_elements(
    inside: &str,
    notation: Notation,
    is_separator: &dyn Fn(char) -> bool,
) -> Option<ListedCodes> {
    let ends_element = |character: char| character == ',' || is_separator(character);
    let (mut parts, mut has_nulls, mut rest) = (Vec::new(), false, inside);
    loop {
        rest = rest.trim_start_matches(|next: char| next.is_whitespace() || ends_element(next));
        // NumPy 2 writes the type of each element, as in `np.str_('R50')`.
        let is_in_name = |next: char| next.is_ascii_alphanumeric() || next == '_';
        let typed = rest
            .strip_prefix("np.")
            .and_then(|call| call.trim_start_matches(is_in_name).strip_prefix('('));
        rest = typed.unwrap_or(rest);
        match rest.chars().next() {
            None => break,
            Some('[' | '{' | ':') => return None,
            Some('(') if rest.get(1..)?.starts_with(['"', '\'']) => return None,
            Some('"' | '\'') => {
                let (element, after) = take_quoted(rest)?;
                parts.push(element);
                rest = after;
            }
            Some(_) => {
                let end = rest.find(|next| ends_element(next) || (typed.is_some() && next == ')'));
                let (element, after) = rest.split_at(end.unwrap_or(rest.len()));
                // NumPy separates numbers only by spaces, and abridges a long array with three dots.
                let words = Vec::from_iter(element.split_whitespace());
                if words.contains(&"...") {
                    return None;
                } else if notation.is_null(element.trim()) {
                    has_nulls = true;
                } else if words.iter().all(|word| is_number_or_flag(word)) {
                    parts.extend(words.into_iter().map(str::to_owned));
                } else {
                    parts.push(element.to_owned());
                }
                rest = after;
            }
        }
        if typed.is_some() {
            rest = rest.strip_prefix(')')?;
        }
    }
    (!has_nulls || !parts.is_empty()).then(|| ListedCodes { parts, ..ListedCodes::default() })
}

/// Returns the quoted text at the start of `text`, and what follows it. A backslash protects the next character.
fn take_quoted(text: &str) -> Option<(String, &str)> {
    let (mut characters, mut element) = (text.chars(), String::new());
    let quote = characters.next()?;
    loop {
        match characters.next()? {
            '\\' => element.push(characters.next()?),
            character if character == quote => return Some((element, characters.as_str())),
            character => element.push(character),
        }
    }
}

fn parse_flag(text: &str) -> Option<bool> {
    let number = text.parse::<f64>().ok().filter(|number| [0.0, 1.0].contains(number));
    let letter = ["f", "t"].iter().position(|letter| *letter == text);
    parse_bool(text.as_bytes()).or(number.map(|number| number > 0.0)).or(letter.map(|at| at == 1))
}

fn is_number_or_flag(word: &str) -> bool {
    word.parse::<f64>().is_ok_and(f64::is_finite) || ["True", "False"].contains(&word)
}

fn strip_quotes(code: &str) -> &str {
    let code = code.trim();
    let inside = |quote: char| code.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(code)
}

fn tidy<'a>(codes: impl Iterator<Item = &'a str>) -> Vec<String> {
    codes.map(str::trim).filter(|code| !code.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(cell: &str) -> Option<Vec<String>> {
        let list = ListedCodes::parse(cell.as_bytes(), None)?;
        list.unread.is_empty().then(|| list.codes(|_| false))
    }

    #[test]
    fn every_usual_spelling_gives_the_same_codes() {
        let spellings = [
            "4.10;site pain",
            " 4.10 | site pain;",
            "4.10, site pain",
            "4.10\r\nsite pain",
            "'4.10', 'site pain'",
            r#"["4.10", "site pain"]"#,
            r#"[4.10, null, "site pain"]"#,
            "[4.10, site pain]",
            r#"{4.10,"site pain"}"#,
            r#"{4.10,NULL,"site pain"}"#,
            "('4.10', 'site pain')",
            "{'4.10', 'site pain'}",
            "frozenset({'4.10', 'site pain'})",
            "['4.10'\n 'site pain']",
            "array(['4.10', 'site pain'], dtype=object)",
            "[np.float64(4.10), np.str_('site pain')]",
            r#"c("4.10", "site pain")"#,
            "ARRAY['4.10','site pain']",
        ];
        for cell in spellings {
            assert_eq!(read(cell).unwrap(), ["4.10", "site pain"], "{cell}");
        }
        for cell in ["[1 25]", "[ 1. 25]", "(1, 25)", "{1,25}"] {
            assert_eq!(read(cell).unwrap()[1], "25", "{cell}");
        }
        for cell in ["('a',)", "{a}", "['a']", "a"] {
            assert_eq!(read(cell).unwrap(), ["a"], "{cell}");
        }
    }

    #[test]
    fn an_empty_list_is_neither_missing_nor_unreadable() {
        for cell in
            ["none", "None", "[]", "{}", "()", "set()", "character(0)", "array([], dtype=object)"]
        {
            assert_eq!(read(cell), Some(Vec::new()), "{cell}");
        }
        for cell in ["", " ", "NA", "NULL"] {
            assert_eq!(ListedCodes::parse(cell.as_bytes(), None), None, "{cell}");
        }
        let damaged = [
            r#"["a", "b"#,
            "{a,b",
            "('a'",
            "{{a},{b}}",
            r#"{"a": 1}"#,
            "{NULL}",
            "[null]",
            "[1 2 ... 9]",
        ];
        for cell in damaged.into_iter().chain([r#"[{"code": "a"}]"#, "[('a', 1)]"]) {
            assert!(
                !ListedCodes::parse(cell.as_bytes(), None).unwrap().unread.is_empty(),
                "{cell}"
            );
        }
    }

    #[test]
    fn a_code_keeps_its_own_brackets_commas_and_apostrophes() {
        assert_eq!(read("[X]Depression;Pain [D]").unwrap(), ["[X]Depression", "Pain [D]"]);
        assert_eq!(read("(a) pain;rash (b)").unwrap(), ["(a) pain", "rash (b)"]);
        assert_eq!(read("(other)").unwrap(), ["(other)"]);
        assert_eq!(read(r#"{Crohn's,"pain, \"chest\""}"#).unwrap(), ["Crohn's", "pain, \"chest\""]);
        let list = ListedCodes::parse(b"pain, chest;a,b", None).unwrap();
        assert_eq!(list.codes(|text| text == "pain, chest"), ["pain, chest", "a", "b"]);
        assert_eq!(ListedCodes::parse(b"a,b c", Some(' ')).unwrap().codes(|_| false), ["a,b", "c"]);
    }

    #[test]
    fn a_code_with_a_dot_is_no_number() {
        let set = CodeSet::new(&["4.1", "0810", "R50.9"].map(str::to_owned));
        let found = ["4.1", "4.10", "04.1", "810", "r50.9"].map(|code| set.find(code));
        assert_eq!(found, [Some(0), None, None, Some(1), Some(2)]);
    }

    proptest! {
        #[test]
        fn any_cell_is_read_and_written_back(cell in r#"(np\.|array\(|c\(|\],|[\[\](){}'",;\\ é1a:.]){0,12}"#) {
            if let Some(list) = ListedCodes::parse(cell.as_bytes(), None) {
                let codes = list.codes(|_| false);
                let again = ListedCodes::parse(ListedCodes::format(&codes, &list.unread).as_bytes(), None).unwrap();
                prop_assert_eq!((again.codes(|_| false), again.unread), (codes, list.unread));
            }
        }
    }
}
