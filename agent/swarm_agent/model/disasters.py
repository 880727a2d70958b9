"""Where messages send people after a disaster."""

DISASTERS_PAGE = "docs/guide/disasters.md"
