from django.apps import AppConfig


class OutboxConfig(AppConfig):
    name = "walpost.django.outbox"
    label = "walpost_outbox"
