# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/resources.json
# Records the readings, commands and alarms of all devices. The charts of the console show them.
kind: history
name: plant
keep: 30d
keepSummaries: 730d
