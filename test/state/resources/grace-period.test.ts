import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { graceMs } from '../../../src/host/data-owners.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { CommitOptions, ResourceCommit } from '../../../src/state/resources/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { databaseTypes } from '../../../src/features/history/databases/run-database-store.ts';
import type { HistoryDatabase } from '../../../src/features/history/databases/history-database.ts';
import { streams as streamsFeature } from '../../../src/state/streams/feature.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';

const dayMs = 86_400_000;
const streamOf = (retention: string, more = ''): string =>
  `{ kind: stream, name: s, topics: [/in/*], retention: { ${retention} }${more} }`;
const historyOf = (keep: string): string => `{ kind: history, name: h, keep: ${keep}, keepSummaries: ${keep} }`;
const ruleOf = (each: string): string =>
  `{ kind: rule, name: r, from: '/in/{id}', each: ${each}, alarm: { raise: value > 5 } }`;

class Site extends SimCluster {
  #options: NodeOptions = {};

  static async open(names: readonly string[], options?: NodeOptions): Promise<Site> {
    const site = new Site(1, names);
    site.#options =
      options ?? (names.length > 1 ? withReplication(names) : { data: '/data', registry: true, copies: 1 });
    await site.#startAll(names);
    return site;
  }

  get any(): ClusterNode {
    return this.node(must(this.running[0], 'a node'));
  }

  /** Each store has looked at its limits when this resolves. */
  async commit(promise: Promise<ResourceCommit>): Promise<ResourceCommit> {
    const done = await this.settle(promise);
    await this.pass(16_000);
    return done;
  }

  apply(text: string, options?: CommitOptions): Promise<ResourceCommit> {
    return this.commit(this.any.resources.apply([{ file: 'f', text }], options));
  }

  rollBack(): Promise<ResourceCommit> {
    return this.commit(this.any.resources.rollback());
  }

  async restart(options: NodeOptions = this.#options): Promise<void> {
    this.#options = options;
    const names = [...this.running];
    await this.settle(Promise.all(names.map((name) => this.stop(name))));
    await this.#startAll(names);
  }

  async report(topic: string, value: unknown): Promise<void> {
    const outcome = await this.settle(nodeSinksOf(hostOf(this.any)).keep(topic, value));
    assert.equal(outcome.kind, 'kept');
  }

  /** 30 records in several files. */
  async fillStream(more = ''): Promise<void> {
    await this.apply(streamOf('bytes: 4MB', more));
    for (let n = 0; n < 30; n += 1) await this.report(`/in/${n % 3}`, new Uint8Array(50_000));
  }

  countRecords(name = 's'): Promise<number> {
    const count = async (): Promise<number> => {
      const sequences: number[] = [];
      const stream = await this.any.streams.open(name);
      for await (const { sequence } of stream.read({ from: 'start', untilNow: true, onGap: () => undefined })) {
        sequences.push(sequence);
      }
      return sequences.length;
    };
    return this.settle(count());
  }

  async fillHistory(): Promise<void> {
    await this.apply(historyOf('400d'));
    await this.writeReadings('m/1');
  }

  /** One reading on each of 20 days. */
  async writeReadings(device: string): Promise<void> {
    const nowMs = Math.floor(this.simulator.wallMs());
    const points = Array.from({ length: 20 }, (_, n) => ({
      device,
      timeMs: nowMs - (n + 3) * dayMs,
      properties: { n },
    }));
    await this.settle(this.any.history.write(points));
    await this.settle(this.any.history.compact());
  }

  async countReadings(device = 'm/1'): Promise<number> {
    return (await this.settle(this.any.history.points({ devices: [device], from: '30d' }))).items.length;
  }

  leaveFree(share: number): void {
    for (const { faults, names } of this.running.map((name) => this.disk(name))) {
      faults.totalBytes = Math.ceil(names.usedBytes / (1 - share));
    }
  }

  listRuleTables(): readonly string[] {
    return [...(this.any.parts.storage?.state.tables() ?? [])].filter((table) => table.endsWith('/r'));
  }

  async #startAll(names: readonly string[]): Promise<void> {
    await this.settle(Promise.all(names.map((name) => this.start(name, this.#options))));
    await this.pass(16_000);
  }
}

for (const names of [['a'], ['a', 'b', 'c']]) {
  describe(`the data of resources on ${names.length} nodes @slow`, () => {
    let site: Site;
    beforeEach(async () => {
      site = await Site.open(names);
    });
    afterEach(() => {
      for (const name of site.running) site.kill(name, 'reset');
    });

    for (const [retention, more] of [
      ['events: 4', ', partitions: 2'],
      ['age: 1s', ''],
      ['eventsPerTopic: 1', ''],
    ] as const) {
      it(`hides the records beyond ${retention}, and restores them after a restart, a failover and a rollback`, async () => {
        await site.fillStream(more);
        const { changes } = await site.apply(streamOf(retention, more));
        assert.equal(changes[0]?.deletes?.length, 1);
        await site.restart();
        assert.ok((await site.countRecords()) <= 4);
        if (names.length > 1) site.kill((await site.settle(site.any.streams.list()))[0]?.home ?? '', 'reset');
        await site.pass(16_000);
        await site.rollBack();
        assert.equal(await site.countRecords(), 30);
      });
    }

    it('restores readings, unless they were purged', async () => {
      await site.fillHistory();
      await site.apply(historyOf('1d'));
      await site.restart();
      await site.settle(site.any.history.compact());
      assert.equal(await site.countReadings(), 0);
      await site.rollBack();
      assert.equal(await site.countReadings(), 20);
      await site.apply(historyOf('1d'), { purge: true });
      await site.rollBack();
      assert.equal(await site.countReadings(), 0);
    });

    for (const mistake of ['deleted', 'changed']) {
      it(`restores the state of a ${mistake} rule, and announces its alarms again`, async () => {
        await site.apply(ruleOf('id'));
        const keys = Array.from({ length: 9 }, (_, n) => `${n}`);
        for (const key of keys) await site.report(`/in/${key}`, 9);
        const { changes } = await (mistake === 'deleted'
          ? site.commit(site.any.resources.delete(['rule/r']))
          : site.apply(ruleOf('id + "x"')));
        assert.match(changes[0]?.deletes?.join() ?? '', /its state/);
        await site.restart();
        const told = new Set<string>();
        site.any.bus.subscribe(
          '/alarm/r/*',
          ({ value }) => void told.add(`${(value as Alarm).key} ${(value as Alarm).change}`),
        );
        await site.rollBack();
        assert.deepEqual(
          [...told].toSorted(),
          keys.map((key) => `${key} raised`),
        );
        await site.report('/in/0', 1);
        await site.until(() => told.has('0 cleared'));
      });
    }

    it('retains the state of a deleted rule alongside that of a new one, until a purge', async () => {
      const { revision } = await site.apply(ruleOf('id'));
      await site.report('/in/old', 9);
      await site.commit(site.any.resources.delete(['rule/r']));
      assert.equal((await site.apply(ruleOf('id'))).changes[0]?.deletes, undefined);
      await site.report('/in/new', 9);
      await site.restart();
      await site.commit(site.any.resources.delete(['rule/r']));
      const told = new Set<string>();
      site.any.bus.subscribe(
        '/alarm/r/*',
        ({ value }) => void told.add(`${(value as Alarm).key} ${(value as Alarm).change}`),
      );
      await site.commit(site.any.resources.rollback(revision));
      assert.deepEqual([...told], ['old raised']);
      await site.commit(site.any.resources.delete(['rule/r'], { purge: true }));
      assert.deepEqual(site.listRuleTables(), []);
    });

    it('starts a new rule of the same name without state', async () => {
      await site.apply(ruleOf('id'));
      await site.report('/in/0', 9);
      await site.commit(site.any.resources.delete(['rule/r']));
      await site.apply(ruleOf('id'));
      const told: string[] = [];
      site.any.bus.subscribe('/alarm/r/*', ({ value }) => void told.push((value as Alarm).change));
      await site.report('/in/0', 9);
      await site.pass(3000);
      assert.deepEqual(told, ['raised']);
    });

    for (const more of ['', ', partitions: 2']) {
      it(`recreates a removed stream, and acknowledges no report that bypasses it${more}`, async () => {
        await site.apply(streamOf('age: 1d', more));
        const { streams } = await hostOf(site.any).use(streamsFeature);
        // As if the node that removes it did not run the resource.
        streams.afterRemoval = undefined;
        await site.settle(streams.remove('s'));
        for (let n = 0; n < 4; n += 1) await site.report(`/in/${n}`, n);
        assert.equal(await site.countRecords(), 4);
        await site.pass(3000);
        await site.settle(site.any.resources.delete(['stream/s']));
        await site.settle(streams.remove('s'));
        await site.report('/in/0', 0);
        await site.pass(3000);
        assert.deepEqual(await site.settle(streams.list()), []);
      });
    }

    for (const restarts of [false, true]) {
      it(`frees a full disk by a smaller retention${restarts ? ', also after a restart' : ''}`, async () => {
        await site.fillStream();
        // The reserve is a share of the disk, and the registry needs some of it.
        const ballast = await site.settle(site.any.streams.define('ballast'));
        for (let n = 0; n < 40; n += 1) await site.settle(ballast.append(new Uint8Array(500_000)));
        site.leaveFree(0.019);
        await site.pass(6000);
        await assert.rejects(site.report('/in/0', 0));
        if (restarts) await site.restart();
        await site.apply(streamOf('events: 2'));
        await site.pass(16_000);
        await site.report('/in/0', 0);
        assert.ok(names.every((name) => site.disk(name).names.usedBytes < 21_400_000));
      });
    }

    it('deletes old readings on a full disk', async () => {
      await site.fillStream();
      await site.fillHistory();
      site.leaveFree(0.019);
      await site.pass(6000);
      const countPages = (): Promise<number> => site.countRecords('history.h.days');
      assert.notEqual(await countPages(), 0);
      await site.apply(historyOf('1d'));
      await site.pass(90_000);
      assert.equal(await countPages(), 0);
    });
  });
}

describe('a grace period @slow', () => {
  let site: Site;
  beforeEach(async () => {
    site = await Site.open(['a']);
  });
  afterEach(() => site.kill('a', 'reset'));

  const ends = {
    'a purge of the unchanged document': () => site.apply(streamOf('events: 2'), { purge: true }),
    'a purge beside a harmless edit': () =>
      site.apply(streamOf('events: 2').replace('/in/*', '/in/**'), { purge: true }),
    'a low disk': () => site.leaveFree(0.08),
    'its day': async () => {
      await site.settle(site.stop('a'));
      await site.pass(graceMs);
      await site.settle(site.start('a', { data: '/data', registry: true, copies: 1 }));
    },
  };
  for (const [name, end] of Object.entries(ends)) {
    it(`ends with ${name}`, async () => {
      await site.apply(ruleOf('id'));
      await site.commit(site.any.resources.delete(['rule/r']));
      await site.fillStream();
      await site.apply(streamOf('events: 2'));
      assert.ok(site.disk('a').names.usedBytes > 1_500_000);
      await end();
      await site.pass(30_000);
      assert.ok(site.disk('a').names.usedBytes < 1_200_000);
      if (name === 'its day') assert.deepEqual(site.listRuleTables(), []);
    });
  }

  it('ends with the purge of an already deleted rule', async () => {
    await site.apply(ruleOf('id'));
    await site.report('/in/0', 9);
    await site.commit(site.any.resources.delete(['rule/r']));
    assert.notDeepEqual(site.listRuleTables(), []);
    await site.commit(site.any.resources.delete(['rule/r'], { purge: true }));
    assert.deepEqual(site.listRuleTables(), []);
  });

  it('does not restore erased readings', async () => {
    await site.fillHistory();
    for (const device of ['m/2', 'm/3']) await site.writeReadings(device);
    await site.apply(historyOf('1d'));
    await site.settle(site.any.history.remove('m/1'));
    await site.settle(site.any.history.removeRange({ device: 'm/2', from: '30d', to: '300h' }));
    await site.rollBack();
    assert.deepEqual(
      [await site.countReadings(), await site.countReadings('m/2'), await site.countReadings('m/3')],
      [0, 10, 20],
    );
  });

  it('does not restore what the consumers of a queue have acknowledged', async () => {
    await site.apply(streamOf('age: 9d, bytes: 4MB, untilAcknowledged: true'));
    const { changes } = await site.apply(streamOf('age: 1d, bytes: 4MB, untilAcknowledged: true'));
    assert.deepEqual(changes[0]?.deletes, ['records older than 1d']);
    for (let n = 0; n < 30; n += 1) await site.report('/in/0', new Uint8Array(50_000));
    const queue = await site.settle(site.any.streams.open('s'));
    const { sequence } = await site.settle(queue.append('last'));
    await site.settle(queue.consumer('c').acknowledge(sequence - 2));
    await site.pass(16_000);
    assert.ok(site.disk('a').names.usedBytes < 1_200_000);
    await site.rollBack();
    assert.equal(await site.countRecords(), 2);
  });

  it('begins when a first document takes over the history of an option', async () => {
    const options = { data: '/data', registry: true, copies: 1 } as const;
    await site.restart({ ...options, history: '400d' });
    await site.writeReadings('m/1');
    await site.restart(options);
    const { changes } = await site.apply('{ kind: history, name: default, keep: 1d }');
    assert.match(changes[0]?.deletes?.join() ?? '', /older than 1d/);
    await site.settle(site.any.history.compact());
    assert.equal(await site.countReadings(), 0);
    await site.apply('{ kind: history, name: default, keep: 400d }');
    assert.equal(await site.countReadings(), 20);
  });

  it('begins when a first document takes over the queue of a bridge', async () => {
    await site.settle(site.any.streams.define('bridge.b', { retention: { bytes: '1GiB', untilAcknowledged: true } }));
    const queue = '{ messages: 2, whenFull: drop-oldest }';
    const text = `{ kind: bridge, name: b, server: 'mqtt://a:1', forwards: [/in/*], queue: ${queue} }`;
    const [change] = (await site.apply(text)).changes;
    assert.deepEqual(
      [change?.deletes, typeof change?.undoUntilMs],
      [['all but the newest 2 queued messages'], 'number'],
    );
  });

  it('outlasts the compaction of old commits', async () => {
    await site.fillStream();
    await site.apply(streamOf('events: 2'));
    for (let n = 0; n < 205; n += 1) {
      await site.settle(site.any.resources.apply([{ file: 'f', text: `{ kind: config, name: c, value: ${n} }` }]));
    }
    await site.pass(6000);
    await site.apply(streamOf('bytes: 4MB'));
    assert.equal(await site.countRecords(), 30);
  });

  it('retains the queue of a bridge', async () => {
    const bridgeOf = (queue: string): string =>
      `{ kind: bridge, name: b, server: 'mqtt://a:1', forwards: [/in/*], queue: { ${queue} } }`;
    await site.apply(bridgeOf('whenFull: drop-oldest'));
    for (let n = 0; n < 10; n += 1) await site.report('/in/0', n);
    const { changes } = await site.apply(bridgeOf('messages: 2, whenFull: drop-oldest'));
    assert.deepEqual(
      [changes[0]?.deletes, await site.countRecords('bridge.b')],
      [['all but the newest 2 queued messages'], 10],
    );
    await site.apply(bridgeOf('messages: 2, whenFull: drop-oldest'), { purge: true });
    assert.equal(await site.countRecords('bridge.b'), 2);
  });

  it('retains the rows of a database', async () => {
    const { load } = databaseTypes.postgresql;
    const keptDays: number[] = [];
    const expire = async (beforeMs: number): Promise<void> =>
      void keptDays.push(Math.round((site.simulator.wallMs() - beforeMs) / dayMs));
    const database = new Proxy({}, { get: (_, method) => (method === 'expire' ? expire : () => Promise.resolve()) });
    databaseTypes.postgresql.load = async () => () => database as HistoryDatabase;
    try {
      for (const [keep, purge] of [
        ['9d', false],
        ['2d', false],
        ['1d', true],
      ] as const) {
        await site.apply(`{ kind: history, name: h, keep: ${keep}, database: { server: 'postgresql://a/x' } }`, {
          purge,
        });
      }
    } finally {
      databaseTypes.postgresql.load = load;
    }
    assert.deepEqual(keptDays, [9, 9, 1]);
  });
});
