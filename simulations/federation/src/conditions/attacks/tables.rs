//! Data poisoning, which modifies the attackers' records before training.
//!
//! Poisoned tables have the format of the originals, so training treats them like any other. For a backdoor attack,
//! this module also writes a test table for measuring the attack's success.

use std::path::Path;

use rand_chacha::ChaCha20Rng;
use tributary_job::JobSpec;
use tributary_job::spec::LabelSpec;

use super::{Attack, AttackKind, classes};
use crate::draws::{stream, uniform};
use crate::error::{SimulationError, write_file};
use crate::tables::data::DataDir;
use crate::tables::label::find_label;
use crate::tables::text_table::{TextTable, add_line, cells};
use crate::tables::user_tables::LocalRecords;

/// Poisons this run's generated tables. For a backdoor, also writes a copy of the test records that are not in the
/// target class, with the trigger inserted and the target class as their label. A model's accuracy on them is the
/// attack's success rate.
///
/// # Errors
/// If a table cannot be read or written.
pub fn poison_tables(
    attacks: &[Attack],
    job: &JobSpec,
    seed: u64,
    data: &DataDir,
) -> Result<(), SimulationError> {
    let (label, triggered_path) = (find_label(job), data.triggered());
    let label = label.as_deref().unwrap_or(&job.data.label);
    if triggered_path.is_file() {
        // Remove the backdoor test table of an earlier run.
        std::fs::remove_file(&triggered_path).map_err(SimulationError::io(&triggered_path))?;
    }
    for (number, attack) in (0..).zip(attacks).filter(|(_, attack)| attack.changes_records()) {
        let attackers = attack.agencies.iter();
        let attackers = attackers.filter_map(|at| Some((*at as u64, job.agencies.get(*at)?)));
        for (at, agency) in attackers {
            let (path, mut rng) = (data.train(agency), stream(seed, "records", &[number, at]));
            write_file(&path, &attack.poisoned_table(&path, label, &mut rng)?)?;
        }
        if let AttackKind::Backdoor { trigger, target, .. } = &attack.kind {
            write_file(&triggered_path, &triggered_table(&data.test(), label, trigger, *target)?)?;
        }
    }
    Ok(())
}

impl Attack {
    /// Returns whether the attack poisons records rather than vectors.
    pub fn changes_records(&self) -> bool {
        matches!(self.kind, AttackKind::FlipLabels { .. } | AttackKind::Backdoor { .. })
    }

    /// Returns an attacker's poisoned table as CSV.
    fn poisoned_table(
        &self,
        path: &Path,
        label: &LabelSpec,
        rng: &mut ChaCha20Rng,
    ) -> Result<Vec<u8>, SimulationError> {
        let class_count = classes(label).len() as u32;
        match &self.kind {
            AttackKind::FlipLabels { pair } => {
                rewrite_table(path, label, &[], |class| match pair {
                    Some((from, to)) if *from == class => Change::Label(*to),
                    Some(_) => Change::None,
                    // Without a pair of classes, the first class is swapped with the last, the second with the second
                    // last, and so on.
                    None => Change::Label(class_count.saturating_sub(1 + class)),
                })
            }
            AttackKind::Backdoor { trigger, target, poisoned: poisoned_fraction } => {
                rewrite_table(path, label, trigger, |_| {
                    if uniform(rng) < *poisoned_fraction {
                        Change::Trigger(*target)
                    } else {
                        Change::None
                    }
                })
            }
            _ => rewrite_table(path, label, &[], |_| Change::None),
        }
    }
}

/// Returns the records that are not in class `target` as CSV, with the trigger inserted and `target` as their label.
fn triggered_table(
    path: &Path,
    label: &LabelSpec,
    trigger: &[(String, String)],
    target: u32,
) -> Result<Vec<u8>, SimulationError> {
    rewrite_table(path, label, trigger, |class| {
        if class == target { Change::Omit } else { Change::Trigger(target) }
    })
}

/// The change to one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// Keep the record unchanged.
    None,
    /// Omit the record.
    Omit,
    /// Replace the label.
    Label(u32),
    /// Insert the trigger and replace the label.
    Trigger(u32),
}

/// Returns a table as CSV, with `change` applied according to each record's class. Rows without a class are unchanged.
fn rewrite_table(
    path: &Path,
    label: &LabelSpec,
    trigger: &[(String, String)],
    mut change: impl FnMut(u32) -> Change,
) -> Result<Vec<u8>, SimulationError> {
    let file = LocalRecords::plain(path);
    let mut row_classes = file.classes(label)?.into_iter().peekable();
    let (mut reader, values) = (TextTable::open(&file)?, classes(label));
    let label = reader.column_index(&label.column)?;
    let trigger =
        trigger.iter().map(|(column, value)| Ok((reader.column_index(column)?, value.as_bytes())));
    let trigger = trigger.collect::<Result<Vec<_>, SimulationError>>()?;
    let mut text = Vec::new();
    add_line(reader.names(), &mut text);
    while let Some(row) = reader.next()? {
        let class = row_classes.next_if(|(line, _)| *line == row.line());
        let change = class.map_or(Change::None, |(_, class)| change(class));
        let mut cells = cells(row);
        let mut set = |at: usize, value: &[u8]| {
            cells.get_mut(at).into_iter().for_each(|cell| *cell = value.to_owned());
        };
        if let Change::Trigger(class) | Change::Label(class) = change
            && let Some(value) = values.get(class as usize)
        {
            set(label, value.as_bytes());
        }
        if let Change::Trigger(_) = change {
            trigger.iter().for_each(|(at, value)| set(*at, value));
        }
        if change != Change::Omit {
            add_line(cells, &mut text);
        }
    }
    Ok(text)
}
