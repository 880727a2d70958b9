FROM debian:13-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl etcd-client etcd-server patroni postgresql-17 python3-etcd \
    && rm -rf /var/lib/apt/lists/* \
    && install --directory --owner postgres --group postgres --mode 700 /data
COPY --chown=postgres . /etc/database/
ENV PATH=/usr/lib/postgresql/17/bin:$PATH PATRONICTL_CONFIG_FILE=/etc/database/patroni.yml
WORKDIR /etc/database
USER postgres
