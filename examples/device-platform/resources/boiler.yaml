# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/resources.json
kind: product
name: boiler
# Only registered devices may connect, and only messages that fit this model pass.
ifUnknown: refuse
ifInvalid: refuse
properties:
  temperature: { type: number, unit: Cel, min: 0, max: 150 }
  burning: { type: boolean }
commands:
  burner: { input: { on: { type: boolean, required: true } }, output: boolean }
