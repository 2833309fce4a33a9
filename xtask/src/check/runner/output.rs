//! Parses what a test program prints with `--test-threads=1 --show-output`.
//!
//! libtest cannot skip a test once it has started. A test that finds a program or a file missing therefore prints a
//! line `skipped: REASON` and returns, and this module finds that line.

use super::summary::Status;

/// Parses a test's name and result from one line. libtest prints the name before the test starts and the result after
/// it, so the output of a child process can separate them. `running` keeps the name until the result follows.
pub(super) fn parse_result_line(
    line: &str,
    running: &mut Option<String>,
) -> Option<(String, Status)> {
    let mut result = line;
    if let Some((name, rest)) = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... "))
    {
        running.get_or_insert_with(|| name.trim_end_matches(" - should panic").to_owned());
        result = rest;
    }
    let status = match result {
        "ok" => Status::Passed,
        "FAILED" => Status::Failed(String::new()),
        "ignored" => Status::Skipped("ignored".to_owned()),
        _ => Status::Skipped(result.strip_prefix("ignored, ")?.to_owned()),
    };
    Some((running.take()?, status))
}

/// Returns what libtest captured from one test, or an empty string if the test printed nothing.
pub(super) fn captured_output<'a>(text: &'a str, name: &str) -> &'a str {
    let Some((_, rest)) = text.split_once(&format!("\n---- {name} stdout ----\n")) else {
        return "";
    };
    let next_test = rest.match_indices("\n---- ").map(|(at, _)| at).find(|at| {
        rest[at + 1..].lines().next().is_some_and(|line| line.ends_with(" stdout ----"))
    });
    let lists = ["\nsuccesses:\n", "\nfailures:\n"].map(|heading| rest.find(heading));
    let end = lists.into_iter().chain([next_test]).flatten().min();
    &rest[..end.unwrap_or(rest.len())]
}

/// Returns the first reason that a test printed for skipping all or a part of itself.
pub(super) fn skip_reason(output: &str) -> Option<String> {
    output.lines().find_map(|line| {
        let partial = line.strip_prefix("skipped in part: ").map(|why| format!("in part: {why}"));
        line.strip_prefix("skipped: ").map(str::to_owned).or(partial)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &[&str]) -> Vec<(String, Status)> {
        let mut running = None;
        lines.iter().filter_map(|line| parse_result_line(line, &mut running)).collect()
    }

    #[test]
    fn result_lines_are_distinguished_from_other_output() {
        let result = |name: &str, status| vec![(name.to_owned(), status)];
        assert_eq!(parse(&["test a::b ... ok"]), result("a::b", Status::Passed));
        assert_eq!(parse(&["test a::b - should panic ... ok"]), result("a::b", Status::Passed));
        assert_eq!(parse(&["test a ... FAILED"]), result("a", Status::Failed(String::new())));
        assert_eq!(
            parse(&["test a ... ignored, slow"]),
            result("a", Status::Skipped("slow".into()))
        );
        assert_eq!(
            parse(&["test a ... a child speaks", "more", "ok"]),
            result("a", Status::Passed)
        );
        assert_eq!(parse(&["running 3 tests", "test result: ok. 3 passed", "ok", ""]), []);
    }

    #[test]
    fn a_skip_belongs_only_to_the_test_that_printed_it() {
        let text = "\nsuccesses:\n\n---- a stdout ----\n3 skipped: rows\n\n---- b stdout ----\n---- x\nskipped: no R\n\n\
                    ---- c stdout ----\nskipped in part: no Landlock\n\n\nsuccesses:\n    a\nskipped: later\n";
        let reasons = ["a", "b", "c", "d"].map(|name| skip_reason(captured_output(text, name)));
        assert_eq!(reasons, [None, Some("no R".into()), Some("in part: no Landlock".into()), None]);
    }
}
