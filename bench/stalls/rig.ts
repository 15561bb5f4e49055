import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { generate, parse } from 'coap-packet';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { readField } from '../../src/base/errors.ts';
import { createNode } from '../../src/index.ts';
import { NodeProcess } from './node-process.ts';
import type { SitePlan } from './site.ts';

/** Of all accounts. */
export const key = 'the key of the bench of stalls';

type BrokerStart = 'start broker' | 'start broker with one slot' | 'start broker for WebSocket';
type AlarmOrder = 'count cleared alarms' | 'cleared alarms';

/** A case with its longest turn, and the time until its last answer. */
export interface Row {
  readonly name: string;
  readonly turnMs: number;
  readonly allMs: number;
}

const caseMsMax = 60_000;
/** Loading the code is most of a smoke run, so its groups share their processes. */
const idleProcesses: NodeProcess[] = [];

/** A process with a heap of 256 MB. */
export interface MeasuredNode {
  /** Its `address`, and the URLs `console`, `http`, `coap`, `tcp`, `udp` and `ws`. */
  find(name: string): string;
  ask(order: BrokerStart | 'stop broker' | 'longest turn' | 'topics' | 'sockets' | AlarmOrder): Promise<unknown>;
  readonly freezeDuring: NodeProcess['freezeDuring'];
}

/** Starts nodes, and notes their longest turn during each case. */
export class Rig {
  readonly isSmoke: boolean;
  readonly rows: Row[] = [];
  readonly folder = mkdtempSync(join(tmpdir(), 'bench-stalls-'));
  /** Of the sizes of the cases. */
  readonly #share: number;
  /** Nodes are quiet if they have no long turn for this time. */
  readonly #quietMs: number;
  readonly #hasProgram: boolean;
  /** Since the case began. */
  #turnMs = 0;
  readonly #processes: NodeProcess[] = [];
  readonly #nodes: MeasuredNode[] = [];

  /** With `hasProgram`, nodes serve `programService`, and take each RSocket client as the account `admin`. */
  constructor(isSmoke: boolean, hasProgram = false) {
    this.isSmoke = isSmoke;
    this.#hasProgram = hasProgram;
    this.#share = isSmoke ? 0.01 : 1;
    this.#quietMs = isSmoke ? 10 : 200;
  }

  /** This number, or a smaller one in a smoke run. */
  count(full: number): number {
    return Math.ceil(full * this.#share);
  }

  /** A list of this length, or a shorter one in a smoke run. */
  list<Item>(length: number, make: (index: number) => Item): Item[] {
    return Array.from({ length: this.count(length) }, (_, index) => make(index));
  }

  startNode(...seeds: string[]): Promise<MeasuredNode> {
    return this.startNodeWith({ seeds });
  }

  async startNodeWith(own: Pick<SitePlan, 'seeds' | 'fileBytes'>): Promise<MeasuredNode> {
    const name = `n${this.#processes.length}`;
    // A smoke run judges no turn, so it need not look often.
    const child = idleProcesses.shift() ?? new NodeProcess(this.isSmoke ? 10 : 1);
    this.#processes.push(child);
    const addresses = await child.ask({
      name,
      data: join(this.folder, name),
      key,
      hasProgram: this.#hasProgram,
      ...own,
    });
    const node: MeasuredNode = {
      find: (part) => String(readField(addresses, part)),
      ask: (order) => child.ask(order),
      freezeDuring: (run) => child.freezeDuring(run),
    };
    this.#nodes.push(node);
    return node;
  }

  /** An edge in this process, which the caller stops. */
  async startEdge(hub: MeasuredNode, name = 'hall'): Promise<ReturnType<typeof createNode>> {
    const own = { name, label: name, port: 0, seeds: [], data: mkdtempSync(join(this.folder, 'hall-')) };
    const hall = createNode({
      ...own,
      dataKey: 'the data key of the benchmark, with 32 characters',
      logger: false,
      edge: { hub: [hub.find('address')], key },
    });
    await hall.start();
    return hall;
  }

  /** Shows that the cluster port still serves an account. */
  async visit(hub: MeasuredNode): Promise<void> {
    const hall = await this.startEdge(hub);
    const topic = `/hall/visit${this.rows.length}/end`;
    try {
      await awaitTopic(hub, topic, () => hall.bus.publish(topic, 1));
    } finally {
      await hall.stop();
    }
  }

  /** A case ends when the nodes are quiet, because some work follows the answer. Rejects if it fails or takes too long. */
  async measure(name: string, run: () => Promise<unknown>): Promise<void> {
    await this.#takeTurnMs();
    this.#turnMs = 0;
    const start = performance.now();
    const late = once(AbortSignal.timeout(caseMsMax), 'abort').then(() => assert.fail('it has not ended'));
    await Promise.race([run(), late]).catch((cause: unknown) => {
      throw new Error(`the case "${name}" has failed`, { cause });
    });
    const allMs = Math.round(performance.now() - start);
    await this.awaitQuiet();
    const turnMs = Math.ceil(this.#turnMs);
    this.rows.push({ name, turnMs, allMs });
    console.error(this.isSmoke ? name : `${name}: ${turnMs} ms`);
  }

  async awaitQuiet(): Promise<void> {
    await this.#takeTurnMs();
    for (let round = 0, last = Infinity; last > 15 && round < 15; round += 1) {
      await pause(this.#quietMs);
      last = await this.#takeTurnMs();
    }
  }

  /** The processes of a smoke run serve the next group, unless this one `hasFailed`. */
  async stop(hasFailed: boolean): Promise<void> {
    const isKept = this.isSmoke && !hasFailed;
    await Promise.all(this.#processes.map((child) => (isKept ? child.ask('stop') : child.kill())));
    if (isKept) idleProcesses.unshift(...this.#processes);
    rmSync(this.folder, { recursive: true });
  }

  async #takeTurnMs(): Promise<number> {
    const answers = await Promise.all(this.#nodes.map((node) => node.ask('longest turn')));
    const turnMs = Math.max(...answers.map((answer) => Number(readField(answer, 'turnMs'))));
    this.#turnMs = Math.max(this.#turnMs, turnMs);
    return turnMs;
  }
}

/** Ends the processes that a smoke run has kept. */
export async function endIdleProcesses(): Promise<void> {
  await Promise.all(idleProcesses.splice(0).map((child) => child.kill()));
}

/** Connects a client. Its `received` has the payloads of its first `count` messages. */
export type Connect = (
  options?: IClientOptions,
  count?: number,
) => Promise<MqttClient & { readonly received: Promise<readonly string[]> }>;

/** Starts the broker of a node. */
export async function startBroker(node: MeasuredNode, order: BrokerStart = 'start broker'): Promise<Connect> {
  const url = String(readField(await node.ask(order), 'broker'));
  const login = {
    username: 'fleet',
    password: key,
    protocolVersion: 5,
    reconnectPeriod: 0,
    connectTimeout: 120_000,
  } as const;
  return async (options, count = 0) => {
    const client = mqtt.connect(url, { ...login, ...options });
    const payloads: string[] = [];
    const received = new Promise<readonly string[]>((resolve) => {
      client.on('message', (_topic, payload) => payloads.push(String(payload)) === count && resolve(payloads));
    });
    await new Promise((resolve, reject) => {
      // A later error ends the connection, so a case that needs it fails. One that is taken over may be reset.
      client.on('connect', resolve).on('error', reject);
      client.on('close', () => reject(new Error('the broker has closed the connection')));
    });
    return Object.assign(client, { received });
  };
}

/** Defines a stream of one topic. The answer to an apply can come before the stream exists, so it waits for that. */
export async function defineStream(node: MeasuredNode, name: string, topic: string): Promise<void> {
  await askApi(node, 'resources/apply', { text: `kind: stream\nname: ${name}\ntopics: [${topic}]\n` });
  const end = performance.now() + 60_000;
  while (!(await askApi(node, 'streams')).includes(`"name":"${name}"`)) {
    assert.ok(performance.now() < end, `stream ${name} was not defined`);
    await pause(30);
  }
}

/** Sends a request to the API, and checks the status of the answer. */
export async function askApi(node: MeasuredNode, path: string, body?: object, status = 200): Promise<string> {
  const headers = { authorization: `Basic ${btoa(`admin:${key}`)}`, 'content-type': 'application/json' };
  const request = body === undefined ? { headers } : { headers, method: 'POST', body: JSON.stringify(body) };
  const response = await fetch(`${node.find('console')}api/${path}`, request);
  const text = await response.text();
  assert.equal(response.status, status, `${path}: ${text.slice(0, 500)}`);
  return text;
}

/** Sends a body to each path by CoAP, in blocks. The last blocks leave together. */
export async function postByCoap(node: MeasuredNode, paths: readonly string[], body: Buffer): Promise<void> {
  const { hostname, port } = new URL(node.find('coap'));
  const senders = paths.map((path) => ({ path, socket: createSocket('udp4') }));
  for (let index = 0; index * 1024 < body.length; index += 1) {
    const hasMore = (index + 1) * 1024 < body.length;
    const block = Buffer.alloc(2);
    block.writeUInt16BE(index * 16 + (hasMore ? 8 : 0) + 6);
    const payload = body.subarray(index * 1024, (index + 1) * 1024);
    const sent = senders.map(async ({ path, socket }) => {
      const levels = path.split('/').map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) }));
      const options = [...levels, { name: 'Block1', value: block }];
      socket.send(generate({ code: 'POST', messageId: index + 1, options, payload }), Number(port), hostname);
      const [answer] = await once(socket, 'message', { signal: AbortSignal.timeout(60_000) });
      assert.equal(parse(answer).code, hasMore ? '2.31' : '2.04');
    });
    await Promise.all(sent);
  }
  for (const { socket } of senders) socket.close();
}

/** Waits until the node has seen an event whose topic has this part. `again` runs before each look. */
export async function awaitTopic(node: MeasuredNode, part: string, again?: () => unknown): Promise<void> {
  const end = performance.now() + 60_000;
  do {
    assert.ok(performance.now() < end, `no event with ${part} has arrived`);
    await again?.();
    await pause(30);
  } while (!JSON.stringify(readField(await node.ask('topics'), 'topics')).includes(part));
}
