//! Tests which parts of real messages stay on a page, and that the whole message reaches the section for operators.

use super::*;

#[test]
fn clauses_with_commands_options_or_settings_are_left_out() {
    for (text, expected) in [
        ("no job a; see `tributary job list`", "no job a"),
        ("awaiting jane: `tributary node study show 77ab`; the year", "awaiting jane; the year"),
        (
            "choose a smaller epsilon (--epsilon), then retry.",
            "choose a smaller epsilon, then retry.",
        ),
        ("The positive class is \"yes\". [--positive no]", "The positive class is \"yes\"."),
        ("It is late. Run `tributary x`, and wait. Then look.", "It is late. Then look."),
        ("No steward is named. Name one under approval.stewards.", "No steward is named."),
        ("keys differ; set roster = \"pinned\"", "keys differ"),
        ("it has no noise, and the policy does not set exact_analyses", "it has no noise"),
        ("--expires is too far in the future", ""),
    ] {
        assert_eq!(without_commands(text), expected);
    }
}

#[test]
fn other_text_is_unchanged() {
    for text in [
        "the column \"--x\" has no values in dep_delay (late = 1): see model.safetensors.",
        "Delays -- and their causes -- at portal.example.gov; größer (unclosed \" `",
        "",
    ] {
        assert_eq!(without_commands(text), text);
        assert!(!message(text).0.contains(START));
    }
}

#[test]
fn a_page_ends_with_each_whole_message_once() {
    let text = "no <job>; see `tributary job list`";
    let main = html! { p { (message(text)) } p { (message(text)) (START) } };
    let page = gather(&main).into_string();
    let (content, notes) = page.split_once("<details id=\"operators\">").unwrap();
    assert_eq!(content, "<p>no &lt;job&gt;</p><p>no &lt;job&gt;&lt;!--operators--&gt;</p>");
    assert_eq!(notes.matches("no &lt;job&gt;; see <code>tributary job list</code>").count(), 1);
    assert_eq!(gather(&html! { p { "a" } }).into_string(), "<p>a</p>");
}
