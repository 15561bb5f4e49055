/** The heaviest values of an edge in the expressions of the operator's rules, and rules whose work has no end. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { readField } from '../../src/base/errors.ts';
import { askApi, awaitTopic, type MeasuredNode, type Rig } from './rig.ts';

interface Case {
  readonly name: string;
  readonly fields: string;
  readonly value: () => unknown;
  /** Rules with these fields on one topic, and events. */
  readonly rules?: number;
  readonly events?: number;
  /** What the rule publishes for an event. */
  readonly sends?: number;
  /** A smoke run reaches no limit. */
  readonly fails?: boolean;
}

function listCases(rig: Rig): readonly Case[] {
  const numbers = (length: number) => () => rig.list(length, (at) => at + 0.5);
  const readings = (): unknown[] => rig.list(130_000, (at) => ({ at, id: 'b1', value: 1.5 }));
  const pairs = 'value.all(a, value.all(b, a + b > 0))';
  const state = 'each: topic, alarm: { raise:';
  return [
    { name: 'exists over numbers', fields: "where: '!value.exists(x, x < 0)'", value: numbers(1_800_000) },
    { name: 'filter over readings', fields: "select: 'value.filter(r, r.value > 1)'", value: readings },
    { name: 'map over readings', fields: `select: 'value.map(r, {"t": r.at, "v": round(r.value)})'`, value: readings },
    { name: 'json of readings', fields: "select: 'json(value)'", value: () => JSON.stringify(readings()) },
    { name: 'split of a text', fields: `select: 'size(value.split(","))'`, value: () => 'ä,'.repeat(rig.count(1e6)) },
    { name: 'ten rules with readings', fields: "where: 'value.all(r, r.value > 1)'", value: readings, rules: 10 },
    { name: '200 events with nested loops', fields: `where: '${pairs}'`, value: numbers(100), events: 200 },
    {
      name: 'the same for a rule with state',
      fields: `${state} '!${pairs}' }`,
      value: numbers(100),
      events: 200,
    },
    {
      name: 'nested forEach',
      fields: 'steps: [{ forEach: value, steps: [{ forEach: value, select: item, to: /item }] }]',
      value: numbers(500),
      sends: rig.count(500) ** 2 + 1,
    },
    {
      name: 'refuse a search for each item',
      fields: "where: 'value.all(a, a in value)'",
      value: numbers(100_000),
      fails: true,
    },
    {
      name: 'refuse a long loop of a rule with state',
      fields: `${state} 'value.exists(x, x < 0)' }`,
      value: numbers(1_000_000),
      fails: true,
    },
  ];
}

export async function expressions(rig: Rig, hub: MeasuredNode): Promise<void> {
  const hall = await rig.startEdge(hub);
  try {
    await awaitTopic(hub, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    for (const [at, { name, fields, value, rules = 1, events = 1, fails = false, sends = 1 }] of listCases(
      rig,
    ).entries()) {
      const names = Array.from({ length: rules }, (_, copy) => `r${at}-${copy}`);
      const text = names.map((rule) => `{ kind: rule, name: ${rule}, from: /hall/r${at}, ${fields}, to: /out }`);
      await askApi(hub, 'resources/apply?timeoutMs=60000', { text: text.join('\n---\n') });
      while (!(await askApi(hub, 'rules')).includes(`"r${at}-${rules - 1}"`)) await pause(30);
      const sent = value();
      await rig.measure(name, async () => {
        for (let count = 0; count < events; count += 1) hall.bus.publish(`/hall/r${at}`, sent);
        for (const rule of names) {
          const read = async (): Promise<unknown> =>
            readField(JSON.parse(await askApi(hub, `rules/info?name=${rule}`)), 'counters');
          while (readField(await read(), 'in') !== events) await pause(50);
          // A rule counts an event before its actions, and these are done when it has published.
          const isSending = (counters: unknown): boolean =>
            Number(readField(counters, 'published')) < Number(readField(counters, 'out')) * sends;
          while (isSending(await read())) await pause(50);
          const failed = fails && !rig.isSmoke ? events : 0;
          assert.equal(readField(await read(), 'failed'), failed);
        }
      });
    }
  } finally {
    await hall.stop();
  }
}
