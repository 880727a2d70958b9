---
removed_features:
  - The variable names of version 0.3 and earlier, without the prefix ``swarm_``, no longer have an effect.
    A run that finds one prints a warning.
