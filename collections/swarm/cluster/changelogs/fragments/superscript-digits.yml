bugfixes:
  - agent - a superscript digit in a task's slot or in the limit of a container list no longer causes an internal error.
