# /etc/patroni/config.yml, identical on the three database nodes (docs/administration/postgresql.md).
# Each node's name, address and passwords are in /etc/patroni_env.conf.

scope: tapmesh

etcd3:
  hosts: [192.0.2.41:2379, 192.0.2.42:2379, 192.0.2.43:2379]
  protocol: https
  cacert: /etc/tapmesh-cluster/ca.crt
  cert: /etc/tapmesh-cluster/postgres/node.crt
  key: /etc/tapmesh-cluster/postgres/node.key

restapi:
  listen: 0.0.0.0:8008
  cafile: /etc/tapmesh-cluster/ca.crt
  certfile: /etc/tapmesh-cluster/postgres/node.crt
  keyfile: /etc/tapmesh-cluster/postgres/node.key
  # Requests that change anything need a client certificate. Health checks and /metrics do not.
  verify_client: optional

ctl:
  cacert: /etc/tapmesh-cluster/ca.crt
  certfile: /etc/tapmesh-cluster/postgres/node.crt
  keyfile: /etc/tapmesh-cluster/postgres/node.key

bootstrap:
  # Read only when the cluster is created. Change it later with `patronictl edit-config`.
  dcs:
    # A lost primary is replaced after `ttl` seconds. Patroni requires ttl >= 20 and ttl >= loop_wait + 2 * retry_timeout.
    # The new primary commits a few loops later, once a replica follows it.
    ttl: 20
    loop_wait: 1
    retry_timeout: 9
    # Every commit waits for a replica, and only that replica can be promoted. Without a replica, commits wait.
    synchronous_mode: true
    synchronous_mode_strict: true
    # If PostgreSQL crashes, fail over at once: it loses nothing, and crash recovery can take minutes.
    primary_start_timeout: 0
    # The primary survives an outage of etcd while it reaches all other nodes.
    failsafe_mode: true
    postgresql:
      use_pg_rewind: true
      parameters:
        max_connections: 200
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - data-checksums

postgresql:
  listen: 0.0.0.0:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/tapmesh
  # Holds the *.conf files of deploy/postgresql.
  config_dir: /etc/postgresql/tapmesh
  custom_conf: tapmesh.conf
  pgpass: /var/lib/postgresql/tapmesh.pgpass
  basebackup:
    - checkpoint: fast
  # verify-ca: Patroni also connects to its own node as localhost, and the authority certifies only these nodes.
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
      sslmode: verify-ca
      sslrootcert: /etc/tapmesh-cluster/ca.crt
    rewind:
      username: rewinder
      sslmode: verify-ca
      sslrootcert: /etc/tapmesh-cluster/ca.crt

# A deposed primary has no synchronous replica and cannot commit, so no watchdog has to reset its machine.
watchdog:
  mode: "off"
