from django.db import migrations, models

from walpost.django.consumer.models import get_table


class Migration(migrations.Migration):
    # The model is not managed, so this changes no table.
    dependencies = [("walpost_consumer", "0002_version_15")]
    operations = [
        migrations.CreateModel(
            name="ParkedEvent",
            fields=[("seq", models.BigIntegerField(primary_key=True, serialize=False))],
            options={
                "db_table": get_table(),
                "managed": False,
                "default_permissions": ["view"],
                "permissions": [
                    ("retry_parkedevent", "Can retry parked event"),
                    ("skip_parkedevent", "Can skip parked event"),
                ],
            },
        )
    ]
