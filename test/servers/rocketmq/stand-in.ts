import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { quickJava } from '../../../bench/harness/java-flags.ts';
import { buildJava, type JavaBuild, startJava } from '../../../bench/harness/java.ts';
import type { LineProcess } from '../../../bench/harness/line-process.ts';
import { freePort } from '../../../bench/harness/ports.ts';
import { sendSignal } from '../../../bench/harness/signals.ts';
import { readTls, tlsFiles } from '../../features/bridges/connectors/connector-rig.ts';

/** A message as Apache's decoder reads it from the store. */
export interface StoredMessage {
  readonly queue: number;
  readonly properties: Readonly<Record<string, string>>;
  readonly body: string;
}

/** Compiles `StandIn.java`. */
export function buildStandIn(): JavaBuild {
  return buildJava({ project: 'test/servers/rocketmq', files: ['test/servers/rocketmq/StandIn.java'] });
}

/** Runs `StandIn.java`. It takes connections with and without TLS, and the login `plant` with `secret`. */
export class StandIn {
  namePort = 0;
  brokerPort = 0;
  readonly #classPath: string;
  readonly #folder = mkdtempSync(join(tmpdir(), 'rocketmq-'));
  readonly #topics = new Map<string, number>();
  #process: LineProcess | undefined;

  constructor(classPath: string) {
    this.#classPath = classPath;
  }

  /** After a kill, it has the same ports and messages. With `ROCKETMQ`, its answers have binary headers. */
  async start(headers: 'JSON' | 'ROCKETMQ' = 'JSON'): Promise<void> {
    this.namePort ||= await freePort();
    this.brokerPort ||= await freePort();
    const key = join(this.#folder, 'key.pem');
    writeFileSync(key, createPrivateKey(readTls().key).export({ type: 'pkcs8', format: 'pem' }));
    const settings = {
      'user.home': this.#folder,
      'rocketmq.serialize.type': headers,
      'tls.test.mode.enable': false,
      'tls.server.certPath': tlsFiles.cert,
      'tls.server.keyPath': key,
    };
    this.#process = startJava(this.#classPath, [
      ...quickJava,
      ...['java.nio', 'sun.nio.ch', 'jdk.internal.ref'].map((name) => `--add-opens=java.base/${name}=ALL-UNNAMED`),
      ...Object.entries(settings).map(([name, value]) => `-D${name}=${value}`),
      'StandIn',
      join(this.#folder, 'store'),
      String(this.namePort),
      String(this.brokerPort),
    ]);
    assert.equal(await this.#process.readLine(), 'ready');
    for (const [topic, queues] of this.#topics) await this.#ask('topic', topic, String(queues));
  }

  async kill(): Promise<void> {
    await this.#process?.stop();
  }

  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.#folder, { recursive: true });
  }

  hang(isHanging: boolean): void {
    assert.ok(this.#process !== undefined);
    assert.ok(sendSignal(this.#process.pid, isHanging ? 'SIGSTOP' : 'SIGCONT'), 'the server has ended');
  }

  async createTopic(queues = 4, topic = `topic-${this.#topics.size}`): Promise<string> {
    this.#topics.set(topic, queues);
    await this.#ask('topic', topic, String(queues));
    return topic;
  }

  /** Answers each request that has this text with an internal error, or ends that. */
  async fail(text: string | undefined): Promise<void> {
    await this.#ask('fail', ...(text === undefined ? [] : [text]));
  }

  /** Writes to the first queue. */
  async put(topic: string, values: readonly unknown[], { codec = '', tag = '' } = {}): Promise<void> {
    await this.#ask('put', topic, codec, tag, ...values.map((value) => JSON.stringify(value)));
  }

  async read(topic: string): Promise<StoredMessage[]> {
    return (await this.#ask('read', topic)) as StoredMessage[];
  }

  async #ask(...words: readonly string[]): Promise<unknown> {
    assert.ok(this.#process !== undefined);
    this.#process.writeLine(words.join('\t'));
    return JSON.parse(await this.#process.readLine());
  }
}
