//! Responsive HTML tables and label-value lists.

use maud::{Markup, html};

/// Maximum length of a name that is kept on one line, in bytes.
const MAX_NOWRAP_BYTES: usize = 32;

/// A column's type and heading.
#[derive(Debug, Clone, Copy)]
pub enum Column<'a> {
    /// Text that may wrap.
    Text(&'a str),
    /// Right-aligned numbers.
    Number(&'a str),
    /// Names that do not wrap.
    Name(&'a str),
}

impl Column<'_> {
    fn heading(&self) -> &str {
        match self {
            Self::Text(heading) | Self::Number(heading) | Self::Name(heading) => heading,
        }
    }

    fn is_number(&self) -> bool {
        matches!(self, Self::Number(_))
    }

    /// Returns the CSS class of the column's cells.
    fn class(&self) -> Option<&'static str> {
        match self {
            Self::Text(_) => None,
            Self::Number(_) => Some("n"),
            Self::Name(_) => Some("name"),
        }
    }
}

/// Renders a table. In a narrow window, each row becomes a list of labelled cells. ARIA roles preserve the table
/// structure for screen readers. The CSS class `unseen` hides the caption visually, and `n` right-aligns numbers.
pub fn table(caption: &str, columns: &[Column<'_>], rows: &[Vec<Markup>]) -> Markup {
    html! {
        table.cells role="table" {
            caption.unseen { (caption) }
            thead role="rowgroup" {
                tr role="row" {
                    @for column in columns {
                        th.n[column.is_number()] role="columnheader" scope="col" { (column.heading()) }
                    }
                }
            }
            tbody role="rowgroup" {
                @for row in rows {
                    tr role="row" {
                        @for (column, cell) in columns.iter().zip(row) {
                            td class=[column.class()] role="cell" data-heading=(column.heading()) { (cell) }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a name that does not wrap, even at hyphens, unless it is too long for a column. The CSS class `whole`
/// prevents the wrapping.
pub fn nowrap(name: &str) -> Markup {
    html! { span.whole[name.len() <= MAX_NOWRAP_BYTES] { (name) } }
}

/// Renders label-value pairs, omitting those with an empty value.
pub fn facts<T: AsRef<str>>(facts: &[(&str, T)]) -> Markup {
    html! {
        dl {
            @for (label_text, text) in facts {
                @if !text.as_ref().is_empty() { dt { (label_text) } dd { (text.as_ref()) } }
            }
        }
    }
}

/// Wraps wide content, such as a chart, in a keyboard-accessible scrolling region.
pub fn scrolling(label: &str, wide: &Markup) -> Markup {
    html! { div.scroll role="region" aria-label=(label) tabindex="0" { (wide) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_carry_their_headings_and_empty_facts_are_omitted() {
        let columns =
            [Column::Text("job"), Column::Number("ro\"unds"), Column::Name("submitted by")];
        let rows = [vec![html! { a href="/jobs/a" { "a" } }, html! { "<5>" }, html! { "ada" }]];
        let table = table("All jobs", &columns, &rows).into_string();
        for part in [
            "<caption class=\"unseen\">All jobs</caption>",
            "data-heading=\"job\"><a href=\"/jobs/a\">a</a></td>",
            "class=\"n\" role=\"cell\" data-heading=\"ro&quot;unds\">&lt;5&gt;</td>",
            "<td class=\"name\" role=\"cell\" data-heading=\"submitted by\">ada</td>",
            "scope=\"col\">job</th>",
        ] {
            assert!(table.contains(part), "{part}: {table}");
        }
        assert!(nowrap("<ada>").into_string().contains("class=\"whole\">&lt;ada&gt;"));
        assert!(!nowrap(&"a".repeat(99)).into_string().contains("whole"));
        let facts = facts(&[("state", "done"), ("reason", "")]).into_string();
        assert_eq!(facts, "<dl><dt>state</dt><dd>done</dd></dl>");
    }
}
