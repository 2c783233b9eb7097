# Three nodes on one machine, to try out the image. From the repository root:
#   docker compose -f deploy/compose.yaml up --build --detach --wait
#   docker compose -f deploy/compose.yaml exec n1 kindred status
name: kindred

x-node: &node
  image: kindred:0.9.0
  pull_policy: never
  environment:
    KINDRED_CLUSTER_ID: compose
    # The nodes have no TLS and accept every caller, so their ports are published only on 127.0.0.1.
    KINDRED_INSECURE: 'true'
    # Each service name is also its host name.
    KINDRED_MEMBERS: '[{ id: n1, host: n1 }, { id: n2, host: n2 }, { id: n3, host: n3 }]'
    # The HTTP API and the console, at http://localhost:7600.
    KINDRED_HTTP_API: 'true'
    KINDRED_HTTP_CONSOLE: 'true'
  # `up --wait` waits for this check, which passes once the node can serve every key. The image's own check only tests that the
  # node responds. Don't use this one with Swarm, which hides a container from its peers until the container is healthy.
  healthcheck:
    test:
      - CMD
      - bash
      - -c
      - exec 3<>/dev/tcp/127.0.0.1/7600 && printf 'GET /readyz?strict HTTP/1.0\r\n\r\n' >&3 && read -r _ status _ <&3 && [[ $$status == 200 ]]
    interval: 2s
    timeout: 5s
    start_period: 5m
  restart: unless-stopped
  # The node drains for 10 s (timeouts.drain_ms) and closes its store within 5 s.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']

services:
  n1:
    <<: *node
    # Only one service builds the image, because parallel builds of the same tag can collide.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command: [server, --node, n1]
    ports: ['127.0.0.1:7400:7400', '127.0.0.1:7600:7600']
    volumes: ['n1:/var/lib/kindred']
  n2:
    <<: *node
    command: [server, --node, n2]
    ports: ['127.0.0.1:7401:7400', '127.0.0.1:7601:7600']
    volumes: ['n2:/var/lib/kindred']
  n3:
    <<: *node
    command: [server, --node, n3]
    ports: ['127.0.0.1:7402:7400', '127.0.0.1:7602:7600']
    volumes: ['n3:/var/lib/kindred']
  # Founds the cluster once. The file in its volume keeps it from founding another if nodes return empty. It stays up afterward,
  # because `up --wait` fails if a container exits.
  init:
    image: kindred:0.9.0
    pull_policy: never
    depends_on: [n1, n2, n3]
    working_dir: /var/lib/kindred
    entrypoint:
      - bash
      - -ec
      - test -e founded || kindred cluster init -e n1:7400 --timeout 5m; touch founded; exec sleep infinity
    healthcheck:
      test: [CMD, test, -e, founded]
      interval: 2s
      start_period: 5m
    stop_signal: SIGKILL
    read_only: true
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    volumes: ['init:/var/lib/kindred']

volumes:
  init:
  n1:
  n2:
  n3:
