"""Works on a ClickHouse table on S3, one step in each run. `statements.sql` has the statements of the page."""

import sys
from pathlib import Path

from chdb.session import Session

ROWS = 200_000
PAYLOAD = "hex(SHA256(toString(number)))"
CONFIG = """<clickhouse>
  <send_crash_reports><enabled>false</enabled></send_crash_reports>
  <s3><use_environment_credentials>false</use_environment_credentials></s3>
</clickhouse>"""

create, backup, restore, _ = Path("statements.sql").read_text().split(";")
Path("config.xml").write_text(CONFIG)
session = Session(f"state?config-file={Path('config.xml').resolve()}")


def query(statement: str) -> str:
    return str(session.query(statement, "TSV")).strip()


def insert(part: int) -> None:
    query(f"INSERT INTO events SELECT number, {PAYLOAD} FROM numbers({part * ROWS}, {ROWS})")


def verify(table: str) -> None:
    expected = query(f"SELECT count(), sum(cityHash64(number, {PAYLOAD})) FROM numbers({3 * ROWS})")
    assert query(f"SELECT count(), sum(cityHash64(id, payload)) FROM {table}") == expected, f"{table} has changed"


query("CREATE DATABASE IF NOT EXISTS app ENGINE = Atomic")
query("USE app")
match sys.argv[1]:
    case "create":
        query(create)
        insert(0)
    case "write":
        insert(1)
        insert(2)
    case "verify":
        verify("events")
        query("OPTIMIZE TABLE events FINAL")
        assert query("SELECT count() FROM system.parts WHERE table = 'events' AND active") == "1"
        assert "BACKUP_CREATED" in query(backup)
        assert "RESTORED" in query(restore)
        verify("restored")
    case other:
        sys.exit(f"unknown step {other}")
session.close()
