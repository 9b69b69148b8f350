from django.db import migrations

from walpost import consumer_sql
from walpost.django._consumer import get_schema
from walpost.django._operations import CreateTables


class Migration(migrations.Migration):
    dependencies = [("walpost_consumer", "0003_parked_event")]
    operations = [CreateTables(consumer_sql(get_schema()))]
