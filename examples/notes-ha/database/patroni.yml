---
scope: notes

log:
  deduplicate_heartbeat_logs: true

restapi:
  listen: 0.0.0.0:8008

etcd3:
  hosts: [etcd-1:2379, etcd-2:2379, etcd-3:2379]

bootstrap:
  initdb: [data-checksums, {encoding: UTF8}, {locale: C.UTF-8}]
  # Only the first start reads this section. Change it later with `patronictl edit-config`.
  dcs:
    ttl: 20  # seconds until a silent primary is replaced; Patroni's minimum
    loop_wait: 2
    retry_timeout: 9
    synchronous_mode: quorum  # a commit waits for either standby
    synchronous_mode_strict: true  # and never goes on without one
    failsafe_mode: true  # a primary that reaches all members outlives a failure of etcd
    member_slots_ttl: 7d  # keep the WAL for a member that is down, up to max_slot_wal_keep_size
    postgresql:
      use_pg_rewind: true
      parameters:
        max_slot_wal_keep_size: 4GB
        wal_receiver_timeout: 10s
        wal_sender_timeout: 10s
        wal_retrieve_retry_interval: 1s

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgres
  pgpass: /tmp/pgpass
  # A former primary rewinds its data to follow the new one. After an interrupted rewind, it needs a new copy.
  remove_data_directory_on_rewind_failure: true
  basebackup:
    checkpoint: fast
  parameters:
    unix_socket_directories: /tmp
  pg_hba:
    - local all all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
