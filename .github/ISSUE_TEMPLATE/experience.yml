name: Experience report
description: You ran raftkv in production, on Windows, macOS or Kubernetes, or with Amazon S3.
body:
  - type: textarea
    id: setup
    attributes:
      label: Where did it run?
      description: Name the version, the platform, the number of members, the load and the duration.
    validations: { required: true }
  - type: textarea
    id: result
    attributes:
      label: What worked, and what did not?
      description: Mention any upgrades, failures and restores. Reports of success also help.
    validations: { required: true }
