name: Bug
description: scalebus does something else than its manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Report a security fault in private, as SECURITY.md says. Remove keys, passwords and tokens from everything that you paste here.
  - type: textarea
    id: result
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we repeat it?
      description: The shortest program, config file or list of commands that shows it.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `scalebus doctor`, with `--seed` and the address of a node if you have a cluster. Also name the operating system.
      render: text
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Log lines and stack traces
      render: text
