# A three-node cluster that stores every key on all three nodes. QUORUM reads and writes continue if any one node fails.
# Copy the same file to every machine, and pass each node its own ID: kindred server --config three-nodes.yaml --node n1
# Then found the cluster with: kindred cluster init

cluster:
  id: example # Kindred rejects nodes and contexts from a cluster with a different ID.
  replication: 3 # The number of replicas of each key (N).
  partitions: 4096 # You can't change this after you create the cluster.

members:
  - { id: n1, host: 10.0.0.1, client_port: 7400, peer_port: 7500, http_port: 7600, zone: rack-a }
  - { id: n2, host: 10.0.0.2, client_port: 7400, peer_port: 7500, http_port: 7600, zone: rack-b }
  - { id: n3, host: 10.0.0.3, client_port: 7400, peer_port: 7500, http_port: 7600, zone: rack-c }

# Create these files with: kindred certs init --config three-nodes.yaml
tls:
  certificate: /etc/kindred/{id}.crt
  key: /etc/kindred/{id}.key
  ca: /etc/kindred/ca.crt
  client_certificates: required

buckets:
  # The "default" bucket always exists. Settings that a bucket doesn't specify use the built-in defaults.
  - name: sessions
    ttl_ms: 1800000 # 30 minutes
    durability: buffered # Skips fsync, because losing a session in a power failure is acceptable.
  - name: settings
    conflict_policy: last-write-wins # Keeps only the write with the latest timestamp, so there are no siblings.

storage:
  engine: lsm
  path: /var/lib/kindred

log:
  format: json
