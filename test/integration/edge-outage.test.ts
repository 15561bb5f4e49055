import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ClusterNode, createNode, type EventStream } from '../../src/index.ts';
import { drawLabel, type Program, Programs } from './process-fixture.ts';

const key = 'the key of the measured edge';
const retentions = {
  all: {},
  acknowledged: { untilAcknowledged: true },
  few: { events: 5 },
} as const;
const names = Object.keys(retentions);

/** A hub that collects each stream of the edge, and prints how many records each of them has whenever that changes. */
function hubCode({
  label,
  port,
  data,
}: {
  readonly label: string;
  readonly port: number;
  readonly data: string;
}): string {
  return `
import { createNode } from '../../src/index.ts';
const hub = createNode(${JSON.stringify({ name: 'hub', label, port, seeds: [], data, accounts: { edge1: key } })});
await hub.start();
const streams = [];
for (const stream of ${JSON.stringify(names)}) {
  streams.push(await hub.streams.define('hub-' + stream, { sources: [{ edge: '*', stream }] }));
}
console.log('port', hub.address.split(':').at(-1), 'ready');
process.once('SIGTERM', () => void hub.stop().then(() => process.exit(0)));
let last = '';
setInterval(async () => {
  const infos = await Promise.all(streams.map((stream) => stream.info()));
  const text = infos.map(({ next }) => next - 1).join(' ');
  if (text !== last) console.log('has', text, 'records');
  last = text;
}, 20);
for (const stream of streams) void check(stream);
async function check(stream) {
  let expected = 0;
  for await (const { value } of stream.read()) {
    if (value !== expected) console.log('wrong', stream.name, value, 'for', expected);
    expected += 1;
  }
}
`;
}

describe('an edge whose hub goes down', () => {
  let programs: Programs;
  let folder: string;
  let edge: ClusterNode | undefined;

  before(() => {
    programs = new Programs();
    folder = mkdtempSync(join(tmpdir(), 'scalebus-edge-'));
  });
  after(async () => {
    await edge?.stop();
    await programs.stop();
    rmSync(folder, { recursive: true });
  });

  it('still delivers every acknowledged record, with every retention, and never falsely reports an empty backlog', async () => {
    const label = drawLabel();
    const start = async (port: number): Promise<{ readonly hub: Program; readonly port: number }> => {
      const hub = programs.run('hub', hubCode({ label, port, data: join(folder, 'hub') }));
      const [, found] = await hub.until(/port (\d+) ready/);
      return { hub, port: Number(found) };
    };
    let { hub, port } = await start(0);
    edge = createNode({
      name: 'edge1',
      label: `${label}-edge`,
      port: 0,
      seeds: [],
      data: join(folder, 'edge'),
      edge: { hub: [`127.0.0.1:${port}`], key },
      logger: false,
    });
    await edge.start();
    const streams: EventStream[] = [];
    for (const [name, retention] of Object.entries(retentions)) {
      streams.push(await edge.streams.define(name, { retention }));
    }
    let count = 0;
    const append = async (more: number): Promise<void> => {
      const values = Array.from({ length: more }, (_, index) => count + index);
      count += more;
      await Promise.all(streams.flatMap((stream) => values.map((value) => stream.append(value))));
    };
    await append(10);
    await hub.until(/has 10 10 10 records/);

    for (const signals of [['SIGTERM'], ['SIGSTOP', 'SIGKILL']] as const) {
      const [first, second] = signals;
      hub.kill(first);
      if (second === undefined) await hub.exit();
      for (let batch = 0; batch < 10; batch += 1) {
        await append(100);
        for (const stream of streams) {
          const { upstream = [] } = await stream.info();
          assert.ok(upstream.length === 1 && (upstream[0]?.waiting ?? 0) > 0, JSON.stringify(upstream));
        }
      }
      if (second !== undefined) {
        hub.kill(second);
        await hub.exit();
      }
      ({ hub, port } = await start(port));
      await hub.until(new RegExp(`has ${count} ${count} ${count} records`));
      assert.doesNotMatch(hub.out, /wrong/);
    }
    assert.equal(count, 2010);
  });
});
