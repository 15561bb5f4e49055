/** The recorded cluster of the previous release, with `copies: 3`, is a hub. It and its edge are upgraded node by node, while work goes on. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { ClusterError, type ClusterNode } from '../../src/index.ts';
import { readField } from '../../src/base/errors.ts';
import { eventually } from '../integration/process-fixture.ts';
import { Meter } from '../reference/meter.ts';
import { findMissing, findReports, type Report } from '../reference/reports-checker.ts';
import { applyDocuments, findBrokerPorts, type NodeName, Plant, readValues } from './plant.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { loadRelease, loadToday, type Product } from './product.ts';
import { startChatServer } from './stored/chat-server.ts';
import { itHasAllData, type OpenedPlant, setPlaceholder, type WrittenPlant } from './stored/plant-data.ts';
import { openSample, Site } from './stored/records.ts';

const reports = '/device/meter/*/message/property/report';
const edgeKey = 'the secret of hall 2';
const resources = [
  `{ kind: account, name: hall2, key: ${edgeKey}, publish: [/device/**] }`,
  `{ kind: stream, name: reports, topics: ['${reports}'] }`,
  '{ kind: stream, name: changes, topics: [/changed/**] }',
  '{ kind: stream, name: appended }',
  `{ kind: rule, name: changed, from: '${reports.replace('*', '{id}')}', each: id, where: previous != value, to: '/changed/{key}' }`,
  `{ kind: bridge, name: up, server: 'kept://cloud', forwards: ['${reports}'] }`,
];
/** Acknowledged writes of each writer before the first step, and after each one. */
const stepWrites = 5;
const pauseMs = 200;

interface Server {
  readonly host: string;
  readonly port: number;
}

/** Writes the numbers 0, 1, 2 and so on. A call may fail while nodes change, and only the others count as acknowledged. */
class Writer {
  readonly numbers: number[] = [];
  lastError: unknown;
  readonly #done: Promise<void>;
  #isStopped = false;

  constructor(write: (number: number) => Promise<unknown>) {
    this.#done = this.#run(write);
  }

  get acknowledged(): number {
    return this.numbers.length;
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#done;
  }

  async #run(write: (number: number) => Promise<unknown>): Promise<void> {
    for (let number = 0; !this.#isStopped; number += 1) {
      try {
        await write(number);
        this.numbers.push(number);
      } catch (error) {
        // Each release has its own class.
        if (readField(error, 'name') !== ClusterError.name) throw error;
        this.lastError = error;
      }
      await setTimeout(pauseMs);
    }
  }
}

describe(`a cluster of ${previousRelease.version} with an edge, upgraded node by node under load,`, function underLoad() {
  this.timeout(600_000);
  const stack = new AsyncDisposableStack();
  /** The clients read these lists at each connection, because a broker gets another port at each start. */
  const [hubServers, edgeServers]: [Server[], Server[]] = [[], []];
  let opened: OpenedPlant;
  let plant: Plant;
  let folder: string;
  let edge: Site;
  /** The nodes that the writers use. */
  let serving: readonly NodeName[] = ['a', 'b', 'c'];
  let meters: readonly Meter[] = [];
  let writers: Readonly<Record<'appends' | 'jobs' | 'objects', Writer>>;
  let acknowledged: readonly Report[];
  let fromMs: number;

  const pick = (number: number): ClusterNode => plant.node(serving[number % serving.length] ?? 'a');
  const defineJob = ({ jobs }: ClusterNode) => jobs.define('load', {}, ({ input }) => input);

  async function startEdge(product: Product): Promise<void> {
    edge = new Site(product, folder);
    const hub = serving.map((name) => plant.node(name).address);
    const node = await edge.start('hall2', { registry: true, edge: { hub, key: edgeKey } });
    await eventually('the edge has its outbox', async () => (await node.streams.list()).length > 0);
    await applyDocuments(node, [
      "{ kind: mqtt-broker, name: hall, listen: '127.0.0.1:0', devices: { acknowledge: handled } }",
    ]);
    await updateServers(node, edgeServers, 1);
  }

  async function goOn(): Promise<void> {
    await updateServers(plant.a, hubServers, 3);
    const goals = [...meters, ...Object.values(writers)].map((load) => ({
      load,
      goal: load.acknowledged + stepWrites,
    }));
    for (const { load, goal } of goals) {
      await eventually('the work goes on', () => load.acknowledged >= goal, 120_000).catch((cause: unknown) => {
        throw new AggregateError([load.lastError], 'a writer makes no progress', { cause });
      });
    }
  }

  async function startLoad(): Promise<void> {
    await updateServers(plant.a, hubServers, 3);
    fromMs = Date.now();
    meters = [hubServers, hubServers, hubServers, edgeServers, edgeServers].map(
      (servers, at) => new Meter(`g${at}`, pauseMs, { servers }),
    );
    writers = {
      appends: new Writer(async (number) => (await pick(number).streams.open('appended')).append(number)),
      jobs: new Writer((number) => pick(number).jobs.start('load', { id: `run-${number}`, input: number })),
      objects: new Writer(async (number) => pick(number).objects.get('order', `load-${number}`)['pay']?.(1)),
    };
    stack.defer(stopLoad);
  }

  async function stopLoad(): Promise<void> {
    await Promise.all([...meters, ...Object.values(writers)].map((load) => load.stop()));
  }

  before(async function upgrade() {
    needRelease(this);
    const [old, today] = [await loadRelease(), await loadToday()];
    const sample = stack.use(openSample<WrittenPlant>(previousRelease.commit, 'plant'));
    stack.use(setPlaceholder());
    const chat = stack.use(await startChatServer());
    folder = sample.folder;
    plant = new Plant(old, old, join(folder, 'stopped'), sample.written.voterPort);
    stack.defer(() => plant.stop());
    await plant.start();
    const revision = await applyDocuments(plant.a, resources);
    for (const name of serving) await defineJob(plant.node(name));
    stack.defer(() => edge.stop());
    await startEdge(old);
    await startLoad();
    await goOn();

    for (const name of ['c', 'a', 'b'] as const) {
      const all = serving;
      serving = all.filter((other) => other !== name);
      await plant.upgrade(name, today);
      await defineJob(plant.node(name));
      await plant.node(name).resources.wait(revision, 60_000);
      serving = all;
      await goOn();
      // The edge meets both releases with each of its own.
      if (name !== 'a') continue;
      await edge.stop();
      await startEdge(today);
      await goOn();
    }
    acknowledged = meters.flatMap(({ id, acknowledged: length }) => Array.from({ length }, (_, n) => ({ id, n })));
    await stopLoad();
    chat.got.length = 0;
    opened = { plant, today, chat };
  });
  after(() => stack.disposeAsync());

  const destinations = {
    stream: () => readValues(plant.a, 'reports'),
    rule: () => readValues(plant.a, 'changes'),
    bridge: async () => plant.delivered,
    history: async () => (await plant.b.history.points({ from: fromMs, limit: 10_000 })).items,
  };
  for (const [name, read] of Object.entries(destinations)) {
    it(`has each acknowledged report in its ${name}, also those of the edge`, async () => {
      const findLost = async (): Promise<readonly string[]> => findMissing(acknowledged, findReports(await read()));
      const endMs = Date.now() + 60_000;
      while ((await findLost()).length > 0 && Date.now() < endMs) await setTimeout(pauseMs);
      assert.deepEqual(await findLost(), []);
    });
  }

  it('has each acknowledged append once, and in order', async () => {
    const { numbers } = writers.appends;
    const values = await readValues(plant.b, 'appended');
    assert.deepEqual(
      values.filter((value) => numbers.includes(Number(value))),
      numbers,
    );
  });

  it('has run each job that was started', async () => {
    const { numbers } = writers.jobs;
    const runs = await Promise.all(numbers.map((number) => plant.a.jobs.wait('load', `run-${number}`)));
    assert.deepEqual(
      runs.map(({ result }) => result),
      numbers,
    );
  });

  it('has the state of each object, changed once', async () => {
    for (const number of writers.objects.numbers) {
      assert.equal(await plant.b.objects.get('order', `load-${number}`)['pay']?.(0), 1);
    }
  });

  itHasAllData(previousRelease.commit, false, () => opened);
});

async function updateServers(node: ClusterNode, servers: Server[], count: number): Promise<void> {
  await eventually('the brokers listen', () => findBrokerPorts(node).length === count, 60_000);
  servers.splice(0, Infinity, ...findBrokerPorts(node).map((port) => ({ host: '127.0.0.1', port })));
}
