"""Writes and consumes events with walpost and Django: manage.py write N START, and manage.py consume."""

import os
import sys

from django.core.management import execute_from_command_line

if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
    if sys.argv[1:] == ["consume"] and (port := os.environ.get("METRICS_PORT")):
        sys.argv += ["--listen", f"127.0.0.1:{port}"]
    execute_from_command_line()
