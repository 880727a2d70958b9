"""The smoke test. It runs after each release, and its failure rolls that release back."""

import sys
from urllib.request import urlopen

with urlopen("http://web:8000/", timeout=5) as page:
    if not page.read().strip():
        sys.exit("the page is blank")
