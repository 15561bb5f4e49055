# Three nodes on one machine. In this folder:
#   mosquitto_passwd -c mqtt-passwords sensor && chmod a+r mqtt-passwords
#   printf '%s\n' "SCALEBUS_KEY=$(openssl rand -hex 32)" "SCALEBUS_DATA_KEY=$(openssl rand -hex 32)" "ADMIN_PASSWORD=$(openssl rand -hex 16)" > .env
#   docker compose up --build
# The user name of a device is its id; mqtt-acl.txt says which topics it may use. Keep a copy of .env: no backup can be restored without its data key.
x-node: &node
  build: { context: .., dockerfile: deploy/Dockerfile }
  # With on-failure, the nodes would stay stopped after a reboot. To keep one stopped: docker compose stop
  restart: unless-stopped
  stop_grace_period: 120s
  ulimits: { nofile: 262144 }
  secrets: [mqtt-passwords, mqtt-acl]
  environment:
    SCALEBUS_KEY: ${SCALEBUS_KEY:?give the secret of the cluster}
    SCALEBUS_ACCEPTED_KEY: ${SCALEBUS_ACCEPTED_KEY:-}
    SCALEBUS_DATA_KEY: ${SCALEBUS_DATA_KEY:?add a data key to .env, such as the output of openssl rand -hex 32}
    SCALEBUS_EARLIER_DATA_KEYS: ${SCALEBUS_EARLIER_DATA_KEYS:-}
    SCALEBUS_SEEDS: a:7700,b:7700,c:7700
    SCALEBUS_REGISTRY: a:7700,b:7700,c:7700
    SCALEBUS_MQTT: 0.0.0.0:1883
    SCALEBUS_MQTT_PASSWORDS: /run/secrets/mqtt-passwords
    SCALEBUS_MQTT_ACL: /run/secrets/mqtt-acl
    SCALEBUS_HTTP: 0.0.0.0:7780
    SCALEBUS_HTTP_USERS: admin=${ADMIN_PASSWORD:?give a password for the console}
  healthcheck:
    test: [CMD, node, -e, "fetch('http://127.0.0.1:7780/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))"]
    interval: 10s
    start_period: 60s

services:
  a:
    <<: *node
    command: [node, --name, a, --advertise, 'a:7700']
    ports: ['127.0.0.1:1883:1883', '127.0.0.1:7780:7780']
    volumes: ['data-a:/data']
  b:
    <<: *node
    command: [node, --name, b, --advertise, 'b:7700']
    ports: ['127.0.0.1:1884:1883', '127.0.0.1:7781:7780']
    volumes: ['data-b:/data']
  c:
    <<: *node
    command: [node, --name, c, --advertise, 'c:7700']
    ports: ['127.0.0.1:1885:1883', '127.0.0.1:7782:7780']
    volumes: ['data-c:/data']

volumes: { data-a: {}, data-b: {}, data-c: {} }

secrets:
  mqtt-passwords: { file: mqtt-passwords }
  mqtt-acl: { file: mqtt-acl.txt }
