"""Lets `python -m swarm_cli` run the command."""

import sys

from .main import main

sys.exit(main())
