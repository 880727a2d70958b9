services:
  cache:
    image: cache:${CACHE_TAG}
