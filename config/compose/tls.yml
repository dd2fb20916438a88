# Adds TLS to docker-compose.yml, for a new cluster. Clients then need a certificate.
#
#   raftkv certs create raftkv1 raftkv2 raftkv3 --clients root
#   sudo chown 1000 certs/raftkv?/tls.key      # the containers run as user 1000
#   docker compose -f docker-compose.yml -f config/compose/tls.yml up --build --wait

x-tls: &tls
  environment:
    RAFTKV_TLS_DIR: /etc/raftkv/tls
    RAFTKV_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
    RAFTKV_LISTEN_PEER_URLS: https://0.0.0.0:2380
    # Metrics and health checks without TLS, inside the network of Compose.
    RAFTKV_LISTEN_METRICS_URLS: http://0.0.0.0:2381
    # Commands that run inside a container use the certificate of its member.
    RAFTKV_CERT_DIR: /etc/raftkv/tls
    RAFTKV_ENDPOINTS: https://raftkv1:2379,https://raftkv2:2379,https://raftkv3:2379

services:
  raftkv1:
    <<: *tls
    volumes: ['./certs/raftkv1:/etc/raftkv/tls:ro']

  raftkv2:
    <<: *tls
    volumes: ['./certs/raftkv2:/etc/raftkv/tls:ro']

  raftkv3:
    <<: *tls
    volumes: ['./certs/raftkv3:/etc/raftkv/tls:ro']
