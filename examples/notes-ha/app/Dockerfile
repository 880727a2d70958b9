FROM debian:13-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl python3 python3-psycopg2 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /app
USER nobody
EXPOSE 8000
CMD ["python3", "web.py"]
COPY . .
