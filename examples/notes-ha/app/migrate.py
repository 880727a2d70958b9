"""Applies the new files in migrations/, in the order of their names and in one transaction."""

from pathlib import Path

from database import transaction

with transaction() as db:
    db.execute("CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY)")
    for file in sorted(Path("migrations").glob("*.sql")):
        db.execute("INSERT INTO migrations VALUES (%s) ON CONFLICT DO NOTHING", [file.name])
        if db.rowcount:
            print("applying", file.name)
            db.execute(file.read_text())
