import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { generate, parse } from 'coap-packet';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { readField } from '../../src/core/errors.js';

/** Of all accounts. */
export const key = 'the key of the bench of stalls';

/** A process with a heap of 256 MB. */
export interface MeasuredNode {
  /** Its `address`, and the URLs `console`, `http` and `coap`. */
  find(name: string): string;
  ask(order: 'start broker' | 'stop broker' | 'longest turn' | 'topics'): Promise<unknown>;
}

/** Starts nodes, and notes their longest turn during each case. */
export class Rig {
  readonly rows: { readonly name: string; readonly turnMs: number; readonly allMs: number }[] = [];
  readonly folder = mkdtempSync(join(tmpdir(), 'bench-stalls-'));
  /** Of the sizes of the cases. */
  readonly #share: number;
  readonly #children: ChildProcess[] = [];
  readonly #nodes: MeasuredNode[] = [];

  constructor(share: number) {
    this.#share = share;
  }

  /** A list of this length, or a shorter one in a smoke run. */
  list<Item>(length: number, make: (index: number) => Item): Item[] {
    return Array.from({ length: Math.ceil(length * this.#share) }, (_, index) => make(index));
  }

  async startNode(...seeds: string[]): Promise<MeasuredNode> {
    const name = `n${this.#children.length}`;
    const execArgv = ['--max-old-space-size=256', '--import', './scripts/typescript.js'];
    const child = fork(join(import.meta.dirname, 'node.ts'), [name, join(this.folder, name), key, ...seeds], {
      execArgv,
    });
    this.#children.push(child);
    const ended = new AbortController();
    child.on('exit', () => ended.abort(new Error(`the node ${name} has ended`)));
    const receive = async (): Promise<unknown> => (await once(child, 'message', { signal: ended.signal }))[0];
    const addresses = await receive();
    const node: MeasuredNode = {
      find: (part) => String(readField(addresses, part)),
      ask: (order) => {
        child.send(order);
        return receive();
      },
    };
    this.#nodes.push(node);
    return node;
  }

  /** A case ends when the nodes are quiet, because some work follows the answer. */
  async measure(name: string, run: () => Promise<unknown>): Promise<void> {
    await this.#takeTurnMs();
    const start = performance.now();
    await run();
    const allMs = Math.round(performance.now() - start);
    let turnMs = 0;
    for (let round = 0, last = Infinity; last > 15 && round < 10; round += 1) {
      await pause(300);
      last = await this.#takeTurnMs();
      turnMs = Math.max(turnMs, last);
    }
    this.rows.push({ name, turnMs: Math.round(turnMs), allMs });
    console.error(`${name}: ${Math.round(turnMs)} ms`);
  }

  async stop(): Promise<void> {
    const running = this.#children.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    for (const child of running) child.kill('SIGKILL');
    await Promise.all(running.map((child) => once(child, 'exit')));
    rmSync(this.folder, { recursive: true });
  }

  async #takeTurnMs(): Promise<number> {
    const answers = await Promise.all(this.#nodes.map((node) => node.ask('longest turn')));
    return Math.max(...answers.map((answer) => Number(readField(answer, 'turnMs'))));
  }
}

/** Starts the broker of a node, and returns a function that connects a client. */
export async function startBroker(node: MeasuredNode): Promise<(options?: IClientOptions) => Promise<MqttClient>> {
  const url = String(readField(await node.ask('start broker'), 'broker'));
  const login = {
    username: 'fleet',
    password: key,
    protocolVersion: 5,
    reconnectPeriod: 0,
    connectTimeout: 120_000,
  } as const;
  return async (options) => {
    const client = await mqtt.connectAsync(url, { ...login, ...options }, false);
    // A connection that is taken over may be reset.
    return client.on('error', (error) => assert.equal(readField(error, 'code'), 'ECONNRESET'));
  };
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
    await pause(100);
  } while (!JSON.stringify(readField(await node.ask('topics'), 'topics')).includes(part));
}
