import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as rest } from 'node:timers/promises';
import { parse } from 'yaml';
import { type ClusterNode, createNode, type NodeOptions } from '../../../../src/index.ts';
import { loadBridges } from '../../../../src/features/bridges/load-bridges.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { BridgeInfo } from '../../../../src/features/bridges/api.ts';
import type { BridgeEndFixture } from '../../../../src/testing/index.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { eventually } from '../../../integration/process-fixture.ts';
import { dataKey } from '../../../fixtures/data-key.ts';

/** The time of the first report in these tests. */
export const startMs = 1_790_000_000_123;

/** A certificate for 127.0.0.1, its key and its authority. */
export const tlsFiles: Readonly<Record<'cert' | 'key' | 'ca', string>> = {
  cert: join(import.meta.dirname, '../../../fixtures/tls/node-a.pem'),
  key: join(import.meta.dirname, '../../../fixtures/tls/node-a-key.pem'),
  ca: join(import.meta.dirname, '../../../fixtures/tls/cluster-ca.pem'),
};

/** The certificate and key of `tlsFiles`. */
export function readTls(): { cert: Buffer; key: Buffer } {
  return { cert: readFileSync(tlsFiles.cert), key: readFileSync(tlsFiles.key) };
}

/** The fields of a bridge file of the manual, with the host of a test server. */
export function guideFile(
  end: string,
  name: string,
  port: number,
): { fields: Record<string, unknown> & { server: string } } {
  const text = readNamedBlock(pageOf(end), name);
  assert.ok(text.startsWith(`kind: bridge\nname: ${name}\n`), text);
  const fields = parse(text.split('\n').slice(2).join('\n')) as { server: string };
  return { fields: { ...fields, server: fields.server.replace(/\/\/[^/]+/, `//127.0.0.1:${port}`) } };
}

/** The statement with which the manual creates the table of that bridge. */
export function guideTable(end: string, name: string): string {
  return readNamedBlock(pageOf(end), `${name}-table`);
}

function pageOf(end: string): string {
  return end === 'sql' ? 'docs/guide/databases.md' : `docs/reference/bridges/${end}.md`;
}

/** Made inside `describe`, it gives each test a real node with one bridge. */
export class EndRig {
  readonly warnings: string[] = [];
  readonly #ends: (() => unknown)[] = [];
  #node: ClusterNode | undefined;

  constructor(options: Pick<NodeOptions, 'registry' | 'accounts'> = {}) {
    beforeEach(async () => {
      const data = mkdtempSync(join(tmpdir(), 'bridge-'));
      const warn = (text: string): void => void this.warnings.push(text);
      this.onEnd(() => rmSync(data, { recursive: true }));
      this.#node = createNode({
        ...options,
        port: 0,
        seeds: [],
        data,
        dataKey,
        logger: { error: warn, warn, info() {}, debug() {} },
      });
      await this.#node.start();
    });
    afterEach(async () => {
      await this.node.stop();
      for (const end of this.#ends.splice(0).toReversed()) await end();
      this.warnings.length = 0;
    });
  }

  get node(): ClusterNode {
    assert.ok(this.#node !== undefined);
    return this.#node;
  }

  get fixture(): Pick<BridgeEndFixture, 'node' | 'waiter' | 'close'> {
    return { node: this.node, waiter: { rest: () => rest(15) }, close: () => this.node.stop() };
  }

  onEnd(end: () => unknown): void {
    this.#ends.push(end);
  }

  setEnv(name: string, value: string): void {
    process.env[name] = value;
    this.onEnd(() => delete process.env[name]);
  }

  start(fields: Record<string, unknown>): Promise<void> {
    return this.node.bridges.start('test', fields);
  }

  /** Tests the connection of a bridge that does not run. */
  async test(fields: Record<string, unknown>): Promise<[isReached: boolean, note: string]> {
    const bridges = await loadBridges(hostOf(this.node));
    const [result] = await bridges.test(await bridges.read({ name: 'test', fields }, false));
    return [result?.isReached === true, result?.note ?? ''];
  }

  async send(topic: string, ...values: unknown[]): Promise<void> {
    await Promise.all(values.map((value) => this.node.bridges.send('test', topic, value)));
  }

  /** Publishes what a gateway publishes for a boiler. */
  async report(device: string, properties: unknown, timeMs: number = startMs): Promise<void> {
    await this.node.bus.publishConfirmed(
      `/device/boiler/${device}/message/property/report`,
      { product: 'boiler', device, timeMs, properties },
      { level: 'handled' },
    );
  }

  collect(pattern: string): unknown[] {
    const values: unknown[] = [];
    this.node.bus.subscribe(pattern, ({ value }) => void values.push(value));
    return values;
  }

  async until(condition: (info: BridgeInfo) => boolean, maxMs = 45_000): Promise<void> {
    const read = (): Promise<BridgeInfo> => this.node.bridges.info('test');
    try {
      await eventually(String(condition), async () => condition(await read()), maxMs);
    } catch (cause) {
      throw new Error(JSON.stringify([await read(), this.warnings.slice(-3)]), { cause });
    }
  }

  settled(delivered: number, dropped = 0): Promise<void> {
    return this.until(
      ({ counters }) =>
        counters.delivered === delivered &&
        Object.values(counters.dropped).reduce((sum, count) => sum + count) === dropped,
    );
  }

  fails(reason: RegExp): Promise<void> {
    return this.until(({ parts }) => reason.test(parts[0]?.servers[0]?.error ?? ''));
  }

  /** Sends the numbers below `count` with 100 keys, and takes the server down in the middle. */
  async sendThroughOutage(count: number, server: { kill(): unknown; start?(): unknown }): Promise<void> {
    const fill = async (start: number, end: number): Promise<void> => {
      for (let at = start; at < end; at += 500) {
        await Promise.all(Array.from({ length: 500 }, (_, n) => this.send(`/out/${n % 100}`, at + n)));
      }
    };
    await this.node.bridges.pause('test');
    await fill(0, count * 0.75);
    await this.node.bridges.resume('test');
    await this.until(({ counters }) => counters.delivered >= count / 5, 200_000);
    await server.kill();
    await fill(count * 0.75, count);
    if (server.start !== undefined) {
      await this.until(({ counters, state }) => counters.repeated > 0 || state === 'connecting');
      await server.start();
    }
    await this.until(({ counters }) => counters.delivered === count, 400_000);
  }
}

/** Reads the records of `sendThroughOutage` as the guide tells a consumer to. Each number must be left once, in the order of its key. */
export function assertExactlyOnce(
  records: readonly { position: string; key: string; value: unknown }[],
  count: number,
): void {
  const positions = new Map<string, number>();
  const kept = Array.from({ length: 100 }, (): unknown[] => []);
  for (const { position: header, key, value } of records) {
    const [queue, position] = header.split(':');
    if (Number(position) <= (positions.get(`${queue} ${key}`) ?? -1)) continue;
    positions.set(`${queue} ${key}`, Number(position));
    kept[Number(key.split('/').at(-1))]?.push(value);
  }
  for (const [key, values] of kept.entries()) {
    assert.deepEqual(
      values,
      Array.from({ length: count / 100 }, (_, n) => n * 100 + key),
    );
  }
}
