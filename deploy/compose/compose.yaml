# Three Tollbook nodes on one machine. Run ./setup once, then `docker compose up --wait`.
name: tollbook

x-node: &node
  image: ${TOLLBOOK_IMAGE:-tollbook:2.1.0}
  command: [serve, --init]
  user: "65532:65532"
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536
  restart: unless-stopped
  # A node drains in-flight calls for up to 30 s.
  stop_grace_period: 90s
  # The status covers the whole cluster: while one node is down, all three show as unhealthy.
  healthcheck:
    test: [CMD, tollbook, status]
    interval: 5s
    timeout: 5s
    start_period: 60s
  configs:
    - {source: tollbook.toml, target: /etc/tollbook/tollbook.toml}
  secrets: [cluster-secret, tls.crt, tls.key]

x-environment: &environment
  TOLLBOOK_CONFIG: /etc/tollbook/tollbook.toml

services:
  node-1:
    <<: *node
    environment:
      <<: *environment
      TOLLBOOK_NODE_NAME: node-1
      TOLLBOOK_HTTP_PUBLIC_URL: https://localhost:7300
    ports: ["127.0.0.1:7300:7300"]
    volumes: ["node-1:/var/lib/tollbook"]
  node-2:
    <<: *node
    environment:
      <<: *environment
      TOLLBOOK_NODE_NAME: node-2
      TOLLBOOK_HTTP_PUBLIC_URL: https://localhost:7310
    ports: ["127.0.0.1:7310:7300"]
    volumes: ["node-2:/var/lib/tollbook"]
  node-3:
    <<: *node
    environment:
      <<: *environment
      TOLLBOOK_NODE_NAME: node-3
      TOLLBOOK_HTTP_PUBLIC_URL: https://localhost:7320
    ports: ["127.0.0.1:7320:7300"]
    volumes: ["node-3:/var/lib/tollbook"]

volumes:
  node-1:
  node-2:
  node-3:

configs:
  tollbook.toml: {file: tollbook.toml}

secrets:
  cluster-secret: {file: secrets/cluster-secret}
  tls.crt: {file: secrets/tls.crt}
  tls.key: {file: secrets/tls.key}
