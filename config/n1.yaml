# Member n1 of three on one machine. Start each member in its own terminal, from the root of the
# repository:
#
#   bin/raftkv server --config-file config/n1.yaml
#   bin/raftkv server --config-file config/n2.yaml
#   bin/raftkv server --config-file config/n3.yaml
#
# `bin/raftkv dev` starts the same cluster in one terminal. config/README.md explains every key.
name: n1
data-dir: data/n1
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# Must be the same on all members.
initial-cluster:
  n1: http://127.0.0.1:2380
  n2: http://127.0.0.1:22380
  n3: http://127.0.0.1:32380
initial-cluster-token: raftkv-local
