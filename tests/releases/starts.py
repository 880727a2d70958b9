"""The releases from which the upgrade tests start on real hosts. The recorded names and data cover all releases."""

OLDEST = "c8b5bad"  # 0.3
LAST = "69552c70"  # 0.10
