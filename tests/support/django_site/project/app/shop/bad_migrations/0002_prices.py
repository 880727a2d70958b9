"""Changes a column that the table lacks."""

from django.db import migrations


class Migration(migrations.Migration):
    operations = (migrations.RunSQL("UPDATE shop_product SET price = 0"),)
