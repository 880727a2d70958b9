FROM postgres:15
COPY . /app
STOPSIGNAL SIGTERM
CMD ["sh", "/app/serve"]
