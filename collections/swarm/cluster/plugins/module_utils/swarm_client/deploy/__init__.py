"""Deploys a stack. run.py has the sequence: read the cluster, plan, check the plan, and roll it out."""
