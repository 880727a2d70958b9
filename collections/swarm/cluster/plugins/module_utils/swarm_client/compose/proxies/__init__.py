"""Translates the labels of Traefik, Caddy and nginx-proxy into advice for the cluster's router."""
