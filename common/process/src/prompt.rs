//! Multiple-choice questions on the terminal.

use std::io::{BufRead, IsTerminal as _, Write};

/// Asks the user to pick one of `choices` and returns its index.
///
/// Returns `None` if standard input or standard error is not a terminal, or if the input ends without a valid answer.
pub fn choose(question: &str, choices: &[String]) -> Option<usize> {
    let (input, mut output) = (std::io::stdin(), std::io::stderr());
    if !input.is_terminal() || !output.is_terminal() {
        return None;
    }
    read_choice(question, choices, &mut input.lock(), &mut output)
}

/// Prompts until the user types one of the choices. The user types the choice's text, because a menu number would be
/// ambiguous when the choices are themselves numbers.
fn read_choice(
    question: &str,
    choices: &[String],
    input: &mut impl BufRead,
    output: &mut impl Write,
) -> Option<usize> {
    writeln!(output, "{question}").ok()?;
    let listed: Vec<String> = choices.iter().map(|choice| format!("{choice:?}")).collect();
    loop {
        write!(output, "Type {}: ", listed.join(" or ")).and_then(|()| output.flush()).ok()?;
        let mut line = String::new();
        input.read_line(&mut line).ok().filter(|bytes| *bytes > 0)?;
        let answer = line.trim().trim_matches('"').to_lowercase();
        if let Some(index) = choices.iter().position(|choice| choice.to_lowercase() == answer) {
            return Some(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_is_repeated_until_a_choice_is_typed() {
        let choices = ["2", "1"].map(str::to_owned);
        // Returns the index of the choice and the number of times that the prompt was shown.
        let answer = |typed: &str| {
            let mut shown = Vec::new();
            let index = read_choice("Which?", &choices, &mut typed.as_bytes(), &mut shown);
            (index, String::from_utf8(shown).unwrap().matches("Type \"2\" or \"1\"").count())
        };
        assert_eq!(answer("1\n"), (Some(1), 1));
        assert_eq!(answer("\ndead\n \"2\" \n"), (Some(0), 3));
        assert_eq!(answer("3\n"), (None, 2));
    }
}
