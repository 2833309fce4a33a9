//! Reads records that have both features and a text. Each is read as a row of a table, and then gets the tokens of its text.

use tributary_job::spec::{DataSpec, RowCause, TextSpec};

use super::encoding::{encode_labelled, says_nothing};
use crate::assets::Assets;
use crate::error::DataError;
use crate::language::token_file::TextLayout;
use crate::language::tokens::{PADDING, Tokenizer};
use crate::source::Table;
use crate::table::bad_rows::{ReadMode, Skipped};
use crate::table::cells::TypedRow;
use crate::table::omissions::Omissions;

/// As [`super::read_table`]. A row without a text stays a record, and has only padding.
pub(super) fn read_table(
    table: &mut dyn Table,
    spec: &DataSpec,
    text: &TextSpec,
    mode_and_limit: (ReadMode, usize),
    assets: &Assets,
    omissions: &mut Omissions,
    mut on_record: impl FnMut(&TypedRow) -> bool,
) -> Result<Skipped, DataError> {
    let tokenizer = Tokenizer::new(text, TextLayout::SingleRow, assets)?;
    let (mut cut_texts, mut cut_tokens) = (0, 0);
    let add_tokens = |cells: &TypedRow| {
        let mut record = cells.clone();
        let (tokens, excess) =
            encode_labelled(&tokenizer, text, (&cells.text, RowCause::Text), &mut record.changes);
        record.plain = tokens.into_iter().map(|token| token as f32).collect();
        record.plain.resize(text.context as usize, PADDING);
        record.lacks_text = says_nothing(&cells.text);
        cut_texts += u64::from(excess > 0);
        cut_tokens += excess;
        on_record(&record)
    };
    let skipped = crate::table::read_table(table, spec, mode_and_limit, omissions, add_tokens)?;
    Ok(Skipped { cut_texts, cut_tokens, ..skipped })
}
