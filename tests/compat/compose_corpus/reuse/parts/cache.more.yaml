services:
  cache:
    user: nobody
