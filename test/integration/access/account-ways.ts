import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import { WebSocket } from 'ws';
import { connect } from '../../../src/clients/browser/connect.ts';
import type { Role } from '../../../src/cluster/access/options.ts';
import { readField } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { BusApi } from '../../../src/cluster/bus/api.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { type Client, key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { serve, type Site } from './site.ts';
import {
  defineWay,
  noBroker,
  noDevice,
  noEdge,
  onlyWorkers,
  paddings,
  quotas,
  type Row,
  tryEach,
  tryInOrder,
  trySizes,
  type Way,
} from './way.ts';

/** One account for the console, the browser and the edge. */
export const rights = {
  publish: ['/own/**', '/device/**'],
  subscribe: ['/own/**', '/device/**'],
  request: ['/ask/own'],
  answer: ['/edge/own'],
  call: ['own'],
  serve: ['edge-own'],
  provide: ['worker-own'],
  follow: ['own'],
  append: ['own'],
  start: ['own'],
  work: ['worker-own'],
  consume: ['own'],
  join: ['own'],
  view: ['cluster'],
  manage: ['devices'],
  devices: ['boiler/*'],
  quotas,
} satisfies Role;

const names = ['own', 'other'] as const;
const topicsOf = (name: string): [string, string] => [`/own/${name}`, `/other/${name}`];
const deviceTopicsOf = (name: string): [string, string] => [`/device/boiler/${name}/x`, `/device/pump/${name}/x`];

function isAllowed(work: Promise<unknown>): Promise<boolean> {
  return work.then(
    () => true,
    (error: unknown) => {
      assert.match(String(readField(error, 'code')), /^(?:unauthorized|no-responders)$/);
      return false;
    },
  );
}

function isAnswered(status: number): boolean {
  assert.ok(status === 200 || status === 403, `the status ${status}`);
  return status === 200;
}

/** Somebody who uses the HTTP addresses. */
export interface HttpVisitor {
  readonly name: string;
  readonly client: Client;
  readonly may: (path: string, body?: unknown) => Promise<boolean>;
}

/** Makes a visitor of a client. */
export function toVisitor(name: string, client: Client): HttpVisitor {
  return { name, client, may: async (path, body) => isAnswered(await client.status(path, body)) };
}

/** The cells of every login at the HTTP addresses. */
export const httpCells: Pick<Row<HttpVisitor>, 'rights' | 'untried' | 'scope' | 'quota'> = {
  rights: {
    publish: ({ name, may }) => tryEach(topicsOf(name), (topic) => may('publish', { topic })),
    subscribe: ({ name, may }) => tryEach(topicsOf(name), (topic) => may(`live?topic=${topic}`)),
    receive: async ({ name, client }, { node }) => {
      const [own, other] = topicsOf(name);
      const { data } = await client.first(`live?topic=/*/${name}`, undefined, () => {
        for (const topic of [other, own]) node.bus.publish(topic, 1);
      });
      return [own, other].map((topic) => JSON.stringify(data).includes(topic));
    },
    request: ({ may }) => tryEach(names, (one) => may('request', { topic: `/ask/${one}` })),
    call: ({ may }) => tryEach(names, (one) => may(`services/${one}/who`, {})),
    follow: ({ may }) => tryEach(names, (one) => may(`streams/${one}/events`)),
    append: ({ may }) => tryEach(names, (one) => may(`streams/${one}/append`, { value: 1 })),
    start: ({ name: id, may }) => tryEach(names, (name) => may('jobs/start', { name, id })),
    work: ({ may }) => tryEach(names, (one) => may('work/take', { job: `worker-${one}` })),
    consume: ({ name: consumer, may }) =>
      tryEach(names, (stream) => may('work/take', { stream, consumer, options: { from: 'new' } })),
    provide: ({ may }) =>
      tryEach(names, (one) => may('work/take', { service: `worker-${one}`, version: '1.0.0', methods: ['who'] })),
    join: ({ may }) => tryEach(names, (group) => may('work/take', { group, topics: ['/own/group'] })),
    view: ({ may }) => tryEach(['members', 'streams'], may),
    manage: async ({ may }) => [
      await may('devices/put', { device: 'boiler/b1' }),
      await may('streams/absent/remove', {}),
    ],
  },
  untried: { ...noBroker, ...onlyWorkers, ...noDevice },
  scope: ({ name, may }) => tryEach(deviceTopicsOf(name), (topic) => may('publish', { topic })),
  quota: ({ client }) =>
    tryEach(paddings, async (value) => (await client.status('publish', { topic: '/own/x', value })) !== 413),
};

/** The row of the HTTP addresses. */
export const consoleWay: Way = defineWay({
  ...httpCells,
  enter: async (site, name) => {
    await site.putAccount(name, rights);
    return toVisitor(name, site.console.as(name));
  },
  revoke: async ({ name, client }, site) => {
    const live = await client.send('live?topic=/own/quiet');
    await site.withinSecond(async () => {
      await site.putAccount(name, { ...rights, key: 'another key, long enough' });
      assert.match(await live.text(), /the login has ended/);
      assert.equal(await client.status('members'), 401);
    });
  },
});

/** The row of the browser client. */
export const browserWay: Way = defineWay({
  enter: async (site, name) => {
    await site.putAccount(name, rights);
    const client = await connect(site.console.url, { user: name, password: key, WebSocket, onError: () => undefined });
    site.onEnd(() => client.close());
    const got: string[] = [];
    await client.subscribe('/**', ({ topic }) => got.push(topic)).ready();
    return { name, client, got };
  },
  rights: {
    publish: ({ name, client }) => tryEach(topicsOf(name), (topic) => isAllowed(client.publish(topic, 1))),
    subscribe: ({ client }) =>
      tryEach(['/*/x', '/trace/**'], (pattern) => isAllowed(client.subscribe(pattern, () => undefined).ready())),
    receive: ({ name, got }, { node }) => tryInOrder(topicsOf(name), (topic) => node.bus.publish(topic, 1), got),
    request: ({ client }) => tryEach(names, (one) => isAllowed(client.request(`/ask/${one}`))),
    call: ({ client }) => tryEach(names, (one) => isAllowed(client.call(one, 'who'))),
  },
  untried: {
    ...noBroker,
    ...noEdge,
    ...noDevice,
    'it reads no streams and changes nothing': ['follow', 'append', 'start', 'manage'],
    'only the methods of the history ask, and this site has none': ['view'],
  },
  scope: ({ name, got }, { node }) => tryInOrder(deviceTopicsOf(name), (topic) => node.bus.publish(topic, 1), got),
  quota: ({ name, client }, site) =>
    trySizes(site, `/own/${name}`, (text) =>
      client
        .publish(`/own/${name}`, text)
        .catch((error: unknown) => assert.equal(readField(error, 'code'), 'too-large')),
    ),
  revoke: async ({ name, client }, site) => {
    await site.withinSecond(async () => {
      await site.deleteAccount(name);
      await eventually('the socket is closed', () => client.state === 'closed');
    });
  },
});

/** Starts an edge with a new account. */
export async function startEdge(site: Site, name: string, given: Role): Promise<ClusterNode> {
  await site.putAccount(name, given);
  const edge = site.createNode({ name, label: name, edge: { hub: [site.node.address], key } });
  await edge.start();
  return edge;
}

function send(bus: BusApi): (topic: string) => unknown {
  return (topic) => bus.publish(topic, 1);
}

async function tryRequests(bus: BusApi, base: string): Promise<boolean[]> {
  await eventually('the request crosses', () => isAllowed(bus.request(`${base}/own`, 1)));
  return [true, await isAllowed(bus.request(`${base}/other`, 1))];
}

async function tryServices({ rpc }: ClusterNode, prefix: string): Promise<boolean[]> {
  await eventually('the service crosses', () => rpc.instances(`${prefix}own`).length > 0);
  return names.map((one) => rpc.instances(prefix + one).length > 0);
}

/** Says whether the hub collects a record of an edge. A refusal stops the transfer, which the edge reports. */
async function isCollected(site: Site, given: Role): Promise<boolean> {
  const name = site.nextName();
  const target = await site.node.streams.define(name, { sources: [{ edge: name, stream: 'readings' }] });
  const warnings: string[] = [];
  await site.putAccount(name, given);
  const note = (message: string, fields?: object): void => void warnings.push(`${message} ${inspect(fields)}`);
  const logger = { ...silentLogger, warn: note, error: note };
  const edge = site.createNode({ name, label: name, logger, edge: { hub: [site.node.address], key } });
  await edge.start();
  await (await edge.streams.define('readings', {})).append(1);
  const hasRecord = async (): Promise<boolean> => ((await target.info()).next ?? 1) > 1;
  await eventually(
    'the hub has decided',
    async () => warnings.join().includes('may not act as an edge') || hasRecord(),
  );
  return hasRecord();
}

/** Says whether the hub collects only the allowed record, and whether that has a forged header. The refused ones come first, and must not hold up the last one. */
async function tryRecords(site: Site, name: string, edge: ClusterNode): Promise<boolean[]> {
  const target = await site.node.streams.define(name, { sources: [{ edge: name, stream: 'kept' }] });
  const kept = await edge.streams.define('kept', {});
  const [own, other] = deviceTopicsOf(name);
  for (const topic of [other, '/audit/console', own]) {
    await kept.append(1, { topic, headers: { 'scalebus-user': 'anna' } });
  }
  for await (const { topic, headers } of target.read()) return [topic === own, 'scalebus-user' in headers];
  return [];
}

/** The row of the edge link. */
export const edgeWay: Way = defineWay({
  enter: async (site, name) => {
    const edge = await startEdge(site, name, rights);
    const got: string[] = [];
    edge.bus.subscribe('/**', ({ topic }) => void got.push(topic));
    return { name, edge, got };
  },
  rights: {
    edge: (_visitor, site) => tryEach([{}, { view: ['metrics'] }], (given) => isCollected(site, given)),
    record: ({ name, edge }, site) => tryRecords(site, name, edge),
    publish: ({ name, edge }, site) => tryInOrder(topicsOf(name), send(edge.bus), site.published),
    'edge-publish': ({ name, edge }, site) =>
      tryInOrder([`/device/boiler/${name}/online`, `/device/pump/${name}/online`], send(edge.bus), site.published),
    receive: ({ name, got }, { node }) => tryInOrder(topicsOf(name), send(node.bus), got),
    request: ({ edge }) => tryRequests(edge.bus, '/ask'),
    answer: async ({ name, edge }, site) => {
      // The edges of other cells have the same right, and nobody answers there.
      await site.putAccount(name, { answer: [`/${name}/own`] });
      edge.bus.respond(`/${name}/*`, () => 'answer');
      return tryRequests(site.node.bus, `/${name}`);
    },
    call: ({ edge }) => tryServices(edge, ''),
    serve: ({ edge }, { node }) => {
      for (const one of names.toReversed()) serve(edge, `edge-${one}`);
      return tryServices(node, 'edge-');
    },
    follow: ({ edge }) =>
      tryEach(names, async (stream) => {
        const defined = edge.streams.define(stream, { sources: [{ edge: 'hub', stream }] });
        if (!(await isAllowed(defined))) return false;
        const copy = await defined;
        await eventually('the hub has decided', async () => {
          const { next = 1, stoppedSources = [] } = await copy.info();
          return next > 1 || stoppedSources.length > 0;
        });
        return ((await copy.info()).next ?? 1) > 1;
      }),
  },
  untried: {
    ...noBroker,
    ...noDevice,
    'the hub subscribes for it, and asks receive': ['subscribe'],
    'it has no operations': ['append', 'start', 'work', 'consume', 'provide', 'join', 'view', 'manage'],
  },
  scope: ({ name, edge }, site) => tryInOrder(deviceTopicsOf(name), send(edge.bus), site.published),
  quota: ({ name, edge }, site) => trySizes(site, `/own/${name}`, (text) => edge.bus.publish(`/own/${name}`, text)),
  revoke: async ({ name, edge }, site) => {
    await tryServices(edge, '');
    await site.withinSecond(async () => {
      await site.deleteAccount(name);
      await eventually('the link has ended', () => edge.rpc.instances('own').length === 0);
    });
  },
});
