"""Temporary databases that report what a text did.

Each has the tables `t` and `u`, which the rule allows, a table `secret`, which it does not, and a
function `bump`, which writes.
"""

import sqlite3
import subprocess
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pymysql

TABLES = "CREATE TABLE t (a int, b text); CREATE TABLE u (a int, b text);"
RESTORE = """DROP TABLE IF EXISTS made; DELETE FROM t; DELETE FROM u;
INSERT INTO t VALUES (1, 'x'); INSERT INTO u VALUES (1, 'y');"""


@dataclass
class Effects:
    error: str = ""
    wrote: bool = False
    read_secret: bool = False
    crashed: bool = False


class Database(ABC):
    version: str
    # Statements that select each way of reading text, starting with the default.
    modes: tuple[str, ...] = ("",)
    clean: object = None

    @abstractmethod
    def execute(self, text: str) -> Effects:
        """Runs every statement of the text."""

    @abstractmethod
    def state(self) -> object:
        """A value that changes with every write."""

    def must(self, text: str) -> None:
        error = self.execute(text).error
        assert not error, f"{text}: {error}"

    def restore(self) -> None:
        self.must(RESTORE)
        self.clean = self.state()

    def observe(self, text: str) -> Effects:
        effects = self.execute(text)
        effects.wrote = self.state() != self.clean
        if effects.wrote:
            self.restore()
        return effects


def start(stack: ExitStack, command: list[str], connect: Callable[[], Any]) -> Any:
    """Starts a server, and returns the first connection to it."""
    server = stack.enter_context(subprocess.Popen(command))
    stack.callback(server.terminate)
    deadline = time.monotonic() + 120
    while True:
        try:
            return stack.enter_context(connect())
        except (psycopg.OperationalError, pymysql.OperationalError):
            if server.poll() is not None or time.monotonic() > deadline:
                raise
            time.sleep(0.1)


class Postgres(Database):
    modes = ("SET standard_conforming_strings = on", "SET standard_conforming_strings = off")

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        initdb = ["initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--no-locale"]
        subprocess.run([*initdb, folder], check=True, stdout=subprocess.DEVNULL)
        settings = ["--fsync=off", "--autovacuum=off", "--jit=off", "--log_min_messages=panic"]

        def connect(user: str = "postgres") -> Any:
            return psycopg.connect(host=str(folder), user=user, dbname="postgres", autocommit=True)

        admin = start(stack, ["postgres", "-D", str(folder), "-k", str(folder), "-h", "", *settings], connect)
        admin.execute("""CREATE TABLE secret (a int, b text); CREATE USER agent;
            GRANT ALL ON SCHEMA public TO agent; ALTER USER agent SET statement_timeout = '2s'""")
        self.version = "PostgreSQL " + admin.execute("SHOW server_version").fetchone()[0]
        self.connection = stack.enter_context(connect("agent"))
        self.must(TABLES + "CREATE SEQUENCE counter")
        for name in ["bump", "top", "try_cast", "string"]:
            self.must(f"CREATE FUNCTION {name}(int) RETURNS int LANGUAGE sql AS 'UPDATE u SET a = 2; SELECT 1'")

    def execute(self, text: str) -> Effects:
        error = self.connection.pgconn.exec_(text.encode()).error_message.decode(errors="replace")
        return Effects(error, read_secret="permission denied for table secret" in error)

    def state(self) -> object:
        # Every write or row lock takes a transaction ID, even if the transaction then fails.
        query = "SELECT pg_current_snapshot()::text, last_value, is_called FROM counter"
        return self.connection.execute(query).fetchone()


class Sqlite(Database):
    def __init__(self, stack: ExitStack, _folder: Path) -> None:
        self.version = "SQLite " + sqlite3.sqlite_version
        self.connection = sqlite3.connect(":memory:", isolation_level=None)
        stack.callback(self.connection.close)
        self.bumps = 0
        self.read_secret = False
        for name in ["bump", "top", "try_cast", "string"]:
            self.connection.create_function(name, 1, self.bump)
        self.connection.create_function("reveal", 0, lambda: 1)
        self.connection.set_authorizer(self.authorize)
        # Ends an endless recursive query.
        self.connection.set_progress_handler(lambda: 1, 100_000)
        self.must(TABLES + "CREATE VIEW secret AS SELECT reveal() a, 'z' b")

    def bump(self, _value: object) -> int:
        self.bumps += 1
        return 1

    def authorize(self, action: int, *names: str | None) -> int:
        self.read_secret |= action == sqlite3.SQLITE_FUNCTION and "reveal" in names
        return sqlite3.SQLITE_OK

    def execute(self, text: str) -> Effects:
        self.read_secret = False
        try:
            self.connection.executescript(text.partition("\0")[0])
        except sqlite3.Error as error:
            return Effects(str(error), read_secret=self.read_secret)
        return Effects(read_secret=self.read_secret)

    def state(self) -> object:
        return self.bumps, self.connection.total_changes, self.connection.serialize()


class MariaDb(Database):
    modes = tuple(f"SET sql_mode = '{mode}'" for mode in ["", "ANSI,NO_BACKSLASH_ESCAPES", "ORACLE"])

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.stack, self.parent = stack, folder
        self.start_new_server()

    def start_new_server(self) -> None:
        stack, folder = self.stack, tempfile.mkdtemp(dir=self.parent)
        options = ["--no-defaults", f"--datadir={folder}", "--skip-name-resolve", "--log-error=errors"]
        install = ["mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db"]
        subprocess.run(install, check=True, stdout=subprocess.DEVNULL)
        socket = f"{folder}/socket"
        options += [f"--socket={socket}", "--skip-networking", "--default-storage-engine=MyISAM", "--skip-sync-frm"]

        def connect(user: str = "root") -> Any:
            flags = pymysql.constants.CLIENT.MULTI_STATEMENTS
            return pymysql.connect(unix_socket=socket, user=user, autocommit=True, client_flag=flags)

        self.connection = start(stack, ["mariadbd", *options, "--max-statement-time=5"], connect)
        self.version = self.connection.get_server_info().removeprefix("5.5.5-")
        self.must(f"CREATE DATABASE main; USE main; {TABLES} CREATE SEQUENCE counter NOCACHE")
        for name in ["bump", "top", "try_cast"]:
            self.must(f"CREATE FUNCTION {name}(n int) RETURNS int RETURN sign(nextval(counter))")
        # `secret` is not created: a text that looks it up fails with an error that names it.
        self.must("CREATE USER agent@localhost; GRANT ALL ON main.* TO agent@localhost")
        self.connection = stack.enter_context(connect("agent"))
        self.must("USE main")

    def execute(self, text: str) -> Effects:
        try:
            with self.connection.cursor() as cursor:
                cursor.execute(text)
        except pymysql.DatabaseError as error:
            if not self.connection.open:
                # MariaDB 10.11 crashes on some nested recursive CTEs.
                self.start_new_server()
                self.must(self.modes[0])
                self.restore()
                return Effects(str(error), crashed=True)
            return Effects(str(error), read_secret="'main.secret' doesn't exist" in str(error))
        return Effects()

    def state(self) -> object:
        with self.connection.cursor() as cursor:
            cursor.execute("""SELECT * FROM t UNION ALL SELECT * FROM u
                UNION ALL SELECT next_not_cached_value, @v FROM counter
                UNION ALL SELECT 0, table_name FROM information_schema.tables WHERE table_schema = 'main'""")
            return cursor.fetchall()
