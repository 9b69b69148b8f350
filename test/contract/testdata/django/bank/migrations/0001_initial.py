import os

from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(
            "Account", [("id", models.BigAutoField(primary_key=True)), ("balance", models.IntegerField(default=0))]
        ),
        migrations.CreateModel("Event", [("id", models.BigAutoField(primary_key=True))]),
        migrations.RunSQL(os.environ["GUARD_SQL"]),
    ]
