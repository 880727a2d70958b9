"""Previews on the leader: their set-up, creation, data and end. access/previews.py confines them."""
