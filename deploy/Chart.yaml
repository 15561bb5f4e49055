# This folder is also the Helm chart, so that the chart reads the same alerts and the same ACL file as the other deployments.
apiVersion: v2
name: scalebus
description: A cluster of scalebus nodes with an MQTT broker and a console
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: '>=1.25.0-0'
