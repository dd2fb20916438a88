# Lets kubeadm run raftkv in place of etcd, with the same flags, certificates and data directory:
#
#   kubeadm init --patches DIR       # also for join and upgrade. DIR contains this file
#
# Set `image` to the one that you have built with the Dockerfile of this repository. The files that kubeadm creates belong to root.

- { op: replace, path: /spec/containers/0/image, value: 'raftkv:latest' }
- { op: replace, path: /spec/containers/0/command/0, value: server }
- { op: add, path: /spec/containers/0/command/0, value: raftkv }
- { op: add, path: /spec/containers/0/securityContext, value: { runAsUser: 0, runAsGroup: 0 } }
# A member whose exit hangs kills itself, which PID 1 cannot do.
- { op: add, path: /spec/shareProcessNamespace, value: true }
