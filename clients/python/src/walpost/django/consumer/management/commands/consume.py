from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.utils.module_loading import autodiscover_modules

from walpost import ConsumerStoppedError, run
from walpost._consumer import check
from walpost.django._consumer import consumers


class Command(BaseCommand):
    help = "Runs the consumers in each app's consumers.py, until SIGTERM or SIGINT."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("groups", nargs="*", metavar="group", help="Runs only the consumers with these groups.")
        parser.add_argument("--listen", metavar="ADDRESS", help="Serves /healthz and /metrics at this HOST:PORT.")

    def handle(self, *args: Any, groups: list[str], listen: str | None, **options: Any) -> None:
        autodiscover_modules("consumers")
        if not consumers:
            raise CommandError("no installed app has a consumers.py that creates a walpost.django.Consumer")
        known = {consumer.group for consumer in consumers}
        if unknown := set(groups) - known:
            raise CommandError(f"no consumer has the group {min(unknown)}; the groups are {', '.join(sorted(known))}")
        chosen = [consumer for consumer in consumers if not groups or consumer.group in groups]
        try:
            check(chosen)
        except ValueError as error:
            raise CommandError(error) from error
        if options["verbosity"]:
            self.stdout.write(f"Starting {', '.join(consumer.group for consumer in chosen)}. Stop with CONTROL-C.")
            self.stdout.flush()
        try:
            run(*chosen, listen=listen)
        except (ConsumerStoppedError, ValueError) as error:
            raise CommandError(error) from error
