from argparse import ArgumentParser

from django.core.management import BaseCommand, call_command
from shop.orders import place_order


class Command(BaseCommand):
    help = "Places orders, and then consumes."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("orders", type=int)

    def handle(self, orders: int, **options: object) -> None:
        for amount in range(orders):
            place_order(amount)
        call_command("consume")
