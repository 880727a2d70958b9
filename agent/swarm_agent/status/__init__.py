"""Pure functions that compute the data for the cluster's web page from the store's objects."""
