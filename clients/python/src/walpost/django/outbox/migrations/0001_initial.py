from django.db import migrations

from walpost import outbox_sql
from walpost.django._operations import CreateTables


class Migration(migrations.Migration):
    # Reversing keeps the table, whose events may be unpublished.
    operations = [CreateTables(outbox_sql())]
