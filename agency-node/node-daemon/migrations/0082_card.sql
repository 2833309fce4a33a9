-- What others are told about a dataset, as a person has written it. No text: it was withdrawn, and numbers go on.
CREATE TABLE card (
    dataset TEXT PRIMARY KEY,
    version INTEGER NOT NULL,
    text    TEXT
) STRICT;
