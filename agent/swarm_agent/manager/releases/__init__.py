"""Carries out the releases of stacks (model/stack/releases.py). phases.py has the table of phases."""
