name: Bug report
description: walpost does not behave as documented.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Report vulnerabilities privately, as SECURITY.md describes.
        walpost masks passwords, but its output can name hosts, tables, topics and events. Remove what must not be public.
  - type: textarea
    id: problem
    attributes:
      label: What happened
      description: What you did, what you expected, and what happened instead.
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Output of walpost status -o json
      description: Run `walpost status -o json` on the relay's machine or in its container. If it fails, paste the error.
      render: json
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `walpost version`, the versions of PostgreSQL and Kafka, and any managed service or connection pooler.
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Log and configuration
      description: The relay's log around the problem, and the output of `walpost config print`.
      render: text
