import os

from psycopg.conninfo import conninfo_to_dict

database = conninfo_to_dict(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": database.pop("dbname"), "OPTIONS": database}
}
INSTALLED_APPS = ["walpost.django.outbox", "walpost.django.consumer", "bank"]
WALPOST_KAFKA = {"bootstrap.servers": os.environ["KAFKA_BROKERS"]}
