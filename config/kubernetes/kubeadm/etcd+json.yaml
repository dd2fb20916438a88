# Lets kubeadm run raftkv in place of etcd, with the same flags, certificates and data directory:
#
#   kubeadm init --patches DIR       # also for join and upgrade. DIR contains this file
#
# Set `image` to the one that you have built with the Dockerfile of this repository. The container
# runs as root, because the files that kubeadm creates belong to root.

# `kubeadm upgrade` fails unless the tag is a version.
- { op: replace, path: /spec/containers/0/image, value: 'raftkv:1.0.0' }
- { op: replace, path: /spec/containers/0/command/0, value: server }
- { op: add, path: /spec/containers/0/command/0, value: raftkv }
- { op: add, path: /spec/containers/0/securityContext, value: { runAsUser: 0, runAsGroup: 0 } }
# If a member hangs while exiting, it kills itself. PID 1 cannot do that, so this setting gives the
# member another PID.
- { op: add, path: /spec/shareProcessNamespace, value: true }
