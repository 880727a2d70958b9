"""The shop's data."""

from django.db import models


class Product(models.Model):
    id = models.AutoField(primary_key=True)
    name = models.TextField()
