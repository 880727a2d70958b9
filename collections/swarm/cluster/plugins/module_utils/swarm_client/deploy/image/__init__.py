"""Builds and uploads a stack's images, and checks their platforms and copies."""
