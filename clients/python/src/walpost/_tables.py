"""The scripts that create walpost's tables. Each is one statement without parameters, and can run again."""

from importlib.resources import files

# The version of the consumer's tables that this package needs.
CONSUMER_VERSION = 14


def outbox_sql() -> str:
    """Return the script that creates the table outbox_events, unless it exists."""
    return files("walpost").joinpath("sql/outbox.sql").read_text(encoding="utf-8")


def consumer_sql() -> str:
    """Return the script that creates or upgrades the consumer's tables and functions."""
    return files("walpost").joinpath("sql/consumer.sql").read_text(encoding="utf-8")
