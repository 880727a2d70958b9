"""The data plane of a host: overlay networks, service VIPs and the ingress mesh. See docs/design/networking.md.

`plan/` computes the desired state. `kernel/` and `bridge_networks.py` read and change the actual state. `reconciler.py`
drives both.
"""
