name: Bug report
description: raftkv does not behave as documented, or differs from etcd.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >
        Report vulnerabilities privately, as SECURITY.md describes. Remove secrets and private data
        from what you paste. If data is lost or members disagree, keep a copy of each data directory
        before you repair the cluster.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the complete error with its code.
    validations: { required: true }
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: Give the commands or a short program, or say what happened before the problem.
    validations: { required: true }
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Paste the output of `raftkv --version`. Name your system and your client library.
      render: text
    validations: { required: true }
  - type: dropdown
    id: deployment
    attributes:
      label: How do the members run?
      options:
        - Embedded in an application
        - npm start or raftkv dev
        - raftkv server, by hand or with systemd
        - Docker or Docker Compose
        - Kubernetes
        - The servers are etcd
    validations: { required: true }
  - type: textarea
    id: state
    attributes:
      label: State and configuration
      description: Paste the output of `raftkv status` and `raftkv doctor`, and your options.
      render: text
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: Paste the logs of all members, from shortly before the problem.
      render: text
