# A room that is too warm raises an alarm: at most one every five seconds for each room.
name: too-warm
from: /device/room/{device}/message/property/report
where: value.properties.temperature > 28
every: 5s
key: device
select:
  room: device
  temperature: value.properties.temperature
  humidity: value.properties.humidity
  text: '"room " + device + " is too warm"'
to: /alarm/too-warm/{device}
---
# It also switches the room's fan on, and publishes what the room answered.
name: fan-on
from: /device/room/{device}/message/property/report
where: value.properties.temperature > 28 && !value.properties.fan
every: 2s
key: device
command:
  product: room
  device: '{device}'
  name: fan
  input: { on: true }
  timeout: 3s
  answerTo: /answer/fan/{device}
---
# And off again once the room has cooled down. The gap between the two keeps the fan from flapping.
name: fan-off
from: /device/room/{device}/message/property/report
where: value.properties.temperature < 25 && value.properties.fan
every: 2s
key: device
command:
  product: room
  device: '{device}'
  name: fan
  input: { on: false }
  timeout: 3s
  answerTo: /answer/fan/{device}
