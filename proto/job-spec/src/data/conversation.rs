//! How the messages of a conversation become one text: a model's chat template, reduced to fixed texts.
//!
//! A chat template is a Jinja program, and jobs carry no code. `tributary model pin` runs the template once and records
//! the text that the template writes between two consecutive messages, for each pair of roles. The job contains only
//! those texts, so every party can inspect them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::validation::{SpecError, require};

/// Maximum length in bytes of a prompt template or of a fixed text between messages.
pub(super) const MAX_PROMPT_BYTES: usize = 8192;

/// The author of a chat message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ChatRole {
    /// Instructions at the start of a conversation.
    System,
    /// The person who asks.
    User,
    /// The model. The loss is computed on its messages.
    Assistant,
}

impl ChatRole {
    /// Every role.
    pub const ALL: [Self; 3] = [Self::System, Self::User, Self::Assistant];

    /// The role's name in chat messages and chat templates.
    pub fn name(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::User => "user",
            Self::Assistant => "assistant",
        }
    }
}

/// The text that precedes a message of each role. If a role is omitted, a message of that role is not allowed at this
/// point of the conversation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NextMessage {
    /// The text inserted if the next message is a system message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<String>,
    /// The text inserted if the next message is a user message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The text inserted if the next message is an assistant message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assistant: Option<String>,
}

/// The fixed texts that a chat template puts around messages. Special tokens appear by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChatFormat {
    /// The text inserted at the start of a conversation, for each role that the first message may have.
    pub start: NextMessage,
    /// The text inserted after a system message, for each role that the next message may have.
    pub after_system: NextMessage,
    /// The text inserted after a user message, for each role that the next message may have.
    pub after_user: NextMessage,
    /// The text inserted after an assistant message and its terminator (`data.text.end`), for each role that the next
    /// message may have.
    pub after_assistant: NextMessage,
    /// The text inserted directly before the last assistant message, such as the empty `<think>` block of Qwen3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub before_last_answer: String,
    /// The roles whose messages are trimmed of surrounding white space.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trimmed: Vec<ChatRole>,
    /// Whether `data.text.end` follows only the last assistant message, as in gpt-oss. `after_assistant` then has all
    /// the text after an earlier one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_only_last_answer: bool,
    /// If set, the system message is written before the last user message, as in Mistral Nemo, with this text between
    /// the two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_in_last_question: Option<String>,
    /// Whether the base's template asks for an answer with other text than it writes before a given answer, for example
    /// to begin reasoning. A merged model then gets a template that follows the job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_generation_prompt: bool,
}

/// A part of a formatted conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChatPart<'a> {
    /// The text.
    pub text: &'a str,
    /// Whether `text` is the content of a message, as opposed to a fixed text of the template. In content, the name of
    /// a special token is tokenized as plain text.
    pub is_content: bool,
    /// Whether the loss counts its tokens.
    pub is_learned: bool,
}

impl ChatFormat {
    /// The text between a message of the role `before` (`None` at the start) and one of the role `next`.
    pub fn between(&self, before: Option<ChatRole>, next: ChatRole) -> Option<&str> {
        let texts = match before {
            None => &self.start,
            Some(ChatRole::System) => &self.after_system,
            Some(ChatRole::User) => &self.after_user,
            Some(ChatRole::Assistant) => &self.after_assistant,
        };
        match next {
            ChatRole::System => texts.system.as_deref(),
            ChatRole::User => texts.user.as_deref(),
            ChatRole::Assistant => texts.assistant.as_deref(),
        }
    }

    /// Sets the text that [`Self::between`] returns.
    pub fn set_between(&mut self, before: Option<ChatRole>, next: ChatRole, text: Option<String>) {
        let texts = match before {
            None => &mut self.start,
            Some(ChatRole::System) => &mut self.after_system,
            Some(ChatRole::User) => &mut self.after_user,
            Some(ChatRole::Assistant) => &mut self.after_assistant,
        };
        match next {
            ChatRole::System => texts.system = text,
            ChatRole::User => texts.user = text,
            ChatRole::Assistant => texts.assistant = text,
        }
    }

    /// The parts of a conversation that ends with an assistant message. `end` follows each assistant message. Returns `None`
    /// if the template does not allow this order of roles.
    pub fn parts<'a>(
        &'a self,
        messages: &[(ChatRole, &'a str)],
        end: &'a str,
    ) -> Option<Vec<ChatPart<'a>>> {
        self.parts_learning(messages, &|_| true, end)
    }

    /// Like [`Self::parts`], but an assistant message is learned only if `learns` accepts its index.
    pub fn parts_learning<'a>(
        &'a self,
        messages: &[(ChatRole, &'a str)],
        learns: &dyn Fn(usize) -> bool,
        end: &'a str,
    ) -> Option<Vec<ChatPart<'a>>> {
        let fixed = |text, is_learned| ChatPart { text, is_content: false, is_learned };
        let content = |(role, text): (ChatRole, &'a str), is_learned| {
            let text = if self.trimmed.contains(&role) { text.trim() } else { text };
            ChatPart { text, is_content: true, is_learned }
        };
        let last_question = messages.iter().rposition(|(role, _)| *role == ChatRole::User);
        let system = messages
            .first()
            .filter(|(role, _)| *role == ChatRole::System && last_question.is_some());
        let moved = system.zip(self.system_in_last_question.as_deref());
        let (mut parts, mut before) = (Vec::new(), None);
        for (index, (role, text)) in
            messages.iter().copied().enumerate().skip(usize::from(moved.is_some()))
        {
            let (is_answer, is_last) = (role == ChatRole::Assistant, index + 1 == messages.len());
            let is_learned = is_answer && learns(index);
            parts.push(fixed(self.between(before, role)?, false));
            if let Some((system, gap)) = moved.filter(|_| Some(index) == last_question) {
                parts.extend([content(*system, false), fixed(gap, false)]);
            }
            if is_answer && is_last {
                parts.push(fixed(self.before_last_answer.as_str(), false));
            }
            parts.push(content((role, text), is_learned));
            if is_answer && (is_last || !self.ends_only_last_answer) {
                parts.push(fixed(end, is_learned));
            }
            before = Some(role);
        }
        Some(parts)
    }

    /// Every fixed text.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let previous_roles = [None].into_iter().chain(ChatRole::ALL.map(Some));
        let between =
            previous_roles.flat_map(|before| ChatRole::ALL.map(|next| self.between(before, next)));
        between
            .flatten()
            .chain([self.before_last_answer.as_str()])
            .chain(self.system_in_last_question.as_deref())
    }

    pub(super) fn validate(&self) -> Result<(), SpecError> {
        let field = "data.text.conversation";
        let are_short = self.texts().all(|text| text.len() <= MAX_PROMPT_BYTES);
        require(are_short, field, "each text may have at most 8,192 bytes")?;
        require(self.trimmed.len() <= ChatRole::ALL.len(), field, "trimmed: name each role once")?;
        let has_exchange = self.start.user.is_some() && self.after_user.assistant.is_some();
        require(has_exchange, field, "needs start.user and after_user.assistant")
    }
}
