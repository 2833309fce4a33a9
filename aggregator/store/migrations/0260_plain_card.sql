-- The agency's signature of its card without the extensions, for older clients; NULL if the card has only one form.
ALTER TABLE offer ADD COLUMN plain_signature BLOB;
