"""Makes the garbage collector run less often in the Python processes of `make test` on this machine.

Ansible and pytest load many long-lived objects. With the default threshold, Ansible spends a seventh of its processor
time on scanning them. The agents on lab hosts do not load this file.
"""

import gc

gc.set_threshold(50_000)
