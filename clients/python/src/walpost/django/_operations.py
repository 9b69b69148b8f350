"""The operation of walpost's migrations."""

from typing import Any

from django.db.migrations import RunSQL


class CreateTables(RunSQL):
    """Runs a script on PostgreSQL databases only. Reversing it does nothing."""

    def __init__(self, script: str) -> None:
        super().__init__([script], RunSQL.noop)

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if schema_editor.connection.vendor == "postgresql":
            super().database_forwards(app_label, schema_editor, from_state, to_state)
