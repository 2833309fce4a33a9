//! Sanitises untrusted text for terminals, so that it cannot break lines, reorder text or send control sequences.

/// Whether a character is safe to display. Control, bidirectional and invisible characters are not, because they can
/// disguise a terminal or log line.
pub fn is_printable(character: char) -> bool {
    let is_invisible_or_bidi = matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}');
    !character.is_control() && !is_invisible_or_bidi
}

/// Replaces every character that is not [`is_printable`] with a space, which yields a single line. It also replaces the
/// Arabic letter mark and tag characters, which that function accepts because stored jobs and cards may contain them.
pub fn printable(text: &str) -> String {
    let is_mark = |character| matches!(character, '\u{61c}' | '\u{e0000}'..='\u{e007f}');
    text.replace(|character: char| !is_printable(character) || is_mark(character), " ")
}

/// Formats rows as lines, with numeric columns right-aligned and the others left-aligned.
pub fn align_columns(rows: &[Vec<String>], is_number: impl Fn(usize) -> bool) -> Vec<String> {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect()).collect();
    let width = |at: usize| {
        let cells = rows.iter().filter_map(|row| row.get(at));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let column_count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..column_count).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).enumerate().map(|(at, (cell, width))| {
            // Pad manually, because `format!` panics at widths above 65,535.
            let blanks = " ".repeat(width - cell.chars().count());
            if is_number(at) { blanks + cell } else { format!("{cell}{blanks}") }
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Quotes a text as one word of a POSIX shell command.
pub fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "-_./,=".contains(c));
    // A word's last point or comma would look like the punctuation of the message around it.
    if is_plain && !text.ends_with(['.', ',']) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_marks_are_not_displayed() {
        assert_eq!(printable("a\u{61c}b\u{e0041}c\u{202e}د"), "a b c د");
    }

    #[test]
    fn columns_are_aligned_and_control_characters_removed() {
        let rows = [["port", "n"], ["J\nFK", "41"], ["\u{1b}[2J", "1,300"]];
        let rows = rows.map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(
            align_columns(&rows, |at| at == 1),
            ["port      n", "J FK     41", " [2J  1,300"]
        );
        assert_eq!(align_columns(&rows, |_| false), ["port  n", "J FK  41", " [2J  1,300"]);
        assert!(align_columns(&[], |_| true).is_empty());
        let long = "a".repeat(70_000);
        let rows = [vec![long.clone()], vec!["b".to_owned()]];
        assert_eq!(align_columns(&rows, |_| false), [&long, "b"]);
    }
}
