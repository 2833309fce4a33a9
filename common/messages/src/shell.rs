//! Shell quoting for the commands that messages suggest.

use std::ffi::OsStr;

/// Quotes an argument if it is empty or contains spaces or other characters that are special to a shell.
pub fn quoted(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref().to_string_lossy();
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_=:,./".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.into_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_or_special_arguments_are_quoted() {
        for (word, expected) in [
            ("/var/lib/node-1.d", "/var/lib/node-1.d"),
            ("my data", "'my data'"),
            ("it's $HOME", r"'it'\''s $HOME'"),
            ("~", "'~'"),
            ("", "''"),
        ] {
            assert_eq!(quoted(word), expected);
        }
    }
}
