//! Format-independent report sections with label-value pairs (facts), paragraphs, lists, warnings and tables. They can
//! be rendered for a terminal, as Markdown and as HTML.
//!
//! Callers specify content, not appearance. A [`Text`] may be untrusted, and is escaped in every format. Section
//! titles, fact labels, commands and SVG markup must be trusted, because not every format escapes them.

use std::fmt;
use std::ops::Range;

use maud::{Markup, PreEscaped, Render, html};
use tributary_value::terminal::{align_columns, printable};

use crate::table::{Column, scrolling, table};
use crate::text::{Text, escape_markdown};

/// A heading and its content.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Section {
    pub(crate) title: String,
    /// A line that identifies the section's subject. May be empty.
    subject: String,
    pub(crate) parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
    Facts(Vec<(String, Text)>),
    Paragraph(Text),
    List(Vec<Text>),
    Warning(Text),
    Command(String),
    Table(Table),
    /// A label and its SVG markup.
    Svg(String, String),
}

/// A table with column headings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    /// The caption.
    pub title: String,
    /// The column headings.
    pub headings: Vec<String>,
    /// The columns that contain numbers. The others contain text.
    pub numeric_columns: Range<usize>,
    /// The rows, each with at most one cell per heading.
    pub rows: Vec<Vec<Text>>,
}

impl Section {
    /// Creates an empty section.
    pub fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), ..Self::default() }
    }

    /// Sets a line that identifies the subject, such as its name and state. A terminal shows this line instead of the
    /// title, without converting it to upper case.
    #[must_use]
    pub fn with_subject(self, subject: &str) -> Self {
        Self { subject: printable(subject), ..self }
    }

    fn with_part(mut self, part: Part) -> Self {
        self.parts.push(part);
        self
    }

    /// Adds label-value pairs, omitting those with an empty value.
    #[must_use]
    pub fn facts<W: Into<String>, T: Into<Text>>(
        self,
        facts: impl IntoIterator<Item = (W, T)>,
    ) -> Self {
        let facts = facts.into_iter().map(|(label, text)| (label.into(), text.into()));
        self.with_part(Part::Facts(facts.filter(|(_, text)| !text.is_empty()).collect()))
    }

    /// Adds a paragraph, unless it is empty.
    #[must_use]
    pub fn paragraph(self, text: impl Into<Text>) -> Self {
        let text = text.into();
        if text.is_empty() { self } else { self.with_part(Part::Paragraph(text)) }
    }

    /// Adds one paragraph for each text.
    #[must_use]
    pub fn paragraphs<T: Into<Text>>(self, texts: impl IntoIterator<Item = T>) -> Self {
        texts.into_iter().fold(self, Self::paragraph)
    }

    /// Adds a bulleted list, unless it is empty.
    #[must_use]
    pub fn list<T: Into<Text>>(self, items: impl IntoIterator<Item = T>) -> Self {
        let items: Vec<Text> = items.into_iter().map(Into::into).collect();
        if items.is_empty() { self } else { self.with_part(Part::List(items)) }
    }

    /// Adds highlighted warnings.
    #[must_use]
    pub fn warn<T: Into<Text>>(self, warnings: impl IntoIterator<Item = T>) -> Self {
        let warnings = warnings.into_iter().map(|text| Part::Warning(text.into()));
        Self { parts: self.parts.into_iter().chain(warnings).collect(), ..self }
    }

    /// Adds a command for the reader to run.
    #[must_use]
    pub fn command(self, line: impl Into<String>) -> Self {
        self.with_part(Part::Command(line.into()))
    }

    /// Adds a table, unless it has no rows.
    #[must_use]
    pub fn table(self, table: Table) -> Self {
        if table.rows.is_empty() { self } else { self.with_part(Part::Table(table)) }
    }

    /// Adds `(label, SVG)` drawings. They appear only in HTML, so the text or a table must give the same information.
    #[must_use]
    pub fn drawings(self, drawings: impl IntoIterator<Item = (String, String)>) -> Self {
        let drawings = drawings.into_iter().map(|(label, svg)| Part::Svg(label, svg));
        Self { parts: self.parts.into_iter().chain(drawings).collect(), ..self }
    }

    /// Renders the section as Markdown, under a level-2 heading.
    pub fn markdown(&self) -> String {
        let is_drawing = |part: &&Part| matches!(part, Part::Svg(..));
        let parts = self.parts.iter().filter(|part| !is_drawing(part)).map(|part| match part {
            Part::Facts(facts) => {
                let row =
                    |(label, text): &(String, Text)| format!("| {label} | {} |\n", text.markdown());
                "| | |\n|---|---|\n".to_owned() + &facts.iter().map(row).collect::<String>()
            }
            Part::Paragraph(text) => format!("{}\n", text.markdown()),
            Part::List(items) => {
                items.iter().map(|item| format!("- {}\n", item.markdown())).collect()
            }
            Part::Warning(text) => format!("**{}**\n", text.markdown()),
            Part::Command(line) => format!("```sh\n{line}\n```\n"),
            Part::Table(table) => table.markdown(),
            Part::Svg(..) => String::new(),
        });
        let subject = Some(&self.subject).filter(|subject| !subject.is_empty());
        let parts = subject.map(|subject| escape_markdown(subject) + "\n").into_iter().chain(parts);
        format!("## {}\n{}", self.title, parts.map(|part| format!("\n{part}")).collect::<String>())
    }
}

/// Formats sections for a terminal, separated by blank lines.
pub fn format_sections(sections: &[Section]) -> String {
    sections.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// Formats the section for a terminal.
impl fmt::Display for Section {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject.as_str() {
            "" => writeln!(f, "{}", printable(&self.title.to_uppercase()))?,
            subject => writeln!(f, "{subject}")?,
        }
        for part in &self.parts {
            match part {
                Part::Facts(facts) => {
                    let row =
                        |(label, text): &(String, Text)| vec![label.clone(), text.to_string()];
                    let rows: Vec<Vec<String>> = facts.iter().map(row).collect();
                    align_columns(&rows, |_| false)
                        .iter()
                        .try_for_each(|line| writeln!(f, "  {line}"))?;
                }
                Part::Paragraph(text) => writeln!(f, "  {text}")?,
                Part::List(items) => {
                    items.iter().try_for_each(|item| writeln!(f, "  - {item}"))?;
                }
                Part::Warning(text) => writeln!(f, "  ATTENTION: {text}")?,
                Part::Command(line) => writeln!(f, "    {line}")?,
                Part::Table(table) => {
                    table.lines().iter().try_for_each(|line| writeln!(f, "  {line}"))?;
                }
                Part::Svg(..) => {}
            }
        }
        Ok(())
    }
}

/// Renders the section as HTML.
impl Render for Section {
    fn render(&self) -> Markup {
        html! { section { h2 { (self.title) } (self.body()) } }
    }
}

impl Section {
    /// Renders the content as HTML, without the heading.
    pub(crate) fn body(&self) -> Markup {
        html! {
            @if !self.subject.is_empty() { p.note { (self.subject) } }
            @for part in &self.parts {
                @match part {
                    Part::Facts(facts) => { dl { @for (label, text) in facts { dt { (label) } dd { (text) } } } },
                    Part::Paragraph(text) => { p { (text) } },
                    Part::List(items) => { ul { @for item in items { li { (item) } } } },
                    Part::Warning(text) => { p.problem { (text) } },
                    Part::Command(line) => { pre { code { (line) } } },
                    Part::Table(table) => { (table) },
                    Part::Svg(label, svg) => { (scrolling(label, &PreEscaped(svg.clone()))) },
                }
            }
        }
    }
}

impl Table {
    /// Creates an empty table of text columns.
    pub fn new_text<H: Into<String>>(
        title: impl Into<String>,
        headings: impl IntoIterator<Item = H>,
    ) -> Self {
        let headings = headings.into_iter().map(|heading| printable(&heading.into())).collect();
        Self { title: printable(&title.into()), headings, numeric_columns: 0..0, rows: Vec::new() }
    }

    /// Creates an empty table with names in the first column and numbers in the others.
    pub fn new_numeric<H: Into<String>>(
        title: impl Into<String>,
        headings: impl IntoIterator<Item = H>,
    ) -> Self {
        let table = Self::new_text(title, headings);
        Self { numeric_columns: 1..table.headings.len(), ..table }
    }

    /// Sets the rows.
    #[must_use]
    pub fn rows<R: IntoIterator<Item = T>, T: Into<Text>>(
        self,
        rows: impl IntoIterator<Item = R>,
    ) -> Self {
        let row = |row: R| row.into_iter().map(Into::into).collect();
        Self { rows: rows.into_iter().map(row).collect(), ..self }
    }

    /// Formats the headings and rows as aligned lines for a terminal.
    pub fn lines(&self) -> Vec<String> {
        let rows = self.rows.iter().map(|row| row.iter().map(ToString::to_string).collect());
        let rows: Vec<Vec<String>> = std::iter::once(self.headings.clone()).chain(rows).collect();
        align_columns(&rows, |at| self.numeric_columns.contains(&at))
    }

    /// Renders the table as Markdown.
    pub fn markdown(&self) -> String {
        let headings: Vec<Text> = self.headings.iter().map(Into::into).collect();
        let row = |cells: &Vec<Text>| {
            let all = cells.iter().map(|cell| format!("| {} ", cell.markdown()));
            // Pad short rows with empty cells.
            let padding = "| ".repeat(self.headings.len() - cells.len().min(self.headings.len()));
            all.collect::<String>() + &padding + "|\n"
        };
        let rule = "---|".repeat(self.headings.len());
        format!("{}|{rule}\n{}", row(&headings), self.rows.iter().map(row).collect::<String>())
    }
}

/// Renders the table as HTML.
impl Render for Table {
    fn render(&self) -> Markup {
        let headings = self.headings.iter().enumerate();
        let columns: Vec<Column<'_>> = headings
            .map(|(at, heading)| {
                if self.numeric_columns.contains(&at) {
                    Column::Number(heading)
                } else {
                    Column::Text(heading)
                }
            })
            .collect();
        let rows: Vec<Vec<Markup>> =
            self.rows.iter().map(|row| row.iter().map(Render::render).collect()).collect();
        table(&self.title, &columns, &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::Text;

    #[test]
    fn subject_is_preserved_in_every_output_format() {
        let section = Section::new("Where it stands")
            .with_subject("toy_1  <done>\n")
            .paragraphs(["a", "", "b"]);
        assert_eq!(section.to_string(), "toy_1  <done> \n  a\n  b\n");
        assert_eq!(section.markdown(), "## Where it stands\n\ntoy\\_1  &lt;done> \n\na\n\nb\n");
        let page = section.render().into_string();
        assert!(page.contains("</h2><p class=\"note\">toy_1  &lt;done&gt; </p><p>a</p>"), "{page}");
    }

    #[test]
    fn section_renders_as_terminal_text_markdown_and_html() {
        let row = |name: &str, epsilon: &str| vec![Text::from(name), Text::from(epsilon)];
        let table = Table::new_numeric("Epsilon", ["against", "epsilon"]);
        let section = Section::new("Who asks")
            .facts([("job", "a_b"), ("reason", ""), ("key", "<k>")])
            .paragraph(Text::from_markdown("It is **not** known."))
            .list(["one", "two"])
            .warn(["Look."])
            .command("tributary model verify")
            .drawings([("label".to_owned(), "<svg></svg>".to_owned())])
            .table(table.rows([row("all", "12.5"), vec![Text::from("few")]]));
        let terminal = "WHO ASKS\n  job  a_b\n  key  <k>\n  It is NOT known.\n  - one\n  - two\n  ATTENTION: Look.\n    \
                        tributary model verify\n  against  epsilon\n  all         12.5\n  few\n";
        assert_eq!(section.to_string(), terminal);
        let markdown = "## Who asks\n\n| | |\n|---|---|\n| job | a\\_b |\n| key | &lt;k> |\n\nIt is **not** known.\n\n\
                        - one\n- two\n\n**Look.**\n\n```sh\ntributary model verify\n```\n\n| against | epsilon |\n|---|---|\n\
                        | all | 12.5 |\n| few | |\n";
        assert_eq!(section.markdown(), markdown);
        let page = section.render().into_string();
        for part in [
            "<section><h2>Who asks</h2><dl><dt>job</dt><dd>a_b</dd><dt>key</dt><dd>&lt;k&gt;</dd></dl>",
            "<p>It is <strong>not</strong> known.</p><ul><li>one</li><li>two</li></ul>",
            "<p class=\"problem\">Look.</p><pre><code>tributary model verify</code></pre>",
            "<svg></svg>",
            "class=\"n\" role=\"cell\" data-heading=\"epsilon\">12.5</td>",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }
}
