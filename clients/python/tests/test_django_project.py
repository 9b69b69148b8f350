"""Runs the tests of the Django project in the folder project, with pytest-django and the package's plugin."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROJECT = Path(__file__).parent / "project"


@pytest.mark.parametrize("selection", ["not browser", "browser"])
def test_the_project(selection: str) -> None:
    plugins = ["-p", "pytest_django.plugin", "-p", "walpost.pytest_plugin", "-p", "no:cacheprovider"]
    options = ["-c", os.devnull, "--noconftest", "--ds=settings", "-q", "--tb=short", "-k", selection]
    subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, *options, "check_testing.py", "check_admin.py"],
        cwd=PROJECT,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        check=True,
    )
