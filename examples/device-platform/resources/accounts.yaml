# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/resources.json
# To change a password, change its file and apply again. One that its owner has chosen stays until then.
kind: account
name: admin
password: !file ../secrets/admin-password
manage: ['*']
subscribe: [/**]
call: [boilers]
edge: false
---
# For daily work: it watches devices and acknowledges alarms, and can change nothing else.
kind: account
name: operator
password: !file ../secrets/operator-password
view: [cluster, devices, rules]
manage: [alarms]
subscribe: [/device/**, /alarm/**]
edge: false
