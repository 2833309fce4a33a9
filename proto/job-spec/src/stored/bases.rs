//! Removes from a pinned base model what earlier releases did not record about it. A job that continues their models must read
//! texts as they did, and the job file of their evidence must give its manifest again.

use crate::spec::{PLACEHOLDER_RECORDS, WrittenJob};
use crate::version::Version;

impl WrittenJob {
    /// Pins the base as a job of this version has it.
    pub fn pin_as_in(&mut self, version: Version) {
        if !version.pins_base_details() {
            self.unpin_base_details();
        }
        if version.pins_chat_traits() {
            return;
        }
        self.model.clear_stored_names();
        if let Some(format) = self.data.text.as_mut().and_then(|text| text.conversation.as_mut()) {
            format.system_in_last_question = None;
            format.replaces_generation_prompt = false;
        }
    }

    /// Removes the base's companion files, pooling and prompts. Returns whether an encoder then computes other embeddings.
    pub fn unpin_base_details(&mut self) -> bool {
        let was_normalised = self.model.normalises_embeddings()
            && self.resolve(&[PLACEHOLDER_RECORDS]).model.embedding_norm().is_none();
        let had_prefix = self.data.text.as_ref().is_some_and(|text| text.has_prefix());
        let changes_embeddings = was_normalised || had_prefix || !self.model.pooling().is_mean();
        self.model.clear_companions();
        self.model.reset_pooling();
        if let Some(text) = &mut self.data.text {
            (text.prefix, text.pair_prefix) = (None, None);
            text.omit_first_separator = false;
        }
        changes_embeddings
    }
}
