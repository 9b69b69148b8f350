from django.db import migrations

from walpost import outbox_sql


class Migration(migrations.Migration):
    # Reversing keeps the table, whose events may be unpublished.
    operations = [migrations.RunSQL([outbox_sql()], migrations.RunSQL.noop)]
