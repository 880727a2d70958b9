CREATE TABLE notes (id bigserial PRIMARY KEY, note text NOT NULL);
