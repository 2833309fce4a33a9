//! The tables whose rows are copied with the ledger, and how a database that is older than the copy adopts them.

/// How one table is copied.
pub(super) struct Table {
    pub(super) name: &'static str,
    /// Selects each row as a JSON array. Copies store these arrays, so columns may only be appended.
    pub(super) select: &'static str,
    /// Adopts copied rows. `?1` is their array, `?2` is the time of the copy, and `?3` is whether the policy admits
    /// agencies without a pinned key.
    pub(super) adopt: &'static [&'static str],
}

/// Bars are only added, and keys are only removed. Two cards or mappings cannot be ranked by strictness, so the agency's
/// later one applies.
pub(super) const TABLES: &[Table] = &[
    Table {
        name: "withdrawal",
        select: "SELECT json_array(dataset, unix_seconds, hex(signature), reason) FROM withdrawal ORDER BY 1",
        adopt: &["INSERT OR IGNORE INTO withdrawal (dataset, unix_seconds, signature, reason) \
                  SELECT value->>0, value->>1, unhex(value->>2), value->>3 FROM json_each(?1)"],
    },
    Table {
        name: "retired",
        select: "SELECT json_array(dataset, since) FROM retired ORDER BY 1",
        adopt: &[
            "INSERT OR IGNORE INTO retired (dataset, since) SELECT value->>0, value->>1 FROM json_each(?1)",
        ],
    },
    Table {
        name: "halt",
        select: "SELECT json_array(why, entries, nullif(hex(mark), '')) FROM halt WHERE why IS NOT NULL",
        adopt: &["INSERT OR REPLACE INTO halt (id, why, entries, mark) \
                  SELECT 1, value->>0, value->>1, unhex(value->>2) FROM json_each(?1)"],
    },
    Table {
        name: "steward",
        select: "SELECT json_array(name, key) FROM steward ORDER BY 1",
        adopt: &[
            "DELETE FROM steward WHERE (name, key) NOT IN (SELECT value->>0, value->>1 FROM json_each(?1))",
        ],
    },
    Table {
        name: "passkey",
        select: "SELECT json_array(steward, fingerprint) FROM passkey WHERE added IS NOT NULL ORDER BY 1",
        adopt: &["DELETE FROM passkey \
                  WHERE (steward, fingerprint) NOT IN (SELECT value->>0, value->>1 FROM json_each(?1))"],
    },
    Table {
        name: "peer",
        select: "SELECT json_array(agency, fingerprint, how, added) FROM peer ORDER BY 1",
        // Where unpinned agencies are admitted, a pin is a bar: it excludes every other key.
        adopt: &[
            "DELETE FROM peer WHERE (agency, fingerprint) NOT IN (SELECT value->>0, value->>1 FROM json_each(?1)) \
             AND (added <= ?2 OR NOT ?3)",
            "INSERT OR IGNORE INTO peer (agency, fingerprint, how, added) \
             SELECT value->>0, value->>1, value->>2, value->>3 FROM json_each(?1) WHERE ?3",
        ],
    },
    Table {
        name: "standing_set",
        select: "SELECT json_array(dataset, agencies) FROM standing_set ORDER BY 1",
        adopt: &[
            "INSERT OR REPLACE INTO standing_set (dataset, agencies) SELECT value->>0, value->>1 FROM json_each(?1) \
                  WHERE value->>0 NOT IN (SELECT line->>'$.body.dataset' FROM audit \
                  WHERE line->>'kind' = 'standing-set' AND line->>'at' > ?2)",
        ],
    },
    Table {
        name: "card",
        select: "SELECT json_array(dataset, version, text, withdrawn_text) FROM card ORDER BY 1",
        adopt: &["INSERT INTO card (dataset, version, text, withdrawn_text) \
                  SELECT value->>0, value->>1, value->>2, value->>3 FROM json_each(?1) \
                  WHERE NOT EXISTS (SELECT 1 FROM audit WHERE instr(line, '\"' || (value->>0) || ': card ') \
                  AND line->>'at' > ?2) \
                  ON CONFLICT (dataset) DO UPDATE SET version = excluded.version, text = excluded.text, \
                  withdrawn_text = excluded.withdrawn_text \
                  WHERE excluded.version >= version AND excluded.text IS NOT text"],
    },
    Table {
        name: "dataset",
        select: "SELECT json_array(name, mapping, declared_records) FROM dataset ORDER BY 1",
        adopt: &[
            "UPDATE dataset SET mapping = value->>1, declared_records = value->>2 FROM json_each(?1) \
                  WHERE name = value->>0 AND (mapping, declared_records) IS NOT (value->>1, value->>2) \
                  AND name NOT IN (SELECT line->>'$.body.dataset' FROM audit \
                  WHERE line->>'kind' IN ('dataset-added', 'dataset-mapped') AND line->>'at' > ?2)",
        ],
    },
];
