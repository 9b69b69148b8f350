from django.apps import AppConfig


class ConsumerConfig(AppConfig):
    name = "walpost.django.consumer"
    label = "walpost_consumer"
    verbose_name = "Walpost"
