import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { readField } from '../../src/base/errors.ts';
import {
  type ClusterNode,
  createMqttBroker,
  createNode,
  type MqttBroker,
  type MqttBrokerOptions,
  type NodeOptions,
} from '../../src/index.ts';
import { joinTimeoutMs } from '../patient-join.ts';

/** Brokers on real sockets, their clients and their files. Made inside `describe`, it ends them after each test. */
export class RealBrokers {
  readonly #ends: (() => unknown)[] = [];
  #folder: string | undefined;

  constructor() {
    afterEach(async () => {
      for (const end of this.#ends.splice(0).toReversed()) await end();
      if (this.#folder !== undefined) rmSync(this.#folder, { recursive: true });
      this.#folder = undefined;
    });
  }

  onEnd(end: () => unknown): void {
    this.#ends.push(end);
  }

  /** A path in the folder of this test. With a text, the file is written. */
  file(name: string, text?: string): string {
    const path = join((this.#folder ??= mkdtempSync(join(tmpdir(), 'mqtt-'))), name);
    if (text !== undefined) writeFileSync(path, text);
    return path;
  }

  async start(
    options: MqttBrokerOptions = {},
    nodeOptions: NodeOptions = {},
  ): Promise<{ node: ClusterNode; broker: MqttBroker; url: string }> {
    const node = createNode({ port: 0, seeds: [], joinTimeoutMs, logger: false, ...nodeOptions });
    this.onEnd(() => node.stop());
    await node.start();
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', slots: 4, ...options });
    await broker.start();
    return { node, broker, url: broker.urls[0] ?? '' };
  }

  async connect(url: string, options: IClientOptions = {}): Promise<MqttClient> {
    const client = await mqtt.connectAsync(url, { reconnectPeriod: 0, protocolVersion: 5, ...options }, false);
    this.onEnd(() => client.endAsync(true));
    return client;
  }
}

/** The reason code of an answer of the broker; 0 for success. */
export function codeOf(answer: Promise<unknown>): Promise<unknown> {
  return answer.then(
    () => 0,
    (error: unknown) => readField(error, 'code') ?? 'failed',
  );
}

/** The next message of a client, as topic and text. */
export function nextMessage(client: MqttClient): Promise<string> {
  return new Promise((resolve) =>
    client.once('message', (topic, payload) => resolve(`${topic} ${payload.toString()}`)),
  );
}

/** The DISCONNECT that a client will get. */
export function nextDisconnect(client: MqttClient): Promise<mqtt.IDisconnectPacket> {
  return new Promise((resolve) => client.once('disconnect', resolve));
}
