"""The phases of a deployment, which run.py puts in order. Each takes the Deployment, and raises ClientError."""
