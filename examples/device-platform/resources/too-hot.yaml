# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/resources.json
kind: rule
name: too-hot
from: /device/boiler/{device}/message/property/report
where: has(value.properties.temperature)
# A reading counts at its own time. One that arrives after a newer one is skipped, so send a backlog first.
time: value.timeMs
# Each boiler has its own alarm. Its limit is 90, unless it has the setting "limit".
each: device
alarm:
  raise: value.properties.temperature > settings.?limit.orValue(90)
  severity:
    critical: value.properties.temperature > 95
    major: true
