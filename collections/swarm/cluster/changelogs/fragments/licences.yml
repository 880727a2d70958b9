---
bugfixes:
  - The agent's archive now contains its licence and those of the web page's libraries. The bill of materials lists these libraries.
