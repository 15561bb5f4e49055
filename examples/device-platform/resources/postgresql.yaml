# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/resources.json
kind: bridge
name: postgresql
server: postgresql://127.0.0.1:5432/plant
username: plant
password: !file ../secrets/db-password
forwards:
  - from: /device/boiler/{device}/message/property/report
    where: has(value.properties.temperature)
    table: readings
    idColumn: id
    columns:
      device: value.device
      at: value.timeMs
      temperature: value.properties.temperature
    createTable: { device: text, at: time, temperature: number }
