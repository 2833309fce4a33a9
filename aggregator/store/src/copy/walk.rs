//! Hashes a store's tables in one pass, and optionally copies the tables to another store.
//!
//! Hashes do not depend on where large values (round sums and model states) are stored or how they are split. At most a
//! megabyte of rows, or one piece of a value, is in memory at a time.

use aws_lc_rs::digest::{Context, SHA256};

use super::tables::Table;
use crate::Store;
use crate::model::StoreError;
use crate::sql::{Transaction, Value};
use crate::values::object_rows::Object;
use crate::values::parts::LargeValue;
use crate::values::piecewise;

/// A store and the transaction in which it is read or written.
pub(super) struct CopyEndpoint {
    pub(super) store: Store,
    pub(super) tx: Transaction,
}

/// The size and hash of a table, including its large values.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) rows: u64,
    /// Total bytes of the large values.
    pub(super) bytes: u64,
    sha256: Vec<u8>,
}

pub(super) async fn hash_and_copy_table(
    table: &Table,
    from: &mut CopyEndpoint,
    mut to: Option<&mut CopyEndpoint>,
) -> Result<Contents, StoreError> {
    // Rows and large values are hashed separately, so that the result does not depend on how batches interleave them.
    let (mut hash, mut values_hash) = (Context::new(&SHA256), Context::new(&SHA256));
    let (mut count, mut bytes, mut last_key) = (0, 0, Vec::new());
    loop {
        let rows = table.rows(&mut from.tx, &last_key, None).await?;
        let Some(last) = rows.last() else { break };
        (last_key, count) = (table.key_of(last), count + rows.len() as u64);
        let mut values = Vec::new();
        for row in &rows {
            row.iter().for_each(|value| hash_value(&mut hash, value));
            // `first_piece` is set only for tables whose rows have a large value.
            values.extend(table.first_piece.map(|_| large_value_key(table, row)).transpose()?);
        }
        if let Some(to) = to.as_deref_mut() {
            table.insert(&mut to.tx, rows).await?;
        }
        for (job, value) in values {
            bytes += hash_and_copy_value((&job, value), from, to.as_deref_mut(), &mut values_hash)
                .await?;
        }
    }
    hash.update(values_hash.finish().as_ref());
    Ok(Contents { rows: count, bytes, sha256: hash.finish().as_ref().to_vec() })
}

/// Hashes and optionally copies one large value, and returns its size.
async fn hash_and_copy_value(
    (job, value): (&str, LargeValue),
    from: &mut CopyEndpoint,
    mut to: Option<&mut CopyEndpoint>,
    hash: &mut Context,
) -> Result<u64, StoreError> {
    let (mut size, mut piece, mut pieces_written) = (0_u64, Vec::new(), 0);
    for number in 0.. {
        let part = match from.read((job, value), number).await? {
            Part::Bytes(part) => part,
            Part::Lost(object, fault) => {
                hash.update(&object.name);
                let Some(to) = to.as_deref_mut() else { continue };
                if !piece.is_empty() {
                    to.write((job, value), pieces_written, std::mem::take(&mut piece)).await?;
                    pieces_written += 1;
                }
                object.insert((job, &value.name()), pieces_written).execute(&mut to.tx).await?;
                object.record_loss(fault).execute(&mut to.tx).await?;
                pieces_written += 1;
                continue;
            }
            Part::End => break,
        };
        hash.update(&part);
        size += part.len() as u64;
        let Some(to) = to.as_deref_mut() else { continue };
        let (max_size, mut rest) = (to.max_piece_size(), part.as_slice());
        while !rest.is_empty() {
            let (head, tail) = rest.split_at(rest.len().min(max_size - piece.len()));
            piece.extend_from_slice(head);
            rest = tail;
            if piece.len() == max_size {
                to.write((job, value), pieces_written, std::mem::take(&mut piece)).await?;
                pieces_written += 1;
            }
        }
    }
    if let Some(to) = to.filter(|_| !piece.is_empty()) {
        to.write((job, value), pieces_written, piece).await?;
    }
    hash.update(&size.to_le_bytes());
    Ok(size)
}

/// The result of reading one piece of a large value.
enum Part {
    Bytes(Vec<u8>),
    /// The object that stores the piece is missing or corrupt; the string gives the reason. The destination store
    /// records the object as lost, so that the object can still be restored later.
    Lost(Object, &'static str),
    End,
}

impl CopyEndpoint {
    async fn read(
        &mut self,
        (job, value): (&str, LargeValue),
        number: u32,
    ) -> Result<Part, StoreError> {
        let Some(object) = Object::find(&mut self.tx, (job, &value.name()), number).await? else {
            let piece = value.piece(job, number).fetch_optional(&mut self.tx).await?;
            return Ok(piece.map_or(Part::End, Part::Bytes));
        };
        match self.store.fetch_object(&object).await {
            Err(StoreError::BadObject { fault, .. }) => Ok(Part::Lost(object, fault)),
            read => read.map(Part::Bytes),
        }
    }

    fn max_piece_size(&self) -> usize {
        if self.store.objects.is_some() { self.store.object_size() } else { self.store.piece_size }
    }

    /// Writes the 0-based piece `number` of a value whose row already exists.
    async fn write(
        &mut self,
        (job, value): (&str, LargeValue),
        number: i64,
        bytes: Vec<u8>,
    ) -> Result<(), StoreError> {
        let what = value.name();
        let statement = match &self.store.objects {
            Some(objects) => {
                let object = Object::from_bytes(&bytes);
                objects.put(&object.name, bytes).await?;
                object.insert((job, &what), number)
            }
            None => piecewise::put((job, &what), number, bytes),
        };
        statement.execute(&mut self.tx).await.map(drop)
    }
}

/// Returns the job and the large value that a row refers to. The row starts with its key columns.
fn large_value_key(table: &Table, row: &[Value]) -> Result<(String, LargeValue), StoreError> {
    let corrupt = || StoreError::Corrupt("the key of a sum or a state");
    match (table.name.as_str(), row) {
        ("state", [Value::Text(Some(job)), ..]) => Ok((job.clone(), LargeValue::State)),
        (_, [Value::Text(Some(job)), Value::Integer(Some(round)), ..]) => {
            Ok((job.clone(), LargeValue::Sum(u32::try_from(*round).map_err(|_| corrupt())?)))
        }
        _ => Err(corrupt()),
    }
}

/// Hashes a value with its type and length, so that the encoding is unambiguous.
pub(super) fn hash_value(hash: &mut Context, value: &Value) {
    let mut put = |kind: u8, bytes: &[u8]| {
        hash.update(&[kind]);
        hash.update(&(bytes.len() as u64).to_le_bytes());
        hash.update(bytes);
    };
    match value {
        Value::Integer(Some(integer)) => put(1, &integer.to_le_bytes()),
        Value::Text(Some(text)) => put(2, text.as_bytes()),
        Value::Bytes(Some(bytes)) => put(3, bytes),
        _ => put(0, &[]),
    }
}
