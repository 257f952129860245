"""pgBackRest backs up PostgreSQL, and restores it from the backups and the archived WAL."""

import json
import os
import shutil

from application import DEBIAN, Application
from harness.ports import free_port
from harness.processes import Process
from harness.waiting import until

# PostgreSQL refuses to run as root. In a user namespace, it keeps its access to the programs.
UNPRIVILEGED = ["unshare", "--user", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
ROWS = 100_000
DIGEST = "SELECT count(*), md5(string_agg(payload, '' ORDER BY payload)) FROM events"


class Database:
    def __init__(self, app: Application) -> None:
        self.app = app
        (self.programs,) = DEBIAN.glob("lib/postgresql/*/bin")
        self.data = app.folder / "data"
        self.port = free_port()

        config = app.folder / "pgbackrest.conf"
        local = {
            "repo1-retention-full": 1,
            "start-fast": "y",
            "compress-type": "lz4",
            "log-level-console": "info",
            "log-level-file": "off",
            "lock-path": app.folder / "locks",
            "spool-path": app.folder / "spool",
        }
        stanza = {"pg1-path": self.data, "pg1-port": self.port, "pg1-socket-path": app.folder, "pg1-user": "postgres"}
        config.write_text(f"{app.settings('ini')}{options(local)}[main]\n{options(stanza)}")
        self.pgbackrest = [str(DEBIAN / "bin/pgbackrest"), f"--config={config}", "--stanza=main"]
        app.run([*UNPRIVILEGED, self.programs / "initdb", "--no-sync", "--username=postgres", self.data])

    def start(self) -> Process:
        settings = {
            "port": self.port,
            "listen_addresses": "",
            "unix_socket_directories": self.app.folder,
            "archive_mode": "on",
            "archive_command": " ".join([*self.pgbackrest, "archive-push", "%p"]),
            "hot_standby": "off",
        }
        arguments = [f"--{name}={value}" for name, value in settings.items()]
        command = [*UNPRIVILEGED, self.programs / "postgres", "-D", self.data, *arguments]
        server = Process(command, self.app.environment, self.app.folder / "postgres.log", own_group=True)
        server.until_ready(lambda: "\nready" in (self.data / "postmaster.pid").read_text())
        return server

    def sql(self, statement: str) -> str:
        connection = [f"--host={self.app.folder}", f"--port={self.port}", "--username=postgres"]
        return self.app.run([self.programs / "psql", *connection, "-At", "-c", statement]).strip()

    def insert(self) -> None:
        self.sql(f"INSERT INTO events SELECT md5(random()::text) FROM generate_series(1, {ROWS})")

    def command(self, *arguments: str) -> str:
        return self.app.run([*UNPRIVILEGED, *self.pgbackrest, *arguments])


def options(values: dict[str, object]) -> str:
    return "".join(f"{name}={value}\n" for name, value in values.items())


def stop(server: Process) -> None:
    """Shuts down in order, because the children of a killed server would go on archiving."""
    server.terminate()
    server.wait(120)


def exercise(app: Application) -> None:
    database = Database(app)
    server = database.start()
    database.command("stanza-create")
    database.sql("CREATE TABLE events (payload text)")
    for _ in range(2):
        database.insert()
        database.command("backup", "--type=full")
    app.cluster.until_whole()

    with app.cluster.losing_a_node():
        database.insert()
        database.command("backup", "--type=incr")
    (stanza,) = json.loads(database.command("info", "--output=json"))
    assert [backup["type"] for backup in stanza["backup"]] == ["full", "incr"], "the first backup has not expired"

    # These rows are only in the archived WAL.
    database.insert()
    expected = database.sql(DIGEST)
    assert expected.startswith(f"{4 * ROWS}|"), expected
    last_segment = database.sql("SELECT pg_walfile_name(pg_switch_wal())")
    archived = "SELECT last_archived_wal FROM pg_stat_archiver"
    until("the WAL is archived", lambda: database.sql(archived) >= last_segment, interval=0.5)
    stop(server)

    report = database.command("verify", "--output=text", "--verbose")
    assert "status: ok" in report, report
    shutil.rmtree(database.data)
    database.command("restore")
    server = database.start()
    assert database.sql(DIGEST) == expected
    stop(server)
