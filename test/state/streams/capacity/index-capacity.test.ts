import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/logger.ts';
import { NodeHealth } from '../../../../src/host/node-health.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { IndexCapacity } from '../../../../src/state/streams/capacity/index-capacity.ts';
import { IndexTable } from '../../../../src/state/streams/capacity/index-table.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** One percent of the heap has capacity for 40 entries. */
const percentBytes = 6000;

function createCapacity() {
  const tables: IndexTable<number>[] = [];
  const rest = { percent: 0 };
  const readHeap = () => ({
    liveBytes: tables.reduce((sum, { bytes }) => sum + bytes, rest.percent * percentBytes),
    limitBytes: 100 * percentBytes,
  });
  const concerns = new NodeHealth(new Simulator({ seed: 1 }));
  const capacity = new IndexCapacity({ readHeap, concerns, logger: silentLogger, metrics: noMetrics });
  const open = (stream: string) => {
    const table = new IndexTable<number>({ stream, capacity }, { kind: 'ids', onEvicted: () => true });
    tables.push(table);
    let key = 100_000;
    const add = (percent: number): void => {
      for (const end = key + 40 * percent; key < end; key += 1) table.add(`${key}`, key);
    };
    return { add, percent: () => table.bytes / percentBytes };
  };
  return { open, rest };
}

function assertNear(percent: number, expected: number): void {
  assert.ok(Math.abs(percent - expected) < 1, `${percent} % in place of ${expected} %`);
}

describe('the memory budget for stream indexes', () => {
  for (const [title, nameOf, keptPercent] of [
    ['counts the streams of a tenant as one', (name: string) => `tenant--acme.${name}`, 15],
    ['counts each tenant alone', (name: string) => `tenant--${name}.s`, 100 / 3 / 5],
    ['counts each stream without a tenant alone', (name: string) => name, 100 / 3 / 5],
  ] as const) {
    it(title, () => {
      const { open } = createCapacity();
      const largest = open('acme');
      largest.add(15);
      const others = ['one', 'two', 'three', 'four'].map((name) => open(nameOf(name)));
      for (const other of others) other.add(10);
      assertNear(largest.percent(), keptPercent);
      for (const other of others) assertNear(other.percent(), (100 / 3 - keptPercent) / 4);
    });
  }

  it('shrinks to 70 % of what the process leaves free, but not below a sixteenth, and grows again', () => {
    const { open, rest } = createCapacity();
    const index = open('s');
    for (const [restPercent, expected] of [
      [0, 100 / 3],
      [60, 28],
      [80, 14],
      [93, 100 / 16],
      [0, 100 / 3],
    ] as const) {
      rest.percent = restPercent;
      index.add(40);
      assertNear(index.percent(), expected);
    }
  });
});
