"""The scripts that create walpost's tables. Each is one statement without parameters, and can run again."""

from importlib.resources import files

# The version of the consumer's tables that this package needs.
CONSUMER_VERSION = 16


def outbox_sql() -> str:
    """Return the script that creates the table outbox_events, unless it exists."""
    return files("walpost").joinpath("sql/outbox.sql").read_text(encoding="utf-8")


def consumer_sql(schema: str | None = None) -> str:
    """Return the script that creates or upgrades the consumer's tables and functions.

    With a schema, it creates them there, and they work from any search path.
    """
    check_schema(schema)
    script = files("walpost").joinpath("sql/consumer.sql").read_text(encoding="utf-8")
    if not schema:
        return script
    return (
        f"do $walpost_python$ begin\nperform set_config('walpost.schema', '{schema}', true);\n{script}"
        "perform set_config('walpost.schema', '', true);\nend $walpost_python$;\n"
    )


def check_schema(schema: str | None) -> None:
    """Refuse a schema's name that the script cannot hold."""
    if schema and (set(schema) & set("'\"$\\%{}\0") or len(schema.encode()) > 63):
        raise ValueError(f"the schema {schema!r} must have at most 63 bytes, and none of ' \" $ \\ % {{ }}")


def qualify(schema: str | None, name: str) -> str:
    """Return the name of a consumer's table or function for use in a statement."""
    return f'"{schema}".{name}' if schema else name
