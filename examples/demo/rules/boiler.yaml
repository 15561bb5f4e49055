# Two nodes run this rule, so its alarm outlives each of them.
name: boiler-hot
from: /device/boiler/{device}/message/property/report
each: device
alarm:
  raise: value.properties.temperature > 80
  clear: value.properties.temperature < 75
  severity: major
select: { temperature: value.properties.temperature }
