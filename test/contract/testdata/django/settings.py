import os
from urllib.parse import urlparse

url = urlparse(os.environ["DATABASE_URL"])
database = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": url.path[1:],
    "HOST": url.hostname,
    "PORT": url.port,
    "USER": url.username,
    "PASSWORD": url.password,
}
DATABASES = {"default": database, "second": {**database, "TEST": {"MIRROR": "default"}}}
INSTALLED_APPS = ["bank"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
