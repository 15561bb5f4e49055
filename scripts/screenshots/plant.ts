/** The boilers of the pictures: their resources, and what they measure. */

/** The product, with a history, rules, a stream and a bridge to `hookUrl`, and some accounts. */
export function describePlant(hookUrl: string, password: string): string {
  return `
kind: product
name: boiler
title: Gas boiler
properties:
  temperature: { type: number, title: Temperature, unit: °C, min: 0, max: 120 }
  pressure: { type: number, title: Pressure, unit: bar, min: 0, max: 4 }
  target: { type: integer, title: Target, unit: °C, min: 40, max: 80, write: true }
settings:
  limit: { type: number, title: Alarm limit, unit: Cel, min: 40, max: 110 }
commands:
  boost:
    title: Boost
    input: { minutes: { type: integer, title: Duration, unit: min, min: 1, max: 60 } }
---
kind: history
name: plant
---
kind: stream
name: alarms
topics: [/alarm/**]
---
kind: rule
name: too-hot
from: /device/boiler/{device}/message/property/report
each: device
where: value.properties.pressure > 0.5
alarm:
  raise: value.properties.temperature > 85
  severity: critical
steps:
  # For the control room
  - to: /control-room/{device}
---
kind: rule
name: low-pressure
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.pressure < 1, severity: warning }
---
kind: bridge
name: service-desk
server: ${hookUrl}
forwards:
  - from: /control-room/{device}
---
{ kind: role, name: night-shift, view: [devices, rules], manage: [alarms] }
---
{ kind: account, name: ben, password: ${password}, roles: [night-shift] }
---
{ kind: tenant, name: acme }
`;
}

const hourMs = 3_600_000;

/** The values of a boiler at a time. The boilers 7 and 12 are too hot since `troubleMs`, and 23 has lost its pressure. */
export function measure(number: number, timeMs: number, troubleMs: number): Readonly<Record<string, number>> {
  const hours = timeMs / hourMs;
  const wave = 6 * Math.sin(hours / 3.8 + number) + 1.5 * Math.sin(hours * 2.1 + number) + 0.4 * Math.sin(hours * 17);
  const trouble = Math.min(1, Math.max(0, (timeMs - troubleMs) / (2 * hourMs)));
  const heat = number === 7 || number === 12 ? (28 - wave) * trouble : 0;
  const leak = number === 23 ? 1.1 * trouble : 0;
  return {
    temperature: Math.round(10 * (62 + wave + heat)) / 10,
    pressure: Math.round(100 * (1.8 + (wave + heat) / 50 - leak)) / 100,
    target: 62,
  };
}
