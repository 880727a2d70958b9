---
bugfixes:
  - agent - an unreadable settings file caused a traceback instead of an error message.
