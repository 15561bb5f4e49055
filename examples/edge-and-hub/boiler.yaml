kind: product
name: boiler
properties:
  temperature: { type: number, unit: Cel, min: 40, max: 100 }
commands:
  restart: { output: boolean }
