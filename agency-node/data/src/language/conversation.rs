//! Conversations: lists of messages, formatted by the job's chat format and tokenized as one text.
//!
//! One conversation is one record, and its tokens depend on that row and the job alone. The loss covers every assistant
//! message and the end marker that follows it. If the leading messages have their own column (the prompt), the loss
//! covers only the assistant's messages in the other column (the completion), as in TRL. A message's weight may exclude it too.

use std::collections::HashMap;

use serde_json::Value;
use tributary_job::spec::{ChatFormat, ChatPart, ChatRole, TextSpec};

pub use crate::error::ConversationError;
use crate::language::marks::{self, SpecialNames};
use crate::language::token_file::MarkedToken;
use crate::language::tokens::{PADDING, Tokenizer, input_only_token};
use crate::language::truncation::{
    MAX_TOKEN_BYTES, Truncation, longest_fitting, max_prompt_tokens, prefix,
};

/// Maximum number of messages before the first answer (assistant message). It bounds the text that is tokenized for one
/// row.
const MAX_LEADING_MESSAGES: usize = 16;

/// A message's role and text.
pub type Message = (ChatRole, String);

/// Parses `[{"role": .., "content": ..}, ..]`, or ShareGPT's `[{"from": .., "value": ..}, ..]`.
///
/// # Errors
/// [`ConversationError`].
pub fn parse_messages(json: &[u8]) -> Result<Vec<Message>, ConversationError> {
    parse_list(json)?.iter().map(parse_message).collect()
}

fn parse_list(json: &[u8]) -> Result<Vec<Value>, ConversationError> {
    serde_json::from_slice(json).map_err(|_| ConversationError::NotAList)
}

/// The messages of one record.
#[derive(Debug)]
pub(super) struct Conversation {
    messages: Vec<Message>,
    /// Whether each message is learned.
    learned: Vec<bool>,
    /// The number of leading messages that only give the context, and may lose their oldest exchanges.
    prompt_len: usize,
    /// Whether an answer is learned only because the job ignores its weight.
    pub has_ignored_weight: bool,
}

impl Conversation {
    /// Parses a record. `prompt` holds messages that precede those of `json` and are not learned.
    pub(super) fn parse(
        prompt: Option<&[u8]>,
        json: &[u8],
        honours_weights: bool,
    ) -> Result<Self, ConversationError> {
        let mut messages = prompt.map(parse_messages).transpose()?.unwrap_or_default();
        let mut prompt_len = messages.len();
        let (mut learned, mut has_ignored_weight) = (vec![false; prompt_len], false);
        for item in parse_list(json)? {
            let (role, content) = parse_message(&item)?;
            let mut learns = role == ChatRole::Assistant;
            if learns && honours_weights {
                learns = marks::is_learned(&item)?;
            } else if learns {
                has_ignored_weight |= marks::is_learned(&item) != Ok(true);
            }
            messages.push((role, content));
            learned.push(learns);
        }
        let first_answer =
            learned.iter().position(|learns| *learns).ok_or(ConversationError::NoAnswer)?;
        if messages[prompt_len..first_answer].iter().any(|(role, _)| *role == ChatRole::Assistant) {
            prompt_len = first_answer;
        }
        Ok(Self { messages, learned, prompt_len, has_ignored_weight })
    }

    /// Returns each message, and whether it is learned.
    pub(super) fn into_marked_messages(self) -> impl Iterator<Item = (Message, bool)> {
        self.messages.into_iter().zip(self.learned)
    }

    /// Removes the start and end tokens around each message.
    pub(super) fn remove_frames(&mut self, names: &SpecialNames) {
        for (_, content) in &mut self.messages {
            *content = String::from(names.without_frame(content));
        }
    }

    /// Whether a message names a special token.
    pub(super) fn has_any(&self, names: &SpecialNames) -> bool {
        self.messages.iter().any(|(_, content)| names.occur_in(content))
    }

    /// Drops the prompt's oldest exchanges after the system message until it has at most `limit` messages. Returns whether
    /// any were dropped.
    fn drop_oldest_exchanges(&mut self, limit: usize) -> bool {
        let prompt = &self.messages[..self.prompt_len];
        let start = usize::from(prompt.first().is_some_and(|(role, _)| *role == ChatRole::System));
        let earliest = prompt.len().saturating_sub(limit.saturating_sub(start));
        let is_question = |(role, _): &Message| *role == ChatRole::User;
        let kept = prompt.iter().skip(earliest).position(is_question).map(|at| earliest + at);
        let Some(kept) = kept.filter(|_| prompt.len() > limit) else { return false };
        self.messages.drain(start..kept);
        self.learned.drain(start..kept);
        self.prompt_len -= kept - start;
        kept > start
    }
}

fn parse_message(item: &Value) -> Result<Message, ConversationError> {
    let fields = item.as_object().ok_or(ConversationError::NotAList)?;
    let field = |names: [&str; 2]| names.iter().find_map(|name| fields.get(*name));
    let role = field(["role", "from"]).and_then(Value::as_str).unwrap_or_default();
    let role = match role.trim().to_ascii_lowercase().as_str() {
        "system" | "developer" => ChatRole::System,
        "user" | "human" => ChatRole::User,
        "assistant" | "gpt" => ChatRole::Assistant,
        _ => return Err(ConversationError::UnknownRole),
    };
    let calls_tools =
        fields.get("tool_calls").and_then(Value::as_array).is_some_and(|calls| !calls.is_empty());
    let content = match field(["content", "value"]).filter(|_| !calls_tools) {
        Some(Value::String(text)) => Some(text.clone()),
        Some(Value::Array(parts)) => parts.iter().map(|part| part.get("text")?.as_str()).collect(),
        _ => None,
    };
    Ok((role, content.ok_or(ConversationError::NotText)?))
}

/// Turns the conversations of one job into tokens.
#[derive(Debug)]
pub(crate) struct ConversationEncoder {
    format: ChatFormat,
    end_marker: String,
    /// The context length in tokens.
    context: usize,
    /// The tokens of each fixed text of the chat format, tokenized in isolation.
    template_tokens: HashMap<String, Vec<u32>>,
}

impl ConversationEncoder {
    /// Returns `None` if the job does not train on conversations.
    pub(crate) fn from_spec(text: &TextSpec, tokenizer: &Tokenizer) -> Option<Self> {
        let (format, end) = (text.conversation.clone()?, text.end.clone().unwrap_or_default());
        Some(Self::new(format, end, text.context as usize, tokenizer))
    }

    fn new(format: ChatFormat, end: String, context: usize, tokenizer: &Tokenizer) -> Self {
        let encode = |text: &str| {
            let mut tokens = Vec::new();
            tokenizer.encode_template(text, &mut tokens);
            (text.to_owned(), tokens)
        };
        let fixed = format.texts().chain([end.as_str()]).map(encode).collect();
        Self { format, end_marker: end, context, template_tokens: fixed }
    }

    /// Writes a conversation's `context + 1` token values to `out`. A conversation that is too long is truncated at the
    /// end. If the messages up to and including the first answer are already too long, the messages before that answer
    /// are shortened too, unless they take up at most half of the `context + 1` tokens.
    ///
    /// A prompt with many messages loses its oldest exchanges.
    pub(super) fn encode(
        &self,
        mut conversation: Conversation,
        tokenizer: &Tokenizer,
        out: &mut Vec<f32>,
    ) -> Result<Truncation, ConversationError> {
        let drops_exchanges = conversation.drop_oldest_exchanges(MAX_LEADING_MESSAGES);
        let learned = conversation.learned.as_slice();
        let first_answer = learned.iter().take_while(|learns| !**learns).count();
        if first_answer > MAX_LEADING_MESSAGES {
            return Err(ConversationError::LateAnswer);
        }
        let messages = self.messages_within_context(&conversation, first_answer);
        let mut tokens = self.tokenize(&messages, learned, tokenizer)?;
        let prompt_length =
            |tokens: &[MarkedToken]| tokens.iter().take_while(|token| !token.1).count();
        let prompt_tokens = prompt_length(&tokens);
        let prompt_limit = max_prompt_tokens(
            self.context,
            tokens.iter().skip(prompt_tokens).take_while(|token| token.1).count(),
        );
        let cuts_prompt = prompt_tokens > prompt_limit;
        if cuts_prompt {
            // Tokenizes the first `count` messages, with each message before the first answer truncated to `bytes`.
            let shortened = |bytes: usize, count: usize| {
                let mut messages: Vec<_> = messages.iter().copied().take(count).collect();
                messages
                    .iter_mut()
                    .take(first_answer)
                    .for_each(|(_, text)| *text = prefix(text, bytes));
                self.tokenize(&messages, learned, tokenizer)
            };
            let fits = |bytes| {
                shortened(bytes, first_answer + 1).is_ok_and(|t| prompt_length(&t) <= prompt_limit)
            };
            let longest = messages.iter().take(first_answer).map(|(_, text)| text.len()).max();
            // If the chat template's own text leaves no room for the messages, `bytes` is 0. The messages are then not
            // shortened, and the prompt's leading tokens are dropped instead.
            let bytes = longest_fitting(longest.unwrap_or(0), fits);
            if bytes > 0 {
                tokens = shortened(bytes, messages.len())?;
            }
            tokens.drain(..prompt_length(&tokens).saturating_sub(prompt_limit));
        }
        let cuts_answer =
            tokens.len() > self.context + 1 || learned[messages.len()..].contains(&true);
        let value = |(token, is_target): &MarkedToken| {
            if *is_target { *token as f32 } else { input_only_token(*token) }
        };
        out.clear();
        out.extend(tokens.iter().take(self.context + 1).map(value));
        out.resize(self.context + 1, PADDING);
        Ok(Truncation { cuts_prompt: cuts_prompt || drops_exchanges, cuts_answer })
    }

    /// The messages up to and including the last answer that can begin within the context length. `first` is the
    /// position of the first answer.
    fn messages_within_context<'a>(
        &self,
        conversation: &'a Conversation,
        first: usize,
    ) -> Vec<(ChatRole, &'a str)> {
        let max_bytes = self.context.saturating_mul(MAX_TOKEN_BYTES);
        let (mut messages, mut bytes, mut previous_role) = (Vec::new(), 0, None);
        for (index, (role, content)) in conversation.messages.iter().enumerate() {
            if bytes > max_bytes {
                break;
            }
            messages.push((*role, prefix(content, max_bytes)));
            let template_bytes = self.format.between(previous_role, *role).map_or(0, str::len)
                + self.end_marker.len();
            bytes += if index < first { 0 } else { template_bytes + content.len() };
            previous_role = Some(*role);
        }
        let last = conversation.learned[..messages.len()].iter().rposition(|learns| *learns);
        messages.truncate(last.unwrap_or(first) + 1);
        messages
    }

    /// The tokens of these messages, formatted up to the point where the assistant's next answer begins.
    pub(crate) fn encode_prompt(
        &self,
        messages: &[Message],
        tokenizer: &Tokenizer,
    ) -> Result<Vec<u32>, ConversationError> {
        let given = messages.iter().map(|(role, content)| (*role, content.as_str()));
        let with_answer: Vec<_> = given.chain([(ChatRole::Assistant, "a")]).collect();
        let parts =
            self.format.parts_learning(&with_answer, &|at| at == messages.len(), &self.end_marker);
        let mut parts = parts.ok_or(ConversationError::Order)?;
        // As in training, a space before the answer may belong to the answer's first token. The sample answer and its
        // end marker are tokenized only to find that out.
        let prompt_len = parts.len().saturating_sub(2);
        let last_text = parts.iter().take(prompt_len).rfind(|part| !part.text.is_empty());
        if !last_text.is_some_and(|part| part.text.ends_with(' ')) {
            parts.truncate(prompt_len);
        }
        let tokens = self.tokenize_parts(&parts, tokenizer).into_iter();
        Ok(tokens.map_while(|(token, is_learned)| (!is_learned).then_some(token)).collect())
    }

    fn tokenize(
        &self,
        messages: &[(ChatRole, &str)],
        learned: &[bool],
        tokenizer: &Tokenizer,
    ) -> Result<Vec<MarkedToken>, ConversationError> {
        let parts = self
            .format
            .parts_learning(messages, &|at| learned[at], &self.end_marker)
            .ok_or(ConversationError::Order)?;
        Ok(self.tokenize_parts(&parts, tokenizer))
    }

    /// Tokenizes the whole text at once, as the Python library `transformers` does. If a message spells out a special
    /// token, the parts are tokenized one by one instead, so that the special token's name is encoded as plain text.
    fn tokenize_parts(&self, parts: &[ChatPart<'_>], tokenizer: &Tokenizer) -> Vec<MarkedToken> {
        tokenizer.encode_parts(parts).unwrap_or_else(|| {
            let tokenize = |part: &ChatPart<'_>| {
                let mut tokens = Vec::new();
                match self.template_tokens.get(part.text).filter(|_| !part.is_content) {
                    Some(fixed) => tokens.extend(fixed),
                    None => _ = tokenizer.encode(part.text, &mut tokens),
                }
                let is_target = part.is_learned;
                tokens.into_iter().map(move |token| (token, is_target))
            };
            parts.iter().flat_map(tokenize).collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_job::spec::NextMessage;

    use super::*;
    use crate::language::prompts::tests::render_tokens;

    /// Encodes a conversation with the byte tokenizer and renders it, with input-only tokens in upper case and padding
    /// as `_`.
    fn encode(
        context: usize,
        messages: &[(&str, &str)],
    ) -> Result<(String, Truncation), ConversationError> {
        encode_completion(context, None, messages)
    }

    fn encode_completion(
        context: usize,
        prompt: Option<&[(&str, &str)]>,
        messages: &[(&str, &str)],
    ) -> Result<(String, Truncation), ConversationError> {
        let text = |text: &str| Some(text.to_owned());
        let format = ChatFormat {
            start: NextMessage { system: text("s:"), user: text("u:"), assistant: None },
            after_system: NextMessage { user: text("|u:"), ..NextMessage::default() },
            after_user: NextMessage { assistant: text("|a:"), ..NextMessage::default() },
            after_assistant: NextMessage { user: text("|u:"), ..NextMessage::default() },
            trimmed: vec![ChatRole::User],
            ..ChatFormat::default()
        };
        let to_json = |messages: &[(&str, &str)]| {
            let message =
                |(role, content): &(&str, &str)| json!({ "role": role, "content": content });
            Value::from_iter(messages.iter().map(message)).to_string().into_bytes()
        };
        let (prompt, json, mut out) = (prompt.map(to_json), to_json(messages), Vec::new());
        let conversations =
            ConversationEncoder::new(format, ".".to_owned(), context, &Tokenizer::Bytes);
        let truncation = conversations.encode(
            Conversation::parse(prompt.as_deref(), &json, true)?,
            &Tokenizer::Bytes,
            &mut out,
        )?;
        Ok((render_tokens(&out), truncation))
    }

    #[test]
    fn loss_covers_every_answer_and_a_trailing_user_message_is_dropped() {
        let messages = [
            ("system", "x"),
            ("user", " hi "),
            ("assistant", "yes"),
            ("user", "and"),
            ("assistant", "no"),
            ("user", "bye"),
        ];
        let (row, truncation) = encode(28, &messages).unwrap();
        assert_eq!(
            (row.as_str(), truncation),
            ("S:X|U:HI|A:yes.|U:AND|A:no.__", Truncation::default())
        );
    }

    #[test]
    fn only_the_completion_is_learned() {
        let prompt = [("user", "hi"), ("assistant", "yes"), ("user", "and")];
        let encoded = encode_completion(24, Some(&prompt), &[("assistant", "no")]).unwrap();
        assert_eq!(encoded, ("U:HI|A:YES.|U:AND|A:no.__".to_owned(), Truncation::default()));
        let without_answer = encode_completion(24, Some(&prompt), &[]);
        assert_eq!(without_answer, Err(ConversationError::NoAnswer));
    }

    #[test]
    fn a_long_prompt_keeps_its_system_message_and_latest_exchanges() {
        let mut prompt = vec![("system", "x")];
        prompt.extend([("user", "old"), ("assistant", "old")].repeat(1000));
        prompt.extend([("user", "q"), ("assistant", "r")].repeat(7));
        prompt.push(("user", "last"));
        let (row, truncation) =
            encode_completion(99, Some(&prompt), &[("assistant", "no")]).unwrap();
        assert_eq!(row.trim_end_matches('_'), format!("S:X{}|U:LAST|A:no.", "|U:Q|A:R.".repeat(7)));
        assert_eq!(truncation, Truncation { cuts_prompt: true, cuts_answer: false });
    }

    #[test]
    fn a_long_conversation_keeps_its_template_and_a_part_of_its_first_answer() {
        let (row, truncation) =
            encode(15, &[("user", "hi"), ("assistant", "a very long answer")]).unwrap();
        assert_eq!(
            (row.as_str(), truncation.cuts_prompt, truncation.cuts_answer),
            ("U:HI|A:a very lo", false, true)
        );
        let (row, truncation) =
            encode(15, &[("user", "a very long question"), ("assistant", "no")]).unwrap();
        assert_eq!(
            (row.as_str(), truncation.cuts_prompt, truncation.cuts_answer),
            ("U:A VERY L|A:no.", true, false)
        );
    }

    #[test]
    fn later_turns_do_not_shorten_a_first_exchange_that_fits() {
        let mut messages = vec![("user", "a question"), ("assistant", "no")];
        messages.extend([("user", "and"), ("assistant", "yes")].repeat(10_000));
        let (row, truncation) = encode(19, &messages).unwrap();
        assert_eq!(
            (row.as_str(), truncation.cuts_prompt, truncation.cuts_answer),
            ("U:A QUESTION|A:no.|U", false, true)
        );
    }

    #[test]
    fn a_message_cannot_inject_a_special_token() {
        let end = json!({ "id": 2, "content": "<e>", "special": true, "single_word": false, "lstrip": false,
                          "rstrip": false, "normalized": false });
        let model =
            json!({ "type": "WordLevel", "unk_token": "?", "vocab": { "?": 0, "a": 1, "<e>": 2 } });
        let file = json!({ "version": "1.0", "added_tokens": [end], "pre_tokenizer": { "type": "Whitespace" },
                           "model": model });
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tokenizer.json");
        std::fs::write(&path, file.to_string()).unwrap();
        let text: TextSpec = serde_json::from_value(json!({
            "column": "m", "context": 16, "end": "<e>",
            "tokenizer": { "kind": "file", "sha256": crate::assets::file_sha256(&path).unwrap(), "vocabulary": 3 },
            "conversation": { "start": { "user": "" }, "after_system": {}, "after_user": { "assistant": "<e>" },
                              "after_assistant": {} },
        }))
        .unwrap();
        let layout = crate::language::token_file::TextLayout::Windows;
        let tokenizer = Tokenizer::new(&text, layout, &crate::Assets::new(folder.path())).unwrap();
        let conversations = ConversationEncoder::from_spec(&text, &tokenizer).unwrap();
        let tokens = |answer| {
            conversations.tokenize(
                &[(ChatRole::User, "a"), (ChatRole::Assistant, answer)],
                &[false, true],
                &tokenizer,
            )
        };
        assert_eq!(tokens("a").unwrap(), [(1, false), (2, false), (1, true), (2, true)]);
        // As plain text, `<e>` is split into `<`, `e` and `>`, each of which becomes the unknown token 0.
        let as_plain_text = [(1, false), (2, false), (0, true), (0, true), (0, true), (2, true)];
        assert_eq!(tokens("<e>").unwrap(), as_plain_text);
    }

    #[test]
    fn malformed_conversations_give_specific_errors() {
        let error = |messages: &[(&str, &str)]| encode(16, messages).unwrap_err();
        assert_eq!(error(&[]), ConversationError::NoAnswer);
        assert_eq!(error(&[("tool", "x"), ("assistant", "y")]), ConversationError::UnknownRole);
        assert_eq!(error(&[("assistant", "y")]), ConversationError::Order);
        let parsed = |json: &str| parse_messages(json.as_bytes());
        assert_eq!(parsed("[1]"), Err(ConversationError::NotAList));
        assert_eq!(
            parsed(r#"[{"role": "user", "content": null}]"#),
            Err(ConversationError::NotText)
        );
        let image = r#"[{"role": "user", "content": [{"type": "image"}]}]"#;
        assert_eq!(parsed(image), Err(ConversationError::NotText));
        let alternative_formats = r#"[{"from": "human", "value": "a"}, {"role": "assistant", "content": [{"text": "b"}]}]"#;
        let expected =
            vec![(ChatRole::User, "a".to_owned()), (ChatRole::Assistant, "b".to_owned())];
        assert_eq!(parsed(alternative_formats), Ok(expected));
    }
}
