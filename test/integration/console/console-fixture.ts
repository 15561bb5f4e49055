import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type ClusterNode,
  type ConsoleOptions,
  createConsole,
  createNode,
  type NodeOptions,
} from '../../../src/index.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { dataKey } from '../../fixtures/data-key.ts';

export const key = 'a key for all test accounts';

/** Sends GET, or POST if there is a body, to an address below `api/`. */
export class Client {
  readonly url: string;
  readonly #headers: Record<string, string>;

  constructor(url: string, headers: Record<string, string> = {}) {
    this.url = url;
    this.#headers = { 'content-type': 'application/json', ...headers };
  }

  as(name: string, password: string = key): Client {
    return new Client(this.url, { authorization: `Basic ${btoa(`${name}:${password}`)}` });
  }

  send(path: string, body?: unknown): Promise<Response> {
    return fetch(`${this.url}api/${path}`, {
      headers: this.#headers,
      ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
    });
  }

  async status(path: string, body?: unknown): Promise<number> {
    const response = await this.send(path, body);
    await response.body?.cancel();
    return response.status;
  }

  /** Fails unless the status is 200. */
  async text(path: string, body?: unknown): Promise<string> {
    const response = await this.send(path, body);
    const text = await response.text();
    assert.equal(response.status, 200, `${path}: ${text}`);
    return text;
  }

  /** The data of the first server-sent event. `cause` runs until it has come. */
  async first(path: string, body?: unknown, cause?: () => unknown): Promise<{ name: string; data: unknown }> {
    const response = await this.send(path, body);
    assert.equal(response.status, 200, path);
    const timer = setInterval(() => void cause?.(), 20).unref();
    let text = '';
    for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      // The greeting of a worker is not the event that the document describes.
      text = (text + part).replace(/^event: ready\ndata: \{"id".*\n\n/, '');
      if (/^data: .*\n/m.test(text)) break;
    }
    clearInterval(timer);
    const [, name = '', data = ''] = /^event: (.*)\ndata: (.*)/m.exec(text) ?? [];
    return { name, data: JSON.parse(data) };
  }

  async json<T>(path: string, body?: unknown): Promise<T> {
    return JSON.parse(await this.text(path, body)) as T;
  }
}

/** The nodes and folders of one test. */
export class Consoles {
  readonly #nodes: ClusterNode[] = [];
  readonly #folders: string[] = [];

  folder(): string {
    const path = mkdtempSync(join(tmpdir(), 'scalebus-console-'));
    this.#folders.push(path);
    return path;
  }

  /** A node without a console. It joins the first one. */
  async startNode(options: NodeOptions = {}): Promise<ClusterNode> {
    const seeds = this.#nodes.slice(0, 1).map(({ address }) => address);
    const name = `n${this.#nodes.length}`;
    const node = createNode({ name, port: 0, seeds, joinTimeoutMs, dataKey, logger: false, ...options });
    this.#nodes.push(node);
    await node.start();
    return node;
  }

  async start(options: NodeOptions = {}, own: ConsoleOptions = {}): Promise<{ node: ClusterNode; client: Client }> {
    const node = await this.startNode(options);
    const opened = createConsole(node, { listen: '127.0.0.1:0', ...own });
    await opened.start();
    // A test that names `accounts` logs in by itself.
    const hasToken = own.accounts === undefined && opened.loginUrl !== opened.url;
    return { node, client: new Client(opened.url, hasToken ? { authorization: `Bearer ${opened.token}` } : {}) };
  }

  async stop(): Promise<void> {
    await Promise.all(this.#nodes.splice(0).map((node) => node.stop()));
    for (const path of this.#folders.splice(0)) rmSync(path, { recursive: true });
  }
}

/** The body for `api/relay` that asks for the members. */
export const relayedMembers = {
  service: 'scalebus.node',
  method: 'members',
  input: btoa(String.fromCharCode(...createMsgpackCodec().encode(undefined))),
};
