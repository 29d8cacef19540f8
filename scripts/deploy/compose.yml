# Three servers with two replicas of each file, of which any one may fail. From a clone:
#
#   docker build --file scripts/deploy/Containerfile --tag localhost/dulse .
#   docker compose --file scripts/deploy/compose.yml up --detach
#
# Clients use the load balancer: 127.0.0.1 on the host, and `dulse` in other containers.
# An application deletes files with the admin token:
#
#   token=$(docker compose --file scripts/deploy/compose.yml exec -T dulse1 cat /secret/admin.token)
#   curl -X DELETE -H "Authorization: Bearer $token" http://127.0.0.1:9333/FID
#
# On one machine this is for trying out: give each server a machine of its own where it counts.
name: dulse

x-server: &server
  image: localhost/dulse
  pull_policy: never
  restart: unless-stopped
  # Requests under way get ten seconds.
  stop_grace_period: 20s
  environment:
    DULSE_PEERS: dulse1,dulse2,dulse3
    DULSE_CLUSTER_SECRET_FILE: /secret/cluster
    DULSE_ADMIN_TOKEN_FILE: /secret/admin.token
    # For commands under `docker compose exec`: the public URLs exist only on the load balancer.
    DULSE_MASTER: dulse
  depends_on:
    secret:
      condition: service_completed_successfully
  healthcheck:
    test: wget -q -O /dev/null http://127.0.0.1:8333/readyz
    interval: 10s
    timeout: 5s
    start_period: 60s

services:
  dulse:
    image: docker.io/library/haproxy:lts-alpine
    restart: unless-stopped
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]
    # Whoever reaches 9333 and 8080-8083 may add files, and read them by their links.
    ports:
      - ${LISTEN_ADDRESS:-127.0.0.1}:9333:9333
      - ${LISTEN_ADDRESS:-127.0.0.1}:8080-8083:8080-8083
      - ${LISTEN_ADDRESS:-127.0.0.1}:8333:8333
    depends_on: [dulse1, dulse2, dulse3]
  dulse1:
    <<: *server
    command: server --advertise dulse1 --public-url {host}:8081
    volumes: [data1:/data, secret:/secret:ro]
  dulse2:
    <<: *server
    command: server --advertise dulse2 --public-url {host}:8082
    volumes: [data2:/data, secret:/secret:ro]
  dulse3:
    <<: *server
    command: server --advertise dulse3 --public-url {host}:8083
    volumes: [data3:/data, secret:/secret:ro]
  # Makes the secret by which the servers know each other, and the admin token, once.
  secret:
    image: localhost/dulse
    pull_policy: never
    entrypoint:
      - sh
      - -ec
      - |
        test -e /data/cluster || dulse cluster new-secret /data/cluster
        umask 077
        test -s /data/admin.token || head -c 30 /dev/urandom | base64 > /data/admin.token
    volumes: [secret:/data]

volumes: {data1: , data2: , data3: , secret: }
