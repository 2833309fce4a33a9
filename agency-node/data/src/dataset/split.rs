//! The train/holdout split of a [`Dataset`]. It is derived from the columns that have been read, so it needs no
//! extra memory while a table is read.

use super::Dataset;
use crate::holdout::{SplitSecret, is_held_out, public_key, split_keys};
use crate::persons::Persons;

/// Number of copies of a text that a secret split keeps on one side, so that a model is not evaluated on a text that it
/// has memorised. Further copies are independent, as equal rows of a table are: a frequent text is part of the
/// distribution, and holding out all of it or none would distort both training and evaluation.
const COPIES_KEPT_TOGETHER: u32 = 8;

impl Dataset {
    /// Keys the split with a node's secret, if the job has `data.secret_split`.
    #[must_use]
    pub fn with_split_secret(mut self, secret: &[u8]) -> Self {
        self.split_secret = self.split_secret.map(|_| SplitSecret::new(secret));
        self.split_keys.take();
        self
    }

    /// Returns whether a record is held out for evaluation when the holdout fraction is `share`. The result depends on
    /// the record's content and the number of identical records before it, or only on its key or person if the job has
    /// such a column. The token windows of a text are all on the same side of the split.
    ///
    /// The first call is slower, because it computes the split keys of all records. A split key is the 32-bit hash that
    /// decides whether a record is held out.
    ///
    /// # Panics
    /// If there is no such record.
    pub fn is_held_out(&self, row: u32, share: f64) -> bool {
        let keys = self.split_keys.get_or_init(|| self.compute_split_keys());
        is_held_out(keys[row as usize], share)
    }

    pub(super) fn compute_split_keys(&self) -> Vec<u32> {
        let secret = self.split_secret.as_ref();
        if self.has_key || self.persons.is_some() {
            let key = |identity: u32| {
                secret.map_or(identity, |secret| secret.key(&identity.to_le_bytes(), 0))
            };
            let mut keys: Vec<u32> = self.cell_hashes.values().map(key).collect();
            if let Some(persons) = &self.persons {
                for person in 0..persons.len() as u32 {
                    let rows = persons.all_rows_of(person);
                    persons.spellings.keep_together((person, rows), &mut keys, key);
                }
            }
            return keys;
        }
        let key = |unit, content: &[u8; 16], copy: u32| match (secret, self.cell_hash(unit)) {
            (None, _) => public_key(content, copy),
            (Some(secret), None) => secret.key(content, copy),
            (Some(secret), Some(cells)) => {
                secret.key(&cells.to_le_bytes(), copy.saturating_sub(COPIES_KEPT_TOGETHER - 1))
            }
        };
        let count = self.texts.as_ref().map_or(self.len(), Persons::len);
        let keys = split_keys(count, |unit, out| self.describe_unit(unit, out), key);
        if self.texts.is_none() {
            return keys;
        }
        let for_windows = |(text, key)| self.rows_of_unit(text).map(move |_| key);
        keys.into_iter().enumerate().flat_map(for_windows).collect()
    }

    /// Returns the rows of a record or text.
    fn rows_of_unit(&self, unit: usize) -> std::ops::Range<usize> {
        self.texts.as_ref().map_or(unit..unit + 1, |texts| texts.range_of(unit as u32))
    }

    fn cell_hash(&self, unit: usize) -> Option<u32> {
        self.cell_hashes.row(self.rows_of_unit(unit).start).first().copied()
    }

    /// Appends the content of a record or text to `out`, and returns what else must be equal in its copies: the hash of
    /// its cells, and whether its answer was cut, which a language model's evaluation reads.
    fn describe_unit(&self, unit: usize, out: &mut Vec<u8>) -> (u32, bool) {
        let mut rows = self.rows_of_unit(unit);
        rows.clone().for_each(|row| self.add_content(row, out));
        let is_cut = self.is_language_model && rows.any(|row| self.is_text_cut(row as u32));
        (self.cell_hash(unit).unwrap_or_default(), is_cut)
    }

    /// Appends the bytes from which a record's split key is derived: everything that the job reads of it. The record's
    /// fairness groups are included, because otherwise inserting a record could shift keys between records that differ
    /// only in their group.
    fn add_content(&self, row: usize, out: &mut Vec<u8>) {
        out.extend(self.labels.get(row).unwrap_or_default().to_le_bytes());
        let task_labels = self.task_labels.iter().flat_map(|labels| labels.row(row));
        out.extend(task_labels.flat_map(|label| label.unwrap_or(u32::MAX).to_le_bytes()));
        out.extend(self.durations.row(row).iter().flat_map(|v| v.to_bits().to_le_bytes()));
        let cell = |v: &f32| if v.is_nan() { u32::MAX } else { v.to_bits() };
        out.extend(self.numerics.row(row).iter().flat_map(|v| cell(v).to_le_bytes()));
        self.plain.add_bytes(row, out);
        let mut elements = Vec::new();
        self.arrays.iter().for_each(|arrays| arrays.write(row, &mut elements));
        self.words.iter().for_each(|words| words.write(row, &mut elements));
        out.extend(elements.iter().flat_map(|v| cell(v).to_le_bytes()));
        let categories = row * self.category_count..(row + 1) * self.category_count;
        let code = |at| self.categories.get(at).unwrap_or(u32::MAX);
        out.extend(categories.flat_map(|at| code(at).to_le_bytes()));
        out.extend(self.groups.row(row));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::holdout::{ContentHash, content_digest};
    use tributary_job::spec::{DataSpec, FeatureSpec, GroupSpec, LabelSpec, Transform};

    fn table(has_person_column: bool) -> Dataset {
        let numeric = FeatureSpec::numeric("a", 0.0, 8.0, Transform::Identity);
        let values = vec!["r".into(), "g".into()];
        let category = FeatureSpec::Category { column: "c".into(), values };
        let mut spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric, category]);
        spec.person_column = has_person_column.then(|| "who".into());
        let mut text = String::from("who,a,c,y\n");
        for i in 0..200_u32 {
            let a = if i % 5 == 0 { String::new() } else { (i % 3 * 4).to_string() };
            text += &format!("p{},{a},{},{}\n", i / 2, ["r", "g", "b"][i as usize % 3], i % 2);
        }
        Dataset::read_csv(text.as_bytes(), &spec).unwrap()
    }

    /// The split must stay stable for nodes that have already trained, so the hashed bytes must match those of earlier
    /// software versions.
    #[test]
    fn split_key_derives_from_label_cells_and_duplicate_index() {
        let data = table(false);
        let mut earlier = Vec::new();
        for i in 0..200_u32 {
            let scaled_bits = if i % 5 == 0 { u32::MAX } else { ((i % 3) as f32 - 1.0).to_bits() };
            // The content is the label, column `a` scaled to [-1, 1], and the category's index. `u32::MAX` marks a
            // missing or unlisted value.
            let mut content = (i % 2).to_le_bytes().to_vec();
            content.extend(scaled_bits.to_le_bytes());
            content.extend([0, 1, u32::MAX][i as usize % 3].to_le_bytes());
            let copies = earlier.iter().filter(|other| **other == content).count() as u32;
            earlier.push(content.clone());
            let key_with_duplicate_index = public_key(&content_digest(&content), copies);
            for share in [0.1, 0.3, 0.7] {
                assert_eq!(
                    data.is_held_out(i, share),
                    is_held_out(key_with_duplicate_index, share),
                    "{i}"
                );
            }
        }
    }

    /// A record's fairness group is part of its hashed content, so adding a record must not move any other record
    /// across the split.
    #[test]
    fn added_record_does_not_change_the_split_of_another_group() {
        let numeric = FeatureSpec::numeric("a", 0.0, 8.0, Transform::Identity);
        let values = vec!["f".into(), "m".into()];
        let groups = vec![GroupSpec { column: "sex".into(), values, edges: Vec::new() }];
        let label = LabelSpec::binary("y", "1", "0");
        let spec = DataSpec { groups, ..DataSpec::new(label, vec![numeric]) };
        // Returns whether each man is held out when the rows `first` are inserted at the top of the table.
        let men = |first: &str| -> Vec<bool> {
            let text = format!("sex,a,y\n{first}{}", "f,1,1\nm,1,1\n".repeat(100));
            let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
            let men = (0..data.len() as u32).filter(|row| data.groups(*row) == [1]);
            men.map(|row| data.is_held_out(row, 0.5)).collect()
        };
        assert_eq!(men(""), men("f,1,1\n"));
    }

    /// An added duplicate goes to one side of the split. The other side keeps the same records, perhaps in another order.
    #[test]
    fn added_record_changes_only_one_side_of_the_split() {
        let spec = DataSpec::new(
            LabelSpec::binary("y", "1", "0"),
            vec![FeatureSpec::numeric("a", 0.0, 9.0, Transform::Identity)],
        );
        let rows: Vec<String> = (0..60).map(|i| format!("{},{}\n", i * 7 % 5, i % 2)).collect();
        // For the holdout set and then the training set: the records' sorted contents, and column `a` in file order.
        let parts = |rows: &[String]| {
            let data = Dataset::read_csv(format!("a,y\n{}", rows.concat()).as_bytes(), &spec);
            let data = data.unwrap();
            [true, false].map(|held| {
                let mut part: Vec<u32> = (0..data.len() as u32).collect();
                part.retain(|row| data.is_held_out(*row, 0.4) == held);
                let in_file_order: Vec<u32> =
                    part.iter().map(|row| data.numerics.row(*row as usize)[0].to_bits()).collect();
                let content = |row: &u32| {
                    let mut content = Vec::new();
                    data.add_content(*row as usize, &mut content);
                    content
                };
                let mut contents: Vec<_> = part.iter().map(content).collect();
                contents.sort();
                (contents, in_file_order)
            })
        };
        let (before, mut reordered_cases) = (parts(&rows), 0);
        for at in 0..30 {
            let mut extended_rows = rows.clone();
            extended_rows.insert(at, rows[59 - at].clone());
            let after = parts(&extended_rows);
            let same = [0, 1].map(|part| before[part].0 == after[part].0);
            assert!(same == [true, false] || same == [false, true], "{at}: {same:?}");
            let unchanged_side = usize::from(same[1]);
            reordered_cases += usize::from(before[unchanged_side].1 != after[unchanged_side].1);
        }
        assert!(
            reordered_cases > 0,
            "the test needs a case in which the other side of the split changes its file order"
        );
    }

    #[test]
    fn split_keeps_a_persons_records_together() {
        let data = table(true);
        for row in 0..200 {
            let split_key = ContentHash::digest(format!("p{}", row / 2).as_bytes());
            assert_eq!(data.is_held_out(row, 0.4), is_held_out(split_key, 0.4));
        }
    }

    fn answers(context: u32, secret_split: bool) -> DataSpec {
        let text = serde_json::json!({ "column": "a", "prompt": "{who}:", "end": ".", "context": context, "tokenizer": { "kind": "bytes" } });
        DataSpec {
            text: Some(serde_json::from_value(text).unwrap()),
            secret_split,
            ..DataSpec::default()
        }
    }

    fn sides(rows: &str, spec: &DataSpec, secret: &[u8]) -> Vec<bool> {
        let data = Dataset::read_csv(format!("who,a,y\n{rows}").as_bytes(), spec)
            .unwrap()
            .with_split_secret(secret);
        (0..data.len() as u32).map(|row| data.is_held_out(row, 0.5)).collect()
    }

    #[test]
    fn only_a_secret_split_depends_on_the_secret() {
        let rows: String = (0..400).map(|i| format!("p{i},{i},1\n")).collect();
        let numeric = FeatureSpec::numeric("a", 0.0, 400.0, Transform::Identity);
        let records = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
        let persons = DataSpec { person_column: Some("who".into()), ..records.clone() };
        for public in [records, persons, answers(16, false)] {
            assert_eq!(sides(&rows, &public, b"one"), sides(&rows, &public, b"two"));
            let secret = DataSpec { secret_split: true, ..public };
            let (one, two) = (sides(&rows, &secret, b"one"), sides(&rows, &secret, b"two"));
            assert_eq!(one, sides(&rows, &secret, b"one"));
            let in_both = one.iter().zip(&two).filter(|(one, two)| **one && **two).count();
            assert!((70..130).contains(&in_both), "{in_both}");
        }
    }

    #[test]
    fn only_the_key_decides_the_side_of_a_record() {
        let numeric = FeatureSpec::numeric("a", 0.0, 400.0, Transform::Identity);
        let records = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
        let persons = DataSpec { person_column: Some("who".into()), ..records.clone() };
        let table = |row: &dyn Fn(u32) -> String| (1..=400).map(row).collect::<String>();
        let keyed = |spec| DataSpec { key_column: Some("who".into()), secret_split: true, ..spec };
        let expected = sides(&table(&|i| format!("{i},{i},1\n")), &keyed(records.clone()), b"one");
        assert!((160..240).contains(&expected.iter().filter(|is_held_out| **is_held_out).count()));
        for spec in [records, persons, answers(16, true)].map(keyed) {
            let sides = |row: &dyn Fn(u32) -> String| sides(&table(row), &spec, b"one");
            assert_eq!(sides(&|i| format!("{i:05},7,0\n")), expected);
            assert_eq!(sides(&|i| format!("{i}.00,8,1\n")), expected);
            assert!(sides(&|i| format!("{},7,0\n", 401 - i)).iter().rev().eq(&expected));
            let repeated = sides(&|i| format!("{i},7,0\n").repeat(10));
            assert!(repeated.chunks(10).zip(&expected).all(|(copies, side)| copies == [*side; 10]));
            if spec.person_column.is_none() {
                assert_eq!(sides(&|i| format!(",7,0\n{i},7,0\nNA,7,0\n")), expected);
            }
        }
    }

    #[test]
    fn a_text_keeps_its_side_in_any_context_and_with_its_few_copies() {
        let rows: String = (0..100).map(|i| format!("q,a long answer {i},1\n").repeat(8)).collect();
        let whole = sides(&rows, &answers(32, true), b"one");
        assert_eq!(whole, sides(&rows, &answers(8, true), b"one"));
        assert!(whole.chunks(8).all(|copies| copies == [copies[0]; 8]));
        let frequent = sides(&"q,yes,1\n".repeat(1000), &answers(8, true), b"one");
        assert!((440..560).contains(&frequent.iter().filter(|held| **held).count()));
    }

    #[test]
    fn an_added_answer_moves_no_cut_answer_with_the_same_tokens() {
        let rows = "a?,ok ok,1\na?,ok ok. ok,1\n".repeat(100);
        for spec in [answers(8, false), answers(8, true)] {
            let cut = |rows: &str| -> Vec<bool> {
                sides(rows, &spec, b"one").into_iter().rev().step_by(2).take(100).collect()
            };
            assert_eq!(cut(&rows), cut(&format!("a?,ok ok,1\n{rows}")));
        }
    }

    fn persons_and_keys(canonical_split: Option<bool>) -> [DataSpec; 3] {
        let numeric = FeatureSpec::numeric("a", 0.0, 400.0, Transform::Identity);
        let records = DataSpec::new(LabelSpec::binary("y", "1", "0"), vec![numeric]);
        let records = DataSpec { canonical_split, secret_split: true, ..records };
        let persons = DataSpec { person_column: Some("who".into()), ..records.clone() };
        let keyed = |spec| DataSpec { key_column: Some("who".into()), ..spec };
        [persons.clone(), keyed(persons), keyed(records)]
    }

    fn rows_of(spell: impl Fn(u32) -> String) -> String {
        (100..300).map(|i| format!("\"{}\",7,1\n", spell(i))).collect()
    }

    #[test]
    fn a_canonical_split_puts_every_spelling_on_one_side() {
        let (plain, grouped) = (rows_of(|i| format!("1{i}")), rows_of(|i| format!("1,{i}")));
        for (new, old) in persons_and_keys(Some(true)).iter().zip(persons_and_keys(None)) {
            assert_eq!(sides(&plain, new, b"one"), sides(&grouped, new, b"one"));
            assert_ne!(sides(&plain, &old, b"one"), sides(&grouped, &old, b"one"));
            for decimals in [".00", ",0"] {
                let rows = rows_of(|i| format!("1{i}{decimals}"));
                assert_eq!(sides(&plain, new, b"one"), sides(&rows, new, b"one"));
            }
        }
    }

    #[test]
    fn an_older_split_keeps_its_hashes() {
        let secret = SplitSecret::new(b"one");
        let expected = |hashed: &dyn Fn(u32) -> String| {
            let hashes = (100..300).map(|i| ContentHash::digest(hashed(i).as_bytes()));
            Vec::from_iter(hashes.map(|hash| is_held_out(secret.key(&hash.to_le_bytes(), 0), 0.5)))
        };
        let [persons, keyed_persons, keyed] = persons_and_keys(None);
        let rows = rows_of(|i| format!("0P{i}.00"));
        assert_eq!(sides(&rows, &persons, b"one"), expected(&|i| format!("0P{i}.00")));
        for spec in [keyed_persons, keyed] {
            assert_eq!(sides(&rows, &spec, b"one"), expected(&|i| format!("p{i}")));
        }
    }

    #[test]
    fn an_older_split_holds_out_a_merged_person_only_if_it_held_out_every_spelling() {
        let (plain, grouped) = (rows_of(|i| format!("1{i}")), rows_of(|i| format!("1,{i}")));
        let [persons, keyed_persons, _] = persons_and_keys(None);
        let first_row = DataSpec { max_records_per_person: Some(1), ..persons.clone() };
        let text =
            serde_json::json!({ "column": "a", "context": 16, "tokenizer": { "kind": "bytes" } });
        let joined_texts = DataSpec {
            text: Some(serde_json::from_value(text).unwrap()),
            person_column: Some("who".into()),
            ..DataSpec::default()
        };
        for (spec, records) in [(persons, 2), (keyed_persons, 2), (first_row, 1), (joined_texts, 1)]
        {
            let sides = |rows: &str| sides(rows, &spec, b"one");
            let both =
                Vec::from_iter(sides(&plain).into_iter().zip(sides(&grouped)).map(|(a, b)| a && b));
            assert_eq!(sides(&format!("{plain}{grouped}")), both.repeat(records));
            assert_eq!(sides(&format!("{grouped}{plain}")), both.repeat(records));
        }
    }
}
