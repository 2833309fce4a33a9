-- Full name, organisation and email address of people, which data stewards see with a request. `source` is 'operator', with a
-- member or 'local' as `subject`; or the issuer of a provider, with the name of an account.
CREATE TABLE person_details (
    subject      TEXT NOT NULL,
    source       TEXT NOT NULL,
    full_name    TEXT NOT NULL,
    organisation TEXT NOT NULL,
    email        TEXT NOT NULL,
    PRIMARY KEY (subject, source)
);

-- What a data steward has written for the requester with a refusal; empty without that.
ALTER TABLE study_answer ADD COLUMN message TEXT NOT NULL DEFAULT '';
