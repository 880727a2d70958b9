"""The release from which the upgrade tests start on real hosts. The recorded data covers all releases."""

LAST = "69552c70"  # 0.10
