//! The pattern that describes a folder, such as `{person}/*.pdf`. Whether a path matches, and what it says about its
//! record, depends on that path alone.

use std::collections::HashSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The column that the placeholder `{person}` fills.
pub const PERSON: &str = "person";

/// The column that the placeholder `{label}` fills.
pub const LABEL: &str = "label";

/// Maximum length of a pattern, which bounds the depth of the matching.
const MAX_BYTES: usize = 1000;

/// The paths of a folder's records, followed by ` !NAME` for each kind of entry that is no record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern {
    text: String,
    records: Vec<Token>,
    exclusions: Vec<Vec<Token>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    /// One of these texts, in any ASCII case.
    OneOf(Vec<String>),
    /// `*`: any part of a name.
    Any,
    /// `**/`: any number of folders.
    Folders,
    /// A non-empty part of a name, which is the cell of this column.
    Placeholder(&'static str),
}

/// The column and the text of each placeholder.
pub(super) type Captures = Vec<(&'static str, String)>;

impl Pattern {
    /// Whether the pattern has the placeholder for [`PERSON`] or [`LABEL`].
    pub fn has(&self, column: &'static str) -> bool {
        self.records.contains(&Token::Placeholder(column))
    }

    /// Returns the part of the pattern that places its placeholders: all but the extension and the exclusions.
    pub fn without_ending(&self) -> &str {
        self.layout().strip_suffix(self.ending().unwrap_or_default()).unwrap_or_default()
    }

    /// Returns the pattern without its exclusions.
    fn layout(&self) -> &str {
        self.text.split(" !").next().unwrap_or_default().trim_end()
    }

    /// Returns the pattern for the same types of files, in any subfolder and with any name.
    pub fn at_any_depth(&self) -> Option<Self> {
        let ending = self.ending().map(|ending| format!(".{ending}")).unwrap_or_default();
        self.text.replacen(self.layout(), &format!("**/*{ending}"), 1).parse().ok()
    }

    /// Returns what follows the last dot of the files' names, such as `png` or `{png,jpg}`, unless that is a wildcard.
    pub(super) fn ending(&self) -> Option<&str> {
        let (_, ending) = self.layout().rsplit_once('.')?;
        matches!(tokenise(ending).as_deref(), Ok([Token::OneOf(_)]))
            .then_some(ending)
            .filter(|ending| !ending.contains('/'))
    }

    /// Matches a relative path. Placeholders take as little as they can.
    pub(super) fn captures(&self, path: &str) -> Option<Captures> {
        match_tokens(&self.records, path, &mut HashSet::new())
    }

    /// Matches a path as if it had the pattern's extension.
    pub(super) fn captures_of_stem(&self, path: &str) -> Option<Captures> {
        let extension = self.ending()?.trim_matches(['{', '}']).split(',').next()?;
        self.captures(&format!("{}.{extension}", path.rsplit_once('.')?.0))
    }

    /// Whether an exclusion matches the whole path, or the name of the file or of one of its folders.
    pub(super) fn excludes(&self, path: &str) -> bool {
        self.exclusions_of(path).next().is_some()
    }

    /// Returns the positions of the exclusions that match a path.
    pub(super) fn exclusions_of(&self, path: &str) -> impl Iterator<Item = usize> {
        self.exclusions.iter().enumerate().filter_map(move |(at, tokens)| {
            path.split('/')
                .chain([path])
                .any(|name| match_tokens(tokens, name, &mut HashSet::new()).is_some())
                .then_some(at)
        })
    }
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.len() > MAX_BYTES {
            return Err(format!("a pattern has at most {MAX_BYTES} bytes: use wildcards"));
        }
        let mut globs = text.split(" !").map(|glob| tokenise(glob.trim_end()));
        let records = globs.next().transpose()?.unwrap_or_default();
        Ok(Self { text: text.to_owned(), records, exclusions: globs.collect::<Result<_, _>>()? })
    }
}

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.text
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn tokenise(glob: &str) -> Result<Vec<Token>, String> {
    if glob.starts_with('!') || glob.split('/').any(|name| ["", ".", ".."].contains(&name)) {
        return Err("a pattern is a path within the folder, such as `{person}/*.pdf` or `{label}/*.png !*.json`".into());
    }
    if glob.ends_with("**") || glob.split('/').any(|name| name != "**" && name.contains("**")) {
        return Err("`**` stands for whole folders, as in `**/*.pdf`".into());
    }
    let (mut tokens, mut rest) = (Vec::new(), glob);
    while !rest.is_empty() {
        let (token, after) = if let Some(after) = rest.strip_prefix("**/") {
            (Token::Folders, after)
        } else if let Some(after) = rest.strip_prefix('*') {
            (Token::Any, after)
        } else if let Some(after) = rest.strip_prefix('{') {
            let (inside, after) =
                after.split_once('}').ok_or("the pattern lacks a closing brace")?;
            (parse_braces(inside)?, after)
        } else {
            let (text, after) = rest.split_at(rest.find(['*', '{']).unwrap_or(rest.len()));
            (Token::OneOf(vec![text.to_owned()]), after)
        };
        match (tokens.last(), &token) {
            (_, Token::Placeholder(name)) if tokens.contains(&token) => {
                return Err(format!("{{{name}}} may occur only once: replace the other with *"));
            }
            (Some(Token::Any | Token::Placeholder(_)), Token::Any | Token::Placeholder(_)) => {
                return Err(
                    "a placeholder needs a separator from a wildcard, as in `{person}_*.pdf`"
                        .into(),
                );
            }
            _ => tokens.push(token),
        }
        rest = after;
    }
    Ok(tokens)
}

fn parse_braces(inside: &str) -> Result<Token, String> {
    match inside {
        PERSON => Ok(Token::Placeholder(PERSON)),
        LABEL => Ok(Token::Placeholder(LABEL)),
        _ if inside.contains(',') && !inside.contains(['*', '{', '/']) => {
            Ok(Token::OneOf(inside.split(',').map(|text| text.trim().to_owned()).collect()))
        }
        _ => Err(format!(
            "{{{inside}}} is neither {{person}}, {{label}} nor a list such as {{pdf,docx}}"
        )),
    }
}

/// Matches by backtracking. `tried` holds the remaining lengths that have failed, which keeps the time polynomial.
fn match_tokens(
    tokens: &[Token],
    path: &str,
    tried: &mut HashSet<(usize, usize)>,
) -> Option<Captures> {
    let Some((token, later)) = tokens.split_first() else { return path.is_empty().then(Vec::new) };
    if !tried.insert((tokens.len(), path.len())) {
        return None;
    }
    let name_length = path.find('/').unwrap_or(path.len());
    let lengths: Vec<usize> = match token {
        Token::OneOf(texts) => {
            let begins = |text: &&String| {
                path.get(..text.len()).is_some_and(|start| start.eq_ignore_ascii_case(text))
            };
            texts.iter().filter(begins).map(String::len).collect()
        }
        // In `*_{person}.pdf`, the person follows the last separator.
        Token::Any if !has_wildcard_in_stem(later) => (0..=name_length).rev().collect(),
        Token::Any => (0..=name_length).collect(),
        Token::Placeholder(_) => (1..=name_length).collect(),
        Token::Folders => {
            std::iter::once(0).chain(path.match_indices('/').map(|(at, _)| at + 1)).collect()
        }
    };
    lengths.into_iter().find_map(|length| {
        let (taken, rest) = path.split_at_checked(length)?;
        let mut captures = match_tokens(later, rest, tried)?;
        if let Token::Placeholder(column) = token {
            captures.push((*column, taken.to_owned()));
        }
        Some(captures)
    })
}

/// Whether the tokens have a `*` before the next folder or extension.
fn has_wildcard_in_stem(tokens: &[Token]) -> bool {
    let is_in_stem = |token: &&Token| match token {
        Token::OneOf(texts) => !texts.iter().any(|text| text.contains(['/', '.'])),
        _ => true,
    };
    tokens.iter().take_while(is_in_stem).any(|token| *token == Token::Any)
}
