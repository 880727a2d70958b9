from .public import ClientError, Cluster, Result, connect

__all__ = ["ClientError", "Cluster", "Result", "connect"]
