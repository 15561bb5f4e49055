name: Feature request
description: Something that you need is missing, in scalebus or in its manual.
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What do you want to do?
      description: Describe the task and its size, such as the numbers of nodes, devices and messages.
    validations:
      required: true
  - type: textarea
    id: today
    attributes:
      label: How do you do it today?
      description: Name what you tried, and where you looked in the manual.
  - type: textarea
    id: proposal
    attributes:
      label: What should it look like?
      description: An example of the code, the YAML or the command, if you have one in mind.
