/** What every built-in end promises when a message or its server is bad. An end joins with one call of `checkContract` in a test file. */
import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import type { BridgeInfo } from '../../../../src/features/bridges/api.ts';
import { addsUp } from '../../../testing/scenarios/bridges/bridge-checker.ts';
import type { EndRig } from '../connectors/connector-rig.ts';

type Fields = Readonly<Record<string, unknown>>;

/** One of two empty tables, topics or streams. */
export type Place = 'first' | 'second';

/** A server for one test. The suite sends values `{ n: number, text: string }` on the topics `/out/0` to `/out/6`. */
export interface ContractServer {
  /** The bridge without `forwards`. */
  readonly fields: Fields;
  /** The fields of a forward that writes to this place, without `from` and `where`. */
  forward(place: Place): Fields;
  /** The values of a place, in the order of their arrival. They need only `n`, and may repeat. */
  stored(place: Place): Promise<readonly unknown[]>;
  /** A value that the server does not take for the place `first`. Choose an error that the end has no code for. */
  readonly poison: unknown;
  /** Makes the server answer every write to `first` with an error while logins work, or ends that. */
  refuse(isRefusing: boolean): unknown;
  /** The server's own words in that error. */
  readonly refusal: RegExp;
  /** It answers each message of a batch separately, so a refusal can end in the middle of a batch. */
  readonly isPipelined?: boolean;
  /** Makes writes to `first` wait, by a lock or a stopped process, or ends that. */
  stall(isStalled: boolean): unknown;
  kill(): unknown;
  /** Starts the server again, with its data and its port. */
  start(): unknown;
}

const keyCount = 7;
/** Failures follow each other quickly, and a message has no second attempt to lose. */
const hasty = {
  retry: { attempts: 1, backoff: '10ms', backoff_max: '100ms' },
  backoff: '20ms',
  backoff_max: '200ms',
};
/** No timer of the bridge ends during a test. */
const endless = {
  retry: { backoff: '10m', backoff_max: '10m' },
  backoff: '10m',
  backoff_max: '10m',
  send_timeout: '10m',
};

/**
 * Adds the tests of the contract.
 *
 * @param type - The key in `bridgeEnds`, as a literal: `coverage.test.ts` looks for it. A variant follows after a space.
 * @param open - Runs before each test. It gives what it opens to `rig.onEnd`.
 */
export function checkContract(type: string, rig: EndRig, open: () => Promise<ContractServer>): void {
  const check = (title: string, body: (run: ContractRun) => Promise<void>): void =>
    void it(title, async () => body(new ContractRun(rig, await open())));
  describe(`the contract of the end ${type}`, () => {
    check('gives up a poison message, and no other device waits for a timer', survivesPoison);
    check('gives up nothing while the server refuses everything, and shows its words', survivesRefusal);
    check('confirms nothing during a lock or a stall, and loses nothing', survivesStall);
    check('loses nothing in a restart of the server', survivesRestart);
    check('keeps a backlog with its forward through an edit', survivesEdit);
  });
}

/** A busy machine could fail a limit of 5 s. Here a device that waits for any pause, deadline or new connection waits for ever. */
async function survivesPoison(run: ContractRun): Promise<void> {
  const { bridges } = run.rig.node;
  await run.begin(endless);
  await bridges.pause('test');
  await run.send(20);
  await run.rig.send('/out/bad', run.server.poison);
  await run.send(20);
  await bridges.resume('test');
  await run.until(({ counters }) => counters.delivered === run.sent.length);
  // Only what passes after its failure speaks against a message.
  await run.until((info) => countDropped(info) === 1 || info.counters.inFlight === 0);
  await run.send(keyCount);
  await run.expectAll(1);
  const letters: unknown[] = [];
  const dead = await run.rig.node.streams.open('bridge.test.dead');
  for await (const { topic } of dead.read({ untilNow: true })) letters.push(topic);
  assert.deepEqual(letters, ['/out/bad']);
}

async function survivesRefusal(run: ContractRun): Promise<void> {
  const { server } = run;
  await run.begin(hasty);
  await server.refuse(true);
  try {
    await run.send(42);
    let repeatedMin = Infinity;
    await run.until((info) => {
      const { delivered, repeated } = info.counters;
      assert.deepEqual([delivered, countDropped(info)], [keyCount, 0]);
      // The halves of one attempt count as repeated too, so the first attempt gives the measure for the later ones.
      if (info.trouble !== undefined) repeatedMin = Math.min(repeatedMin, 2 * repeated + 3 * 42);
      return repeated >= repeatedMin && server.refusal.test(info.trouble ?? '') && !info.ready;
    });
    await run.send(keyCount);
  } finally {
    await server.refuse(false);
  }
  if (server.isPipelined !== true) {
    await run.expectAll();
    return;
  }
  // The rest of that one batch is in flight, and overtakes its refused start. Both parts must keep their order.
  await run.expectSettled();
  const arrived = await run.read('first');
  assert.deepEqual(new Set(arrived), new Set(run.sent));
  for (let key = 0; key < keyCount; key += 1) {
    const own = arrived.filter((n) => n % keyCount === key);
    assert.ok(own.filter((n, at) => n < (own[at - 1] ?? n)).length <= 1, `out of order: ${own.join()}`);
  }
}

async function survivesStall(run: ContractRun): Promise<void> {
  await run.begin({ ...hasty, send_timeout: '1s', connect_timeout: '2s' });
  await run.server.stall(true);
  try {
    await run.send(42);
    await run.until(({ trouble }) => trouble !== undefined);
    await run.until(({ counters }) => counters.delivered === keyCount);
  } finally {
    await run.server.stall(false);
  }
  await run.expectAll();
}

async function survivesRestart(run: ContractRun): Promise<void> {
  await run.begin(hasty);
  await run.send(70);
  await run.server.kill();
  try {
    await run.send(70);
    await run.until(({ trouble }) => trouble !== undefined);
  } finally {
    await run.server.start();
  }
  await run.expectAll();
}

async function survivesEdit(run: ContractRun): Promise<void> {
  const { rig, server } = run;
  const kept = { ...server.forward('first'), from: '/out/**' };
  const added = { ...server.forward('second'), from: '/other/**', where: 'value.n >= 1000' };
  await run.begin({});
  await rig.node.bridges.pause('test');
  await run.send(42);
  await rig.start({ ...server.fields, forwards: [added, kept] });
  await rig.send('/other/a', { n: 1000, text: 'new' });
  await rig.node.bridges.resume('test');
  await run.until(({ counters }) => counters.delivered === run.sent.length + 1);
  assert.deepEqual([await run.read('first'), await run.read('second')], [sortByKey(run.sent), [1000]]);
}

class ContractRun {
  readonly rig: EndRig;
  readonly server: ContractServer;
  readonly sent: number[] = [];

  constructor(rig: EndRig, server: ContractServer) {
    this.rig = rig;
    this.server = server;
  }

  /** Resolves when the bridge has shown that it works. */
  async begin(more: Fields): Promise<void> {
    const { fields } = this.server;
    await this.rig.start({ ...fields, ...more, forwards: [{ ...this.server.forward('first'), from: '/out/**' }] });
    await this.send(keyCount);
    await this.until(({ counters, ready }) => counters.delivered === keyCount && ready);
  }

  async send(count: number): Promise<void> {
    const numbers = Array.from({ length: count }, (_, at) => this.sent.length + at);
    this.sent.push(...numbers);
    await Promise.all(numbers.map((n) => this.rig.send(`/out/${n % keyCount}`, { n, text: 'good' })));
  }

  /** Checks the sum of the counters at each look. */
  async until(condition: (info: BridgeInfo) => boolean): Promise<void> {
    const look = (info: BridgeInfo): boolean => {
      assert.ok(addsUp(info.counters), JSON.stringify(info.counters));
      return condition(info);
    };
    await this.rig.until(Object.assign(look, { toString: () => String(condition) }), 90_000);
  }

  /** The first arrival of each number, by key. */
  async read(place: Place): Promise<number[]> {
    return sortByKey([...new Set((await this.server.stored(place)).map((value) => Number(readField(value, 'n'))))]);
  }

  async expectAll(dropped = 0): Promise<void> {
    await this.expectSettled(dropped);
    assert.deepEqual(await this.read('first'), sortByKey(this.sent));
  }

  async expectSettled(dropped = 0): Promise<void> {
    const { length } = this.sent;
    await this.until(({ counters, ready }) => counters.waiting + counters.inFlight === 0 && ready);
    const info = await this.rig.node.bridges.info('test');
    assert.deepEqual(
      [info.counters.taken, info.counters.delivered, countDropped(info)],
      [length + dropped, length, dropped],
    );
  }
}

function countDropped({ counters }: BridgeInfo): number {
  return Object.values(counters.dropped).reduce((sum, count) => sum + count);
}

function sortByKey(numbers: readonly number[]): number[] {
  return numbers.toSorted((left, right) => (left % keyCount) - (right % keyCount));
}
