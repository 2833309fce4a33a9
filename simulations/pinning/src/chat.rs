//! Converts a model's Jinja chat template to the fixed texts that a job puts around each message.
//!
//! The template runs on the researcher's machine, and never at an agency. It is rendered for sample conversations whose
//! messages are markers, and the rendered text between the markers becomes part of the job, which every party can read.

use std::path::Path;

use toml::{Table, Value};
use tributary_job::spec::ChatFormat;
use tributary_job::spec::ChatRole::{self, Assistant, System, User};

use super::end_token::read_stop_names;
use super::template::Template;

/// The marker strings that serve as message contents in a sample conversation.
const MARKERS: [&str; 7] = [
    "MARKERZERO",
    "MARKERONE",
    "MARKERTWO",
    "MARKERTHREE",
    "MARKERFOUR",
    "MARKERFIVE",
    "MARKERSIX",
];

/// The roles of a sample conversation that every derived `ChatFormat` must render as the template does.
const THREE_EXCHANGES: [ChatRole; 6] = [User, Assistant, User, Assistant, User, Assistant];

/// Role orders that a template may reject. Each entry has the roles of a sample conversation, and the indices of the
/// messages whose prefixes (the template's text before a message) are extracted from the rendered text.
const OPTIONAL_ORDERS: [(&[ChatRole], &[usize]); 5] = [
    (&[System, User, Assistant, User, Assistant, User, Assistant], &[0, 1]),
    (&[Assistant, User, Assistant], &[0]),
    (&[System, Assistant, User, Assistant], &[1]),
    (&[User, User, Assistant], &[1]),
    (&[User, Assistant, Assistant, User, Assistant], &[2]),
];

/// The error for a model without a chat template.
const NO_TEMPLATE: &str = "the base model has no chat template: choose an instruction-tuned model, or put a \
    chat_template.jinja into a folder with the model's files";

/// The problem of a template whose answers have no end.
const NO_END: &str = "writes no end marker after an answer, nor a token at which the model stops: list that token under \
    eos_token_id in generation_config.json, or use data.text.prompt with chat = true for single exchanges";

/// Completes the section `data.text` of a job that has `messages` or `chat`. Returns whether the job uses the chat
/// template.
pub(super) fn apply(text: &mut Table, folder: &Path) -> Result<bool, String> {
    let chat = text.remove("chat");
    let is_optional = match &chat {
        None | Some(Value::Boolean(true)) => false,
        Some(Value::String(word)) if word == "auto" => true,
        Some(_) => return Err("data.text.chat: must be true or \"auto\", or be omitted".to_owned()),
    };
    if let Some(column) = text.remove("messages") {
        if let Some(other) = ["column", "answer"].iter().find(|key| text.contains_key(**key)) {
            return Err(format!(
                "data.text.messages and data.text.{other} are mutually exclusive: remove one"
            ));
        }
        let template = Template::from_folder(folder)?.ok_or(NO_TEMPLATE)?;
        let (format, end) = derive_format(&template, folder).map_err(template_error)?;
        text.insert("column".into(), column);
        text.insert("conversation".into(), Value::try_from(format).map_err(|e| e.to_string())?);
        text.entry("end").or_insert(end.into());
        return Ok(true);
    }
    if chat.is_none() {
        return Ok(false);
    }
    let prompt = text.get("prompt").and_then(Value::as_str);
    let prompt = prompt.ok_or("data.text.chat: set data.text.prompt to the user's message")?;
    let template = Template::from_folder(folder)?;
    let prompt = match &template {
        Some(template) => {
            let gaps =
                text_between_messages(template, &[User, Assistant]).map_err(template_error)?;
            let prompt = format!("{}{prompt}{}", escaped(&gaps[0]), escaped(&gaps[1]));
            // Generation stops at the end marker, so drop the line feed that usually follows that marker.
            text.entry("end").or_insert(gaps[2].trim_end().into());
            prompt
        }
        // Without a line feed, the answer would directly follow the prompt's last column placeholder.
        None if is_optional && prompt.ends_with('}') => format!("{prompt}\n"),
        None if is_optional => return Ok(false),
        None => return Err(NO_TEMPLATE.to_owned()),
    };
    text.insert("prompt".into(), prompt.into());
    Ok(template.is_some())
}

fn template_error(problem: String) -> String {
    format!("the base model's chat template {problem}")
}

/// Escapes literal braces for use in a prompt template.
fn escaped(text: &str) -> String {
    text.replace('{', "{{").replace('}', "}}")
}

fn sample_conversation(roles: &[ChatRole]) -> Vec<(ChatRole, &'static str)> {
    roles.iter().copied().zip(MARKERS).collect()
}

/// Returns the template's text before each message of a sample conversation, followed by its text after the last one.
fn text_between_messages(template: &Template, roles: &[ChatRole]) -> Result<Vec<String>, String> {
    let rendered = template
        .render(&sample_conversation(roles))
        .map_err(|error| format!("fails: {error:#}"))?;
    let (mut gaps, mut rest) = (Vec::new(), rendered.as_str());
    for (_, marker) in sample_conversation(roles) {
        let (gap, after) =
            rest.split_once(marker).ok_or("does not write every message in order")?;
        gaps.push(gap.to_owned());
        rest = after;
    }
    gaps.push(rest.to_owned());
    Ok(gaps)
}

/// Derives a chat format that reproduces the template's output. Also returns the end marker, which is the text that the
/// template writes to end an answer.
fn derive_format(template: &Template, folder: &Path) -> Result<(ChatFormat, String), String> {
    let template_gaps = text_between_messages(template, &THREE_EXCHANGES)?;
    // Gap `i` precedes message `i`. So gaps 1 and 2 surround the first answer, and gaps 5 and 6 the last one.
    let (after_earlier, after_last) = (&template_gaps[2], &template_gaps[6]);
    let end = match end_marker(after_earlier, after_last) {
        Some(end) => end,
        None => {
            // Some models end an answer by beginning the user's turn, which no template writes after the last message.
            let following = if after_last.trim().is_empty() { after_earlier } else { after_last };
            through_stop_token(following, &read_stop_names(folder)?).ok_or(NO_END)?
        }
    };
    let ends_only_last_answer = !after_earlier.starts_with(end);
    let before_last_answer =
        template_gaps[5].strip_prefix(&template_gaps[1]).unwrap_or_default().to_owned();
    let mut format =
        ChatFormat { before_last_answer, ends_only_last_answer, ..ChatFormat::default() };
    store_prefixes(&mut format, end, (&THREE_EXCHANGES, &[0, 1, 2]), &template_gaps);
    if !reproduces(&format, end, &THREE_EXCHANGES, &template_gaps) {
        return Err("writes different text around messages of the same role, which a job cannot express; use \
                    data.text.prompt with chat = true for single exchanges"
            .to_owned());
    }
    for (roles, positions) in OPTIONAL_ORDERS {
        let Ok(template_gaps) = text_between_messages(template, roles) else { continue };
        let mut extended = format.clone();
        store_prefixes(&mut extended, end, (roles, positions), &template_gaps);
        if reproduces(&extended, end, roles, &template_gaps) {
            format = extended;
        }
    }
    if format.start.system.is_none() {
        format.system_in_last_question = gap_after_moved_system(template, &format, end);
    }
    let moves_system = format.system_in_last_question.is_some();
    format.trimmed = ChatRole::ALL
        .into_iter()
        .filter(|role| is_trimmed(template, *role, moves_system))
        .collect();
    // A merged model's template is replaced anyway if there is a text before the last answer.
    format.replaces_generation_prompt = format.before_last_answer.is_empty()
        && template.has_generation_prompt()
        && !prompts_alike(template, &format, end, &[User, Assistant]);
    Ok((format, end.to_owned()))
}

/// Returns a text up to the end of its first stop token.
fn through_stop_token<'a>(text: &'a str, stop_names: &[String]) -> Option<&'a str> {
    let end = stop_names.iter().filter_map(|name| Some(text.find(name)? + name.len())).min()?;
    text.get(..end)
}

/// If the template's prompts have the system message before the last question, returns the text between the two.
fn gap_after_moved_system(template: &Template, format: &ChatFormat, end: &str) -> Option<String> {
    let gap = text_between_messages(template, &[System, User]).ok()?.swap_remove(1);
    let moved = ChatFormat { system_in_last_question: Some(gap.clone()), ..format.clone() };
    prompts_alike(template, &moved, end, &[System, User, Assistant, User, Assistant]).then_some(gap)
}

/// Whether the template asks for the last answer of a sample conversation with the text that `format` puts before it. A final
/// space belongs to the answer.
fn prompts_alike(template: &Template, format: &ChatFormat, end: &str, roles: &[ChatRole]) -> bool {
    let (messages, last) = (sample_conversation(roles), roles.len() - 1);
    let parts = format.parts_learning(&messages, &|at| at == last, end).unwrap_or_default();
    let prompt: String =
        parts.iter().take_while(|part| !part.is_learned).map(|part| part.text).collect();
    template
        .render(&messages[..last])
        .is_ok_and(|rendered| rendered.trim_end_matches(' ') == prompt.trim_end_matches(' '))
}

/// Returns the marker that ends every answer, given the template's text after an earlier answer and after the last one.
/// Some templates close a conversation with a further token, which is excluded.
fn end_marker<'a>(after_earlier: &str, after_last: &'a str) -> Option<&'a str> {
    let ends = after_last.rmatch_indices(char::is_whitespace).map(|(at, _)| at);
    let candidates =
        [after_last.len()].into_iter().chain(ends).map(|at| after_last[..at].trim_end());
    { candidates }.find(|end| !end.is_empty() && after_earlier.starts_with(end))
}

/// Copies into `format` the template's text before each message whose index is in `positions`.
fn store_prefixes(
    format: &mut ChatFormat,
    end: &str,
    (roles, positions): (&[ChatRole], &[usize]),
    gaps: &[String],
) {
    for at in positions.iter().copied() {
        let before = at.checked_sub(1).map(|before| roles[before]);
        let gap = gaps[at].as_str();
        let follows_end = before == Some(Assistant) && !format.ends_only_last_answer;
        let gap = if follows_end { gap.strip_prefix(end) } else { Some(gap) };
        format.set_between(before, roles[at], gap.map(str::to_owned));
    }
}

/// Returns whether `format` renders a sample conversation as the template does, up to the end of the last answer.
fn reproduces(format: &ChatFormat, end: &str, roles: &[ChatRole], gaps: &[String]) -> bool {
    let messages = sample_conversation(roles);
    let expected: String =
        gaps.iter().zip(&messages).flat_map(|(gap, (_, marker))| [gap.as_str(), marker]).collect();
    let parts = format.parts(&messages, end);
    parts.is_some_and(|parts| {
        parts.iter().map(|part| part.text).collect::<String>() == expected + end
    })
}

/// Whether the template removes the white space around messages of this role.
fn is_trimmed(template: &Template, role: ChatRole, moves_system: bool) -> bool {
    let roles: &[ChatRole] = match role {
        System if moves_system => &[System, User],
        System => &[System, User, Assistant],
        User | Assistant => &[User, Assistant],
    };
    let padded = "\t MARKERPADDED \t";
    let mut messages = sample_conversation(roles);
    messages
        .iter_mut()
        .filter(|(message_role, _)| *message_role == role)
        .for_each(|(_, content)| *content = padded);
    template.render(&messages).is_ok_and(|rendered| !rendered.contains(padded.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// ChatML with a default system prompt.
    const WITH_DEFAULT_SYSTEM: &str = "{% for message in messages %}{% if loop.first and messages[0]['role'] != 'system' %}\
        {{ '<s>{be brief}' }}{% endif %}{{ '<' + message['role'].upper() + '>' + message['content'].strip() \
        + eos_token + '\n' }}{% endfor %}";

    fn apply_template(template: Option<&str>, job: &str) -> Result<Table, String> {
        let folder = tempfile::tempdir().unwrap();
        let config =
            serde_json::json!({ "chat_template": template, "eos_token": {"content": "<e>"} });
        std::fs::write(folder.path().join("tokenizer_config.json"), config.to_string()).unwrap();
        let model = serde_json::json!({ "type": "WordLevel", "unk_token": "?", "vocab": { "?": 0, "<e>": 1 } });
        let tokenizer = serde_json::json!({ "version": "1.0", "model": model });
        std::fs::write(folder.path().join("tokenizer.json"), tokenizer.to_string()).unwrap();
        let mut text: Table = toml::from_str(job).unwrap();
        apply(&mut text, folder.path()).map(|_| text)
    }

    fn formatted(template: &str, messages: &[(ChatRole, &str)]) -> Option<String> {
        let text = apply_template(Some(template), "messages = 'm'").unwrap();
        let format: ChatFormat = text["conversation"].clone().try_into().unwrap();
        let parts = format.parts(messages, text["end"].as_str().unwrap())?;
        Some(parts.iter().map(|part| part.text).collect())
    }

    #[test]
    fn a_template_becomes_text_around_prompt_and_answer() {
        let text =
            apply_template(Some(WITH_DEFAULT_SYSTEM), "chat = true\nprompt = \"Of {x}?\"").unwrap();
        assert_eq!(text["prompt"].as_str(), Some("<s>{{be brief}}<USER>Of {x}?<e>\n<ASSISTANT>"));
        assert_eq!(text["end"].as_str(), Some("<e>"));
        assert!(!text.contains_key("chat"));
        assert_eq!(
            apply_template(Some(WITH_DEFAULT_SYSTEM), "prompt = 'x'").unwrap()["prompt"].as_str(),
            Some("x")
        );
        assert_eq!(
            apply_template(None, "chat = 'auto'\nprompt = '{x}'").unwrap()["prompt"].as_str(),
            Some("{x}\n")
        );
    }

    #[test]
    fn a_conversation_is_written_as_its_template_writes_it() {
        let plain = formatted(WITH_DEFAULT_SYSTEM, &[(User, " a "), (User, "b"), (Assistant, "c")]);
        assert_eq!(plain.unwrap(), "<s>{be brief}<USER>a<e>\n<USER>b<e>\n<ASSISTANT>c<e>");
        let with_system_prompt =
            formatted(WITH_DEFAULT_SYSTEM, &[(System, "s"), (User, "a"), (Assistant, "c")]);
        assert_eq!(with_system_prompt.unwrap(), "<SYSTEM>s<e>\n<USER>a<e>\n<ASSISTANT>c<e>");
    }

    #[test]
    fn generation_tags_a_last_answer_prefix_and_refused_orders_are_understood() {
        let template = "{% for m in messages %}{% if (m.role == 'user') != (loop.index0 % 2 == 0) %}\
            {{ raise_exception('alternate') }}{% elif m.role == 'user' %}Q:{{ m.content }} A:{% else %}\
            {% if loop.last %}<think/>{% endif %}{%- generation -%} {{ m.content }}<e>\n{% endgeneration %}\
            {% endif %}{% endfor %}<eos>";
        let two = [(User, " a"), (Assistant, "b"), (User, "c"), (Assistant, "d")];
        assert_eq!(formatted(template, &two).unwrap(), "Q: a A:b<e>\nQ:c A:<think/>d<e>");
        assert_eq!(formatted(template, &[(System, "s"), (User, "a"), (Assistant, "b")]), None);
    }

    /// Returns a template that writes `before` before each question and `after` after each answer.
    fn turns(before: &str, after: &str) -> String {
        "{% for m in messages %}{% if m.role == 'user' %}BEFORE{{ m.content }}:{% elif m.role == 'assistant' %}\
         {{ m.content }}AFTER{% endif %}{% endfor %}".replace("BEFORE", before).replace("AFTER", after)
    }

    #[test]
    fn without_a_common_marker_an_answer_ends_at_the_first_stop_token() {
        let two = [(User, "a"), (Assistant, "b"), (User, "c"), (Assistant, "d")];
        for (template, expected) in [
            (turns("Q", "<e>") + "<closed>", "Qa:b<e>Qc:d<e>"),
            (turns("Q", "{{ '<e>' if loop.last else '<next>' }}"), "Qa:b<next>Qc:d<e>"),
            (turns("<e>Q", ""), "<e>Qa:b<e>Qc:d<e>"),
        ] {
            assert_eq!(formatted(&template, &two).unwrap(), expected);
        }
        assert!(
            apply_template(Some(&turns("Q", "")), "messages = 'm'")
                .unwrap_err()
                .contains("eos_token_id")
        );
    }

    #[test]
    fn a_system_message_may_move_to_the_last_question() {
        let template = turns(
            "Q{% if loop.last and messages[0].role == 'system' %}{{ messages[0].content }}|{% endif %}",
            "<e>",
        );
        let messages =
            [(System, "s "), (User, "a"), (Assistant, "b"), (User, "c"), (Assistant, "d")];
        assert_eq!(formatted(&template, &messages).unwrap(), "Qa:b<e>Qs |c:d<e>");
        assert_eq!(formatted(&turns("Q", "<e>"), &messages), None);
    }

    #[test]
    fn a_generation_prompt_that_training_does_not_write_is_recorded() {
        for (prompt, differs) in [("<think>", true), (" ", false)] {
            let tools = "{% if tools is iterable and tools | length > 0 %}tools{% endif %}";
            let template = format!(
                "{tools}{}{{{{ '{prompt}' if add_generation_prompt }}}}",
                turns("Q", "<e>")
            );
            let text = apply_template(Some(&template), "messages = 'm'").unwrap();
            assert_eq!(text["conversation"].get("replaces_generation_prompt").is_some(), differs);
        }
    }

    #[test]
    fn a_template_gets_the_date_only_if_it_has_no_fallback() {
        let render = |date: &str| {
            let template = format!("{{{{ {date} }}}}{WITH_DEFAULT_SYSTEM}");
            formatted(&template, &[(User, "a"), (Assistant, "b")]).unwrap()
        };
        assert!(
            render("strftime_now('%Y') if strftime_now is defined else 'once'")
                .starts_with("once<s>")
        );
        assert!(render("strftime_now('%Y, %B %d')").starts_with("20"));
    }

    #[test]
    fn unusable_template_error_gives_the_cause() {
        let refused = |template, job| apply_template(template, job).unwrap_err();
        let job = "chat = true\nprompt = \"x\"";
        assert!(refused(Some("{{ raise_exception('no users') }}"), job).contains("no users"));
        assert!(refused(Some("{{ 1 +"), job).contains("template fails"));
        assert!(refused(Some("hello"), job).contains("does not write"));
        assert!(refused(Some("hello"), "chat = true").contains("data.text.prompt"));
        assert!(refused(None, "messages = 'm'").contains("instruction-tuned"));
        let numbered = "{% for m in messages %}[{{ loop.index }}]{{ m.content }}<e> {% endfor %}";
        assert!(refused(Some(numbered), "messages = 'm'").contains("different text"));
    }
}
