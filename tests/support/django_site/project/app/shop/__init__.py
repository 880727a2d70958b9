"""A small shop whose releases can be bad."""
