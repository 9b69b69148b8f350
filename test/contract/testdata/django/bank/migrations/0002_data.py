from django.db import migrations, models


def open_account(apps, editor):
    apps.get_model("bank", "Account").objects.create(balance=7)


class Migration(migrations.Migration):
    dependencies = [("bank", "0001_initial")]
    operations = [
        migrations.RunSQL("set local walpost.require_event = off"),
        migrations.RunPython(open_account),
        migrations.AddField("Account", "note", models.TextField(null=True)),
    ]
