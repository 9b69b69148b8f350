from django.db import migrations

from walpost import consumer_sql
from walpost.django._consumer import get_schema
from walpost.django._operations import CreateTables


class Migration(migrations.Migration):
    # Each version of the tables needs a migration like this one, which runs the script again.
    # Reversing keeps the tables, without which events would be applied twice.
    operations = [CreateTables(consumer_sql(get_schema()))]
