"""The steps of docs/start/tutorial.md."""

from tests.support.labkit import ROOT
from tests.support.reader import sections

PAGE = sections(ROOT / "docs" / "start" / "tutorial.md")
AFTER_DEPLOY = [heading for heading in list(PAGE)[list(PAGE).index("Deploy") + 1 :] if PAGE[heading]]
