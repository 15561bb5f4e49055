# What runs on the reference installation. The previous release must accept it. OUTSIDE stands for the URL of `OutsideServer`.
{ kind: account, name: dashboard, password: the password of the test, subscribe: [/mqtt/meter/**] }
---
{ kind: product, name: meter, properties: { n: { type: number }, id: { type: text } } }
---
{ kind: stream, name: reports, topics: [/device/meter/*/message/property/report], partitions: 3, keyLevels: 3 }
---
{ kind: history, name: meters, products: [meter], partitions: 2 }
---
{ kind: stream, name: changes, topics: [/changed/**] }
---
kind: rule
name: changed
from: /device/meter/{device}/message/property/report
each: device
where: previous != value
to: /changed/{key}
---
# Every fifth report raises an alarm of its own, so the receiver cannot replace it with a later change.
kind: rule
name: fifth
from: /device/meter/{device}/message/property/report
each: device + "-" + string(int(value.properties.n))
alarm: { raise: int(value.properties.n) % 5 == 0 }
---
{ kind: receiver, name: on-call, webhook: { url: 'OUTSIDE/receiver' }, groupWait: 0ms, groupInterval: 6s }
---
{ kind: bridge, name: cloud, server: 'OUTSIDE/bridge', forwards: [/device/meter/*/message/property/report] }
---
{ kind: tenant, name: acme, quotas: { connectionsMax: 100, messagesPerSecondMax: 1000 } }
---
{ kind: account, tenant: acme, name: fleet, password: the password of the test, publish: [/mqtt/**] }
---
{ kind: stream, tenant: acme, name: reports, topics: [/device/meter/*/message/property/report] }
---
{ kind: history, tenant: acme, name: meters, products: [meter] }
---
{ kind: stream, tenant: acme, name: changes, topics: [/changed/**] }
---
kind: rule
tenant: acme
name: changed
from: /device/meter/{device}/message/property/report
each: device
where: previous != value
to: /changed/{key}
