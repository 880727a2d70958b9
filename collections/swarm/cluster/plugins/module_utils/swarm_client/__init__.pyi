from .api.errors import ClientError
from .public import Cluster, Result, connect

__all__ = ["ClientError", "Cluster", "Result", "connect"]
