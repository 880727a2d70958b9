"""Applies the new files in migrations/, in the order of their names and in one transaction."""

from pathlib import Path

from database import connect

with connect() as db:
    db.run("CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY)")
    db.run("BEGIN")
    for file in sorted(Path("migrations").glob("*.sql")):
        if db.run("INSERT INTO migrations VALUES (:name) ON CONFLICT DO NOTHING RETURNING name", name=file.name):
            print("applying", file.name)
            db.run(file.read_text())
    db.run("COMMIT")
