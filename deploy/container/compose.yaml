# A deployment on one machine: NATS, three masters, four NodeHosts. Begin with deploy/README.md.
name: drumline

x-process: &process
  image: drumline
  restart: unless-stopped
  init: true
  stop_grace_period: 30s
  depends_on:
    init:
      condition: service_completed_successfully
    nats:
      condition: service_started

x-protection: &protection
  DRUMLINE_CONFIG: /config/drumline.yaml
  DRUMLINE_TLS_CA: /config/ca.crt
  DRUMLINE_TLS_CERT: /config/tls.crt
  DRUMLINE_TLS_KEY: /config/tls.key
  DRUMLINE_NATS_CA: /config/nats-ca.crt
  DRUMLINE_CONTROL_SIGNATURES: require

x-master: &master
  <<: *protection
  DRUMLINE_DATA: /data
  DRUMLINE_PORTS: "7400"
  DRUMLINE_LISTEN_HOST: 0.0.0.0
  DRUMLINE_HTTP_ADDRESS: 0.0.0.0:7402
  DRUMLINE_NATS_USER: master
  DRUMLINE_NATS_PASSWORD: ${NATS_MASTER_PASSWORD:?see deploy/README.md}

x-nodehost: &nodehost
  <<: *protection
  DRUMLINE_DATA: /data
  DRUMLINE_PORTS: "7500"
  DRUMLINE_LISTEN_HOST: 0.0.0.0
  DRUMLINE_HTTP_ADDRESS: 0.0.0.0:7502
  DRUMLINE_NATS_USER: nodehost
  DRUMLINE_NATS_PASSWORD: ${NATS_NODEHOST_PASSWORD:?see deploy/README.md}

services:
  init:
    image: drumline
    build:
      context: ../..
      dockerfile: deploy/container/Dockerfile
    # Certificates belong to whoever made them; the processes run as node.
    user: root
    entrypoint: ["sh", "-ec"]
    command:
      - |
        test -e /config/drumline.yaml || node /opt/drumline/deploy/drumline.cjs init --config /config/drumline.yaml \
          --masters master-1:7400,master-2:7400,master-3:7400 --nats nats://nats:4222
        cp /tls/* /config/
        chown -R node:node /config
        chmod -R go= /config
    volumes: ["config:/config", "./tls/drumline:/tls:ro"]

  nats:
    image: nats:2.15-alpine
    restart: unless-stopped
    command: ["-c", "/etc/nats/server.conf"]
    environment:
      # NATS reads values as configuration: without the inner quotes some passwords are broken numbers.
      NATS_MASTER_PASSWORD: '"${NATS_MASTER_PASSWORD:?see deploy/README.md}"'
      NATS_NODEHOST_PASSWORD: '"${NATS_NODEHOST_PASSWORD:?see deploy/README.md}"'
    volumes: ["../nats:/etc/nats:ro", "./tls/nats:/etc/drumline-nats:ro"]

  master-1:
    <<: *process
    command: ["master"]
    environment: { <<: *master, DRUMLINE_HOST: master-1 }
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:7402:7402"]
    volumes: ["config:/config:ro", "master-1:/data"]
  master-2:
    <<: *process
    command: ["master"]
    environment: { <<: *master, DRUMLINE_HOST: master-2 }
    volumes: ["config:/config:ro", "master-2:/data"]
  master-3:
    <<: *process
    command: ["master"]
    environment: { <<: *master, DRUMLINE_HOST: master-3 }
    volumes: ["config:/config:ro", "master-3:/data"]

  host-1:
    <<: *process
    command: ["nodehost"]
    environment: { <<: *nodehost, DRUMLINE_HOST: host-1, DRUMLINE_LABELS: machine=host-1 }
    volumes: ["config:/config:ro", "host-1:/data"]
  host-2:
    <<: *process
    command: ["nodehost"]
    environment: { <<: *nodehost, DRUMLINE_HOST: host-2, DRUMLINE_LABELS: machine=host-2 }
    volumes: ["config:/config:ro", "host-2:/data"]
  host-3:
    <<: *process
    command: ["nodehost"]
    environment: { <<: *nodehost, DRUMLINE_HOST: host-3, DRUMLINE_LABELS: machine=host-3 }
    volumes: ["config:/config:ro", "host-3:/data"]
  host-4:
    <<: *process
    command: ["nodehost"]
    environment: { <<: *nodehost, DRUMLINE_HOST: host-4, DRUMLINE_LABELS: machine=host-4 }
    volumes: ["config:/config:ro", "host-4:/data"]

  prometheus:
    profiles: ["monitoring"]
    image: prom/prometheus:v3.17.0
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["../monitoring:/etc/prometheus:ro", "prometheus:/prometheus"]

volumes:
  config:
  master-1:
  master-2:
  master-3:
  host-1:
  host-2:
  host-3:
  host-4:
  prometheus:
