-- How far each target of `[[follow]]` has been told: the number of the audit record's next entry.
CREATE TABLE follow_place (
    target TEXT    PRIMARY KEY,
    place  INTEGER NOT NULL
) STRICT;
