from .kit import host

__all__ = ["host"]
